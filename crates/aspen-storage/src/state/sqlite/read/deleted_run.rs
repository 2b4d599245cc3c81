//! Finds long runs of deleted keys among the rows that a scan passes.

use aspen_core::{KeyRange, Revision, ScanOrder};
use bytes::Bytes;
use parking_lot::RwLock;

use super::scan::ScanSpec;
use crate::state::sqlite::memtable::layers::Memtable;

/// Shorter runs are cheap to pass again. Tests have few keys, and must record runs too.
const RUN_ROWS_MIN: usize = if cfg!(any(test, madsim)) { 1 } else { 256 };

pub(super) struct DeletedRun<'a> {
    memtable: &'a RwLock<Memtable>,
    /// The on-disk state when the scan began; `None` if the scan reads an earlier state.
    disk_revision: Option<Revision>,
    range: KeyRange,
    order: ScanOrder,
    /// The last key that exists; empty if there was none.
    existing: Vec<u8>,
    /// The last of the deleted keys that have followed it, and their number.
    deleted: Vec<u8>,
    rows: usize,
}

impl<'a> DeletedRun<'a> {
    pub(super) fn new(memtable: &'a RwLock<Memtable>, spec: &ScanSpec) -> Self {
        let disk_revision = Some(memtable.read().disk_revision).filter(|disk| *disk <= spec.at);
        let (range, order, (existing, deleted)) = (spec.range.clone(), spec.order, <_>::default());
        Self { memtable, disk_revision, range, order, existing, deleted, rows: 0 }
    }

    pub(super) fn pass(&mut self, key: &[u8], is_deleted: bool) {
        if is_deleted {
            key.clone_into(&mut self.deleted);
            self.rows += 1;
        } else {
            self.finish();
            key.clone_into(&mut self.existing);
        }
    }

    /// Records the current run, unless the on-disk state may have changed during the scan.
    pub(super) fn finish(&mut self) {
        let is_long = std::mem::take(&mut self.rows) >= RUN_ROWS_MIN;
        let Some(since) = self.disk_revision.filter(|_| is_long) else { return };
        let (from, after) = (Bytes::copy_from_slice, |key: &[u8]| [key, &[0]].concat().into());
        let existing = Some(&self.existing[..]).filter(|key| !key.is_empty());
        let (start, end) = match self.order {
            ScanOrder::Forward => {
                let start = existing.map_or_else(|| from(&self.range.start), after);
                (start, Some(after(&self.deleted)))
            }
            ScanOrder::Reverse => {
                (from(&self.deleted), existing.or(self.range.end.as_deref()).map(from))
            }
        };
        let mut memtable = self.memtable.write();
        if memtable.frozen.is_none() && memtable.disk_revision == since {
            memtable.deleted.insert(KeyRange { start, end }, since);
        }
    }
}
