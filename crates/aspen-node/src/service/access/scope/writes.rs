//! Replicated commands of a scoped ticket.

use std::time::Duration;

use aspen_core::{
    Access, ClientId, ClientRequest, Command, CommitStep, GroupId, InvalidRequest, LeaseId,
    Operation, ShardId, Span, Transaction, runtime,
};
use aspen_sharding::Router;

use super::{Scope, Verdict};
use crate::base::registry::{GroupEra, Registry};
use crate::service::cross_shard::client_clocks::CLOCK_AHEAD_MS_MAX;
use crate::service::refusal::Refusal;

/// How far ahead of this node's clock a transaction may begin.
const SCOPED_AHEAD_MS_MAX: u64 = CLOCK_AHEAD_MS_MAX;

/// The longest lock timeout, well below the time for which other clients wait for a lock.
const SCOPED_LOCK_MS_MAX: u64 = 5_000;

/// Returns how long a request must wait until its transaction has begun by this node's clock.
/// Records of future transactions would raise the shard's floor above those of other clients.
pub(in crate::service) fn commit_wait(request: &ClientRequest) -> Option<Duration> {
    let ClientRequest::Propose { command: Command::Commit(step), .. } = request else {
        return None;
    };
    let (CommitStep::Prepare { id, .. }
    | CommitStep::Decide { id, .. }
    | CommitStep::Resolve { id, .. }) = step
    else {
        return None;
    };
    Some(Duration::from_millis(id.begun_ms.saturating_sub(runtime::unix_time_ms())))
        .filter(|wait| !wait.is_zero())
}

impl Scope {
    pub(super) fn tag_session(&self, client: &mut ClientId) {
        *client = ClientId::new(self.tag.mark(*client.as_bytes()));
    }

    pub(super) fn confine_command(
        &self,
        registry: &Registry,
        group: GroupId,
        command: &mut Command,
    ) -> Result<(), Refusal> {
        let verdict = match command {
            Command::Transaction(transaction) => self.check_transaction(transaction),
            Command::OpenSession { client } => {
                self.tag_session(client);
                Ok(())
            }
            Command::GrantLease { lease: lease @ LeaseId::UNCHOSEN, .. } => {
                let router = router(registry, group)?;
                let is_home =
                    |id| router.is_none_or(|it| Some(it.shard_for_lease(id)) == group.shard_id());
                *lease = LeaseId::draw_for(Some(self.owner), is_home);
                Ok(())
            }
            Command::GrantLease { lease, .. }
            | Command::RevokeLease { lease }
            | Command::PinRevision { lease, .. } => self.check_lease(*lease),
            Command::Commit(step) => self.confine_step(group, router(registry, group)?, step),
            Command::Compact { .. }
            | Command::ExpireLeases { .. }
            | Command::Load(_)
            | Command::Internal(_) => Err(self.excludes("commands that affect a whole shard")),
        };
        verdict.map_err(Refusal::Denied)
    }

    fn check_transaction(&self, transaction: &Transaction) -> Verdict {
        let Transaction { compares, read_conflicts, success, failure } = transaction;
        compares.iter().try_for_each(|compare| self.check_key(&compare.key))?;
        read_conflicts.iter().try_for_each(|read| self.check_read(read))?;
        success.iter().chain(failure).try_for_each(|operation| {
            if let Operation::Put { lease: Some(lease), .. }
            | Operation::PutVersionstamped { lease: Some(lease), .. } = operation
            {
                self.check_lease(*lease)?;
            }
            // This covers every key that a versionstamp could produce.
            match Access::of_operation(operation).span {
                Span::Key(key) => self.check_key(&key),
                Span::Range(range) => self.check_range(&range),
            }
        })
    }

    /// A step for another client's transaction ends up naming one that does not exist. The holder
    /// then waits until that client or the shard's leader has released the locks.
    fn confine_step(
        &self,
        group: GroupId,
        router: Option<Router>,
        step: &mut CommitStep,
    ) -> Verdict {
        step.transaction().map_or(Ok(()), |part| self.check_transaction(part))?;
        let exists = |shard: &ShardId| router.is_none_or(|it| shard.get() < it.count().get());
        // With wrong shards, no leader could ever clear the lock or the record.
        let (id, is_resolvable) = match step {
            CommitStep::Prepare { id, coordinator, lock_ms, .. } => {
                InvalidRequest::check_limit("SCOPED_LOCK_MS_MAX", SCOPED_LOCK_MS_MAX, *lock_ms)
                    .map_err(|error| error.to_string())?;
                (id, exists(coordinator))
            }
            CommitStep::Decide { id, coordinator, participants, .. } => {
                (id, group.shard_id() == Some(*coordinator) && participants.iter().all(exists))
            }
            CommitStep::Finish { id, .. }
            | CommitStep::Resolve { id, .. }
            | CommitStep::Forget { id, .. } => (id, true),
        };
        if id.begun_ms.saturating_sub(runtime::unix_time_ms()) > SCOPED_AHEAD_MS_MAX {
            return Err(format!(
                "the client's clock is over {SCOPED_AHEAD_MS_MAX} ms (SCOPED_AHEAD_MS_MAX) ahead \
                 of the node's; set the clocks"
            ));
        }
        id.nonce = self.tag.mark(id.nonce);
        if id.nonce == self.tag.floor_nonce() {
            return Err("the transaction's id is reserved; generate another".to_owned());
        }
        is_resolvable.then_some(()).ok_or_else(|| "the transaction names the wrong shards".into())
    }
}

/// Returns `None` for a group that is gone, all of whose writes are redirected.
fn router(registry: &Registry, group: GroupId) -> Result<Option<Router>, Refusal> {
    match registry.topology_of(group) {
        Some(topology) => Ok(Some(topology.router())),
        None if registry.era_of(group) == GroupEra::Forgotten => Ok(None),
        None => Err(Refusal::Behind(format!("{group} is not known here yet"))),
    }
}
