//! Arguments of `aspen watch`.

use std::ffi::OsString;
use std::time::Duration;

use aspen_core::{InvalidRequest, Position};
use aspen_layers::feed::FeedPosition;
use clap::{ArgGroup, Args};

use super::kv::{KeyArgs, RangeArgs};
use super::parse_duration;

/// The keys to watch (default: all keys).
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("feed").args(["table", "collection"]).conflicts_with_all([
    "key", "prefix", "from", "to", "hex_keys", "rev", "puts", "deletes", "hex",
])))]
pub(crate) struct WatchArgs {
    /// Watch a single key.
    #[arg(conflicts_with_all = ["prefix", "from", "to"], allow_negative_numbers = true)]
    pub(crate) key: Option<OsString>,
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
    /// Follow a table: print each transaction's changes and position as one line of JSON.
    #[arg(long, value_name = "NAME")]
    pub(crate) table: Option<String>,
    /// Follow a collection in the same way.
    #[arg(long, value_name = "NAME")]
    pub(crate) collection: Option<String>,
    /// Print the current entries or documents first.
    #[arg(long, requires = "feed", conflicts_with_all = ["after", "key", "prefix", "from", "to"])]
    pub(crate) initial: bool,
    /// Put the transactions that are waiting into one line, up to 256 changes or 512 KiB.
    #[arg(long, requires = "feed")]
    pub(crate) batch: bool,
    /// Only print how many changes of a table or collection follow `--after`, up to 100,000.
    #[arg(long, requires_all = ["feed", "after"])]
    #[arg(conflicts_with_all = ["events", "previous", "batch"])]
    pub(crate) lag: bool,
    /// Start at this revision, inclusive (default: only new changes).
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rev: Option<u64>,
    /// Resume after a position printed by `--progress`: a revision or, with multiple shards, one
    /// revision per shard (0:17,1:42). For a table or collection, the `position` of a line.
    #[arg(long, value_name = "POSITION", conflicts_with = "rev", value_parser = check_position)]
    pub(crate) after: Option<String>,
    /// Show each key's previous value.
    #[arg(long)]
    pub(crate) previous: bool,
    /// Show only puts.
    #[arg(long, conflicts_with = "deletes")]
    pub(crate) puts: bool,
    /// Show only deletes.
    #[arg(long)]
    pub(crate) deletes: bool,
    /// Print the watch position about once a second, if it has advanced.
    #[arg(long)]
    pub(crate) progress: bool,
    /// Exit after this many events.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) events: Option<u64>,
    /// Exit with 1 if the cluster does not respond for this long, in seconds or with a unit. By
    /// default, the watch waits indefinitely.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) give_up_after: Option<Duration>,
    /// Print values in hexadecimal.
    #[arg(long)]
    pub(crate) hex: bool,
}

fn check_position(text: &str) -> Result<String, InvalidRequest> {
    if text.parse::<FeedPosition>().is_err() {
        text.parse::<Position>()?;
    }
    Ok(text.to_owned())
}
