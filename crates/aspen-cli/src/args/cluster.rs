//! Arguments of `aspen cluster`, `aspen node` and `aspen ticket`.

use std::ffi::OsString;
use std::num::NonZeroU64;
use std::time::Duration;

use aspen_client::sharding::placement::ReplicationFactor;
use aspen_core::{GroupId, NodeId, NodeRecord, Rights, ShardId};
use clap::{Args, Subcommand};

use super::kv::KeyArgs;
use super::parse_duration;

/// Inspect and manage the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show nodes and groups.
    Status,
    /// Compare the replicas of every group. One that differs from a majority is rebuilt.
    ///
    /// Exits with 0 only if every replica was compared and agrees.
    Verify {
        /// Compare only this group, such as `meta` or `shard-0`.
        #[arg(long, value_parser = parse_group)]
        group: Option<GroupId>,
    },
    /// Set the initial voters of a group that has none.
    Init {
        /// The ids of the initial voters. They must already have joined the cluster.
        #[arg(long, value_delimiter = ',', required = true, value_parser = parse_node)]
        nodes: Vec<NodeId>,
        /// The group, such as `meta` or `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Promote a joined node to voter once it has caught up, or make it a learner.
    AddNode {
        /// The node id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
        /// Make the node a learner, even if it is currently a voter. A learner replicates its
        /// groups but does not vote.
        #[arg(long)]
        learner: bool,
    },
    /// Move a node's replicas to other nodes, and remove it for good. It then stops by itself.
    RemoveNode {
        /// The node id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
    },
    /// Move all shards off a node. It stays in the cluster but receives no shards until `--undo`.
    DrainNode {
        /// The node id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
        /// Allow the node to hold shards again. This also cancels an unfinished removal.
        #[arg(long)]
        undo: bool,
    },
    /// Give running nodes the new address of a member that has moved. Works without a quorum.
    Connect {
        /// The member, in the form that it logs at startup.
        #[arg(long, value_name = "ID@KEY@ADDRESS", required = true, value_delimiter = ',')]
        peer: Vec<NodeRecord>,
    },
    /// Transfer leadership of a group to another voter.
    Transfer {
        /// The node id of the new leader.
        #[arg(long, value_parser = parse_node)]
        to: NodeId,
        /// The group, such as `meta` or `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Build a snapshot of a group on its leader.
    Snapshot {
        /// The group, such as `meta` or `shard-0`.
        #[arg(long, default_value = "shard-0", value_parser = parse_group)]
        group: GroupId,
    },
    /// Show the replication factor, or change it and wait until every shard has that many voters.
    Replication {
        /// The number of replicas per shard: 1, 3 or 5.
        #[arg(value_parser = parse_factor)]
        factor: Option<u8>,
        /// Start the change and return without waiting for it.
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

/// List and inspect nodes.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes.
    List,
    /// Show one node and its role in every group.
    Show {
        /// The node id.
        #[arg(value_parser = parse_node)]
        id: NodeId,
    },
}

/// `ticket`
#[derive(Debug, Args)]
pub(crate) struct TicketArgs {
    /// Register the ticket under this name, so that it can be limited, listed and revoked. Needs
    /// admin rights. The rights of a named ticket default to write.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Limit the ticket to the keys with this prefix. Can be repeated.
    #[arg(long, requires = "name")]
    pub(crate) prefix: Vec<OsString>,
    /// The most requests per second that the ticket may send to each node.
    #[arg(long, value_name = "N", requires = "name")]
    pub(crate) operations_per_s: Option<NonZeroU64>,
    /// The most bytes per second that the ticket may write and read on each node.
    #[arg(long, value_name = "N", requires = "name")]
    pub(crate) bytes_per_s: Option<NonZeroU64>,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
    /// The new ticket's rights: read, write or admin. They default to the current ticket's rights
    /// and cannot exceed them.
    #[arg(long, value_parser = parse_rights)]
    pub(crate) rights: Option<Rights>,
    /// The new ticket's lifetime, such as 30d. It defaults to the current ticket's lifetime and
    /// cannot exceed it.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) expires: Option<Duration>,
    /// List nodes by the host names that they advertise, so that the ticket stays valid when their
    /// IP addresses change.
    #[arg(long, global = true)]
    pub(crate) names: bool,
    #[command(subcommand)]
    pub(crate) command: Option<TicketCommand>,
}

/// Subcommands of `aspen ticket`.
#[derive(Debug, Subcommand)]
pub(crate) enum TicketCommand {
    /// List the named tickets.
    List,
    /// End a named ticket on all nodes, including its open connections and watches.
    Revoke {
        /// The ticket's name.
        name: String,
    },
    /// Print a named ticket again, for the current cookie and nodes.
    Reissue {
        /// The ticket's name.
        #[arg(required_unless_present = "all")]
        name: Option<String>,
        /// Print the name and the text of every active ticket, for example after a restore.
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
    /// Show a ticket's contents, except its secret, without connecting.
    Inspect {
        /// The ticket, or `-` for standard input (default: the ticket from the global options).
        text: Option<String>,
    },
}

pub(super) fn parse_node(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("expected a node id (a positive integer)".to_owned()),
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
    let named = [GroupId::META, GroupId::ETCD].into_iter().find(|it| it.to_string() == text);
    named.or(shard).ok_or_else(|| "expected `meta` or `shard-N`, or `etcd`".to_owned())
}
