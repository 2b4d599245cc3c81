//! The execution of a merge.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::Result;

use super::BlockId;
use super::cursor::MergingCursor;
use super::cut::Cut;
use super::kept;
use super::manifest::Run;
use super::policy::{Merge, MergeKind, SEGMENT_BYTES};
use super::reader::RunReader;
use super::run_writer::RunWriter;

/// A whole merge makes a segment of each part of its input of at most this size. A segment of the
/// usual size whose keys are only overwritten stays below it.
const SPLIT_BYTES: u64 = SEGMENT_BYTES * 5 / 2;

impl Merge {
    /// Writes at most `room_bytes`, and merges only the first keys if all do not fit. Returns
    /// `false` if that is impossible too; the transaction must then be rolled back.
    ///
    /// `reader` must be of a write transaction that sees the runs which the merge was chosen from.
    pub(crate) fn run(&self, reader: &RunReader<'_>, room_bytes: u64) -> Result<bool> {
        self.within(room_bytes).write(reader, room_bytes)
    }

    fn write(&self, reader: &RunReader<'_>, room_bytes: u64) -> Result<bool> {
        let mut input = MergingCursor::from_key(reader, &self.runs, Bytes::new())?;
        let for_cut = self.cut_bytes().clamp(room_bytes / 2, room_bytes - room_bytes / 8);
        let mut left = if self.may_be_cut() { room_bytes - for_cut } else { room_bytes };
        let mut added = Vec::new();
        for last_key in self.split_keys().into_iter().map(Some).chain([None]) {
            added.extend(self.write_run(reader, &mut input, last_key, &mut left)?);
        }
        if let Some(at) = input.current() {
            let cut = Cut { runs: &self.runs, start: Bytes::copy_from_slice(at.record().key) };
            let rest = if self.may_be_cut() { cut.rest(reader, for_cut)? } else { None };
            let Some(rest) = rest else { return Ok(false) };
            added.extend(rest);
        }
        reader.replace_runs(&self.runs, added).map(|()| true)
    }

    /// Writes the input up to `last_key`, or until no room is `left`. Returns `None` if nothing
    /// remains of it.
    fn write_run(
        &self,
        reader: &RunReader<'_>,
        input: &mut MergingCursor,
        last_key: Option<&[u8]>,
        left: &mut u64,
    ) -> Result<Option<Run>> {
        let (mut output, room_bytes) = (None, *left);
        while let Some(at) = input.current() {
            let record = at.record();
            if last_key.is_some_and(|last_key| record.key > last_key) {
                break;
            }
            // Below any other merge, older runs may still have the deleted key.
            if !self.is_whole() || record.attributes.is_some() || record.sequence > self.expired.0 {
                if *left == 0 {
                    break;
                }
                let output = match &mut output {
                    Some(output) => output,
                    None => output.insert(RunWriter::new(reader, self.segment_from(record.key))?),
                };
                output.push(record, at.value(reader)?)?;
                *left = room_bytes.saturating_sub(output.space_bytes());
            }
            input.advance(reader)?;
        }
        output.map_or(Ok(None), RunWriter::finish)
    }

    /// Returns whether the input is all the runs of its segments.
    fn is_whole(&self) -> bool {
        self.kind != MergeKind::Newest
    }

    fn segment_from(&self, first_key: &[u8]) -> Bytes {
        if self.is_whole() {
            Bytes::copy_from_slice(first_key)
        } else {
            self.runs[0].segment.clone()
        }
    }

    /// Returns keys that divide the input into parts with about as many blocks.
    fn split_keys(&self) -> Vec<&[u8]> {
        let parts =
            if self.is_whole() { self.input_bytes().div_ceil(SPLIT_BYTES) as usize } else { 1 };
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
    /// Stores the next manifest. An added run may be the rest of a removed one that is not kept.
    /// This reader must not be used afterwards.
    pub(super) fn replace_runs(&self, removed: &[Arc<Run>], added: Vec<Run>) -> Result<()> {
        let (runs, connection) = (&self.snapshot.runs, self.connection);
        for mut blocks in removed.iter().map(|run| run.blocks()) {
            let rest = added.iter().map(Run::id).find(|id| blocks.contains(id));
            blocks.end = rest.unwrap_or(blocks.end);
            for id in blocks.start.0..blocks.end.0 {
                runs.cache.remove(BlockId(id));
            }
            kept::discard(connection, blocks)?;
        }
        let manifest = self.snapshot.manifest.edit(connection, runs.take_id(), removed, added)?;
        // No reader asks for this version before the commit.
        runs.remember(manifest);
        Ok(())
    }
}
