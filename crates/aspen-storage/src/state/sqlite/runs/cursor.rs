//! Scans: of one run, of several that are merged, and of a range of segments.
//!
//! A cursor borrows nothing. Each call gets a reader of the snapshot that the cursor was opened on.

use std::cell::OnceCell;
use std::sync::Arc;

use aspen_core::{KeyRange, ScanOrder};
use bytes::Bytes;
use rusqlite::Result;

use super::BlockId;
use super::block::{DecodedHead, Record, ValuePlace, head_of};
use super::cache::Part;
use super::encoding::Malformed;
use super::index::Index;
use super::manifest::Run;
use super::reader::RunReader;

/// A position at a record of a run.
pub(crate) struct RunCursor {
    run: Arc<Run>,
    partition: usize,
    block: BlockId,
    head: DecodedHead,
    /// Read when a value is wanted, unless the head had to be read.
    data: OnceCell<Bytes>,
    row: usize,
    /// Partitions whose keys were all absent at this sequence number are passed over.
    at: u64,
}

impl RunCursor {
    /// Moves to the first record of a range in the given order. It may be beyond the range's other
    /// bound.
    fn open(
        reader: &RunReader<'_>,
        run: &Arc<Run>,
        range: &KeyRange,
        order: ScanOrder,
        at: u64,
    ) -> Result<Option<Box<Self>>> {
        let is_absent = run.partitions.iter().all(|partition| partition.absent_before > at);
        if is_absent || run.last_key() < &range.start[..] {
            return Ok(None);
        }
        let bound = match (order, range.end.as_deref()) {
            (ScanOrder::Forward, _) => Some(&range.start[..]),
            (ScanOrder::Reverse, end) => end.filter(|end| *end <= run.last_key()),
        };
        let key = bound.unwrap_or(run.last_key());
        let place = run.partition_of(key);
        let partition = &run.partitions[place];
        let block = Index::parse(&reader.index(partition)?, partition.blocks)?.block_of(key)?;
        let (head, data) = Default::default();
        let block = partition.first_block.plus(block);
        let mut cursor = Self { run: run.clone(), partition: place, block, head, data, row: 0, at };
        cursor.load(reader)?;
        cursor.row = cursor.head.rank(key);
        if cursor.row == cursor.head.len() {
            return Err(Malformed.into());
        }
        // The end of a range is exclusive.
        let is_at_end = order == ScanOrder::Reverse && bound.is_some();
        Ok((!is_at_end || cursor.step_back(reader)?).then(|| Box::new(cursor)))
    }

    /// A scan adds no heads to the cache, from which it would evict those that lookups need.
    fn load(&mut self, reader: &RunReader<'_>) -> Result<()> {
        // If the last block's values were wanted, this one will be read in any case.
        if self.data.take().is_none()
            && let Some(head) = reader.snapshot.runs.cache.get(Part::Head, self.block)
        {
            return Ok(self.head.decode(self.block, &head)?);
        }
        let data = reader.block(self.block)?;
        self.head.decode(self.block, head_of(&data)?)?;
        self.data = data.into();
        Ok(())
    }

    /// Returns whether there is another record.
    fn step(&mut self, reader: &RunReader<'_>) -> Result<bool> {
        if self.row + 1 < self.head.len() {
            self.row += 1;
            return Ok(true);
        }
        self.block = self.block.plus(1);
        if self.block == self.run.partitions[self.partition].index_block() {
            let later = self.partition + 1..self.run.partitions.len();
            let Some(next) = self.first_wanted(later) else { return Ok(false) };
            (self.partition, self.block) = (next, self.run.partitions[next].first_block);
        }
        self.row = 0;
        self.load(reader).map(|()| true)
    }

    fn step_back(&mut self, reader: &RunReader<'_>) -> Result<bool> {
        if self.row == 0 {
            if self.block == self.run.partitions[self.partition].first_block {
                let earlier = (0..self.partition).rev();
                let Some(previous) = self.first_wanted(earlier) else { return Ok(false) };
                self.partition = previous;
                self.block = self.run.partitions[previous].index_block();
            }
            self.block.0 -= 1;
            self.load(reader)?;
            self.row = self.head.len();
        }
        self.row -= 1;
        Ok(true)
    }

    fn first_wanted(&self, mut partitions: impl Iterator<Item = usize>) -> Option<usize> {
        partitions.find(|place| self.run.partitions[*place].absent_before <= self.at)
    }

    fn key(&self) -> &[u8] {
        self.head.key(self.row)
    }

    pub(crate) fn record(&self) -> Record<'_> {
        self.head.record(self.row)
    }

    pub(crate) fn place(&self) -> ValuePlace {
        self.head.value(self.row)
    }

    pub(crate) fn value(&self, reader: &RunReader<'_>) -> Result<&[u8]> {
        if self.place().is_empty() {
            return Ok(&[]);
        }
        Ok(self.data(reader)?.get(self.place().range()).ok_or(Malformed)?)
    }

    /// Returns the value without copying it. It keeps its block in memory.
    pub(crate) fn shared_value(&self, reader: &RunReader<'_>) -> Result<Bytes> {
        Ok(self.data(reader)?.slice_ref(self.value(reader)?))
    }

    fn data(&self, reader: &RunReader<'_>) -> Result<&Bytes> {
        match self.data.get() {
            Some(data) => Ok(data),
            None => reader.block(self.block).map(|data| self.data.get_or_init(|| data)),
        }
    }
}

