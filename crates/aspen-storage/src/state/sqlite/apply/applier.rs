//! Applying committed entries, on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::access::{KeySet, LeaseOwner};
use aspen_core::{
    Access, ClientId, Command, LeaseId, Operation, PartsReply, PartsRequest, ProposalBatch,
    ReadConflict, Reply, Transaction, TransactionId, TransactionPart, Validation, runtime,
};
use rusqlite::Connection;
use tokio::sync::{mpsc, oneshot};

use super::tables::LayeredTables;
use crate::state::apply::{self, apply_batch, log_batch};
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::ended_leases;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::disk::schema::keep_log_on_close;
use crate::state::sqlite::flush::flusher::FlushJob;
use crate::state::sqlite::memtable::layers::{FrozenLayer, Memtable};
use crate::state::{
    AppliedState, Entry, EntryPayload, GroupState, LeaseTerms, LeasedKeys, Position, Session,
    StateError, Tables, TransactionState,
};

/// What [`crate::StateMachine::apply`] asks of the apply thread.
pub(crate) struct ApplyJob {
    pub(crate) entries: Vec<Entry>,
    pub(crate) reply: oneshot::Sender<Result<Vec<Vec<Reply>>, StateError>>,
}

/// The state that entries are applied to. The apply thread has it during a call; the flush thread
/// takes it to freeze the memtable between two calls.
pub(crate) struct Applier {
    group: GroupState,
    applied: AppliedState,
    /// `None` once the state is closed.
    connection: Option<Connection>,
    /// Clients whose sessions may differ between the on-disk state and `group`.
    touched: BTreeSet<ClientId>,
    /// Clients with a session in the on-disk state or in a frozen layer.
    stored: BTreeSet<ClientId>,
    /// Leases that may differ between the on-disk state and `group`.
    leases: BTreeMap<LeaseId, Option<LeaseTerms>>,
    /// The TTLs of leases that have ended since the last freeze.
    ended: BTreeMap<LeaseId, u64>,
    /// Transactions over several shards that may differ between the on-disk state and `group`.
    transactions: BTreeMap<TransactionId, Option<TransactionState>>,
    /// Parts of such transactions that the on-disk state lacks.
    parts: Vec<TransactionPart>,
    /// Why nothing is applied any more. It is also set while a call runs: a call that never ended
    /// has left half an entry's changes, which must not reach the on-disk state.
    failed: Option<String>,
}

fn connected(connection: &Option<Connection>) -> Result<&Connection, StateError> {
    connection.as_ref().ok_or_else(crate::state::sqlite::stopped)
}

impl Applier {
    pub(crate) fn new(group: GroupState, applied: AppliedState, connection: Connection) -> Self {
        let stored = group.sessions.keys().copied().collect();
        Self {
            group,
            applied,
            connection: Some(connection),
            touched: BTreeSet::new(),
            stored,
            leases: BTreeMap::new(),
            ended: BTreeMap::new(),
            transactions: BTreeMap::new(),
            parts: Vec::new(),
            failed: None,
        }
    }

    /// Whether an entry follows the last that was applied.
    pub(crate) fn is_next(&self, position: &Position) -> bool {
        let last = self.applied.position.as_ref();
        last.is_some_and(|last| last.index.get() + 1 == position.index.get())
    }

    /// What a transaction over several shards has prepared here.
    pub(crate) fn prepared(&self, id: TransactionId) -> Option<&Transaction> {
        match self.group.transactions.get(&id)? {
            TransactionState::Prepared(held) => Some(&held.transaction),
            _ => None,
        }
    }

    /// Applies entries; readers see all of them when it returns, and none before.
    fn run(
        &mut self,
        core: &StateCore,
        entries: Vec<Entry>,
    ) -> Result<Vec<Vec<Reply>>, StateError> {
        self.check_running()?;
        self.failed = Some("applying an entry failed or did not complete".to_owned());
        let result = self.apply(core, entries);
        self.failed = result.as_ref().err().map(ToString::to_string);
        result
    }

