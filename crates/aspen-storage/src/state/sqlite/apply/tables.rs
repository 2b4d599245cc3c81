//! [`Tables`] over head and body, for the apply thread.

use std::cell::RefCell;
use std::collections::BTreeMap;

use aspen_core::{Key, KeyRange, KeyValue, LeaseId, Revision, ScanOrder};
use parking_lot::{RwLock, RwLockWriteGuard};
use rusqlite::Connection;

use super::range_conflicts;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::head::layers::Head;
use crate::state::sqlite::read::disk_waits::DiskWaits;
use crate::state::sqlite::read::scan::{LazyView, ScanSpec, detached, scan};
use crate::state::{GroupState, Live, StateError, Summary, Tables, Version};

/// Above every revision: changes of the entry being applied are seen too.
const NEWEST: Revision = Revision::new(u64::MAX);

/// How many changes enter the head before readers get its lock. They wait for it on async workers,
/// which must go on sending heartbeats during a large delete.
const COMMIT_BATCH_KEYS: usize = 1_024;

/// The tables for one call of apply. Changes go to the head at once; readers do not see them before
/// the registers are published.
pub(crate) struct HeadTables<'a> {
    group: &'a mut GroupState,
    head: &'a RwLock<Head>,
    disk_waits: &'a DiskWaits,
    view: RefCell<LazyView<'a>>,
}

impl<'a> HeadTables<'a> {
    pub(crate) fn new(
        group: &'a mut GroupState,
        core: &'a StateCore,
        connection: &'a Connection,
    ) -> Self {
        let StateCore { head, disk_waits, .. } = core;
        let view = LazyView::new(connection, head.read().keys.clone());
        Self { group, head, disk_waits, view: RefCell::new(view) }
    }

    /// A deletion that the horizon has passed is removed some time later, at another time on every
    /// replica. No replica's result may depend on whether that has happened.
    fn is_visible(&self, mod_revision: Revision, is_live: bool) -> bool {
        is_live || mod_revision > self.group.horizon
    }

    /// A key's newest row in the body, which holds everything up to `body_revision`.
    fn summary_in_body(
        &self,
        key: &Key,
        body_revision: Revision,
    ) -> Result<Option<Summary>, StateError> {
        if body_revision == Revision::ZERO {
            return Ok(None);
        }
        let mut view = self.view.borrow_mut();
        let view = view.covering(body_revision)?;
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
        scan(self.head, &mut self.view.borrow_mut(), spec, &mut |entry| {
            // The memtable and the sessions keep these, and would keep whole blocks with them.
            entries.push(detached(entry));
            entries.len() < limit
        })?;
        Ok(entries)
    }

    /// The newest version of a key in the head, or the revision that a view of the body must cover
    /// to find it.
    fn in_head(&self, key: &Key) -> Result<Version, Revision> {
        let head = self.head.read();
        head.at(key, NEWEST).cloned().ok_or(head.body_revision)
    }
}

impl Tables for HeadTables<'_> {
    fn group(&self) -> &GroupState {
        self.group
    }

    fn group_mut(&mut self) -> &mut GroupState {
        self.group
    }

    fn latest(&self, key: &Key) -> Result<Option<Version>, StateError> {
        let version = match self.in_head(key) {
            Ok(version) => Some(version),
            Err(Revision::ZERO) => None,
            Err(body_revision) => {
                let mut view = self.view.borrow_mut();
                let view = view.covering(body_revision)?;
                match self.disk_waits.time(|| view.newest(key.as_bytes()))? {
                    Some(state) => Some(view.version(state)?),
                    None => None,
                }
            }
        };
        Ok(version.filter(|it| self.is_visible(it.mod_revision, it.live.is_some())))
    }

    fn latest_summary(&self, key: &Key) -> Result<Option<Summary>, StateError> {
        let (in_head, body_revision) = {
            let head = self.head.read();
            (head.summary(key), head.body_revision)
        };
        let summary = match in_head {
            Some(summary) => Some(summary),
            None => self.summary_in_body(key, body_revision)?,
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
        let (in_head, body_revision) = {
            let head = self.head.read();
            (head.changed_after(range, revision), head.body_revision)
        };
        if range.is_empty() || revision >= body_revision {
            return Ok(in_head);
        }
        let mut view = self.view.borrow_mut();
        let in_body =
            range_conflicts::changed_after(view.covering(body_revision)?, range, revision)?;
        Ok(match (in_head, in_body) {
            // For one key the head's change is the newer one.
            (Some(head), Some(body)) if body.0 < head.0 => Some(body),
            (Some(head), _) => Some(head),
            (None, body) => body,
        })
    }

    fn leased(&self, lease: LeaseId, limit: usize) -> Result<Vec<Key>, StateError> {
        loop {
            let body_revision = self.head.read().body_revision;
            let mut view = self.view.borrow_mut();
            let (in_body, seen) = match body_revision {
                Revision::ZERO => (Vec::new(), Revision::ZERO),
                _ => {
                    let view = view.covering(body_revision)?;
                    (view.leased(lease)?, view.revision)
                }
            };
            let head = self.head.read();
            // A flush that has ended since has moved changes from the head to the body, which the
            // view does not see.
            if head.body_revision <= seen {
                return Ok(head.leased(lease, in_body).into_iter().take(limit).collect());
            }
        }
    }

    fn commit(
        &mut self,
        revision: Revision,
        changes: BTreeMap<Key, Option<Live>>,
    ) -> Result<(), StateError> {
        let (mut changes, mut head) = (changes.into_iter(), self.head.write());
        while changes.len() > COMMIT_BATCH_KEYS {
            head.active.commit(revision, changes.by_ref().take(COMMIT_BATCH_KEYS));
            RwLockWriteGuard::bump(&mut head);
        }
        head.active.commit(revision, changes);
        Ok(())
    }

    fn load(&mut self, versions: Vec<(Key, Version)>) -> Result<(), StateError> {
        self.head.write().load(self.group.revision.next(), versions);
        Ok(())
    }

    fn compact(&mut self, _horizon: Revision) -> Result<(), StateError> {
        // The registers carry the horizon to the body, which removes what lies below it after the
        // next flush.
        Ok(())
    }
}