/// The newest record of each key in some runs. After an error, it must not be used.
pub(super) struct MergingCursor {
    /// Sorted by their keys in scan order, and the newest run first among equal keys.
    #[allow(clippy::vec_box, reason = "they are swapped for most records")]
    cursors: Vec<Box<RunCursor>>,
    order: ScanOrder,
}

impl MergingCursor {
    /// Returns a cursor over all records from a key on.
    pub(super) fn from_key(reader: &RunReader<'_>, runs: &[Arc<Run>], key: Bytes) -> Result<Self> {
        Self::open(reader, runs, &KeyRange::from_key(key), ScanOrder::Forward, u64::MAX)
    }

    fn open(
        reader: &RunReader<'_>,
        runs: &[Arc<Run>],
        range: &KeyRange,
        order: ScanOrder,
        at: u64,
    ) -> Result<Self> {
        let mut merged = Self { cursors: Vec::with_capacity(runs.len()), order };
        for run in runs {
            if let Some(cursor) = RunCursor::open(reader, run, range, order, at)? {
                merged.cursors.insert(0, cursor);
                merged.sift(0);
            }
        }
        Ok(merged)
    }

    pub(super) fn current(&self) -> Option<&RunCursor> {
        self.cursors.first().map(|cursor| &**cursor)
    }

    pub(super) fn advance(&mut self, reader: &RunReader<'_>) -> Result<()> {
        let Some((first, others)) = self.cursors.split_first() else { return Ok(()) };
        let shadowed = others.iter().take_while(|other| other.key() == first.key()).count();
        for place in (0..=shadowed).rev() {
            let has_more = match self.order {
                ScanOrder::Forward => self.cursors[place].step(reader)?,
                ScanOrder::Reverse => self.cursors[place].step_back(reader)?,
            };
            if has_more { self.sift(place) } else { drop(self.cursors.remove(place)) }
        }
        Ok(())
    }

    /// Moves a cursor to its place among the sorted ones behind it.
    fn sift(&mut self, mut place: usize) {
        while let [this, next, ..] = &self.cursors[place..] {
            let by_key = match self.order {
                ScanOrder::Forward => this.key().cmp(next.key()),
                ScanOrder::Reverse => next.key().cmp(this.key()),
            };
            if by_key.then_with(|| next.block.cmp(&this.block)).is_lt() {
                break;
            }
            self.cursors.swap(place, place + 1);
            place += 1;
        }
    }
}

/// The newest record of each key in a range, deletions included.
pub(crate) struct Cursor {
    range: KeyRange,
    /// The places of the segments that are still to be opened.
    segments: std::ops::Range<usize>,
    merged: MergingCursor,
    at: u64,
}

impl Cursor {
    pub(crate) fn open(reader: &RunReader<'_>, range: KeyRange, order: ScanOrder) -> Result<Self> {
        Self::open_at(reader, range, order, u64::MAX)
    }

    /// Keys that were [absent](super::AbsentBefore) at a sequence number may be left out, or come
    /// with an older record.
    pub(crate) fn open_at(
        reader: &RunReader<'_>,
        range: KeyRange,
        order: ScanOrder,
        at: u64,
    ) -> Result<Self> {
        let manifest = &reader.snapshot.manifest;
        let end = range.end.as_ref().map_or(usize::MAX, |end| manifest.segment_of(end) + 1);
        let end = if range.is_empty() { 0 } else { end.min(manifest.segments.len()) };
        let segments = manifest.segment_of(&range.start)..end;
        let mut cursor =
            Self { range, segments, merged: MergingCursor { cursors: Vec::new(), order }, at };
        cursor.settle(reader)?;
        Ok(cursor)
    }

    /// Returns `None` at the end.
    pub(crate) fn current(&self) -> Option<&RunCursor> {
        self.merged.current()
    }

    pub(crate) fn advance(&mut self, reader: &RunReader<'_>) -> Result<()> {
        self.merged.advance(reader)?;
        self.settle(reader)
    }

    /// Continues with the next segment if this one is finished, and ends at the range's bound.
    fn settle(&mut self, reader: &RunReader<'_>) -> Result<()> {
        let order = self.merged.order;
        while self.current().is_none() {
            let next = match order {
                ScanOrder::Forward => self.segments.next(),
                ScanOrder::Reverse => self.segments.next_back(),
            };
            let Some(next) = next else { return Ok(()) };
            let runs = &reader.snapshot.manifest.segments[next].runs;
            self.merged = MergingCursor::open(reader, runs, &self.range, order, self.at)?;
        }
        let is_beyond = self.current().is_some_and(|at| match order {
            ScanOrder::Forward => self.range.end.as_deref().is_some_and(|end| at.key() >= end),
            ScanOrder::Reverse => at.key() < &self.range.start[..],
        });
        if is_beyond {
            self.merged.cursors.clear();
            self.segments = 0..0;
        }
        Ok(())
    }
}
