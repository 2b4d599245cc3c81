//! Arguments of `aspen watch`.

use std::ffi::OsString;
use std::time::Duration;

use aspen_core::Position;
use clap::Args;

use super::kv::{KeyArgs, RangeArgs};
use super::parse_duration;

/// The keys to watch (default: all keys).
#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// Watch a single key.
    #[arg(conflicts_with_all = ["prefix", "from", "to"], allow_negative_numbers = true)]
    pub(crate) key: Option<OsString>,
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    #[command(flatten)]
    pub(crate) encoding: KeyArgs,
    /// Start at this revision, inclusive (default: only new changes).
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rev: Option<u64>,
    /// Resume after a position printed by `--progress`: a revision or, with multiple shards, one
    /// revision per shard (0:17,1:42).
    #[arg(long, value_name = "POSITION", conflicts_with = "rev")]
    pub(crate) after: Option<Position>,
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