    fn apply(
        &mut self,
        core: &StateCore,
        entries: Vec<Entry>,
    ) -> Result<Vec<Vec<Reply>>, StateError> {
        let mut tables = LayeredTables::new(&mut self.group, core, connected(&self.connection)?);
        let mut replies = Vec::with_capacity(entries.len());
        for entry in entries {
            let mut answers = Vec::new();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(members) => {
                    self.applied.membership = Some((entry.position.clone(), members));
                }
                EntryPayload::Batch(bytes) => {
                    let batch = decode(&bytes)?;
                    touch(&mut self.touched, &batch);
                    answers = apply_batch(&mut tables, batch).map_err(|it| core.note_error(it))?;
                }
            }
            self.applied.position = Some(entry.position);
            replies.push(answers);
        }
        Ok(replies)
    }

    /// Shows readers what was applied, and freezes the memtable when it is full. Returns whether a
    /// flush has become due.
    fn publish(&mut self, core: &StateCore) -> bool {
        let leases = self.group.leases.take_changes();
        if !leases.is_empty() {
            core.note_leases(&self.group);
        }
        let mut memtable = core.memtable.write();
        memtable.trim_blocks();
        debug_assert!(memtable.registers.revision <= self.group.revision);
        debug_assert!(self.group.horizon <= self.group.revision.max(memtable.registers.horizon));
        memtable.registers = Registers::new(&self.group, &self.applied);
        core.leases.feed(&leases);
        self.leases.extend(leases);
        self.ended.extend(self.group.leases.take_ended());
        let transactions = self.group.transactions.take_changes();
        if !transactions.is_empty() {
            memtable.locks.follow(&transactions);
            core.count_prepared(&memtable);
            self.transactions.extend(transactions);
            self.parts.extend(self.group.transactions.take_parts());
        }
        let fill = core.fill(&memtable.active);
        let is_due = core.throttle.lock().is_due(fill)
            || memtable.active.bytes() as u64 >= core.space.memtable_bytes_max();
        (is_due || runtime::buggify("state-freeze-early"))
            && self.freeze(core, &mut memtable).is_some()
    }

    /// Moves the active layer to the frozen place, if that is free and there is anything to move.
    pub(crate) fn freeze(
        &mut self,
        core: &StateCore,
        memtable: &mut Memtable,
    ) -> Option<Arc<FrozenLayer>> {
        if memtable.frozen.is_some() || self.failed.is_some() || memtable.flushed == self.applied {
            return None;
        }
        let fill = core.fill(&memtable.active);
        core.throttle.lock().note_frozen(fill, runtime::now());
        debug_assert!(memtable.queued.is_none(), "a newer layer would be flushed first");
        memtable.frozen = Some(self.take_active(memtable));
        memtable.frozen.clone()
    }

    /// Freezes the active layer even during a flush, unless another layer is already queued.
    pub(crate) fn freeze_or_queue(&mut self, core: &StateCore, memtable: &mut Memtable) {
        self.freeze(core, memtable);
        let is_older = |frozen: &Arc<FrozenLayer>| frozen.registers.applied != self.applied;
        if memtable.queued.is_none() && memtable.frozen.as_ref().is_some_and(is_older) {
            memtable.queued = Some(self.take_active(memtable));
        }
    }

    fn take_active(&mut self, memtable: &mut Memtable) -> Arc<FrozenLayer> {
        debug_assert!(self.failed.is_none(), "a partly applied entry would be flushed");
        debug_assert!(memtable.registers.applied == self.applied, "entries are not published yet");
        Arc::new(FrozenLayer {
            layer: std::mem::take(&mut memtable.active),
            registers: memtable.registers.clone(),
            sessions: self.changed_sessions(),
            leases: std::mem::take(&mut self.leases),
            ended: std::mem::take(&mut self.ended),
            transactions: std::mem::take(&mut self.transactions),
            parts: std::mem::take(&mut self.parts),
        })
    }

    /// The sessions to write: those touched since, and those that ended. No command names the
    /// sessions that expire, so these are found by comparison.
    fn changed_sessions(&mut self) -> BTreeMap<ClientId, Option<Session>> {
        let sessions = &self.group.sessions;
        let ended = self.stored.iter().filter(|client| !sessions.contains_key(client));
        let mut changed: BTreeMap<_, _> = ended.map(|client| (*client, None)).collect();
        for client in std::mem::take(&mut self.touched) {
            if let Some(session) = sessions.get(&client) {
                changed.insert(client, Some(session.clone()));
            }
        }
        self.stored = sessions.keys().copied().collect();
        changed
    }

    /// Every lease in force, by id.
    pub(crate) fn leases(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError> {
        Ok(self.group.leases.iter().map(|(lease, granted)| (*lease, granted.terms)).collect())
    }

    /// Counts the leases of `owner` with the TTLs that are prepared for `keys`, and the others.
    pub(crate) fn count_leases(&self, owner: LeaseOwner, keys: &KeySet) -> (usize, usize) {
        let prepared = self.group.transactions.values().flat_map(|state| match state {
            TransactionState::Prepared(prepared) => &prepared.transaction.success[..],
            _ => &[],
        });
        let prepared = prepared.filter(
            |it| matches!(it, Operation::PutTtl { key, .. } if keys.contains(key.as_bytes())),
        );
        let owned = self.group.leases.range(owner.leases()).count();
        (owned + prepared.count(), self.group.leases.len() - owned)
    }

    /// Returns the TTLs of leases that are in force or have ended.
    pub(crate) fn granted_ttls(
        &self,
        core: &StateCore,
        leases: &[LeaseId],
    ) -> Result<Vec<Option<u64>>, StateError> {
        // Taken before the on-disk state is read, which has the layer once the memtable has dropped
        // it.
        let frozen: Vec<_> = core.memtable.read().frozen_layers().cloned().collect();
        let ttl_of = |lease: &LeaseId| {
            let in_force = self.group.leases.exported_ttl_ms(*lease);
            let in_frozen = || frozen.iter().find_map(|layer| layer.ended.get(lease));
            let ended = || self.ended.get(lease).or_else(in_frozen).copied();
            match in_force.or_else(ended) {
                Some(ttl_ms) => Ok(Some(ttl_ms)),
                None => ended_leases::ttl(connected(&self.connection)?, *lease),
            }
        };
        leases.iter().map(ttl_of).collect()
    }

    /// The keys of a lease.
    pub(crate) fn leased(
        &mut self,
        core: &StateCore,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError> {
        let Some(count) = self.group.leases.get(&lease).map(|granted| granted.keys) else {
            return Ok(None);
        };
        let tables = LayeredTables::new(&mut self.group, core, connected(&self.connection)?);
        let keys = if keys_max == 0 { Vec::new() } else { tables.leased(lease, keys_max)? };
        Ok(Some(LeasedKeys { count, keys }))
    }

    /// Checks reads of a transaction.
    pub(crate) fn validate(
        &mut self,
        core: &StateCore,
        reads: &[ReadConflict],
        prepares: u64,
    ) -> Result<Validation, StateError> {
        // The reader's `prepares` refers to the memtable's lock table, which numbers its locks
        // differently from `group`.
        let held =
            core.memtable.read().locks.check_first(prepares, reads.iter().map(Access::of_conflict));
        if let Err(held) = held {
            return Ok(Validation::Refused(held.into()));
        }
        let tables = LayeredTables::new(&mut self.group, core, connected(&self.connection)?);
        apply::validate(&tables, reads, 0)
    }

    /// Lists the parts that were applied of transactions over several shards.
    pub(crate) fn list_parts(&self, request: &PartsRequest) -> Result<PartsReply, StateError> {
        self.group.transactions.list_parts(request)
    }

    /// The leases whose number of keys differs from the count.
    pub(crate) fn check_leases(&mut self, core: &StateCore) -> Result<Vec<String>, StateError> {
        let mut faults = Vec::new();
        let counted: Vec<(LeaseId, usize)> =
            self.group.leases.iter().map(|(lease, granted)| (*lease, granted.keys)).collect();
        let tables = LayeredTables::new(&mut self.group, core, connected(&self.connection)?);
        for (lease, keys) in counted {
            let found = tables.leased(lease, usize::MAX)?.len();
            if found != keys {
                faults.push(format!("lease {lease} has {found} keys, not {keys}"));
            }
        }
        Ok(faults)
    }

    /// Continues from the state of a snapshot.
    pub(crate) fn replace(&mut self, group: GroupState, applied: AppliedState, disk: Connection) {
        *self = Self::new(group, applied, disk);
    }

    /// Refuses all further entries.
    pub(crate) fn stop(&mut self, why: &str) {
        self.failed.get_or_insert_with(|| why.to_owned());
    }

    /// Whether this is why no entries are applied any more.
    pub(crate) fn is_stopped_by(&self, why: &str) -> bool {
        self.failed.as_deref() == Some(why)
    }

    /// Closing the on-disk state, as the last to have it open, leaves its write-ahead log as it is.
    pub(crate) fn keep_log_on_close(&self) {
        self.connection.iter().for_each(keep_log_on_close);
    }

    /// Closes the on-disk state. Nothing of SQLite may be left for a thread to free later: a
    /// process that forks after closing would inherit SQLite's global mutex while that thread holds
    /// it.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Whether entries can be applied.
    pub(crate) fn check_running(&self) -> Result<(), StateError> {
        match &self.failed {
            Some(why) => Err(StateError::Stopped(why.clone())),
            None => Ok(()),
        }
    }
}

/// One step of the apply thread.
pub(crate) fn step(core: &StateCore, flush: &mpsc::Sender<FlushJob>, jobs: &mut Vec<ApplyJob>) {
    let mut applier = core.applier.lock();
    for job in jobs.drain(..) {
        let result = apply_next(core, flush, &mut applier, job.entries);
        // The caller may have gone.
        let _ = job.reply.send(result);
    }
}

/// Applies the next entries, and shows them to readers.
pub(crate) fn apply_next(
    core: &StateCore,
    flush: &mpsc::Sender<FlushJob>,
    applier: &mut Applier,
    entries: Vec<Entry>,
) -> Result<Vec<Vec<Reply>>, StateError> {
    let result = applier.run(core, entries);
    let due = result.is_ok() && applier.publish(core);
    core.announce_revision();
    if due {
        // A full queue holds a request that will find the frozen layer too.
        let _ = flush.try_send(FlushJob::Frozen);
    }
    core.progress.send_if_modified(|progress| !std::mem::replace(&mut progress.dirty, true));
    result
}

pub(crate) fn decode(bytes: &[u8]) -> Result<ProposalBatch, StateError> {
    log_batch::decode(bytes).map_err(|error| StateError::Corrupt(format!("log entry: {error}")))
}

/// Adds the clients whose sessions a batch may change.
fn touch(touched: &mut BTreeSet<ClientId>, batch: &ProposalBatch) {
    for proposal in &batch.proposals {
        touched.extend(proposal.session.map(|stamp| stamp.client));
        if let Command::OpenSession { client } = &proposal.command {
            touched.insert(*client);
        }
    }
}
