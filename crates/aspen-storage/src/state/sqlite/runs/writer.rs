//! The writing of a sorted batch, as one new run in each segment that it touches.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rusqlite::Result;

use super::block::{Record, ValuePlace};
use super::encoding::Malformed;
use super::manifest::{Run, RunSize};
use super::policy::SEGMENT_BYTES;
use super::reader::RunReader;
use super::run_writer::RunWriter;
use super::{BlockId, kept};

pub(crate) struct BatchWriter<'c> {
    reader: RunReader<'c>,
    open: Option<OpenRun<'c>>,
    added: Vec<Run>,
    /// The runs that are to be kept, and until when.
    kept: BTreeMap<BlockId, (Arc<Run>, u64)>,
}

struct OpenRun<'c> {
    writer: RunWriter<'c>,
    /// The start of the next segment.
    end: Option<Bytes>,
    /// The highest key and the bytes of the segment's other runs.
    last_key: Vec<u8>,
    bytes: u64,
}

impl<'c> BatchWriter<'c> {
    /// `reader` must be of a write transaction, which must be rolled back after an error.
    pub(crate) fn new(reader: RunReader<'c>) -> Self {
        Self { reader, open: None, added: Vec::new(), kept: BTreeMap::new() }
    }

    /// Returns a reader of the state before the batch.
    pub(crate) fn reader(&self) -> &RunReader<'c> {
        &self.reader
    }

    /// Adds a record. Keys must ascend.
    pub(crate) fn push(&mut self, record: Record<'_>, value: &[u8]) -> Result<()> {
        let key = record.key;
        let mut open = match self.open.take() {
            Some(open) if open.end.as_deref().is_none_or(|end| key < end) => open,
            passed => {
                passed.into_iter().try_for_each(|passed| self.close(passed))?;
                self.open_segment(key)?
            }
        };
        // Ascending keys fill one segment after the other, and need no merge.
        if open.bytes + open.writer.bytes() >= SEGMENT_BYTES && key > &open.last_key[..] {
            let end = open.end.take();
            self.close(open)?;
            open = self.new_segment(key, end)?;
        }
        self.open.insert(open).writer.push(record, value)
    }

    /// Keeps the run with a key's value readable by its places, until a sequence number has
    /// expired.
    pub(crate) fn keep(&mut self, key: &[u8], value: ValuePlace, until: u64) -> Result<()> {
        let manifest = &self.reader.snapshot.manifest;
        let mut runs = manifest.segments[manifest.segment_of(key)].runs.iter();
        let run = runs.find(|run| run.blocks().contains(&value.block())).ok_or(Malformed)?;
        let (_, kept) = self.kept.entry(run.id()).or_insert_with(|| (run.clone(), until));
        *kept = until.max(*kept);
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.open.take().into_iter().try_for_each(|open| self.close(open))?;
        for (run, until) in self.kept.values() {
            kept::keep(self.reader.connection, run, *until)?;
        }
        if self.added.is_empty() { Ok(()) } else { self.reader.replace_runs(&[], self.added) }
    }

    fn open_segment(&self, key: &[u8]) -> Result<OpenRun<'c>> {
        let manifest = &self.reader.snapshot.manifest;
        let place = manifest.segment_of(key);
        let Some(segment) = manifest.segments.get(place) else {
            return self.new_segment(key, None);
        };
        let last_key = segment.runs.iter().map(|run| run.last_key()).max().unwrap_or_default();
        Ok(OpenRun {
            writer: RunWriter::new(&self.reader, segment.start.clone())?,
            end: manifest.segments.get(place + 1).map(|next| next.start.clone()),
            last_key: last_key.to_vec(),
            bytes: RunSize::total(&segment.runs).bytes,
        })
    }

    fn new_segment(&self, start: &[u8], end: Option<Bytes>) -> Result<OpenRun<'c>> {
        let writer = RunWriter::new(&self.reader, Bytes::copy_from_slice(start))?;
        Ok(OpenRun { writer, end, last_key: Vec::new(), bytes: 0 })
    }

    fn close(&mut self, open: OpenRun<'_>) -> Result<()> {
        self.added.extend(open.writer.finish()?);
        Ok(())
    }
}
