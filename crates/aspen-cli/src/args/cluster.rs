//! Arguments of `aspen cluster`, `aspen node` and `aspen ticket`.

use std::time::Duration;

use aspen_client::sharding::placement::ReplicationFactor;
use aspen_core::{GroupId, NodeId, NodeRecord, Rights, ShardId};
use clap::{Args, Subcommand};

use super::parse_duration;

/// Show and change the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show nodes and groups.
    Status,
    /// Make nodes the first voters of a group that has none.
    Init {
        /// The ids of the first voters, which must have joined.
        #[arg(long, value_delimiter = ',', required = true, value_parser = parse_node)]
        nodes: Vec<NodeId>,
        /// The group: `meta`, `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Make a node that has joined a voter, once it has caught up; or keep it from voting.
    AddNode {
        /// Its id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
        /// Make it a learner, which has all data and no vote, also when it votes at present. From
        /// then on new nodes do not become voters automatically.
        #[arg(long)]
        learner: bool,
    },
    /// Remove a node from every group and from the registry.
    RemoveNode {
        /// Its id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
    },
    /// Move all shards off a node, which stays in the cluster and gets none until `--undo`.
    DrainNode {
        /// Its id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
        /// Let it hold shards again.
        #[arg(long)]
        undo: bool,
    },
    /// Tell running nodes where a member is that has moved. It needs no majority.
    Connect {
        /// The member, as it logs itself when it is up.
        #[arg(long, value_name = "ID@KEY@ADDRESS", required = true, value_delimiter = ',')]
        peer: Vec<NodeRecord>,
    },
    /// Transfer the leadership of a group to another voter.
    Transfer {
        /// The new leader's id.
        #[arg(long, value_parser = parse_node)]
        to: NodeId,
        /// The group: `meta`, `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Build a snapshot of a group on its leader.
    Snapshot {
        /// The group: `meta`, `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Show the replication factor, or change it and wait until every shard has that many voters.
    Replication {
        /// The number of replicas of each shard: 1, 3 or 5.
        #[arg(value_parser = parse_factor)]
        factor: Option<u8>,
        /// Return once the change has begun.
        #[arg(long, requires = "factor")]
        detach: bool,
    },
    /// Show or finish a rolling upgrade.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
}

/// Show or finish a rolling upgrade.
#[derive(Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show each node's version, and which capabilities are enabled or pending.
    Status,
    /// Enable the new version's capabilities. Nodes cannot be downgraded afterwards.
    Finish,
}

/// Show nodes.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes.
    List,
    /// Show one node and its role in every group.
    Show {
        /// Its id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
    },
}

/// `ticket`
#[derive(Debug, Args)]
pub(crate) struct TicketArgs {
    /// What the new ticket allows: read, write or admin. Never more than the one in use; as much
    /// unless given.
    #[arg(long, value_parser = parse_rights)]
    pub(crate) rights: Option<Rights>,
    /// How long the new ticket lasts, such as 30d. Never longer than the one in use; as long unless
    /// given.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) expires: Option<Duration>,
    #[command(subcommand)]
    pub(crate) command: Option<TicketCommand>,
}

/// What to do with tickets other than fetching one.
#[derive(Debug, Subcommand)]
pub(crate) enum TicketCommand {
    /// Show what a ticket says, without a connection. Its secret is not shown.
    Inspect {
        /// The ticket's text, or `-` for standard input; the global one unless given.
        text: Option<String>,
    },
}

pub(super) fn parse_node(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("expected a node's id, a number from 1".to_owned()),
        Ok(id) => Ok(NodeId::new(id)),
    }
}

fn parse_factor(text: &str) -> Result<u8, String> {
    let factor = text.parse().ok().filter(|it| ReplicationFactor::new(usize::from(*it)).is_ok());
    factor.ok_or_else(|| "expected 1, 3 or 5".to_owned())
}

fn parse_rights(text: &str) -> Result<Rights, String> {
    match text {
        "read" => Ok(Rights::Read),
        "write" => Ok(Rights::Write),
        "admin" => Ok(Rights::Admin),
        _ => Err("expected `read`, `write` or `admin`".to_owned()),
    }
}

/// Parses a group as the status shows it: after a resize with its generation, as `shard-0.2`.
fn parse_group(text: &str) -> Result<GroupId, String> {
    let shard = text.strip_prefix("shard-").and_then(|name| {
        let (shard, generation) = name.split_once('.').unwrap_or((name, "0"));
        GroupId::of_generation(generation.parse().ok()?, ShardId::new(shard.parse().ok()?))
    });
    let meta = (text == "meta").then_some(GroupId::META);
    meta.or(shard).ok_or_else(|| "expected `meta` or `shard-N`".to_owned())
}
