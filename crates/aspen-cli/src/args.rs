//! The command line: commands, options and their help texts.

pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod cluster;
pub(crate) mod coordination;
pub(crate) mod data;
pub(crate) mod document;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod operator;
pub(crate) mod shard;
pub(crate) mod sql;
pub(crate) mod ts;
pub(crate) mod watch;

use std::path::PathBuf;
use std::time::Duration;

use aspen_core::Position;
use clap::{Args, Parser, Subcommand};

use self::backup::{BackupArgs, RestoreArgs};
use self::bench::BenchArgs;
use self::cluster::{ClusterCommand, NodeCommand, TicketArgs};
use self::coordination::{ElectArgs, LockArgs};
use self::data::{ExportArgs, ImportArgs};
use self::document::{DocCommand, ExplainArgs, IndexCommand};
use self::kv::KvCommand;
use self::lease::LeaseArgs;
use self::operator::{Discover, DoctorArgs, TopArgs};
use self::shard::{OneShard, ShardCommand};
use self::sql::SqlArgs;
use self::ts::TsCommand;
use self::watch::WatchArgs;

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  failed, or the cluster is unavailable (also when the reader of the output went away)
  2  wrong usage or invalid input
  3  the answer is no: key not found, compare failed, conflict
  4  denied: the ticket lacks the right
  5  unknown outcome: the write may have been applied

Diagnostics: set ASPEN_LOG to error, warn, info, debug or trace. With TRACEPARENT, requests continue
that trace.";

/// Aspen: an ordered, transactional, replicated key-value store.
#[derive(Debug, Parser)]
#[command(name = "aspen", version = aspen_client::version::long_version())]
#[command(after_help = EXIT_CODES, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The options of every command.
#[derive(Clone, Debug, Args)]
pub(crate) struct GlobalArgs {
    /// The cluster's ticket (`aspen…`). It holds a secret: treat it as a password.
    #[arg(long, global = true, env = "ASPEN_TICKET", hide_env_values = true)]
    pub(crate) ticket: Option<String>,
    /// A file that holds the ticket; wins over --ticket and ASPEN_TICKET.
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) ticket_file: Option<PathBuf>,
    /// Find the cluster by its cookie instead of a ticket, with all rights. It takes a second or
    /// two: `aspen --discover lan ticket` prints a ticket for later commands.
    #[arg(long, global = true, value_name = "WHERE")]
    pub(crate) discover: Option<Discover>,
    /// The file with the cluster's cookie, for --discover; else ASPEN_COOKIE_FILE or ASPEN_COOKIE.
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) cookie_file: Option<PathBuf>,
    /// The relay server through which to reach the cluster (`https://…`), when the ticket names
    /// none or another one is nearer.
    #[arg(long, global = true, value_name = "URL", env = "ASPEN_RELAY_URL")]
    pub(crate) relay_url: Option<String>,
    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// How long a request may take with all its retries: seconds, or with a unit (500ms, 10s, 2m).
    /// 10 s by default; 60 s for import, export and changes of the cluster; 5 s for a SQL query to
    /// run once a node has it.
    #[arg(long, global = true, value_parser = parse_duration)]
    pub(crate) timeout: Option<Duration>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Read and write keys.
    #[command(subcommand)]
    Kv(KvCommand),
    /// Run a transaction from a script or JSON; exit code 3 when a compare fails.
    #[command(after_help = crate::txn::HELP)]
    Txn {
        /// The file; `-` for standard input.
        file: PathBuf,
    },
    /// Run a read-only SQL query over all keys.
    #[command(after_help = self::sql::VIEWS)]
    Sql(SqlArgs),
    /// Store and query time series.
    #[command(subcommand)]
    Ts(TsCommand),
    /// Print what changes, as it changes.
    Watch(WatchArgs),
    /// Forget history below a position; reads and watches there answer that it is compacted.
    Compact {
        /// The oldest revision that stays readable, or over several shards one of each, such as
        /// 0:17,1:42, as `aspen watch --progress` prints it.
        #[arg(value_name = "POSITION")]
        position: Position,
        #[command(flatten)]
        of: OneShard,
    },
    /// Grant leases, keep them alive and end them.
    Lease(LeaseArgs),
    /// Store JSON documents in collections, and query them.
    #[command(subcommand, after_help = self::document::TEXTS)]
    Doc(DocCommand),
    /// Make, build and check the indexes of a collection of documents.
    #[command(subcommand)]
    Index(IndexCommand),
    /// Show how a query over a collection of documents would be answered.
    #[command(after_help = self::document::TEXTS)]
    Explain(ExplainArgs),
    /// Run a command while holding a lock.
    ///
    /// The command finds ASPEN_LOCK_TOKEN in its environment: a number that is higher for each
    /// holder, by which what it writes to can refuse an earlier one. It is killed when the lock is
    /// lost; its exit code becomes that of `aspen lock`, 128 + n after signal n.
    Lock(LockArgs),
    /// Stand for election and lead until an interrupt, or watch who leads.
    Elect(ElectArgs),
    /// Watch nodes, groups, shards and keys in the terminal.
    Top(TopArgs),
    /// Look for problems of a cluster or a data directory, and say what to do.
    #[command(after_help = self::operator::DOCTOR_EXIT_CODES)]
    Doctor(DoctorArgs),
    /// Show and change the cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Show nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Show and move shards, and change their number.
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Print a fresh ticket that names every known node, with the same rights or fewer.
    Ticket(TicketArgs),
    /// Write the records of a file, in bulk.
    Import(ImportArgs),
    /// Write keys and values to a file, all at one revision.
    Export(ExportArgs),
    /// Write everything that the store holds to a file, as it is at one moment.
    ///
    /// All shards together, with versions, revisions and leases, while others go on writing.
    #[command(after_help = self::backup::EXAMPLES)]
    Backup(BackupArgs),
    /// Fill an empty cluster from a backup.
    ///
    /// The cluster may have another number of shards. Its revisions go on above those of the
    /// backup. Until the restore has ended, the cluster refuses other writes. All of its nodes must
    /// run this version.
    Restore(RestoreArgs),
    /// Measure the cluster with closed-loop clients.
    Bench(BenchArgs),
    /// Write the manual pages into a directory.
    Manual {
        /// The directory.
        dir: PathBuf,
    },
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// Parses `10`, `1.5s`, `500ms`, `2m`, `1h 30m` or `7d`, at least a millisecond.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    match parse_time(text)? {
        duration if duration >= Duration::from_millis(1) => Ok(duration),
        _ => Err("expected at least 1ms".to_owned()),
    }
}

/// Parses the same, without a minimum.
pub(crate) fn parse_time(text: &str) -> Result<Duration, String> {
    // `humantime` knows every unit, but neither numbers without a unit nor fractions.
    if let Ok(duration) = humantime::parse_duration(text) {
        return Ok(duration);
    }
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_at);
    let seconds_per_unit = match unit.trim() {
        "" | "s" => 1.0,
        "ms" => 0.001,
        "m" => 60.0,
        "h" => 3_600.0,
        "d" => 86_400.0,
        other => return Err(format!("unknown unit {other:?}; use ms, s, m, h or d")),
    };
    let number: f64 = number.parse().map_err(|_| "expected a number, e.g. 10s".to_owned())?;
    Duration::try_from_secs_f64(number * seconds_per_unit).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
