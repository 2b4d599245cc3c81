//! Requests to other nodes, and to the leader of a group wherever it runs.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::request::{EncodedRequest, Request, RequestError, decode_response};
use aspen_core::{
    ClientRequest, ClientResponse, Command, Consistency, ControlRequest, ControlResponse, GroupId,
    GroupMetrics, GroupRole, NodeId, Operation, Proposal, ReadRequest, Transaction, WriteError,
    WriteFailure, runtime,
};
use aspen_net::PeerAddress;
use aspen_sharding::ShardPlacement;
use futures_util::future::join_all;

use crate::base::core::Core;
use crate::base::core::freshness::{CURRENT_FOR, RETRY_INTERVAL};

/// How long one node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// How often to ask a leader whether its log has been committed.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The members of a shard's group, as its leader knows them; `None` when no leader answers. A
/// leader that was replaced could name former members, so it must also have answered a linearizable
/// read.
pub(crate) async fn members_of(core: &Core, placement: &ShardPlacement) -> Option<Vec<NodeId>> {
    let metrics = leader_metrics(core, placement).await?;
    Some(metrics.voters.into_iter().chain(metrics.learners).collect())
}

/// The metrics of a shard's group by its leader, once everything that they show is committed.
pub(crate) async fn leader_metrics(
    core: &Core,
    placement: &ShardPlacement,
) -> Option<GroupMetrics> {
    let group = placement.group;
    // Any node may lead, since the placement no longer lists a member that is leaving. The local
    // replica is asked first, but may be a stale leader that never learned of its removal.
    let mut others: BTreeSet<NodeId> = placement.replicas.iter().copied().collect();
    others.extend(core.directory.all().into_iter().map(|record| record.id));
    others.remove(&core.node);
    for node in std::iter::once(core.node).chain(others) {
        if let Some(metrics) = metrics_if_leader(core, node, group).await
            && reads_linearizably(core, node, group).await
            && commits_its_log(core, &metrics).await
        {
            return Some(metrics);
        }
    }
    None
}

async fn metrics_if_leader(core: &Core, node: NodeId, group: GroupId) -> Option<GroupMetrics> {
    let request = ClientRequest::Control(ControlRequest::Metrics { group });
    let metrics = match node == core.node {
        true => core.host.group(group)?.metrics(),
        false => match ask(core, node, request).await? {
            ClientResponse::Control(Ok(ControlResponse::Metrics(metrics))) => *metrics,
            _ => return None,
        },
    };
    (metrics.role == GroupRole::Leader).then_some(metrics)
}

/// Waits until the log that a leader had at `seen` is committed, the newest members included. A
/// busy leader always has uncommitted entries, so one look is not enough.
async fn commits_its_log(core: &Core, seen: &GroupMetrics) -> bool {
    let committed = async {
        let mut committed = seen.committed;
        while committed < seen.last_log {
            runtime::sleep(COMMIT_POLL_INTERVAL).await;
            match metrics_if_leader(core, seen.node, seen.group).await {
                Some(latest) if latest.term == seen.term => committed = latest.committed,
                _ => return false,
            }
        }
        true
    };
    runtime::timeout(ANSWER_TIMEOUT, committed).await.unwrap_or(false)
}

/// Whether the node answers for the group's majority.
pub(crate) async fn reads_linearizably(core: &Core, node: NodeId, group: GroupId) -> bool {
    if node == core.node {
        let Some(local) = core.host.group(group) else { return false };
        return local.read_revision().await.is_ok();
    }
    let request = ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable };
    let answer = ask(core, node, ClientRequest::Read { group, request }).await;
    matches!(answer, Some(ClientResponse::Read(Ok(_))))
}

/// Asks a node, if it is known and online.
pub(crate) async fn ask(
    core: &Core,
    node: NodeId,
    request: ClientRequest,
) -> Option<ClientResponse> {
    core.links.call(&online_peer(core, node)?, request, ANSWER_TIMEOUT).await.ok()
}

fn online_peer(core: &Core, node: NodeId) -> Option<PeerAddress> {
    let is_online = core.links.peer_online(node) && !core.directory.is_hidden(node);
    Some(PeerAddress::from(&core.directory.node(node).filter(|_| is_online)?))
}

/// Sends a [`Request`] to another node; `None` if it does not respond.
pub(crate) async fn request<R: Request>(
    core: &Core,
    node: NodeId,
    request: &R,
) -> Option<Result<R::Response, RequestError>> {
    ask(core, node, EncodedRequest::new(request).ok()?.into()).await.map(decode_response::<R>)
}

/// Sends a request to several nodes at once, and returns the successful responses.
pub(crate) async fn request_all<R: Request>(
    core: &Core,
    nodes: Vec<NodeId>,
    sent: &R,
) -> Vec<R::Response> {
    let asking = nodes.into_iter().map(|node| request(core, node, sent));
    join_all(asking).await.into_iter().flatten().flatten().collect()
}

/// Writes to the registry through the meta group's leader. The operation must be safe to repeat.
pub(crate) async fn write_registry(core: &Core, operation: Operation) -> Result<(), WriteError> {
    let transaction = Transaction { success: vec![operation], ..Transaction::default() };
    transact_in_meta(core, transaction).await
}

/// Proposes a transaction to the meta group's leader. Success does not mean that it was accepted.
pub(crate) async fn transact_in_meta(
    core: &Core,
    transaction: Transaction,
) -> Result<(), WriteError> {
    let (session, command) = (None, Command::Transaction(transaction));
    if core.leads_meta() {
        let mut written = core.meta().propose(vec![Proposal { session, command }]).await;
        return written.pop().map_or_else(|| Err(no_answer()), |answer| answer.map(drop));
    }
    let request = ClientRequest::Propose { group: GroupId::META, session, command };
    let leader = core.meta_leader().ok_or_else(no_answer)?;
    match ask(core, leader, request).await {
        Some(ClientResponse::Propose(answer)) => answer.map(drop),
        _ => Err(no_answer()),
    }
}

fn no_answer() -> WriteError {
    let detail = "the meta group's leader does not answer".to_owned();
    WriteError::maybe_applied(WriteFailure::Unavailable(detail))
}

/// Waits until each other node has the committed changes, or no longer takes its copy to be
/// current. As with a leader lease, clocks must run within 10 % of each other.
pub(crate) async fn propagate_registry(core: &Core) {
    let others =
        core.registry().nodes.keys().copied().filter(|it| *it != core.node).collect::<Vec<_>>();
    let caught_up = others.into_iter().map(|node| async move {
        while !reads_linearizably(core, node, GroupId::META).await {
            runtime::sleep(RETRY_INTERVAL).await;
        }
    });
    let _ = runtime::timeout(CURRENT_FOR + CURRENT_FOR / 10, join_all(caught_up)).await;
}
