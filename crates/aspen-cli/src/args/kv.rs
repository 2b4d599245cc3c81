//! Arguments of `aspen kv`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

use aspen_core::LeaseId;
use aspen_core::expiry::Expiry;
use aspen_text::expiry::parse_expires_at;
use aspen_text::fields::parse_lease;
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};

use super::parse_duration;

/// Read and write keys.
#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Print the values of keys. Exits with 3 if a key does not exist.
    Get(GetArgs),
    /// Set a key.
    #[command(visible_alias = "put")]
    Set(SetArgs),
    /// Add to a number atomically and print the result.
    ///
    /// A missing key counts as 0, and gets decimal text. A binary number stays binary; read it with
    /// `kv get --number`.
    Incr {
        /// The key.
        key: OsString,
        /// The amount, which may be negative.
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        by: i64,
        #[command(flatten)]
        encoding: KeyArgs,
    },
    /// Print the seconds until a key expires, or `none`. Exits with 3 if it does not exist.
    Ttl {
        /// The key.
        #[arg(allow_negative_numbers = true)]
        key: OsString,
        #[command(flatten)]
        encoding: KeyArgs,
    },
    /// Change or remove the expiry of a key. Exits with 3 if it does not exist.
    Expire(ExpireArgs),
    /// Delete keys and print the number deleted.
    ///
    /// The deletion is atomic unless a range or prefix covers more than 100,000 keys in one shard.
    /// In that case it runs in several steps: other clients can see the intermediate states, and a
    /// failure can leave the keys partly deleted.
    Del(DelArgs),
    /// List keys and values, either one page or all of them.
    Scan(ScanArgs),
    /// Set a key if it has the expected value (compare-and-swap). Exits with 3 if it does not.
    Cas(CasArgs),
    /// Same as `aspen txn`.
    #[command(after_help = crate::txn::HELP)]
    Txn {
        /// The transaction file, or `-` for standard input.
        file: PathBuf,
    },
}

/// The encoding of keys on the command line.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct KeyArgs {
    /// Interpret keys on the command line as hexadecimal.
    #[arg(long)]
    pub(crate) hex_keys: bool,
}

/// The consistency level of a read (default: linearizable).
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(group(ArgGroup::new("consistency").args(["at", "stale", "lease"])))]
pub(crate) struct ConsistencyArgs {
    /// Read at a past revision.
    #[arg(long, value_name = "REVISION")]
    pub(crate) at: Option<u64>,
    /// Read from any node's local state, which may be arbitrarily stale.
    #[arg(long)]
    pub(crate) stale: bool,
    /// Read under the leader's lease. As fresh as the default, provided that clock rates differ by
    /// at most 10%.
    #[arg(long)]
    pub(crate) lease: bool,
}

/// `kv get`
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// The keys.
    #[arg(required = true, allow_negative_numbers = true)]
    pub(crate) keys: Vec<OsString>,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
    /// Print all keys that start with the given key, as `kv scan --all` does.
    #[arg(long, conflicts_with_all = ["meta", "number", "raw"])]
    pub(crate) prefix: bool,
    /// Also show versions, revisions, the lease and the remaining TTL.
    #[arg(long, conflicts_with_all = ["number", "raw"])]
    pub(crate) meta: bool,
    /// Print values in hexadecimal.
    #[arg(long, conflicts_with_all = ["number", "raw"])]
    pub(crate) hex: bool,
    /// Print numbers in decimal, including binary 64-bit integers.
    #[arg(long, conflicts_with = "raw")]
    pub(crate) number: bool,
    /// Print exactly the stored bytes, without a trailing newline.
    #[arg(long)]
    pub(crate) raw: bool,
}

/// `kv set`
#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// The key.
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: OsString,
    /// The value, or `-` to read it verbatim from standard input.
    #[arg(required_unless_present = "file", allow_hyphen_values = true)]
    #[arg(value_parser = OsStringValueParser::new().try_map(parse_value))]
    pub(crate) value: Option<OsString>,
    /// Read the value verbatim from a file.
    #[arg(long, conflicts_with = "value")]
    pub(crate) file: Option<PathBuf>,
    /// Attach the key to this lease. The key is deleted when the lease expires or is revoked.
    #[arg(long, value_name = "ID", value_parser = parse_lease)]
    pub(crate) lease: Option<LeaseId>,
    /// Delete the key after this time, in seconds or with a unit, unless it is modified first.
    #[arg(long, value_parser = parse_duration, conflicts_with = "lease")]
    pub(crate) ttl: Option<Duration>,
    /// Delete the key at this time, such as 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_expires_at)]
    #[arg(conflicts_with_all = ["lease", "ttl"])]
    pub(crate) expires_at: Option<Expiry>,
    /// Keep the key's expiry or lease.
    #[arg(long, conflicts_with_all = ["lease", "ttl", "expires_at"])]
    pub(crate) keep_ttl: bool,
    /// Set the key only if it does not exist. Exits with 3 if it does.
    #[arg(long)]
    pub(crate) if_absent: bool,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
}

