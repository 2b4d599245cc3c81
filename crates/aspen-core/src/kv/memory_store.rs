//! The reference model of the store, written to be obviously correct.

mod commit;
mod history;
mod lease_clock;
mod leases;
mod load;
mod participant;
mod sql;
mod transaction;
mod watching;

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use commit::Transactions;
use history::History;
use lease_clock::LeaseClock;
use leases::GrantedLeases;
use parking_lot::Mutex;
pub use sql::SqlEngine;
use tokio::sync::Notify;

use crate::{
    Access, Consistency, ExpiringLease, KeyValue, KeyValueStore, LeaseId, LockHeld, ReadError,
    ReadReply, ReadRequest, Rejection, Reply, Revision, ScanPage, ScanRequest, Transaction,
    TransactionOutcome, WriteCommand, WriteError, WriteFailure,
};

/// A complete in-memory store that keeps every revision.
///
/// This is the reference model that other implementations are compared with, so it favours obvious
/// correctness over speed: it keeps a list of all changes, replays it from the start to compute
/// past states, and copies the latest state on every write. Use it as a test double; its limits and
/// errors match those of a cluster. Clones share one store.
///
/// Leases and key TTLs created through the store's traits expire by the clock of
/// [`crate::runtime`], the next time the store is used. Through [`MemoryStore::execute`] and
/// [`MemoryStore::grant_lease`], the store acts as a group without a leader: it has no clock, and
/// leases end only on command.
///
/// [`MemoryStore::with_sql`] adds SQL.
///
/// ```
/// use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, ScanRequest, Value, WriteCommand};
///
/// # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
/// let store = MemoryStore::new();
/// let (key, value) = (Key::try_from("colour")?, Value::try_from("green")?);
/// let created = store.set(key.clone(), value.clone()).await?;
///
/// let swap = |new: &str| -> Result<_, aspen_core::ValueTooLarge> {
///     let (key, expected) = (key.clone(), Some(value.clone()));
///     Ok(WriteCommand::CompareAndSwap { key, expected, value: Value::try_from(new)? })
/// };
/// assert!(store.write(swap("blue")?).await?.succeeded);
/// assert!(!store.write(swap("red")?).await?.succeeded, "it is blue, not green");
///
/// let entry = store.get(key).await?.expect("the key was set");
/// assert_eq!((entry.value, entry.version), (Value::try_from("blue")?, 2));
///
/// // The past stays readable until it is compacted.
/// let scan = ScanRequest {
///     consistency: aspen_core::Consistency::AtRevision(created.revision),
///     ..ScanRequest::new(KeyRange::all())
/// };
/// assert_eq!(store.scan(scan).await?.entries[0].value, value);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    contents: Arc<Mutex<Contents>>,
    /// Wakes watches.
    changed: Arc<Notify>,
    /// Answers SQL.
    sql: Option<Arc<dyn SqlEngine>>,
}

/// Everything in the store.
#[derive(Clone, Debug, Default)]
struct Contents {
    history: History,
    leases: GrantedLeases,
    clock: LeaseClock,
    /// Transactions over several shards, of which this is one.
    transactions: Transactions,
}

impl MemoryStore {
    /// An empty store at revision 0.
    pub fn new() -> Self {
        Self::default()
    }

    /// An independent copy: changes to one do not affect the other.
    pub fn fork(&self) -> Self {
        let contents = Arc::new(Mutex::new(self.contents.lock().clone()));
        Self { contents, changed: Arc::default(), sql: self.sql.clone() }
    }

    /// The revision of the last change.
    pub fn revision(&self) -> Revision {
        self.contents.lock().history.revision()
    }

    /// The keys that existed at a revision, in order.
    ///
    /// # Errors
    /// Fails if the revision cannot be read.
    pub fn entries_at(&self, revision: Revision) -> Result<Vec<KeyValue>, ReadError> {
        let history = &self.contents.lock().history;
        let state = history.state_at(history.readable(Some(revision))?);
        Ok(state.values().cloned().collect())
    }

    /// Returns the compaction revision: it and all later revisions are readable.
    #[doc(alias = "compaction_revision")]
    pub fn horizon(&self) -> Revision {
        self.contents.lock().history.horizon()
    }

    /// Runs a transaction as a group would.
    pub fn execute(&self, transaction: &Transaction) -> Reply {
        let reply = self.contents.lock().execute(transaction);
        self.changed.notify_waiters();
        reply
    }

    /// Grants a lease as a group would.
    pub fn grant_lease(&self, lease: LeaseId, ttl_ms: u64) -> Reply {
        self.contents.lock().leases.grant(lease, ttl_ms).unwrap_or_else(Reply::Rejected)
    }

