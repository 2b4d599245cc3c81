//! Priority for cross-shard snapshots that wait for a lock.
//!
//! Such a snapshot blocks writes to the shards that it has already locked, and overlapping prepares
//! could overtake it for ever. The leader therefore rejects them as if the snapshot had its lock.
//! This state is not replicated, because only progress depends on it.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::access::{KeySet, TicketTag};
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Access, Command, CommitStep, GroupId, LockHeld, LockMode, Operation, Rejection, Reply,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How long a snapshot keeps its place without another attempt. Resolving a lock and trying again
/// takes three log entries.
const PLACE_KEPT_FOR: Duration = Duration::from_secs(2);

/// How long a scoped ticket may hold up an unscoped snapshot before its transactions are resolved.
const SCOPED_GRACE: Duration = Duration::from_millis(50);

/// At most one snapshot per shard and scoped ticket, and one for all other clients.
#[derive(Default)]
pub(crate) struct WaitingSnapshots {
    waiters: Mutex<BTreeMap<(GroupId, Option<TicketTag>), Waiter>>,
    /// Notified when [`Self::overdue_ticket`] has a result.
    pub(crate) overdue: Notify,
}

/// The lock that a snapshot asks for.
pub(crate) struct SnapshotLock {
    lock: LockHeld,
    keys: KeySet,
    /// Whether it asks for no results, as only a snapshot does.
    is_certain: bool,
}

struct Waiter {
    wanted: SnapshotLock,
    since: Instant,
    until: Instant,
    /// Other transactions can look like a snapshot, but do not try twice with one id.
    attempts: u64,
    overdue: Option<TicketTag>,
}

impl SnapshotLock {
    pub(crate) fn of(command: &Command) -> Option<Self> {
        let Command::Commit(CommitStep::Prepare { id, coordinator, lock_ms, transaction }) =
            command
        else {
            return None;
        };
        let ranges = transaction.success.iter().map(|operation| match operation {
            Operation::Scan { range, .. } => Some(range.clone()),
            _ => None,
        });
        let keys = ranges.collect::<Option<KeySet>>().filter(|keys| !keys.ranges().is_empty())?;
        let lock = LockHeld { holder: *id, coordinator: *coordinator, lock_ms: *lock_ms };
        let is_certain = matches!(transaction.success[..], [Operation::Scan { limit: 0, .. }, ..]);
        Some(Self { lock, keys, is_certain })
    }
}

impl WaitingSnapshots {
    /// Records the reply to an attempt to take a lock.
    pub(crate) fn record(&self, group: GroupId, wanted: SnapshotLock, reply: Option<&Reply>) {
        let (mut waiters, now, id) = (self.waiters.lock(), runtime::now(), wanted.lock.holder);
        let Some(Reply::Rejected(Rejection::LockHeld(held))) = reply else {
            return waiters.retain(|key, it| (key.0, it.wanted.lock.holder) != (group, id));
        };
        waiters.retain(|_, it| now < it.until);
        let tag = TicketTag::of(&id.nonce);
        let new = Waiter { wanted, since: now, until: now, attempts: 0, overdue: None };
        let waiter = waiters.entry((group, tag)).or_insert(new);
        if waiter.wanted.lock.holder == id {
            (waiter.until, waiter.attempts) = (now + PLACE_KEPT_FOR, waiter.attempts + 1);
            let is_late = tag.is_none() && now >= waiter.since + SCOPED_GRACE;
            waiter.overdue = TicketTag::of(&held.holder.nonce).filter(|_| is_late);
            waiter.overdue.inspect(|_| self.overdue.notify_one());
        }
    }

    /// Returns the snapshot that a command would overtake.
    pub(crate) fn overtaken_by(&self, group: GroupId, command: &Command) -> Option<LockHeld> {
        let Command::Commit(CommitStep::Prepare { transaction, .. }) = command else { return None };
        let waiters = self.waiters.lock();
        let of_group = waiters.range((group, None)..).take_while(|(key, _)| key.0 == group);
        let mut waiting = of_group.filter(|(_, waiter)| {
            (waiter.wanted.is_certain || waiter.attempts > 1) && runtime::now() < waiter.until
        });
        waiting.find_map(|(_, Waiter { wanted, .. })| {
            let blocks = |access: Access| {
                access.mode == LockMode::Exclusive && wanted.keys.overlaps(&access.span.to_range())
            };
            transaction.accesses().any(blocks).then(|| wanted.lock.clone())
        })
    }

    /// Returns the scoped ticket that has held up an unscoped snapshot for too long.
    pub(crate) fn overdue_ticket(&self, group: GroupId) -> Option<TicketTag> {
        self.waiters.lock().get(&(group, None)).filter(|it| runtime::now() < it.until)?.overdue
    }
}
