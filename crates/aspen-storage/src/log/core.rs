//! The state of one log file that its writer, the groups' handles and the readers share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use aspen_core::{GroupId, LogIndex};
use parking_lot::{Mutex, RwLock};
use redb::{Database, ReadableDatabase, ReadableTable};
use tokio::sync::mpsc::WeakSender;

use super::header::{ENTRIES, FileOwner};
use super::metrics::Counters;
use super::options::LogOptions;
use super::pending::Pending;
use super::plan::{Insert, Plan};
use super::purged_rows::PurgedRows;
use super::recovery::Recovered;
use super::request::{Group, Request};
use super::row::{self, Kind};
use super::slots::Slot;
use super::view::LogView;
use super::{LogError, LogRecord};

/// The shared state. Locks are taken in the order of the fields and held only briefly, except
/// `database`, which is read-locked during input and output and write-locked to close the file.
pub(super) struct LogCore {
    pub(super) options: LogOptions,
    pub(super) database: RwLock<Option<Database>>,
    pub(super) pending: RwLock<Pending>,
    groups: Mutex<BTreeMap<GroupId, Arc<Group>>>,
    /// Groups whose purge marker is newer in memory than in the file.
    unsaved: Mutex<BTreeSet<GroupId>>,
    /// Groups whose committed position is newer in memory than in the file.
    committed: Mutex<BTreeSet<GroupId>>,
    pub(super) purged_rows: Mutex<PurgedRows>,
    pub(super) owner: Mutex<Option<FileOwner>>,
    pub(super) counters: Counters,
    stopped: OnceLock<String>,
    /// Weak, since the writer ends when the last sender is gone, and the writer holds this.
    waker: OnceLock<WeakSender<Request>>,
    /// A wake-up was sent, and the writer has not received it yet.
    awake: AtomicBool,
}

impl LogCore {
    /// Takes over an opened file.
    pub(super) fn new(database: Database, recovered: Recovered, options: LogOptions) -> Self {
        let group = |(id, view)| (id, Group::new(id, view));
        Self {
            options,
            database: RwLock::new(Some(database)),
            pending: RwLock::default(),
            groups: Mutex::new(recovered.groups.into_iter().map(group).collect()),
            unsaved: Mutex::default(),
            committed: Mutex::default(),
            purged_rows: Mutex::new(recovered.purged_rows),
            owner: Mutex::new(recovered.owner),
            counters: Counters::default(),
            stopped: OnceLock::new(),
            waker: OnceLock::new(),
            awake: AtomicBool::new(false),
        }
    }

    /// Every group that the file holds anything of, or that a caller has asked for.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        let groups = self.groups.lock();
        let held = groups.values().filter(|group| !group.view.lock().is_forgotten);
        held.map(|group| group.id).collect()
    }

    /// The group, created when the file holds nothing of it.
    pub(super) fn group(&self, id: GroupId) -> Arc<Group> {
        let mut groups = self.groups.lock();
        let known = groups.get(&id).filter(|group| !group.view.lock().is_forgotten);
        if let Some(known) = known {
            return Arc::clone(known);
        }
        let new = Group::new(id, LogView::default());
        groups.insert(id, Arc::clone(&new));
        new
    }

    /// Fails with the reason once writes are refused.
    pub(super) fn stopped(&self) -> Result<(), LogError> {
        match self.stopped.get() {
            Some(reason) => Err(LogError::Stopped(reason.clone())),
            None => Ok(()),
        }
    }

    /// Refuses all further writes; the first reason stays.
    pub(super) fn stop(&self, reason: String) {
        self.stopped.get_or_init(|| reason);
    }

    /// Lets the next commit save the group's purge marker and committed position.
    pub(super) fn mark_unsaved(&self, group: GroupId) {
        self.unsaved.lock().insert(group);
    }

    /// Lets the next commit that writes metadata anyway save the group's committed position. It
    /// moves with almost every append, and saving it each time would make every commit copy pages
    /// of a second table. A restarted replica that has lost it learns it from its leader.
    pub(super) fn mark_committed(&self, group: GroupId) {
        self.committed.lock().insert(group);
    }

    /// Adds to the plan what was only kept in memory.
    pub(super) fn add_unsaved(&self, plan: &mut Plan) {
        let mut unsaved = std::mem::take(&mut *self.unsaved.lock());
        if plan.flush || plan.inserts.is_empty() || !plan.metadata.is_empty() || !unsaved.is_empty()
        {
            unsaved.append(&mut self.committed.lock());
        }
        unsaved.retain(|id| !plan.forgets(*id));
        for id in unsaved {
            let group = self.group(id);
            let view = group.view.lock();
            let purged =
                view.purged.as_ref().map(|(upto, marker)| row::encode_purged(*upto, marker));
            let committed = view.committed.as_ref().map(|committed| committed.to_vec());
            for (kind, body) in [(Kind::Purged, purged), (Kind::Committed, committed)] {
                let key = row::metadata_key(id, kind);
                let value = body.map(|body| row::seal(&key.to_be_bytes(), &body));
                plan.metadata.insert(key, value);
            }
        }
    }

    /// Reads the entries of slots.
    pub(super) fn read(
        &self,
        group: GroupId,
        slots: &[(u64, Slot)],
    ) -> Result<Vec<LogRecord>, LogError> {
        let database = self.database.read();
        let database = database.as_ref().ok_or_else(closed)?;
        // Read before the file: a row that is no longer in the journal here is in the file.
        let journaled: Vec<Option<Insert>> = {
            let pending = self.pending.read();
            slots.iter().map(|(_, slot)| pending.entry(slot.sequence).cloned()).collect()
        };
        let entries = database.begin_read()?.open_table(ENTRIES)?;
        let record = |(&(index, slot), journaled): (&(u64, Slot), Option<Insert>)| {
            debug_assert!(journaled.iter().all(|it| (it.group, it.index) == (group, index)));
            if let Some(Insert { payload, .. }) = journaled {
                return Ok(LogRecord { index: LogIndex::new(index), payload });
            }
            let sequence = slot.sequence;
            let value = entries.get(sequence)?.ok_or_else(|| {
                LogError::Corrupt(format!("entry row {sequence} ({group}/{index}) is missing"))
            })?;
            row::decode_record(sequence, value.value(), group, index)
        };
        slots.iter().zip(journaled).map(record).collect()
    }

    /// Lets [`LogCore::wake`] reach the writer.
    pub(super) fn set_waker(&self, sender: WeakSender<Request>) {
        self.waker.get_or_init(|| sender);
    }

    /// Makes the writer run a step soon. When its queue is full it is about to run anyway, and
    /// sends its own wake-up afterwards.
    pub(super) fn wake(&self) {
        if self.awake.swap(true, Ordering::AcqRel) {
            return;
        }
        let sender = self.waker.get().and_then(WeakSender::upgrade);
        let sent = sender.map(|sender| sender.try_send(Request::Wake));
        if !matches!(sent, Some(Ok(()))) {
            self.awake.store(false, Ordering::Release);
        }
    }

    /// The writer has received the wake-up.
    pub(super) fn woken(&self) {
        self.awake.store(false, Ordering::Release);
    }
}

/// The error of every call after the file was closed.
pub(super) fn closed() -> LogError {
    LogError::Stopped("the log is closed".to_owned())
}
