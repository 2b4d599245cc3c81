//! The execution of a merge.

use std::sync::Arc;

use aspen_core::{KeyRange, ScanOrder};
use bytes::Bytes;
use rusqlite::Result;

use super::BlockId;
use super::cursor::MergingCursor;
use super::kept;
use super::manifest::Run;
use super::policy::{Merge, SEGMENT_BYTES};
use super::reader::RunReader;
use super::run_writer::RunWriter;

/// A whole merge makes a segment of each part of its input of at most this size. A segment of the
/// usual size whose keys are only overwritten stays below it.
const SPLIT_BYTES: u64 = SEGMENT_BYTES * 5 / 2;

impl Merge {
    /// `reader` must be of a write transaction that sees the runs which the merge was chosen from.
    pub(crate) fn run(&self, reader: &RunReader<'_>) -> Result<()> {
        let mut input =
            MergingCursor::open(reader, &self.runs, &KeyRange::all(), ScanOrder::Forward)?;
        let mut added = Vec::new();
        for last_key in self.split_keys().into_iter().map(Some).chain([None]) {
            added.extend(self.write_run(reader, &mut input, last_key)?);
        }
        reader.replace_runs(&self.runs, added)
    }

    /// Writes the input up to `last_key`. Returns `None` if nothing remains of it.
    fn write_run(
        &self,
        reader: &RunReader<'_>,
        input: &mut MergingCursor,
        last_key: Option<&[u8]>,
    ) -> Result<Option<Run>> {
        let mut output = None;
        while let Some(at) = input.current() {
            let record = at.record();
            if last_key.is_some_and(|last_key| record.key > last_key) {
                break;
            }
            // Below any other merge, older runs may still have the deleted key.
            if !self.is_whole || record.attributes.is_some() || record.sequence > self.expired.0 {
                let output = match &mut output {
                    Some(output) => output,
                    None => output.insert(RunWriter::new(reader, self.segment_from(record.key))?),
                };
                output.push(record, at.value(reader)?)?;
            }
            input.advance(reader)?;
        }
        output.map_or(Ok(None), RunWriter::finish)
    }

    fn segment_from(&self, first_key: &[u8]) -> Bytes {
        if self.is_whole { Bytes::copy_from_slice(first_key) } else { self.runs[0].segment.clone() }
    }

    /// Returns keys that divide the input into parts with about as many blocks.
    fn split_keys(&self) -> Vec<&[u8]> {
        let parts =
            if self.is_whole { self.input_bytes().div_ceil(SPLIT_BYTES) as usize } else { 1 };
        let mut partitions: Vec<_> = self.runs.iter().flat_map(|run| &run.partitions).collect();
        partitions.sort_unstable_by_key(|partition| &partition.last_key);
        let total: usize = partitions.iter().map(|partition| partition.blocks).sum();
        let (mut keys, mut blocks) = (Vec::new(), 0);
        for partition in partitions {
            blocks += partition.blocks;
            if keys.len() + 1 < parts && blocks * parts >= total * (keys.len() + 1) {
                keys.push(&partition.last_key[..]);
            }
        }
        keys
    }
}

impl RunReader<'_> {
    /// Stores the next manifest. This reader must not be used afterwards.
    pub(super) fn replace_runs(&self, removed: &[Arc<Run>], added: Vec<Run>) -> Result<()> {
        let (runs, connection) = (&self.snapshot.runs, self.connection);
        let manifest = self.snapshot.manifest.edit(connection, runs.take_id(), removed, added)?;
        for blocks in removed.iter().map(|run| run.blocks()) {
            for id in blocks.start.0..blocks.end.0 {
                runs.cache.remove(BlockId(id));
            }
            kept::discard(connection, blocks)?;
        }
        // No reader asks for this version before the commit.
        runs.remember(manifest);
        Ok(())
    }
}
