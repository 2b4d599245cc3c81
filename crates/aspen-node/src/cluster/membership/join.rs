//! Admission of joining nodes to the cluster.

use std::collections::BTreeSet;

use aspen_core::{
    ClusterId, JoinOptions, JoinReply, JoinRequest, NodeId, NodeRecord, Operation, WriteFailure,
    runtime,
};
use aspen_net::PeerAddress;

use super::reconcile::removed_elsewhere;
use super::replacement::{self, Observed};
use crate::base::core::Core;
use crate::base::registry::{self, ChangeError, Registry};
use crate::cluster::placement::PlacementState;
use crate::cluster::upgrade;

/// A decision to admit a node.
pub(crate) struct Admission {
    /// The node, under the id that it is given.
    pub(crate) node: NodeRecord,
    /// The lost node that it replaces.
    pub(crate) former: Option<NodeId>,
    pub(crate) operations: Vec<Operation>,
}

/// The reason why a node is not admitted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Denial {
    #[error("{0}")]
    Final(String),
    #[error("{0}")]
    NotYet(String),
}

/// Registers a node, redirects it to the leader, or refuses it.
pub(crate) async fn admit(
    core: &Core,
    placement: &PlacementState,
    request: JoinRequest,
) -> JoinReply {
    if let Some(refusal) = refuse_foreign(core.cluster, &request) {
        return JoinReply::Refused(refusal);
    }
    let options = &request.options;
    if !core.meta().hears_majority() && !options.has_empty_log() {
        core.directory.add_contacts([PeerAddress::from(&request.node)]);
    }
    if !core.leads_meta() {
        return redirect(core, core.meta_leader());
    }
    if core
        .registry()
        .removed
        .get(&request.node.id)
        .is_some_and(|it| it.endpoint == request.node.endpoint && !options.replaces_lost())
    {
        return JoinReply::Refused(refuse_removed(core, request.node.id).await);
    }
    let observed = match options.replaces_lost() {
        true => Some(Observed::now(core, placement).await),
        false => None,
    };
    let (asked, voters) = (request.node, core.meta().metrics().voters);
    let decided =
        |registry: &Registry| decide_entry(registry, &voters, &asked, options, observed.as_ref());
    match registry::change(&core.meta(), |registry| Ok(decided(registry)?.operations)).await {
        Ok(mut registry) => {
            let Ok(Admission { node, former, .. }) = decided(&registry) else {
                return JoinReply::Retry("the registry has changed".to_owned());
            };
            if let Some(former) = former {
                tracing::warn!(node = %node.id, %former, "a lost node is removed and replaced");
                registry.nodes.remove(&former);
            }
            if registry.nodes.get(&node.id).is_some_and(|known| *known != node) {
                core.directory.address_changes.note(node.id);
            }
            tracing::info!(node = %node.id, endpoint = %node.endpoint, "node is registered");
            registry.nodes.insert(node.id, node);
            core.registry.changed.notify_one();
            JoinReply::Welcome { cluster: core.cluster, nodes: contacts(core, registry) }
        }
        Err(ChangeError::Refused(Denial::NotYet(cause))) => JoinReply::Retry(cause),
        Err(ChangeError::Refused(Denial::Final(refusal))) => {
            let (node, endpoint) = (asked.id, asked.endpoint);
            tracing::warn!(%node, %endpoint, refusal, "join is refused");
            JoinReply::Refused(refusal)
        }
        Err(ChangeError::Write(error)) => match error.failure {
            WriteFailure::NotLeader(hint) => redirect(core, hint.leader),
            failure => JoinReply::Retry(failure.to_string()),
        },
        Err(error) => JoinReply::Retry(error.to_string()),
    }
}

const HAS_LEFT: &str = "; it has left all of its groups";

/// Returns whether a refusal tells a removed node that it can stop.
pub(crate) fn says_node_has_left(refusal: &str) -> bool {
    refusal.ends_with(HAS_LEFT)
}

/// Returns whether a refusal tells a node that it was removed.
pub(crate) fn says_node_was_removed(refusal: &str, node: NodeId) -> bool {
    refusal.starts_with(&removed(node))
}

