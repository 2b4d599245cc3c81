//! Arguments of `aspen shard`, and the option by which other commands name a shard.

use aspen_core::{NodeId, SHARD_COUNT_MAX, ShardId};
use clap::{Args, Subcommand};

use super::cluster::parse_node;

/// Show and move shards, and change their number.
#[derive(Debug, Subcommand)]
pub(crate) enum ShardCommand {
    /// List the shards: who leads each, and where its replicas are; and how far a change of their
    /// number has come.
    List,
    /// Show one shard; exit code 3 when there is none of that number.
    Show {
        /// Its number, from 0.
        #[arg(value_parser = parse_shard)]
        shard: ShardId,
    },
    /// Move a replica of a shard to another node. It stays there until the node is lost or drained,
    /// or until `aspen shard balance`.
    Move {
        /// The shard, by its number from 0.
        #[arg(value_parser = parse_shard)]
        shard: ShardId,
        /// The id of a node that holds a replica.
        #[arg(long, value_name = "NODE", value_parser = parse_node)]
        from: NodeId,
        /// The id of the node that is to hold it instead.
        #[arg(long, value_name = "NODE", value_parser = parse_node)]
        to: NodeId,
    },
    /// Spread replicas evenly, also those that were moved by hand.
    Balance,
    /// Change the number of shards while the store serves.
    ///
    /// Waits until it is done. An interrupt ends only the waiting: the cluster goes on.
    Resize {
        /// The new number, 1 to 256.
        #[arg(value_name = "N", value_parser = parse_shard_count)]
        shards: u16,
        /// Do not wait; `aspen shard list` shows how far it is.
        #[arg(long)]
        detach: bool,
        /// Copy at most so many MB a second, which leaves more of the nodes to clients; 0 for no
        /// limit. The same command changes it while the keys are copied.
        #[arg(long, value_name = "MB")]
        rate: Option<u32>,
    },
    /// Stop to copy keys for a change of the number of shards, until `aspen shard resume`.
    Pause,
    /// Go on with a change of the number of shards that was paused.
    Resume,
    /// Give up a change of the number of shards. Refused once the new ones have taken over.
    Cancel,
}

/// The shard, for commands that work on a single one.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct OneShard {
    /// Only this shard, by its number from 0.
    #[arg(long, value_name = "N", value_parser = parse_shard)]
    pub(crate) shard: Option<ShardId>,
}

pub(super) fn parse_shard(text: &str) -> Result<ShardId, String> {
    let number = text.strip_prefix("shard-").unwrap_or(text).parse();
    number.map(ShardId::new).map_err(|_| "expected a shard's number, from 0".to_owned())
}

fn parse_shard_count(text: &str) -> Result<u16, String> {
    let number = text.parse().ok().filter(|number| (1..=SHARD_COUNT_MAX).contains(number));
    number.ok_or_else(|| format!("expected a number of shards, 1 to {SHARD_COUNT_MAX}"))
}
