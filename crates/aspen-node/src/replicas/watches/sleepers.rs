//! The polls of one group that wait for a change.
//!
//! If each of them read every change, a write would cost time for every idle client. So one of
//! them, the *lookout*, reads the changes for all, and wakes only those whose keys have changed.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use aspen_core::{KeyRange, Revision, WatchId, WatchPosition, runtime};
use aspen_raft::Group;
use aspen_storage::{Changes, ChangesRequest};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::index::WatchIndex;
use super::reply::{REPLY_BYTES, REPLY_VISITS};

#[derive(Default)]
pub(super) struct Sleepers {
    table: Mutex<SleeperTable>,
    /// The lookout holds it. When that poll ends, another takes over.
    lookout: tokio::sync::Mutex<()>,
}

/// Invariant: unless a sleeper's alarm has rung, its keys have no change between the position at
/// which it was added and `through`.
struct SleeperTable {
    through: WatchPosition,
    index: WatchIndex,
    /// By the ids of the ranges in the index.
    alarms: BTreeMap<WatchId, Arc<Alarm>>,
    next_id: u64,
}

#[derive(Default)]
struct Alarm {
    /// A position before the change that has rung it.
    rung_at: OnceLock<WatchPosition>,
    rung: Notify,
}

/// A waiting poll. It leaves the table when it is dropped.
pub(super) struct Sleeper<'a> {
    sleepers: &'a Sleepers,
    ranges: Vec<(WatchId, KeyRange)>,
    alarm: Arc<Alarm>,
}

impl Default for SleeperTable {
    fn default() -> Self {
        let (index, alarms) = Default::default();
        Self { through: WatchPosition::through(Revision::ZERO), index, alarms, next_id: 0 }
    }
}

impl Sleepers {
    /// Adds a poll that has seen all changes through `front`, unless the lookout has passed that.
    pub(super) fn add(&self, ranges: Vec<KeyRange>, front: &WatchPosition) -> Option<Sleeper<'_>> {
        let mut table = self.table.lock();
        if table.alarms.is_empty() {
            table.through = front.clone();
        }
        (table.through <= *front && !ranges.is_empty()).then_some(())?;
        let alarm = Arc::<Alarm>::default();
        let ranges = ranges.into_iter().map(|range| (table.insert(&range, &alarm), range));
        Some(Sleeper { sleepers: self, ranges: ranges.collect(), alarm })
    }

    /// Returns the next read of the lookout, unless it has seen everything through `until`.
    fn next_read(&self, until: Revision) -> Option<ChangesRequest> {
        let table = self.table.lock();
        let range = table.index.hull().filter(|_| table.through.complete() < until)?;
        let visits_max = runtime::limit("REPLY_VISITS", REPLY_VISITS, 16);
        let after = table.through.clone();
        Some(ChangesRequest { range, after, until, visits_max, bytes_max: REPLY_BYTES })
    }

    /// Wakes the sleepers that a read concerns. If it failed, each has to find the cause itself.
    fn advance(&self, read: &ChangesRequest, found: Option<Changes>) {
        let mut table = self.table.lock();
        // A sleeper that was added meanwhile may have keys that the read has left out.
        if table.through != read.after || table.index.hull().as_ref() != Some(&read.range) {
            return;
        }
        let Some(Changes { changes, through }) = found else {
            table.through = WatchPosition::through(read.until);
            return table.alarms.values().for_each(|alarm| alarm.ring(&read.after));
        };
        let ids = changes.iter().flat_map(|change| table.index.watching(&change.key));
        ids.filter_map(|id| table.alarms.get(&id)).for_each(|alarm| alarm.ring(&read.after));
        table.through = through;
    }
}

impl SleeperTable {
    fn insert(&mut self, range: &KeyRange, alarm: &Arc<Alarm>) -> WatchId {
        self.next_id += 1;
        let id = WatchId(self.next_id);
        self.index.insert(id, range);
        self.alarms.insert(id, alarm.clone());
        id
    }
}

