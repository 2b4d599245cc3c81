//! [`Tables`] over memtable and on-disk state, for the apply thread.

use std::cell::RefCell;
use std::collections::BTreeMap;

use aspen_core::{Key, KeyRange, KeyValue, LeaseId, Revision, ScanOrder};
use parking_lot::{RwLock, RwLockWriteGuard};
use rusqlite::Connection;

use super::range_conflicts;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::memtable::layers::Memtable;
use crate::state::sqlite::read::disk_waits::DiskWaits;
use crate::state::sqlite::read::scan::{LazyView, ScanSpec, detached, scan};
use crate::state::{GroupState, Live, StateError, Summary, Tables, Version};

/// Above every revision: changes of the entry being applied are seen too.
const NEWEST: Revision = Revision::new(u64::MAX);

/// How many changes enter the memtable before readers get its lock. They wait for it on async
/// workers, which must go on sending heartbeats during a large delete.
const COMMIT_BATCH_KEYS: usize = 1_024;

/// The tables for one call of apply. Changes go to the memtable at once; readers do not see them
/// before the registers are published.
pub(crate) struct LayeredTables<'a> {
    group: &'a mut GroupState,
    memtable: &'a RwLock<Memtable>,
    disk_waits: &'a DiskWaits,
    view: RefCell<LazyView<'a>>,
}

impl<'a> LayeredTables<'a> {
    pub(crate) fn new(
        group: &'a mut GroupState,
        core: &'a StateCore,
        connection: &'a Connection,
    ) -> Self {
        let StateCore { memtable, disk_waits, .. } = core;
        let view = LazyView::new(connection, memtable.read().keys.clone());
        Self { group, memtable, disk_waits, view: RefCell::new(view) }
    }

    /// A deletion that the horizon has passed is removed some time later, at another time on every
    /// replica. No replica's result may depend on whether that has happened.
    fn is_visible(&self, mod_revision: Revision, is_live: bool) -> bool {
        is_live || mod_revision > self.group.horizon
    }

    /// A key's newest row in the on-disk state, which holds everything up to `disk_revision`.
    fn summary_on_disk(
        &self,
        key: &Key,
        disk_revision: Revision,
    ) -> Result<Option<Summary>, StateError> {
        if disk_revision == Revision::ZERO {
            return Ok(None);
        }
        let mut view = self.view.borrow_mut();
        let view = view.covering(disk_revision)?;
        self.disk_waits.time(|| view.newest_summary(key.as_bytes()))
    }

    fn newest(
        &self,
        range: &KeyRange,
        limit: usize,
        with_values: bool,
    ) -> Result<Vec<KeyValue>, StateError> {
        let mut entries = Vec::new();
        if limit == 0 {
            return Ok(entries);
        }
        let spec = ScanSpec {
            range: range.clone(),
            order: ScanOrder::Forward,
            at: NEWEST,
            with_values,
            keys: limit,
        };
        scan(self.memtable, &mut self.view.borrow_mut(), spec, &mut |entry| {
            // The memtable and the sessions keep these, and would keep whole blocks with them.
            entries.push(detached(entry));
            entries.len() < limit
        })?;
        Ok(entries)
    }

    /// The newest version of a key in the memtable, or the revision that a view of the on-disk
    /// state must cover to find it.
    fn in_memtable(&self, key: &Key) -> Result<Version, Revision> {
        let memtable = self.memtable.read();
        memtable.at(key, NEWEST).cloned().ok_or(memtable.disk_revision)
    }
}

impl Tables for LayeredTables<'_> {
    fn group(&self) -> &GroupState {
        self.group
    }

    fn group_mut(&mut self) -> &mut GroupState {
        self.group
    }

    fn latest(&self, key: &Key) -> Result<Option<Version>, StateError> {
        let version = match self.in_memtable(key) {
            Ok(version) => Some(version),
            Err(Revision::ZERO) => None,
            Err(disk_revision) => {
                let mut view = self.view.borrow_mut();
                let view = view.covering(disk_revision)?;
                match self.disk_waits.time(|| view.newest(key.as_bytes()))? {
                    Some(state) => Some(view.version(state)?),
                    None => None,
                }
            }
        };
        Ok(version.filter(|it| self.is_visible(it.mod_revision, it.live.is_some())))
    }

    fn latest_summary(&self, key: &Key) -> Result<Option<Summary>, StateError> {
        let (in_memtable, disk_revision) = {
            let memtable = self.memtable.read();
            (memtable.summary(key), memtable.disk_revision)
        };
        let summary = match in_memtable {
            Some(summary) => Some(summary),
            None => self.summary_on_disk(key, disk_revision)?,
        };
        Ok(summary.filter(|it| self.is_visible(it.mod_revision, it.live.is_some())))
    }

    fn scan_latest(&self, range: &KeyRange, limit: usize) -> Result<Vec<KeyValue>, StateError> {
        self.newest(range, limit, true)
    }

    fn scan_latest_keys(
        &self,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>, StateError> {
        self.newest(range, limit, false)
    }

    fn changed_after(
        &self,
        range: &KeyRange,
        revision: Revision,
    ) -> Result<Option<(Key, Revision)>, StateError> {
        let (in_memtable, disk_revision) = {
            let memtable = self.memtable.read();
            (memtable.changed_after(range, revision), memtable.disk_revision)
        };
        if range.is_empty() || revision >= disk_revision {
            return Ok(in_memtable);
        }
        let mut view = self.view.borrow_mut();
        let on_disk =
            range_conflicts::changed_after(view.covering(disk_revision)?, range, revision)?;
        Ok(match (in_memtable, on_disk) {
            // For one key the memtable's change is the newer one.
            (Some(memtable), Some(disk)) if disk.0 < memtable.0 => Some(disk),
            (Some(memtable), _) => Some(memtable),
            (None, disk) => disk,
        })
    }

    fn leased(&self, lease: LeaseId, limit: usize) -> Result<Vec<Key>, StateError> {
        loop {
            let disk_revision = self.memtable.read().disk_revision;
            let mut view = self.view.borrow_mut();
            let (on_disk, seen) = match disk_revision {
                Revision::ZERO => (Vec::new(), Revision::ZERO),
                _ => {
                    let view = view.covering(disk_revision)?;
                    (view.leased(lease)?, view.revision)
                }
            };
            let memtable = self.memtable.read();
            // A flush that has ended since has moved changes from the memtable to the on-disk
            // state, which the view does not see.
            if memtable.disk_revision <= seen {
                return Ok(memtable.leased(lease, on_disk).into_iter().take(limit).collect());
            }
        }
    }

    fn commit(
        &mut self,
        revision: Revision,
        changes: BTreeMap<Key, Option<Live>>,
    ) -> Result<(), StateError> {
        let (mut changes, mut memtable) = (changes.into_iter(), self.memtable.write());
        while changes.len() > COMMIT_BATCH_KEYS {
            memtable.active.commit(revision, changes.by_ref().take(COMMIT_BATCH_KEYS));
            RwLockWriteGuard::bump(&mut memtable);
        }
        memtable.active.commit(revision, changes);
        Ok(())
    }

    fn load(&mut self, versions: Vec<(Key, Version)>) -> Result<(), StateError> {
        self.memtable.write().load(self.group.revision.next(), versions);
        Ok(())
    }

    fn compact(&mut self, _horizon: Revision) -> Result<(), StateError> {
        // The registers carry the horizon to the on-disk state, which removes what lies below it
        // after the next flush.
        Ok(())
    }
}
