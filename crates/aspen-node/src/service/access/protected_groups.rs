//! The groups that etcd's users and roles protect, which then need an admin ticket.
//!
//! The etcd keyspace is protected while authentication is enabled. The meta group is protected once
//! the keyspace exists, because it can then hold password hashes and the key that signs tokens.
//!
//! Reads are checked again after they have run: a watch may wait while the protection begins.

use std::collections::BTreeMap;

use aspen_core::{Caller, ClientRequest, ClientResponse, GroupId, ReadError, Rights};

use super::audit::AuditLog;
use super::rights;
use crate::base::core::Core;
use crate::base::core::freshness::CURRENT_FOR;
use crate::service::refusal::Refusal;

/// Fails if a group is closed to the caller, or if this node cannot tell.
pub(crate) async fn check(
    core: &Core,
    caller: Caller,
    group: GroupId,
    only_reads: bool,
) -> Result<(), ReadError> {
    if !may_be_closed(caller, group) {
        return Ok(());
    }
    let known = core.applied_registry().await;
    let (is_protected, reason) = if group == GroupId::META {
        (known.etcd.topology.is_some(), "the meta group can hold etcd's password hashes")
    } else {
        // As in the gateway, a replica without a leader is as old as the rules that its node knows.
        let is_cut_off = core.host.group(group).is_none_or(|replica| !replica.hears_majority());
        let current = if only_reads && is_cut_off {
            known
        } else {
            core.trusted_registry(CURRENT_FOR).await?
        };
        (current.etcd.is_protected(), "etcd's authentication protects the etcd keyspace")
    };
    if is_protected {
        return Err(ReadError::Denied(format!("{reason}; use an admin ticket")));
    }
    Ok(())
}

fn may_be_closed(caller: Caller, group: GroupId) -> bool {
    caller.rights < Rights::Admin && matches!(group, GroupId::META | GroupId::ETCD)
}

/// The requests of a batch that need the [`check`], with their positions.
pub(crate) struct GuardedRequests {
    caller: Caller,
    requests: Vec<(usize, GroupId, ClientRequest)>,
}

impl GuardedRequests {
    pub(crate) fn among(caller: Caller, batch: &[ClientRequest]) -> Self {
        let guarded = batch.iter().enumerate().filter_map(|(position, request)| {
            let group = request.group().filter(|group| may_be_closed(caller, *group))?;
            Some((position, group, request.clone()))
        });
        Self { caller, requests: guarded.collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns the responses of the refused requests by position. Keeps the admitted reads, for a
    /// second call after they have run.
    pub(crate) async fn refuse(
        &mut self,
        core: &Core,
        audit: &AuditLog,
        who: &str,
    ) -> BTreeMap<usize, ClientResponse> {
        let (mut verdicts, mut refusals) = (BTreeMap::new(), BTreeMap::new());
        for (position, group, request) in std::mem::take(&mut self.requests) {
            let only_reads = rights::only_reads(&request);
            let verdict = match verdicts.remove(&(group, only_reads)) {
                Some(known) => known,
                None => Box::pin(check(core, self.caller, group, only_reads)).await,
            };
            match &verdict {
                Ok(()) => self.requests.extend(only_reads.then_some((position, group, request))),
                Err(error) => {
                    refusals.insert(position, refusal(audit, who, error).answer(&request));
                }
            }
            verdicts.insert((group, only_reads), verdict);
        }
        refusals
    }
}

fn refusal(audit: &AuditLog, who: &str, error: &ReadError) -> Refusal {
    let ReadError::Denied(reason) = error else { return Refusal::Behind(error.to_string()) };
    audit.denied(who, reason);
    Refusal::Denied(reason.clone())
}