/// `kv expire`
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("when").required(true).args(["ttl", "expires_at", "persist"])))]
pub(crate) struct ExpireArgs {
    /// The key.
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: OsString,
    /// Delete the key after this time, in seconds or with a unit.
    #[arg(long, value_parser = parse_duration)]
    pub(crate) ttl: Option<Duration>,
    /// Delete the key at this time, such as 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_expires_at)]
    pub(crate) expires_at: Option<Expiry>,
    /// Make the key permanent.
    #[arg(long)]
    persist: bool,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
}

/// `kv del`
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).args(["keys", "prefix", "range", "all"])))]
pub(crate) struct DelArgs {
    /// The keys.
    #[arg(allow_negative_numbers = true)]
    pub(crate) keys: Vec<OsString>,
    /// Delete the plain keys with this prefix. Tables and other layers stay, unless the prefix is
    /// the one given as --namespace, which is then cleared.
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) prefix: Option<OsString>,
    /// Delete the plain keys from FROM (inclusive) to TO (exclusive).
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"], allow_negative_numbers = true)]
    pub(crate) range: Option<Vec<OsString>>,
    /// Delete all keys in the store, including those of tables and other layers.
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
}

/// A key range (default: all keys).
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RangeArgs {
    /// Only keys with this prefix.
    #[arg(long, conflicts_with_all = ["from", "to"], allow_negative_numbers = true)]
    pub(crate) prefix: Option<OsString>,
    /// Start at this key (inclusive).
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) from: Option<OsString>,
    /// Stop at this key (exclusive).
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) to: Option<OsString>,
}

/// `kv scan`
#[derive(Debug, Default, Args)]
pub(crate) struct ScanArgs {
    /// Only keys with this prefix. Same as --prefix.
    #[arg(value_name = "PREFIX", conflicts_with_all = ["prefix", "from", "to"])]
    #[arg(allow_negative_numbers = true)]
    pub(crate) begins: Option<OsString>,
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
    /// Maximum number of results (default: all, or 1,000 on a terminal).
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// List keys in reverse order.
    #[arg(long)]
    pub(crate) reverse: bool,
    /// Print only keys, one per line.
    #[arg(long, conflicts_with = "count")]
    pub(crate) keys_only: bool,
    /// Print keys and values in hexadecimal. Use --hex-keys to pass such keys to a command.
    #[arg(long, conflicts_with = "count")]
    pub(crate) hex: bool,
    /// Print only the number of keys.
    #[arg(long, conflicts_with_all = ["all", "limit"])]
    pub(crate) count: bool,
    /// Print all keys on a terminal too. With --json, print one entry per line.
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}

/// `kv cas`
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("expectation").required(true).args(["expect", "absent"])))]
pub(crate) struct CasArgs {
    /// The key.
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: OsString,
    /// The new value.
    #[arg(allow_hyphen_values = true)]
    #[arg(value_parser = OsStringValueParser::new().try_map(parse_value))]
    pub(crate) new: OsString,
    /// Require the key to have this value.
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub(crate) expect: Option<OsString>,
    /// Require that the key does not exist.
    #[arg(long)]
    pub(crate) absent: bool,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
}

/// Refuses what looks like an option that does not exist: it would be stored silently. Behind `--`
/// there are no options.
fn parse_value(typed: OsString) -> Result<OsString, &'static str> {
    let name = typed.as_bytes().strip_prefix(b"--").and_then(<[u8]>::first);
    let is_option = name.is_some_and(u8::is_ascii_lowercase);
    match is_option && !std::env::args_os().any(|word| word == "--") {
        true => Err("unknown option; to pass it as a value, put `--` before the key"),
        false => Ok(typed),
    }
}
