//! Check that the group asked owns the keys of a request, by the topology that this node knows.
//!
//! A client with an older topology learns here that a key has moved. The check relies on this
//! node's copy of the registry, not on the replicated state.

use aspen_core::{
    ClientRequest, ClientResponse, Command, Consistency, GroupId, InvalidRequest, Key,
    LeaseRequest, LoadEntry, LoadStep, Moved, runtime,
};
use aspen_sharding::Topology;

use crate::base::registry::{GroupEra, Registry};
use crate::service::refusal::Refusal;

/// Lets a request pass, or answers it with the owner of a key. Watches, leases and queries are of
/// the shard that is named and not of keys, so they pass.
pub(crate) fn check(
    registry: &Registry,
    request: ClientRequest,
) -> Result<ClientRequest, ClientResponse> {
    if runtime::planted("stale-epoch-accepted") {
        return Ok(request);
    }
    if let ClientRequest::Propose { group, command, .. } = &request {
        check_command(*group, command).map_err(|it| ClientResponse::Propose(Err(it.into())))?;
    }
    let Some(group) = request.group().filter(|group| *group != GroupId::ETCD) else {
        return Ok(request);
    };
    // Not the client but this node is behind, and `Moved` would say that no attempt was applied.
    if group.generation() > 0 && registry.era_of(group) == GroupEra::Unknown {
        return Ok(request);
    }
    let Some(topology) = registry.topology_of(group).or(registry.topology.as_ref()) else {
        return Ok(request);
    };
    let is_forgotten = registry.era_of(group) == GroupEra::Forgotten;
    let is_past = is_of_the_past(&request);
    if is_forgotten && is_past && !matches!(request, ClientRequest::Propose { .. }) {
        // A watch that was told that the keys have moved would take that for all that it missed.
        return Err(Refusal::Compacted { horizon: registry.since }.answer(&request));
    }
    let elsewhere = registry.moved(group).filter(|_| is_forgotten || !is_past);
    match elsewhere.map_or_else(|| moved(topology, &request), Err) {
        Ok(()) => Ok(request),
        Err(moved) if is_forgotten && matches!(request, ClientRequest::Propose { .. }) => {
            Err(Refusal::Moved(Moved { shard: Moved::GROUP_FORGOTTEN, ..moved }).answer(&request))
        }
        Err(moved) => Err(Refusal::Moved(moved).answer(&request)),
    }
}

/// Refuses a command that does not suit the kind of group.
fn check_command(group: GroupId, command: &Command) -> Result<(), InvalidRequest> {
    match (group, command) {
        (GroupId::META, Command::Load(_)) => {
            Err(InvalidRequest::new("the meta group holds the registry: only shards are restored"))
        }
        (GroupId::ETCD, Command::Transaction(_) | Command::Commit(_) | Command::Compact { .. }) => {
            Err(InvalidRequest::new("the etcd keyspace is written only through an etcd gateway"))
        }
        (GroupId::ETCD, _) => Ok(()),
        // Released clients could not read the larger values of the etcd keyspace.
        (_, Command::Load(LoadStep::Add { entries, .. })) => {
            entries.iter().try_for_each(|loaded| match loaded {
                LoadEntry::Put { entry, .. } => Ok(entry.value.check_native()?),
                LoadEntry::Delete { .. } => Ok(()),
            })
        }
        _ => Ok(()),
    }
}

/// Whether a shard of the present topology owns these keys. The meta group owns none.
pub(crate) fn owns_keys(registry: &Registry, group: GroupId, keys: &[Key]) -> bool {
    group != GroupId::META
        && registry.era_of(group) == GroupEra::Present
        && registry.topology.as_ref().is_some_and(|it| check_keys(it, group, keys).is_ok())
}

fn check_keys(topology: &Topology, group: GroupId, keys: &[Key]) -> Result<(), Moved> {
    let router = topology.router();
    topology.check_owners(group, keys.iter().map(|key| Some(router.shard_for_key(key.as_bytes()))))
}

/// Whether a group whose keys are elsewhere can answer: about its history, and about the writes
/// that it has applied.
fn is_of_the_past(request: &ClientRequest) -> bool {
    match request {
        ClientRequest::Read { request, .. } => is_past_state(request.consistency),
        ClientRequest::Scan { request, .. } => is_past_state(request.effective_consistency()),
        ClientRequest::Sql { request, .. } => is_past_state(request.consistency),
        ClientRequest::Propose { .. }
        | ClientRequest::Watch { .. }
        | ClientRequest::Lease { request: LeaseRequest::Ttls { .. }, .. }
        | ClientRequest::Parts { .. } => true,
        _ => false,
    }
}

/// Whether a read is of a revision that its caller names.
pub(crate) fn is_past_state(consistency: Consistency) -> bool {
    matches!(consistency, Consistency::AtRevision(_))
}

fn moved(topology: &Topology, request: &ClientRequest) -> Result<(), Moved> {
    let router = topology.router();
    match request {
        ClientRequest::Read { group, request } => check_keys(topology, *group, &request.keys),
        ClientRequest::Scan { group, request } => {
            topology.check_owners(*group, [router.shard_for_range(&request.range)])
        }
        ClientRequest::Propose {
            group,
            command: Command::Load(LoadStep::Add { entries, .. }),
            ..
        } => {
            let keys = entries.iter().map(|entry| entry.key().as_bytes());
            topology.check_owners(*group, keys.map(|key| Some(router.shard_for_key(key))))
        }
        ClientRequest::Propose { group, command, .. } => {
            let parts = command.transaction().into_iter();
            topology.check_owners(*group, parts.flat_map(|part| router.shard_for_each(part)))
        }
        ClientRequest::Validate { group, reads } => {
            topology.check_owners(*group, reads.iter().map(|read| router.shard_for_conflict(read)))
        }
        ClientRequest::Control(_)
        | ClientRequest::Watch { .. }
        | ClientRequest::Lease { .. }
        | ClientRequest::Sql { .. }
        | ClientRequest::SqlAllShards { .. }
        | ClientRequest::Parts { .. }
        | ClientRequest::Encoded(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{NodeId, Operation, Transaction, Value};
    use aspen_sharding::ShardCount;

    use super::*;

    /// Seed 836616330 of the workload `append_once`: the retry of an applied write came to a node
    /// that had missed a resize. It answered `Moved`, and the client wrote again with a new stamp.
    #[test]
    fn a_node_does_not_speak_for_a_group_that_it_has_not_heard_of() {
        let first = Topology::founding(ShardCount::new(1).unwrap(), &[NodeId::new(1)].into());
        let registry = Registry { topology: Some(first.unwrap().into()), ..Registry::default() };
        let success = vec![Operation::put(Key::try_from("k").unwrap(), Value::default())];
        let command = Command::Transaction(Transaction { success, ..Transaction::default() });
        let group = GroupId::from_raw(1 << 17 | 1);
        check(&registry, ClientRequest::Propose { group, session: None, command }).unwrap();
    }
}
