//! The rest of a segment whose merge stops at a key, for lack of room.
//!
//! The remaining keys form a segment that starts there. Each run loses its partitions up to the one
//! that the key falls into. The records of those that still count move to a new run on top.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::Result;

use super::cursor::MergingCursor;
use super::manifest::{Run, RunSize};
use super::reader::RunReader;
use super::run_writer::RunWriter;

pub(super) struct Cut<'a> {
    runs: &'a [Arc<Run>],
    /// The first key that was not merged.
    start: Bytes,
    /// The partitions that each run loses.
    fronts: Vec<Arc<Run>>,
}

impl<'a> Cut<'a> {
    pub(super) fn before(runs: &'a [Arc<Run>], start: &[u8]) -> Self {
        let front = |run: &Arc<Run>| {
            let partitions = run.partitions[..=run.partition_of(start)].to_vec();
            Arc::new(Run::new(run.segment.clone(), partitions, RunSize::default()))
        };
        Self {
            runs,
            start: Bytes::copy_from_slice(start),
            fronts: runs.iter().map(front).collect(),
        }
    }

    /// Returns the runs of the remaining segment, oldest first; `None` if the new one would take
    /// more than `room_bytes`.
    pub(super) fn rest(&self, reader: &RunReader<'_>, room_bytes: u64) -> Result<Option<Vec<Run>>> {
        let mut moved = RunWriter::new(reader, self.start.clone())?;
        let mut input = MergingCursor::from_key(reader, &self.fronts, self.start.clone())?;
        while let Some(at) = input.current() {
            let newest = reader.get(at.record().key, |found| Ok(found.value.block()))?;
            if newest == Some(at.place().block()) {
                moved.push(at.record(), at.value(reader)?)?;
                if moved.space_bytes() > room_bytes {
                    return Ok(None);
                }
            }
            input.advance(reader)?;
        }
        let mut rest = Vec::new();
        for (run, front) in self.runs.iter().zip(&self.fronts) {
            let partitions = run.partitions[front.partitions.len()..].to_vec();
            if !partitions.is_empty() {
                let size = size_without(reader, run.size, front)?;
                rest.push(Run::new(self.start.clone(), partitions, size));
            }
        }
        rest.extend(moved.finish()?);
        Ok(Some(rest))
    }
}

fn size_without(reader: &RunReader<'_>, mut size: RunSize, front: &Arc<Run>) -> Result<RunSize> {
    let sql = "SELECT sum(length(data)) FROM block WHERE id >= ? AND id < ?";
    let blocks = [front.id().0, front.blocks().end.0];
    let bytes: i64 = reader.connection.prepare_cached(sql)?.query_row(blocks, |row| row.get(0))?;
    size.bytes = size.bytes.saturating_sub(bytes.cast_unsigned());
    let mut cursor = MergingCursor::from_key(reader, std::slice::from_ref(front), Bytes::new())?;
    while let Some(at) = cursor.current() {
        size.records = size.records.saturating_sub(1);
        size.deletions = size.deletions.saturating_sub(at.record().attributes.is_none().into());
        cursor.advance(reader)?;
    }
    Ok(size)
}