impl Alarm {
    fn ring(&self, at: &WatchPosition) {
        if !self.has_rung() {
            self.rung_at.get_or_init(|| at.clone());
            self.rung.notify_one();
        }
    }

    fn has_rung(&self) -> bool {
        self.rung_at.get().is_some()
    }
}

impl Sleeper<'_> {
    /// Waits until one of its keys may have changed. Returns `false` if the state has closed.
    pub(super) async fn sleep(&self, group: &Group) -> bool {
        tokio::select! {
            biased;
            () = self.alarm.rung.notified() => true,
            is_open = self.look_out(group) => is_open,
        }
    }

    async fn look_out(&self, group: &Group) -> bool {
        let _turn = self.sleepers.lookout.lock().await;
        let mut revisions = group.state().revisions();
        while !self.alarm.has_rung() {
            if let Some(read) = self.sleepers.next_read(group.state().revision()) {
                self.sleepers.advance(&read, group.state().changes(read.clone()).await.ok());
                // A long backlog must not hold up the thread.
                tokio::task::yield_now().await;
            } else if revisions.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Returns a position through which its keys have not changed since it was added.
    pub(super) fn unchanged_through(&self) -> WatchPosition {
        let table = self.sleepers.table.lock();
        self.alarm.rung_at.get().unwrap_or(&table.through).clone()
    }
}

impl Drop for Sleeper<'_> {
    fn drop(&mut self) {
        let mut table = self.sleepers.table.lock();
        for (id, range) in &self.ranges {
            table.index.remove(*id, range);
            table.alarms.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::Key;
    use aspen_storage::Change;

    use super::*;

    fn at(revision: u64) -> WatchPosition {
        WatchPosition::through(Revision::new(revision))
    }

    fn add<'a>(sleepers: &'a Sleepers, prefixes: &[&'static str], front: u64) -> Sleeper<'a> {
        sleepers.add(prefixes.iter().map(|it| KeyRange::prefix(*it)).collect(), &at(front)).unwrap()
    }

    fn deletion(key: &'static str, revision: u64) -> Option<Changes> {
        let (key, through) = (Key::new(key).unwrap(), at(revision));
        let changes = vec![Change { revision: through.revision, key, live: None }];
        Some(Changes { changes, through })
    }

    fn state(sleeper: &Sleeper<'_>) -> (bool, WatchPosition) {
        (sleeper.alarm.has_rung(), sleeper.unchanged_through())
    }

    #[test]
    fn a_change_wakes_only_its_watchers_and_none_of_them_passes_it() {
        let sleepers = Sleepers::default();
        let (outer, inner) = (add(&sleepers, &["a", "z"], 5), add(&sleepers, &["m"], 5));
        for (key, revision) in [("b", 6), ("m1", 7), ("m2", 8)] {
            let read = sleepers.next_read(Revision::new(revision)).unwrap();
            sleepers.advance(&read, deletion(key, revision));
        }
        assert_eq!((state(&outer), state(&inner)), ((false, at(8)), (true, at(6))));
        assert!(sleepers.next_read(Revision::new(8)).is_none());
        assert!(sleepers.add(vec![KeyRange::prefix("m")], &at(7)).is_none(), "it has missed m2");

        sleepers.advance(&sleepers.next_read(Revision::new(9)).unwrap(), None);
        assert_eq!(state(&outer), (true, at(8)), "a failed read wakes all");
        drop((outer, inner));
        assert!(sleepers.next_read(Revision::new(10)).is_none());
    }

    #[test]
    fn a_read_that_lacks_the_keys_of_a_new_sleeper_is_repeated() {
        let sleepers = Sleepers::default();
        let _first = add(&sleepers, &["a"], 5);
        let read = sleepers.next_read(Revision::new(6)).unwrap();
        let late = add(&sleepers, &["z"], 5);
        sleepers.advance(&read, Some(Changes { changes: Vec::new(), through: at(6) }));
        assert_eq!(state(&late), (false, at(5)));
        sleepers.advance(&sleepers.next_read(Revision::new(6)).unwrap(), deletion("z", 6));
        assert_eq!(state(&late), (true, at(5)));
    }
}
