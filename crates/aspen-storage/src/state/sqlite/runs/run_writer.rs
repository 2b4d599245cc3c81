//! The writing of one run.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::{CachedStatement, Result};

use super::block::{BLOCK_BYTES, BlockEncoder, Record, space_bytes};
use super::cache::Part;
use super::index::IndexBuilder;
use super::manifest::{Partition, Run};
use super::reader::RunReader;
use super::{BlockId, Runs};

/// Takes consecutive ids, so only one may be writing at a time.
pub(super) struct RunWriter<'c> {
    table: BlockTable<'c>,
    block: BlockEncoder,
    index: IndexBuilder,
    run: Run,
    /// Of the partition that is being written.
    absent_before: u64,
}

struct BlockTable<'c> {
    runs: Arc<Runs>,
    insert: CachedStatement<'c>,
    bytes: u64,
    space_bytes: u64,
}

impl BlockTable<'_> {
    /// Caches a part of the block, so that no lookup has to read it back.
    fn append(&mut self, block: &[u8], part: Part, cached: &[u8]) -> Result<BlockId> {
        let id = self.runs.take_id();
        self.insert.execute((id.0, block))?;
        self.runs.cache.insert(part, id, cached);
        self.bytes += block.len() as u64;
        self.space_bytes += space_bytes(block.len() as u64);
        Ok(id)
    }
}

impl<'c> RunWriter<'c> {
    pub(super) fn new(reader: &RunReader<'c>, segment: Bytes) -> Result<Self> {
        let insert = reader.connection.prepare_cached("INSERT INTO block VALUES (?, ?)")?;
        let runs = reader.snapshot.runs.clone();
        Ok(Self {
            table: BlockTable { runs, insert, bytes: 0, space_bytes: 0 },
            block: BlockEncoder::new(),
            index: IndexBuilder::default(),
            run: Run::new(segment, Vec::new(), Default::default()),
            absent_before: u64::MAX,
        })
    }

    /// Returns the bytes of the finished blocks.
    pub(super) fn bytes(&self) -> u64 {
        self.table.bytes
    }

    /// Returns at most how much of the database the run would take if it were finished now.
    pub(super) fn space_bytes(&self) -> u64 {
        self.table.space_bytes + 2 * space_bytes(BLOCK_BYTES as u64)
    }

    pub(super) fn push(&mut self, record: Record<'_>, value: &[u8]) -> Result<()> {
        debug_assert!(self.run.size.records == 0 || &self.block.last_key[..] < record.key);
        while !self.block.try_push(record, value) {
            self.end_block()?;
            if self.index.is_full() {
                self.end_partition()?;
            }
        }
        self.index.add_key(record.key);
        self.absent_before = self.absent_before.min((self.table.runs.absent_before)(record));
        let size = &mut self.run.size;
        size.records += 1;
        if record.attributes.is_none() {
            size.deletions += 1;
            size.last_deletion = size.last_deletion.max(record.sequence);
        }
        Ok(())
    }

    /// Returns `None` if nothing was pushed.
    pub(super) fn finish(mut self) -> Result<Option<Run>> {
        if self.block.is_empty() {
            return Ok(None);
        }
        self.end_block()?;
        self.end_partition()?;
        self.run.size.bytes = self.table.bytes;
        Ok(Some(self.run))
    }

    fn end_block(&mut self) -> Result<()> {
        self.index.add_block(&self.block.last_key);
        self.block.finish(|block, head| self.table.append(block, Part::Head, head)).map(drop)
    }

    fn end_partition(&mut self) -> Result<()> {
        let (blocks, index) = (self.index.blocks(), std::mem::take(&mut self.index).finish());
        let first_block =
            BlockId(self.table.append(&index, Part::Index, &index)?.0 - blocks as i64);
        debug_assert!(self.run.partitions.is_empty() || self.run.blocks().end == first_block);
        let last_key = self.block.last_key[..].into();
        let absent_before = std::mem::replace(&mut self.absent_before, u64::MAX);
        self.run.partitions.push(Partition { first_block, blocks, last_key, absent_before });
        Ok(())
    }
}
