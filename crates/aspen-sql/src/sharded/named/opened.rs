//! A table as it was opened, which later runs use again while its metadata is the same.

use std::cell::RefCell;
use std::sync::Arc;

use aspen_core::{KeyRange, KeyValue, SqlError};

use super::{NamedTable, OpenNamed, ReadSnapshot};

/// A table whose columns come from its first rows has read more, and is opened for each run.
const METADATA_BYTES_MAX: usize = 64 * 1024;

pub(super) struct Opened {
    rows: Box<dyn NamedTable>,
    /// All that opening has read, which determines `rows`.
    reads: Vec<(KeyRange, usize, Vec<KeyValue>)>,
}

impl Opened {
    pub(super) fn new(
        open: OpenNamed<'_>,
        name: &str,
        read: ReadSnapshot<'_>,
    ) -> Result<Option<Arc<Self>>, SqlError> {
        let reads = RefCell::new(Vec::new());
        let rows = open(name, &|range, limit| {
            let entries = read(range.clone(), limit)?;
            reads.borrow_mut().push((range, limit, entries.clone()));
            Ok(entries)
        })?;
        Ok(rows.map(|rows| Arc::new(Self { rows, reads: reads.into_inner() })))
    }

    /// Returns whether opening it in the snapshot of `read` would give the same table.
    pub(super) fn is_current(&self, read: ReadSnapshot<'_>) -> Result<bool, SqlError> {
        for (range, limit, entries) in &self.reads {
            if read(range.clone(), *limit)? != *entries {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn metadata(&self) -> impl Iterator<Item = KeyRange> {
        self.reads.iter().map(|(range, ..)| range.clone())
    }

    /// A table remembers the ambiguous rows that it has decoded, which concern only that run.
    pub(super) fn may_be_kept(&self, columns: usize) -> bool {
        let entries = self.reads.iter().flat_map(|(.., entries)| entries);
        entries.map(|entry| entry.value.len()).sum::<usize>() <= METADATA_BYTES_MAX
            && self.rows.ambiguity().is_none()
            && (0..columns).all(|column| self.rows.column_ambiguity(column).is_none())
    }
}

impl std::ops::Deref for Opened {
    type Target = dyn NamedTable;

    fn deref(&self) -> &Self::Target {
        &*self.rows
    }
}
