//! The list of segments and their runs, in memory and in the tables `manifest` and `run`.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rusqlite::{Connection, Result, Row, params};

use super::BlockId;
use super::block::space_bytes;
use super::encoding::{Decoder, Malformed, put_varint};

/// Consecutive blocks of a run, followed by their index.
#[derive(Clone)]
pub(super) struct Partition {
    pub(super) first_block: BlockId,
    pub(super) blocks: usize,
    pub(super) last_key: Box<[u8]>,
    /// The lowest [`AbsentBefore`](super::AbsentBefore) of its records. It is not stored.
    pub(super) absent_before: u64,
}

impl Partition {
    pub(super) fn index_block(&self) -> BlockId {
        self.first_block.plus(self.blocks)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RunSize {
    pub(super) bytes: u64,
    /// Deletions included.
    pub(super) records: u64,
    pub(super) deletions: u64,
    /// The highest sequence number of a deletion.
    pub(super) last_deletion: u64,
}

impl RunSize {
    pub(super) fn total(runs: &[Arc<Run>]) -> Self {
        runs.iter().fold(Self::default(), |total, run| Self {
            bytes: total.bytes + run.size.bytes,
            records: total.records + run.size.records,
            deletions: total.deletions + run.size.deletions,
            last_deletion: total.last_deletion.max(run.size.last_deletion),
        })
    }
}

pub(super) struct Run {
    /// The [start](Segment::start) of its segment.
    pub(super) segment: Bytes,
    /// Never empty.
    pub(super) partitions: Vec<Partition>,
    pub(super) size: RunSize,
    /// See `garbage`.
    pub(super) shrinkage: OnceLock<i64>,
}

impl Run {
    pub(super) fn new(segment: Bytes, partitions: Vec<Partition>, size: RunSize) -> Self {
        Self { segment, partitions, size, shrinkage: OnceLock::new() }
    }

    /// Of two runs with the same key, the one with the higher id has the newer record.
    pub(super) fn id(&self) -> BlockId {
        self.partitions[0].first_block
    }

    fn last_partition(&self) -> &Partition {
        &self.partitions[self.partitions.len() - 1]
    }

    pub(super) fn blocks(&self) -> Range<BlockId> {
        self.id()..self.last_partition().index_block().plus(1)
    }

    /// Returns about how much of the database it takes.
    pub(super) fn space_bytes(&self) -> u64 {
        let blocks = self.blocks().end.0.abs_diff(self.id().0);
        blocks * space_bytes(self.size.bytes / blocks)
    }

    pub(super) fn last_key(&self) -> &[u8] {
        &self.last_partition().last_key
    }

    /// Returns the first partition that ends at or after `key`, or else the last one.
    pub(super) fn partition_of(&self, key: &[u8]) -> usize {
        let others = &self.partitions[..self.partitions.len() - 1];
        others.partition_point(|partition| &partition.last_key[..] < key)
    }

    fn from_row(row: &Row<'_>) -> Result<Self> {
        let number = |column| row.get(column).map(i64::cast_unsigned);
        let (bytes, records, deletions) = (number(2)?, number(3)?, number(4)?);
        let size = RunSize { bytes, records, deletions, last_deletion: number(5)? };
        let (mut first_block, mut partitions) = (BlockId(row.get(0)?), Vec::new());
        let mut rest = Decoder(row.get_ref(6)?.as_blob().map_err(|_| Malformed)?);
        while partitions.is_empty() || !rest.0.is_empty() {
            let (blocks, key_bytes) = (rest.length()?, rest.length()?);
            partitions.push(Partition {
                first_block,
                blocks,
                last_key: rest.bytes(key_bytes)?.into(),
                absent_before: 0,
            });
            first_block = first_block.plus(blocks).plus(1);
        }
        Ok(Self::new(row.get::<_, Vec<u8>>(1)?.into(), partitions, size))
    }

    fn insert(&self, connection: &Connection) -> Result<()> {
        let mut partitions = Vec::new();
        for Partition { blocks, last_key, .. } in &self.partitions {
            put_varint(&mut partitions, *blocks as u64);
            put_varint(&mut partitions, last_key.len() as u64);
            partitions.extend_from_slice(last_key);
        }
        let RunSize { bytes, records, deletions, last_deletion } = self.size;
        let [bytes, records, deletions, last] =
            [bytes, records, deletions, last_deletion].map(u64::cast_signed);
        let (id, segment) = (self.id().0, &self.segment[..]);
        let row = params![id, segment, bytes, records, deletions, last, partitions];
        connection.prepare_cached("INSERT INTO run VALUES (?, ?, ?, ?, ?, ?, ?)")?.execute(row)?;
        Ok(())
    }
}

#[derive(Clone)]
pub(super) struct Segment {
    /// It has the keys from here up to the next segment. The first one also has all smaller keys.
    pub(super) start: Bytes,
    /// Oldest first, and never empty.
    pub(super) runs: Vec<Arc<Run>>,
}

pub(super) struct Manifest {
    /// An id that no block has, and that is higher than those of all blocks.
    pub(super) version: BlockId,
    pub(super) segments: Vec<Arc<Segment>>,
}

impl Manifest {
    pub(super) fn stored_version(connection: &Connection) -> Result<BlockId> {
        let mut select = connection.prepare_cached("SELECT version FROM manifest WHERE one = 1")?;
        select.query_row([], |row| row.get(0)).map(BlockId)
    }

    pub(super) fn load(connection: &Connection, version: BlockId) -> Result<Self> {
        let mut manifest = Self { version, segments: Vec::new() };
        let mut select = connection.prepare_cached("SELECT * FROM run ORDER BY first_block")?;
        for run in select.query_map([], Run::from_row)? {
            manifest.add(run?);
        }
        Ok(manifest)
    }

    /// Stores and returns the next manifest. The blocks of removed runs are not deleted.
    pub(super) fn edit(
        &self,
        connection: &Connection,
        version: BlockId,
        removed: &[Arc<Run>],
        added: Vec<Run>,
    ) -> Result<Self> {
        debug_assert!(version > self.version);
        let mut next = Self { version, segments: self.segments.clone() };
        let mut delete = connection.prepare_cached("DELETE FROM run WHERE first_block = ?")?;
        for run in removed {
            delete.execute([run.id().0])?;
            let segment = &mut next.segments[self.segment_of(&run.segment)];
            Arc::make_mut(segment).runs.retain(|other| other.id() != run.id());
        }
        next.segments.retain(|segment| !segment.runs.is_empty());
        for run in added {
            run.insert(connection)?;
            next.add(run);
        }
        connection.prepare_cached("UPDATE manifest SET version = ?")?.execute([version.0])?;
        Ok(next)
    }

    fn add(&mut self, run: Run) {
        let (start, run) = (run.segment.clone(), Arc::new(run));
        match self.segments.binary_search_by(|segment| segment.start.cmp(&start)) {
            Ok(place) => Arc::make_mut(&mut self.segments[place]).runs.push(run),
            Err(place) => self.segments.insert(place, Arc::new(Segment { start, runs: vec![run] })),
        }
    }

    /// Returns the place of a key's segment; 0 if there is none.
    pub(super) fn segment_of(&self, key: &[u8]) -> usize {
        self.segments.partition_point(|segment| &segment.start[..] <= key).saturating_sub(1)
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.segments.iter().flat_map(|segment| &segment.runs)
    }
}
