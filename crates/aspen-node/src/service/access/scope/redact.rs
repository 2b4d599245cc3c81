//! Removal of what lies outside the scope from responses.

use aspen_core::{
    ClientResponse, ClusterStatus, ControlResponse, GroupStatus, LeaseResponse, LeaseStatus, Told,
    WatchError, WatchId, WatchPosition,
};

use super::Scope;

/// What remains to be done once a request has its response.
pub(in crate::service) enum Afterwards {
    Status,
    Watch { denied: Vec<(WatchId, WatchError)> },
    LeaseStatus { with_keys: bool },
    LeaseList,
}

impl Scope {
    pub(in crate::service) fn redact(&self, afterwards: Afterwards, response: &mut ClientResponse) {
        use ClientResponse::{Control, Lease, Watch};
        match (afterwards, response) {
            (Afterwards::Status, Control(Ok(ControlResponse::Status(status)))) => {
                keep_routes(status)
            }
            (Afterwards::Watch { denied }, Watch(Ok(reply))) => {
                reply.ended.extend(denied);
                let alone = reply.alone.iter_mut().map(|progress| &mut progress.position);
                alone.chain([&mut reply.through]).for_each(|it| self.redact_position(it));
            }
            (
                Afterwards::LeaseStatus { with_keys },
                Lease(Ok(LeaseResponse::TimeToLive(status))),
            ) => {
                *status = status.take().and_then(|status| self.redact_lease(status, with_keys));
            }
            (Afterwards::LeaseList, Lease(Ok(LeaseResponse::List { leases, more }))) => {
                *more &= leases.iter().all(|lease| self.owns(*lease));
                leases.retain(|lease| self.owns(*lease));
            }
            _ => {}
        }
    }

    /// A poll that stops inside a large revision names the last key that it has looked at.
    fn redact_position(&self, position: &mut WatchPosition) {
        if matches!(&position.told, Told::Through(key) if !self.keys.contains(key.as_bytes())) {
            *position = WatchPosition::through(position.complete());
        }
    }

    fn redact_lease(&self, mut status: LeaseStatus, with_keys: bool) -> Option<LeaseStatus> {
        let hidden = status.keys.extract_if(.., |key| !self.keys.contains(key.as_bytes())).count();
        status.keys_attached = status.keys_attached.saturating_sub(hidden as u64);
        let is_visible = self.owns(status.lease) || !status.keys.is_empty();
        status.keys.retain(|_| with_keys);
        is_visible.then_some(status)
    }
}

fn keep_routes(status: &mut ClusterStatus) {
    status.placement = None;
    status.nodes.iter_mut().for_each(|node| node.disk_used_percent = None);
    for GroupStatus { metrics } in &mut status.groups {
        (metrics.last_log, metrics.committed, metrics.applied) = (None, None, None);
        (metrics.snapshot, metrics.purged) = (None, None);
        metrics.replication.clear();
    }
}