    /// Revokes a lease as a group would.
    pub fn revoke_lease(&self, lease: LeaseId) -> Reply {
        let reply = {
            let Contents { history, leases, transactions, .. } = &mut *self.contents.lock();
            leases.revoke(history, lease, transactions).unwrap_or_else(Reply::Rejected)
        };
        self.changed.notify_waiters();
        reply
    }

    /// Ends leases as a group would when its leader declares them expired.
    pub fn expire_leases(&self, expiring: &[ExpiringLease]) -> Reply {
        let reply = {
            let Contents { history, leases, transactions, .. } = &mut *self.contents.lock();
            leases.expire(history, expiring, transactions)
        };
        self.changed.notify_waiters();
        reply
    }

    /// Pins a revision as a group would.
    pub fn pin_revision(&self, lease: LeaseId, revision: Option<Revision>) -> Reply {
        let Contents { history, leases, .. } = &mut *self.contents.lock();
        leases.pin(history, lease, revision).unwrap_or_else(Reply::Rejected)
    }

    /// Every revision that is pinned.
    pub fn pinned_revisions(&self) -> BTreeSet<Revision> {
        self.contents.lock().history.pinned()
    }

    /// Every lease in force, private ones included, with its TTL in milliseconds.
    pub fn granted_leases(&self) -> Vec<(ExpiringLease, u64)> {
        let contents = self.contents.lock();
        let all = contents.leases.granted.iter();
        let named = |(lease, granted): (&LeaseId, &leases::Granted)| {
            (ExpiringLease { lease: *lease, grant: granted.grant }, granted.ttl_ms)
        };
        all.map(named).collect()
    }

    /// Discards the history below `horizon`, as a group would, and returns the resulting horizon.
    ///
    /// # Errors
    /// [`Rejection::FutureRevision`] when the store has not reached the horizon.
    pub fn compact(&self, horizon: Revision) -> Result<Revision, Rejection> {
        self.contents.lock().history.compact(horizon)
    }
}

impl Contents {
    fn execute(&mut self, transaction: &Transaction) -> Reply {
        match self.try_execute(transaction) {
            Ok(outcome) => Reply::Transaction(outcome),
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    fn try_execute(&mut self, transaction: &Transaction) -> Result<TransactionOutcome, Rejection> {
        self.leases.check_open()?;
        transaction.validate()?;
        self.transactions.check(transaction.accesses())?;
        transaction::execute(&mut self.history, &mut self.leases, transaction)
    }

    /// Refuses a read of locked keys, if it must see every write acknowledged before it.
    fn check_locks(
        &self,
        consistency: Consistency,
        accesses: impl Iterator<Item = Access>,
    ) -> Result<(), LockHeld> {
        match consistency {
            Consistency::Linearizable | Consistency::Lease => self.transactions.check(accesses),
            Consistency::Stale | Consistency::AtRevision(_) => Ok(()),
        }
    }
}

/// The revision that a read names; `None` for the current one.
fn requested(consistency: Consistency) -> Option<Revision> {
    match consistency {
        Consistency::AtRevision(revision) => Some(revision),
        Consistency::Linearizable | Consistency::Lease | Consistency::Stale => None,
    }
}

#[async_trait]
impl KeyValueStore for MemoryStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        request.validate()?;
        let contents = self.up_to_date();
        contents.check_locks(request.consistency, request.keys.iter().map(Access::read))?;
        contents.history.read(&request.keys, requested(request.consistency))
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        request.validate()?;
        let contents = self.up_to_date();
        let range = Access::read_range(&request.remaining_range());
        contents.check_locks(request.effective_consistency(), std::iter::once(range))?;
        contents.history.scan(&request, requested(request.effective_consistency()))
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let transaction = command.into_transaction()?;
        let mut contents = self.up_to_date();
        let reply = contents.execute(&transaction);
        contents.start_clocks();
        drop(contents);
        self.changed.notify_waiters();
        match reply {
            Reply::Transaction(outcome) => Ok(outcome),
            other => Err(refused(other)),
        }
    }

    fn sole_shard(&self, _: &crate::KeyRange) -> Option<crate::ShardId> {
        Some(crate::ShardId::new(0))
    }
}

fn refused(reply: Reply) -> WriteError {
    WriteError::not_applied(match reply {
        Reply::Rejected(rejection) => WriteFailure::Rejected(rejection),
        other => WriteFailure::Bug(format!("unexpected reply to a command: {other:?}")),
    })
}

#[cfg(test)]
mod tests;
