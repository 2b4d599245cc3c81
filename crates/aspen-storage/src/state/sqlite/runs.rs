//! An ordered map in SQLite that is cheap to write at random: immutable sorted runs.
//!
//! A B-tree reads and rewrites a page for each key that changes. Here, a batch of changes is
//! appended, and merged with older ones later, in sequential passes.
//!
//! * A *block* is a row that fills one page with neighbouring records (`block`).
//! * A *run* is a sequence of blocks with at most one record for each key. Every hundred blocks or
//!   so form a *partition*, which ends with an index of them and a Bloom filter (`index`).
//! * A *segment* is a range of keys with a stack of runs, in which newer records shadow older ones.
//!   Its oldest run is its *base*. A batch adds a run to each segment that it touches (`writer`).
//! * The *manifest* lists the segments. A merge replaces runs within it (`policy`, `merge`),
//!   or only their first keys if the disk has no room for more (`cut`).
//!
//! Everything happens in the caller's transactions, so SQLite provides atomicity and isolation. Ids
//! are never reused, not even after a rollback, so nothing that is cached can become outdated.
//!
//! A caller may store a [`ValuePlace`] instead of copying a value, if it
//! [keeps](BatchWriter::keep) the run. The run's blocks then outlive its merge (`kept`).

mod block;
mod cache;
mod cursor;
mod cut;
mod encoding;
mod garbage;
mod index;
mod kept;
mod manifest;
mod merge;
mod policy;
mod reader;
mod run_writer;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use rusqlite::{Connection, Result};

pub(crate) use self::block::{RUN_VALUE_BYTES_MAX, Record, ValuePlace};
use self::cache::PartCache;
pub(crate) use self::cursor::Cursor;
pub(crate) use self::encoding::{Decoder, Malformed, put_varint};
pub(crate) use self::kept::ExpiredThrough;
use self::manifest::Manifest;
pub(crate) use self::policy::{Merge, Urgency};
pub(crate) use self::reader::{Found, RunReader, Snapshot};
pub(crate) use self::writer::BatchWriter;

const SCHEMA: &str = "
    CREATE TABLE block (id INTEGER PRIMARY KEY, data BLOB NOT NULL);
    CREATE TABLE run (
        first_block INTEGER PRIMARY KEY, segment BLOB NOT NULL, bytes INTEGER NOT NULL,
        records INTEGER NOT NULL, deletions INTEGER NOT NULL, last_deletion INTEGER NOT NULL,
        partitions BLOB NOT NULL);
    CREATE TABLE kept_run (
        first_block INTEGER PRIMARY KEY, end_block INTEGER NOT NULL, bytes INTEGER NOT NULL,
        until INTEGER NOT NULL);
    CREATE TABLE manifest (one INTEGER PRIMARY KEY CHECK (one = 1), version INTEGER NOT NULL);
    INSERT INTO manifest VALUES (1, 0);
";

/// A transaction that is older than this many manifests loads its own from the database.
const MANIFESTS_KEPT: usize = 4;

/// The id of a row in `block`. Later blocks have higher ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct BlockId(i64);

impl BlockId {
    fn plus(self, blocks: usize) -> Self {
        Self(self.0.saturating_add_unsigned(blocks as u64))
    }
}

/// Returns a sequence number before which a record's key did not exist, or 0. Every older record of
/// the key must be as young.
pub(crate) type AbsentBefore = fn(Record<'_>) -> u64;

/// What the connections to one database share. One of them writes.
pub(crate) struct Runs {
    cache: PartCache,
    manifests: Mutex<VecDeque<Arc<Manifest>>>,
    next_id: AtomicI64,
    absent_before: AbsentBefore,
}

impl Runs {
    pub(crate) fn create_tables(connection: &Connection) -> Result<()> {
        connection.execute_batch(SCHEMA)
    }

    pub(crate) fn new(cache_bytes: usize, absent_before: AbsentBefore) -> Arc<Self> {
        let cache = PartCache::new(cache_bytes);
        Arc::new(Self { cache, manifests: Mutex::default(), next_id: 0.into(), absent_before })
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cache.bytes()
    }

    pub(crate) fn set_cache_bytes(&self, bytes: usize) {
        self.cache.resize(bytes);
    }

    /// Returns the runs that the connection's transaction sees.
    pub(crate) fn snapshot(self: &Arc<Self>, connection: &Connection) -> Result<Snapshot> {
        let version = Manifest::stored_version(connection)?;
        let known = self.manifests.lock().iter().find(|it| it.version == version).cloned();
        let manifest = match known {
            Some(manifest) => manifest,
            None => self.remember(Manifest::load(connection, version)?),
        };
        Ok(Snapshot { runs: self.clone(), manifest })
    }

    fn remember(&self, manifest: Manifest) -> Arc<Manifest> {
        let (manifest, mut manifests) = (Arc::new(manifest), self.manifests.lock());
        self.next_id.fetch_max(manifest.version.plus(1).0, Ordering::Relaxed);
        manifests.push_front(manifest.clone());
        manifests.truncate(MANIFESTS_KEPT);
        manifest
    }

    fn take_id(&self) -> BlockId {
        BlockId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }
}

impl std::fmt::Debug for Runs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runs").finish_non_exhaustive()
    }
}
