//! Arguments of `aspen shard`, and the option by which other commands name a shard.

use std::time::Duration;

use aspen_core::{NodeId, SHARD_COUNT_MAX, ShardId};
use clap::{Args, Subcommand};

use super::cluster::parse_node;
use super::parse_duration;

/// Inspect and move shards, or change the shard count.
#[derive(Debug, Subcommand)]
pub(crate) enum ShardCommand {
    /// List shards with their leaders and replicas, and show the progress of any resize.
    List,
    /// Show one shard. Exits with 3 if it does not exist.
    Show {
        /// The shard number, starting at 0.
        #[arg(value_parser = parse_shard)]
        shard: ShardId,
    },
    /// Move a shard replica to another node. It stays there until that node is lost or drained, or
    /// until you run `aspen shard balance`.
    Move {
        /// The shard number, starting at 0.
        #[arg(value_parser = parse_shard)]
        shard: ShardId,
        /// The id of the node to move the replica from.
        #[arg(long, value_name = "NODE", value_parser = parse_node)]
        from: NodeId,
        /// The id of the node to move the replica to.
        #[arg(long, value_name = "NODE", value_parser = parse_node)]
        to: NodeId,
    },
    /// Spread replicas evenly, including those that were moved manually.
    Balance,
    /// Change the shard count while the store stays online.
    ///
    /// Waits for the resize to finish. Interrupting the command does not stop the resize.
    Resize {
        /// The new shard count, from 1 to 256.
        #[arg(value_name = "N", value_parser = parse_shard_count)]
        shards: u16,
        /// Return without waiting. `aspen shard list` shows the progress.
        #[arg(long)]
        detach: bool,
        /// Limit the copy rate, in MB/s (0: unlimited). By default, the copy paces itself by the
        /// clients' latencies. Run the command again to change the limit during the copy.
        #[arg(long, value_name = "MB")]
        rate: Option<u32>,
    },
    /// Pause a running resize until `aspen shard resume`.
    Pause,
    /// Resume a paused resize.
    Resume,
    /// Cancel a resize. Not possible after the cutover.
    Cancel,
    /// Show or configure automatic growth.
    ///
    /// The cluster then adds shards when they get too large, or when the nodes outnumber them. It
    /// never removes any. Each use of --max replaces all of the settings.
    Auto(AutoArgs),
}

#[derive(Debug, Args)]
pub(crate) struct AutoArgs {
    /// Turn automatic growth on, for up to this many shards.
    #[arg(long, value_name = "N", value_parser = parse_shard_count)]
    pub(crate) max: Option<u16>,
    /// Grow when a shard is larger than this many MiB (default: 16384).
    #[arg(long, value_name = "MIB", requires = "max")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) shard_mib: Option<u32>,
    /// How long a resize is announced before it starts (default: 10m).
    #[arg(long, value_name = "DURATION", requires = "max", value_parser = parse_duration)]
    pub(crate) notice: Option<Duration>,
    /// Also grow a store that has one shard. Its revisions then order writes only within a shard.
    #[arg(long, requires = "max")]
    pub(crate) from_one_shard: bool,
    /// Turn automatic growth off. A running resize continues.
    #[arg(long, conflicts_with_all = ["max", "shard_mib", "notice", "from_one_shard"])]
    pub(crate) off: bool,
}

/// The shard, for commands that work on a single one.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct OneShard {
    /// Apply only to this shard, numbered from 0.
    #[arg(long, value_name = "N", value_parser = parse_shard)]
    pub(crate) shard: Option<ShardId>,
}

pub(super) fn parse_shard(text: &str) -> Result<ShardId, String> {
    let number = text.strip_prefix("shard-").unwrap_or(text).parse();
    number.map(ShardId::new).map_err(|_| "expected a shard number (0 or greater)".to_owned())
}

fn parse_shard_count(text: &str) -> Result<u16, String> {
    let number = text.parse().ok().filter(|number| (1..=SHARD_COUNT_MAX).contains(number));
    number.ok_or_else(|| format!("expected a number of shards, 1 to {SHARD_COUNT_MAX}"))
}
