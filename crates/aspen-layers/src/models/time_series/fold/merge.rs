//! The merge of new points into the blocks of a series.
//!
//! The blocks of a series are its points in order, cut into pieces of up to [`BLOCK_POINTS_MAX`].
//! A point belongs in the last block that begins at or before it, so that late points are like any
//! other.

use std::ops::Range;

use aspen_core::Value;
use aspen_txn::Transaction;

use crate::time_series::block::{self, BLOCK_POINTS_MAX};
use crate::time_series::blocks::{StoredSeries, decoded, overlaid};
use crate::time_series::keys::SeriesKeys;
use crate::time_series::{Point, TimeSeriesError};

/// How many blocks are read for several points at once.
const MERGED_BLOCKS_MAX: u64 = 64;

/// Fewer points in front of the first block join it. Otherwise, points that arrive in reverse order
/// would each begin a block.
const OWN_BLOCK_POINTS_MIN: usize = 256;

/// Merges points in order into the blocks. Returns all points that the series now has at `times`,
/// which include those of the new ones, or `None` if they are too many and nothing was written.
pub(super) async fn merge(
    tx: &Transaction,
    stored: &StoredSeries<'_, Transaction>,
    times: Range<i64>,
    points: &[Point],
) -> Result<Option<Vec<Point>>, TimeSeriesError> {
    let limit = if points.len() > 1 { MERGED_BLOCKS_MAX } else { u64::MAX };
    let mut found = stored.first_blocks(&times, limit).await?;
    if found.has_more {
        return Ok(None);
    }
    if found.blocks.is_empty() && points.len() < OWN_BLOCK_POINTS_MIN {
        found = stored.first_blocks(&(times.start..i64::MAX), 1).await?;
    }
    let blocks = found.blocks.iter().map(|(_, value)| decoded(value));
    let mut blocks = blocks.collect::<Result<Vec<_>, _>>()?;
    let first = blocks.first().map_or(i64::MAX, |block| block[0].at_ns);
    if blocks.is_empty() || points.partition_point(|it| it.at_ns < first) >= OWN_BLOCK_POINTS_MIN {
        blocks.insert(0, Vec::new());
    }
    let (mut all, mut rest) = (Vec::new(), points);
    for (at, block) in blocks.iter().enumerate() {
        let end = blocks.get(at + 1).map_or(i64::MAX, |next| next[0].at_ns);
        let own;
        (own, rest) = rest.split_at(rest.partition_point(|point| point.at_ns < end));
        let merged = overlaid(block, own);
        write_blocks(tx, stored.keys, block, &merged)?;
        all.extend(merged);
    }
    Ok(Some(all))
}

/// Replaces a block, which may be empty, by other points.
pub(crate) fn write_blocks(
    tx: &Transaction,
    keys: &SeriesKeys,
    old: &[Point],
    new: &[Point],
) -> Result<(), TimeSeriesError> {
    let start = |points: &[Point]| points.first().map(|point| point.at_ns);
    if let Some(gone) = start(old).filter(|at_ns| Some(*at_ns) != start(new)) {
        tx.delete(keys.block(gone)?)?;
    }
    // `==` would take -0.0 for 0.0.
    let bits = |point: &Point| (point.at_ns, point.value.to_bits());
    for piece in new.chunks(piece_len(old, new)) {
        if !piece.iter().map(bits).eq(old.iter().map(bits)) {
            tx.set(keys.block(piece[0].at_ns)?, Value::new(block::encode(piece))?)?;
        }
    }
    Ok(())
}

/// How many points each piece of a grown block gets. After an append, pieces are full, since no
/// more points are expected in them; otherwise each piece has room for more.
fn piece_len(old: &[Point], new: &[Point]) -> usize {
    match new.starts_with(old) {
        true => BLOCK_POINTS_MAX,
        false => new.len().div_ceil(new.len().div_ceil(BLOCK_POINTS_MAX).max(1)).max(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(times: Range<i64>) -> Vec<Point> {
        times.map(|at| Point::new(at, 1.0)).collect()
    }

    #[test]
    fn pieces_are_full_at_the_end_and_have_room_elsewhere() {
        let block = points(0..1_000);
        assert_eq!(piece_len(&block, &points(0..1_100)), BLOCK_POINTS_MAX);
        assert_eq!(piece_len(&[], &points(0..5_000)), BLOCK_POINTS_MAX);
        assert_eq!(piece_len(&block, &points(-100..1_000)), 550);
    }
}
