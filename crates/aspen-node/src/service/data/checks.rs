//! The checks that a node makes before it serves a request: membership, key ownership and disputes.
//!
//! | entry point | checked by |
//! |---|---|
//! | a batch of `ClientRequest`s | [`BatchChecks`] |
//! | a read from memory | [`allows_read`] |
//! | an encoded request | [`require_member`] |
//! | the etcd gateway | `etcd_replica` |
//!
//! When you add a check, decide for each of them whether it applies. Rights are checked first, in
//! [`rights`] and [`protected_groups`](crate::service::access::protected_groups).

use std::sync::Arc;

use aspen_core::{Caller, ClientRequest, ClientResponse, ReadError, ReadRequest};
use aspen_raft::Group;

use super::damage::DisputeGuard;
use super::owners;
use crate::base::core::Core;
use crate::base::registry::Registry;
use crate::service::access::rights;
use crate::service::refusal::Refusal;

/// Fails if this node has stopped, or the cluster has rejected it: its state may be stale.
pub(crate) fn require_member(core: &Core) -> Result<(), ReadError> {
    let reason = core.stop_reason().cloned().or_else(|| core.rejection());
    reason.map_or(Ok(()), |reason| Err(ReadError::Unavailable(reason)))
}

/// Returns whether a read from memory may be returned. Call this after the read.
///
/// This must be at least as strict as [`BatchChecks`], to which the read falls back for its error.
pub(crate) fn allows_read(core: &Core, group: &Group, request: &ReadRequest) -> bool {
    core.is_member()
        && core.stop_reason().is_none()
        && core.unchecked_incarnation().is_none()
        && owners::owns_keys(&core.registry.known.read(), group.id(), &request.keys)
        && !group.is_disputed()
}

/// Returns this node's replica of the etcd keyspace, if the gateway may serve from it.
#[cfg(feature = "etcd")]
pub(crate) fn etcd_replica(core: &Core) -> Result<Arc<Group>, ReadError> {
    use aspen_core::GroupId;

    require_member(core)?;
    let problem = match core.host.group(GroupId::ETCD) {
        Some(group) if !group.is_disputed() => return Ok(group),
        Some(_) => "the replicas of the etcd keyspace differ; see `aspen doctor`",
        None => "this node's replica of the etcd keyspace is being created or rebuilt",
    };
    Err(ReadError::Unavailable(problem.to_owned()))
}

/// Checks the requests of one batch. The registry and the node's membership are read only once.
pub(crate) struct BatchChecks<'a> {
    core: &'a Core,
    registry: Arc<Registry>,
    caller: Caller,
    rejection: Option<String>,
    disputes: DisputeGuard,
}

impl<'a> BatchChecks<'a> {
    pub(crate) fn new(core: &'a Core, caller: Caller) -> Self {
        let (registry, rejection) = (core.registry(), core.rejection());
        Self { core, registry, caller, rejection, disputes: DisputeGuard::default() }
    }

    /// Returns the request if it may run, or else the response of the first check that fails.
    pub(crate) fn check(
        &mut self,
        position: usize,
        request: ClientRequest,
    ) -> Result<ClientRequest, ClientResponse> {
        if let Some(reason) = self.core.stop_reason() {
            return Err(Refusal::NoMember(reason.clone()).answer(&request));
        }
        // Writes need no membership check, because only a leader executes them. Other nodes get
        // this one's status, since a removed node votes until it has left its groups.
        if let Some(reason) = &self.rejection
            && rights::only_reads(&request)
            && !(matches!(request, ClientRequest::Control(_))
                && self.core.is_other_node(self.caller))
        {
            return Err(Refusal::NoMember(reason.clone()).answer(&request));
        }
        let request = owners::check(&self.registry, request)?;
        self.disputes.check(self.core, position, request)
    }

    /// Withdraws the responses of groups that became disputed while the batch ran.
    pub(crate) fn recheck(self, responses: &mut [ClientResponse]) {
        self.disputes.recheck(responses);
    }
}
