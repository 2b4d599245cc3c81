//! Lookups, and the reading of blocks.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use rusqlite::blob::Blob;
use rusqlite::{Connection, ErrorCode, Result};

use super::block::{self, Record, ValuePlace};
use super::cache::Part;
use super::encoding::{Malformed, corrupt};
use super::index::{Index, KeyHash};
use super::manifest::{Manifest, Partition, Run};
use super::{BlockId, Runs};

/// The runs that one transaction sees.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(super) runs: Arc<Runs>,
    pub(super) manifest: Arc<Manifest>,
}

impl Snapshot {
    /// `connection` must still be in the transaction that the snapshot was taken in.
    pub(crate) fn reader(self, connection: &Connection) -> RunReader<'_> {
        RunReader::new(Cow::Owned(self), connection)
    }

    /// Like [`Snapshot::reader`], and cheap enough for every row of a scan.
    pub(crate) fn borrowed_reader<'c>(&'c self, connection: &'c Connection) -> RunReader<'c> {
        RunReader::new(Cow::Borrowed(self), connection)
    }
}

/// A key's newest record.
pub(crate) struct Found<'a> {
    pub(crate) record: Record<'a>,
    pub(crate) value: ValuePlace,
    /// Whether it is in the oldest run of its segment.
    pub(crate) is_in_base: bool,
}

pub(crate) struct RunReader<'c> {
    pub(super) snapshot: Cow<'c, Snapshot>,
    pub(super) connection: &'c Connection,
    /// Faster than a statement, and not subject to the connection's authorizer.
    blob: RefCell<Option<Blob<'c>>>,
    /// The block that was read last. A lookup's value is often wanted next.
    last: RefCell<Option<(BlockId, Bytes)>>,
}

impl<'c> RunReader<'c> {
    fn new(snapshot: Cow<'c, Snapshot>, connection: &'c Connection) -> Self {
        Self { snapshot, connection, blob: RefCell::default(), last: RefCell::default() }
    }

    /// Passes a key's newest record, which may be a deletion, to `read`.
    pub(crate) fn get<T>(
        &self,
        key: &[u8],
        mut read: impl FnMut(Found<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let manifest = &self.snapshot.manifest;
        let Some(segment) = manifest.segments.get(manifest.segment_of(key)) else {
            return Ok(None);
        };
        let hash = KeyHash::of(key);
        for (place, run) in segment.runs.iter().enumerate().rev() {
            let Some(id) = self.candidate(run, key, hash)? else { continue };
            if let Some((record, value)) = block::find(id, &self.head(id)?, key)? {
                return read(Found { record, value, is_in_base: place == 0 }).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns a copy of a value, which does not keep its block in memory.
    pub(crate) fn value(&self, place: ValuePlace) -> Result<Bytes> {
        let block = self.block(place.block())?;
        Ok(Bytes::copy_from_slice(block.get(place.range()).ok_or(Malformed)?))
    }

    /// Returns the block of a run that may have a key.
    pub(super) fn candidate(
        &self,
        run: &Run,
        key: &[u8],
        hash: KeyHash,
    ) -> Result<Option<BlockId>> {
        let partition = &run.partitions[run.partition_of(key)];
        let index = self.index(partition)?;
        let index = Index::parse(&index, partition.blocks)?;
        if !index.may_contain(hash) {
            return Ok(None);
        }
        Ok(Some(partition.first_block.plus(index.block_of(key)?)))
    }

    pub(super) fn index(&self, partition: &Partition) -> Result<Arc<[u8]>> {
        let (cache, id) = (&self.snapshot.runs.cache, partition.index_block());
        let read = || Ok(cache.insert(Part::Index, id, &self.block(id)?));
        cache.get(Part::Index, id).map_or_else(read, Ok)
    }

    pub(super) fn head(&self, id: BlockId) -> Result<Arc<[u8]>> {
        let cache = &self.snapshot.runs.cache;
        let read = || Ok(cache.insert(Part::Head, id, block::head_of(&self.block(id)?)?));
        cache.get(Part::Head, id).map_or_else(read, Ok)
    }

    pub(super) fn block(&self, id: BlockId) -> Result<Bytes> {
        let mut last = self.last.borrow_mut();
        if let Some((_, block)) = last.as_ref().filter(|(last, _)| *last == id) {
            return Ok(block.clone());
        }
        let block = self.read(id).map_err(|error| match error.sqlite_error_code() {
            Some(ErrorCode::Unknown) => corrupt(format!("block {} is missing: {error}", id.0)),
            _ => error,
        })?;
        *last = Some((id, block.clone()));
        Ok(block)
    }

    fn read(&self, id: BlockId) -> Result<Bytes> {
        // A handle is useless after a failure, so it is put back only after a success.
        let blob = match self.blob.take() {
            Some(mut blob) => blob.reopen(id.0).map(|()| blob)?,
            None => self.connection.blob_open(c"main", c"block", c"data", id.0, true)?,
        };
        let mut block = vec![0; blob.len()];
        blob.read_at_exact(&mut block, 0)?;
        self.blob.replace(Some(blob));
        Ok(block.into())
    }
}
