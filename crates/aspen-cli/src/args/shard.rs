//! Arguments of `aspen shard`, and the option by which other commands name a shard.

use aspen_core::{NodeId, SHARD_COUNT_MAX, ShardId};
use clap::{Args, Subcommand};

use super::cluster::parse_node;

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
        /// Limit the copy rate, in MB/s (0: unlimited), to leave more capacity for clients. Run the
        /// command again to change the limit during the copy.
        #[arg(long, value_name = "MB")]
        rate: Option<u32>,
    },
    /// Pause a running resize until `aspen shard resume`.
    Pause,
    /// Resume a paused resize.
    Resume,
    /// Cancel a resize. Not possible after the cutover.
    Cancel,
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
