//! The estimate of what a whole merge of a segment would gain.

use rusqlite::Result;

use super::block::{self, DecodedHead};
use super::index::KeyHash;
use super::kept::ExpiredThrough;
use super::manifest::{Run, RunSize, Segment};
use super::reader::RunReader;

/// How many blocks of a run are sampled, and how many records of each.
const SAMPLES: usize = 8;

impl RunReader<'_> {
    /// Returns the gain as a share of the base. A record is taken to shadow one of its own size,
    /// and what the values have lost beyond that counts twice, so that it is due at half of the
    /// base. Deletions slow scans down, so they count at least by their number. They are due at
    /// half of the base too, and expired ones within the base at a quarter.
    pub(super) fn garbage(&self, segment: &Segment, expired: ExpiredThrough) -> Result<f64> {
        let (base, newer) = (segment.runs[0].size, RunSize::total(&segment.runs[1..]));
        let expired = if base.last_deletion <= expired.0 { base.deletions } else { 0 };
        let by_number = (2 * newer.deletions + 4 * expired) as f64 / base.records as f64;
        let shrinkages = segment.runs[1..].iter().map(|run| self.shrinkage(run, &segment.runs[0]));
        let by_size = 2.0 * shrinkages.sum::<Result<i64>>()? as f64 / base.bytes as f64;
        Ok(newer.bytes as f64 / base.bytes as f64 + by_number.max(by_size))
    }

    /// Estimates by how many bytes a run's values are shorter than those that they shadow in the
    /// base. The run remembers that, because a merge of the base replaces it too.
    fn shrinkage(&self, run: &Run, base: &Run) -> Result<i64> {
        if let Some(bytes) = run.shrinkage.get() {
            return Ok(*bytes);
        }
        let partitions = run.partitions.iter();
        let blocks =
            partitions.flat_map(|it| (0..it.blocks).map(|block| it.first_block.plus(block)));
        let (blocks, mut head, mut total) = (Vec::from_iter(blocks), DecodedHead::default(), 0);
        for (weight, block) in sample(blocks.len()) {
            head.decode(blocks[block], &self.head(blocks[block])?)?;
            for (rows, row) in sample(head.len()) {
                let Some(before) = self.value_bytes(base, head.key(row))? else { continue };
                total += weight * rows * (before as i64 - head.value(row).range().len() as i64);
            }
        }
        Ok(*run.shrinkage.get_or_init(|| total))
    }

    fn value_bytes(&self, run: &Run, key: &[u8]) -> Result<Option<usize>> {
        let Some(id) = self.candidate(run, key, KeyHash::of(key))? else { return Ok(None) };
        Ok(block::find(id, &self.head(id)?, key)?.map(|(_, value)| value.range().len()))
    }
}

/// Divides `0..count` into at most [`SAMPLES`] parts, and returns the size and the middle of each.
fn sample(count: usize) -> impl Iterator<Item = (i64, usize)> {
    let step = count.div_ceil(SAMPLES).max(1);
    (0..count).step_by(step).map(move |start| {
        let size = step.min(count - start);
        (size as i64, start + size / 2)
    })
}