async fn refuse_removed(core: &Core, node: NodeId) -> String {
    let (meta, mut refusal) = (core.meta(), removed(node));
    let metrics = meta.metrics();
    let is_member = metrics.voters.contains(&node) || metrics.learners.contains(&node);
    if !is_member
        && metrics.committed == metrics.last_log
        && !meta.is_changing_voters()
        && (runtime::planted("removed-node-stops-early")
            || removed_elsewhere(core, &core.registry(), &[node]).await.is_empty())
    {
        refusal += HAS_LEFT;
    }
    refusal
}

fn removed(node: NodeId) -> String {
    format!(
        "node {node} was removed from the cluster and its id is never used again; join with an \
         empty directory and a new id"
    )
}

/// Every node that may contact the new one. This one is among them although it may not be
/// registered itself yet: a new node that does not know its leader refuses it for ever.
fn contacts(core: &Core, registry: Registry) -> Vec<NodeRecord> {
    let mut contacts = registry.nodes;
    contacts.entry(core.node).or_insert_with(|| core.record());
    contacts.into_values().collect()
}

fn redirect(core: &Core, leader: Option<NodeId>) -> JoinReply {
    let leader = leader.filter(|it| *it != core.node && !core.directory.is_hidden(*it));
    match leader.and_then(|leader| core.directory.node(leader)) {
        Some(record) => JoinReply::Redirect(record),
        None => JoinReply::Retry("the meta group has no leader".to_owned()),
    }
}

fn refuse_foreign(cluster: ClusterId, request: &JoinRequest) -> Option<String> {
    match request.cluster {
        Some(other) if other != cluster => Some(format!(
            "the node's ticket or data directory is for cluster {other}, but this is \
             cluster {cluster}; use a ticket of this cluster, with an empty directory"
        )),
        _ if request.node.id.get() == 0 => {
            Some("node id 0 is not valid; ids begin at 1".to_owned())
        }
        _ => None,
    }
}

/// Decides on a request to join. With `observed`, the node may replace a lost one.
pub(crate) fn decide_entry(
    registry: &Registry,
    meta_voters: &[NodeId],
    asked: &NodeRecord,
    options: &JoinOptions,
    observed: Option<&Observed>,
) -> Result<Admission, Denial> {
    let (id, former) = match observed {
        Some(_) => replacement::assign_id(registry, asked),
        None => (asked.id, None),
    };
    let node = NodeRecord { id, ..asked.clone() };
    let mut operations = decide(registry, &node).map_err(Denial::Final)?;
    upgrade::check_member(registry, options.supported()).map_err(Denial::Final)?;
    // Being registered is not enough: a join that was interrupted can be repeated.
    let has_served = meta_voters.contains(&id) || registry.support.contains_key(&id);
    if options.has_empty_log() && has_served {
        return Err(Denial::Final(format!(
            "this key belongs to node {id}, whose log is lost; delete `secret.key` with the rest \
             of the data directory, and replace the node"
        )));
    }
    if let Some((former, observed)) = former.zip(observed) {
        operations.extend(observed.replace(registry, former, id).map_err(Denial::NotYet)?);
    } else if let Some(voters) = &registry.chosen_voters
        && !registry.nodes.contains_key(&id)
    {
        // Only an operator makes a node a learner.
        operations.extend(registry::set_voters(Some(&(voters | &BTreeSet::from([id])))));
    }
    Ok(Admission { node, former, operations })
}

/// The operations that register a node; an error says why it is refused.
pub(crate) fn decide(registry: &Registry, node: &NodeRecord) -> Result<Vec<Operation>, String> {
    let id = node.id;
    if registry.removed.contains_key(&id) {
        return Err(removed(id));
    }
    if let Some(other) =
        registry.nodes.values().find(|other| other.endpoint == node.endpoint && other.id != id)
    {
        return Err(format!(
            "the key of this node is that of node {}; a data directory must not be copied: join \
             with an empty one",
            other.id
        ));
    }
    match registry.nodes.get(&id) {
        Some(known) if known.endpoint != node.endpoint => Err(format!(
            "id {id} belongs to another node, with key {}; choose another id, or remove that node \
             first (and then choose another id too, since ids are never used again)",
            known.endpoint
        )),
        Some(known) if known == node => Ok(Vec::new()),
        _ => Ok(registry::registration(node)),
    }
}
