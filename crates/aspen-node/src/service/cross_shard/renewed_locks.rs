//! Cross-shard transactions whose coordinators have recently renewed their locks.
//!
//! This state is not replicated, because it only delays aborts. It never delays one that a node
//! requests: a resize, a snapshot or an expired lease goes first.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::access::TicketTag;
use aspen_core::request::RequestError;
use aspen_core::request::commit::RenewLocks;
use aspen_core::runtime::{self, Instant};
use aspen_core::{Caller, Command, CommitStep, ReadError, TransactionId};
use parking_lot::Mutex;

use crate::base::core::Core;
use crate::base::locate::led_shard;

/// Equal to the default lock timeout, so a dead coordinator blocks others no longer than usual.
const RENEWED_FOR: Duration = Duration::from_secs(3);

/// How many transactions each scoped ticket may renew, and all other clients together.
const RENEWED_MAX: usize = 4_096;

type Scope = Option<TicketTag>;

/// When each renewal expires.
#[derive(Default)]
pub(crate) struct RenewedLocks(Mutex<BTreeMap<Scope, BTreeMap<TransactionId, Instant>>>);

impl RenewedLocks {
    fn insert(&self, scope: Scope, mut id: TransactionId) -> Result<(), ReadError> {
        id.nonce = scope.map_or(id.nonce, |tag| tag.mark(id.nonce));
        let mut scopes = self.0.lock();
        let renewed = scopes.entry(scope).or_default();
        if renewed.len() >= RENEWED_MAX && !renewed.contains_key(&id) {
            let detail = format!("{RENEWED_MAX} transactions are renewing locks (RENEWED_MAX)");
            return Err(ReadError::Overloaded(detail));
        }
        renewed.insert(id, runtime::now() + RENEWED_FOR);
        Ok(())
    }

    pub(crate) fn contains(&self, id: &TransactionId) -> bool {
        let scopes = self.0.lock();
        let until = scopes.get(&TicketTag::of(&id.nonce)).and_then(|renewed| renewed.get(id));
        until.is_some_and(|until| runtime::now() < *until)
    }

    /// Turns a client's abort of a renewed transaction into a query for its outcome. A scoped
    /// ticket's renewals bind only that ticket, so that it cannot lock others out.
    pub(crate) fn defer_abort(&self, core: &Core, caller: Caller, command: &mut Command) {
        if let Command::Commit(CommitStep::Resolve { id, abort }) = command
            && self.contains(id)
            && TicketTag::of(caller.endpoint.as_bytes()) == TicketTag::of(&id.nonce)
            && !core.directory.is_node(caller.endpoint)
        {
            *abort = false;
        }
    }

    pub(crate) fn drop_expired(&self) {
        self.0.lock().retain(|_, renewed| {
            renewed.retain(|_, until| runtime::now() < *until);
            !renewed.is_empty()
        });
    }
}

pub(crate) async fn renew(
    core: &Core,
    locks: &RenewedLocks,
    caller: Caller,
    RenewLocks { group, id }: RenewLocks,
) -> Result<(), RequestError> {
    if group.shard_id().is_none() {
        return Err(RequestError::invalid("group: expected a shard"));
    }
    led_shard(core, group)?;
    Ok(locks.insert(TicketTag::of(caller.endpoint.as_bytes()), id)?)
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn renewals_are_bounded_and_expire() {
        let renewed = RenewedLocks::default();
        let id = |number: usize| TransactionId { begun_ms: number as u64, nonce: [0; 16] };
        assert!((0..RENEWED_MAX).all(|number| renewed.insert(None, id(number)).is_ok()));
        assert!(renewed.insert(None, id(RENEWED_MAX)).is_err());
        runtime::sleep(RENEWED_FOR / 2).await;
        assert!(renewed.insert(None, id(0)).is_ok());
        runtime::sleep(RENEWED_FOR / 2).await;
        assert!(renewed.contains(&id(0)) && !renewed.contains(&id(1)));
        renewed.drop_expired();
        assert!(renewed.insert(None, id(RENEWED_MAX)).is_ok());
    }
}
