//! The rest of a segment whose merge stops at a key, for lack of room.
//!
//! The remaining keys form a segment that starts there. Each run loses the partitions that have
//! smaller keys. The records of those that still count move to a new run on top.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::Result;

use super::block::DecodedHead;
use super::cursor::MergingCursor;
use super::manifest::{Run, RunSize};
use super::reader::RunReader;
use super::run_writer::RunWriter;

pub(super) struct Cut<'a> {
    pub(super) runs: &'a [Arc<Run>],
    /// The first key that was not merged.
    pub(super) start: Bytes,
}

impl Cut<'_> {
    /// Returns the runs of the remaining segment, oldest first; `None` if the cut changes nothing,
    /// or if the new run would take more than `room_bytes`.
    pub(super) fn rest(&self, reader: &RunReader<'_>, room_bytes: u64) -> Result<Option<Vec<Run>>> {
        let (mut fronts, mut rest) = (Vec::new(), Vec::new());
        for run in self.runs {
            let (lost, left) = run.partitions.split_at(self.lost_partitions(reader, run)?);
            let mut size = run.size;
            if !lost.is_empty() {
                let front = Run::new(run.segment.clone(), lost.to_vec(), RunSize::default());
                let front = fronts.push_mut(Arc::new(front));
                size = if left.is_empty() { size } else { size_without(reader, size, front)? };
            }
            if !left.is_empty() {
                rest.push(Run::new(self.start.clone(), left.to_vec(), size));
            }
        }
        if fronts.is_empty() {
            return Ok(None);
        }
        let mut moved = RunWriter::new(reader, self.start.clone())?;
        let mut input = MergingCursor::from_key(reader, &fronts, self.start.clone())?;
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
        rest.extend(moved.finish()?);
        Ok(Some(rest))
    }

    fn lost_partitions(&self, reader: &RunReader<'_>, run: &Run) -> Result<usize> {
        let place = run.partition_of(&self.start);
        let (block, mut head) = (run.partitions[place].first_block, DecodedHead::default());
        head.decode(block, &reader.head(block)?)?;
        Ok(place + usize::from(head.key(0) < &self.start[..]))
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
