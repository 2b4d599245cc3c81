//! Small results that a query has read completely, because a join or subquery reads them again for
//! every row. They cannot go stale: a query reads fixed revisions.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::sync::Arc;

use bytes::Bytes;

use super::plan::Table;
use super::rows::Row;
use super::wanted::Wanted;

/// How many bytes of rows a query keeps. More speeds up joins with a larger inner table.
const CACHE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A table, the number of its plan, the bounds of the range, and the shard.
type ReadKey = (Table, c_int, Bytes, Option<Bytes>, Option<i64>);

/// The results that one run of a query has kept.
#[derive(Default)]
pub(super) struct RowCache {
    results: BTreeMap<ReadKey, Arc<[Row]>>,
    bytes: usize,
}

/// The rows of a read that is in progress.
pub(super) struct Recording {
    key: ReadKey,
    rows: Vec<Row>,
    bytes: usize,
}

impl Recording {
    pub(super) fn new(table: Table, plan: c_int, Wanted { range, shard }: Wanted) -> Self {
        let bounds = range.len_bytes();
        let key = (table, plan, range.start, range.end, shard);
        Self { key, rows: Vec::new(), bytes: size_of::<Self>() + bounds }
    }
}

impl RowCache {
    /// Returns the result of an earlier read of the same rows.
    pub(super) fn get(&self, read: &Recording) -> Option<Arc<[Row]>> {
        self.results.get(&read.key).cloned()
    }

    /// Adds the next row of a read, or keeps its result after the last. Returns the recording as
    /// long as it continues and fits.
    pub(super) fn record(&mut self, mut read: Recording, row: Option<&Row>) -> Option<Recording> {
        read.bytes += match row {
            Some(Row::Version { version, .. }) => size_of::<Row>() + version.entry.len_bytes(),
            _ => size_of::<Row>(),
        };
        if self.bytes + read.bytes > CACHE_BYTES_MAX {
            return None;
        }
        let Some(row) = row else {
            self.bytes += read.bytes;
            self.results.insert(read.key, read.rows.into());
            return None;
        };
        read.rows.push(row.clone());
        Some(read)
    }
}
