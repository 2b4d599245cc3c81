//! Finds long runs of deleted keys among the rows that a scan passes.

use aspen_core::{KeyRange, Revision, ScanOrder};
use bytes::Bytes;
use parking_lot::RwLock;

use super::scan::ScanSpec;
use crate::state::sqlite::head::layers::Head;

/// Shorter runs are cheap to pass again. Tests have few keys, and must record runs too.
const RUN_ROWS_MIN: usize = if cfg!(any(test, madsim)) { 1 } else { 256 };

pub(super) struct DeletedRun<'a> {
    head: &'a RwLock<Head>,
    /// The body when the scan began; `None` if the scan reads an earlier state.
    body_revision: Option<Revision>,
    range: KeyRange,
    order: ScanOrder,
    /// The last key that exists; empty if there was none.
    existing: Vec<u8>,
    /// The last of the deleted keys that have followed it, and their number.
    deleted: Vec<u8>,
    rows: usize,
}

impl<'a> DeletedRun<'a> {
    pub(super) fn new(head: &'a RwLock<Head>, spec: &ScanSpec) -> Self {
        let body_revision = Some(head.read().body_revision).filter(|body| *body <= spec.at);
        let (range, order, (existing, deleted)) = (spec.range.clone(), spec.order, <_>::default());
        Self { head, body_revision, range, order, existing, deleted, rows: 0 }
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

    /// Records the current run, unless the body may have changed during the scan.
    pub(super) fn finish(&mut self) {
        let is_long = std::mem::take(&mut self.rows) >= RUN_ROWS_MIN;
        let Some(since) = self.body_revision.filter(|_| is_long) else { return };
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
        let mut head = self.head.write();
        if head.frozen.is_none() && head.body_revision == since {
            head.deleted.insert(KeyRange { start, end }, since);
        }
    }
}
