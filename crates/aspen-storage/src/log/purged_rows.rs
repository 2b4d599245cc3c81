//! The rows of purged entries, which later commits remove.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::runtime;
use redb::Table;

use super::LogError;

/// How many scattered rows a commit removes at most. Each of them rewrites a page, so that it takes
/// fewer of them than of neighbouring rows.
const SCATTERED_ROWS_MAX: usize = 512;
/// Rows count as neighbours when at least one in this many of their range is to go.
const NEIGHBOUR_SPAN: u64 = 4;

/// How many bytes are written before rows are removed, however few they are. More spares commits;
/// fewer keep the file short while a restore or an import writes rows of a MiB each.
const WRITTEN_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// How long a commit removes rows while the appends of all groups wait. Removal reads each row, so
/// a whole chunk takes seconds once it has left the page cache.
const REMOVAL_TIME_MAX: Duration = Duration::from_millis(25);
/// How many rows are removed between checks of the clock.
const STEP_ROWS: usize = 32;

/// Rows whose entries no log holds any more.
#[derive(Debug, Default)]
pub(super) struct PurgedRows {
    rows: BTreeSet<u64>,
    /// How many bytes were written since a whole chunk was last removed.
    written_bytes: u64,
}

impl PurgedRows {
    /// Adds a row.
    pub(super) fn add(&mut self, sequence: u64) {
        self.rows.insert(sequence);
    }

    /// The number of rows to be removed.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Notes that other rows were written.
    pub(super) fn written(&mut self, bytes: u64) {
        self.written_bytes += bytes;
    }

    /// Whether there are so many rows, or so long ones, that their removal is worth a commit.
    pub(super) fn are_many(&self, rows_max: usize) -> bool {
        self.rows.len() >= rows_max
            || !self.rows.is_empty() && self.written_bytes >= WRITTEN_BYTES_MAX
    }

    /// Returns the oldest rows, at most `rows_max`.
    pub(super) fn next_chunk(&self, rows_max: usize) -> BTreeSet<u64> {
        let neighbours = self.rows.iter().take(rows_max.max(1));
        let (first, last) = (self.rows.first(), neighbours.clone().next_back());
        let span = last.zip(first).map_or(0, |(last, first)| last - first);
        let scattered = span > NEIGHBOUR_SPAN * neighbours.count() as u64;
        let count = if scattered { rows_max.min(SCATTERED_ROWS_MAX) } else { rows_max }.max(1);
        self.rows.iter().take(count).copied().collect()
    }

    /// Notes that a commit has removed `chunk`, except for the rows that are `left`.
    pub(super) fn note_removed(&mut self, chunk: &BTreeSet<u64>, left: &[u64]) {
        for row in chunk {
            self.rows.remove(row);
        }
        self.rows.extend(left);
        if left.is_empty() && !chunk.is_empty() {
            self.written_bytes = 0;
        }
    }
}

/// Removes sorted rows until [`REMOVAL_TIME_MAX`] has passed, but at least `rows_min`. Returns the
/// rest.
pub(super) fn remove_rows<'a>(
    entries: &mut Table<'_, u64, &'static [u8]>,
    rows: &'a [u64],
    rows_min: usize,
) -> Result<&'a [u64], LogError> {
    debug_assert!(rows.is_sorted());
    let (started, mut removed) = (runtime::now(), 0);
    for step in rows.chunks(STEP_ROWS) {
        remove_step(entries, step)?;
        removed += step.len();
        if removed >= rows_min && runtime::elapsed(started) >= REMOVAL_TIME_MAX {
            break;
        }
    }
    Ok(&rows[removed..])
}

/// Removes neighbours in one pass over their range, and scattered rows one by one.
fn remove_step(entries: &mut Table<'_, u64, &'static [u8]>, rows: &[u64]) -> Result<(), LogError> {
    let (Some(&first), Some(&last)) = (rows.first(), rows.last()) else { return Ok(()) };
    if last - first <= NEIGHBOUR_SPAN * rows.len() as u64 {
        entries.retain_in(first..=last, |sequence, _| !rows.contains(&sequence))?;
        return Ok(());
    }
    for sequence in rows {
        entries.remove(sequence)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(purged_rows: &mut PurgedRows, rows_max: usize) -> BTreeSet<u64> {
        let chunk = purged_rows.next_chunk(rows_max);
        purged_rows.note_removed(&chunk, &[]);
        chunk
    }

    #[test]
    fn oldest_rows_go_first_in_chunks() {
        let mut purged_rows = PurgedRows::default();
        (0..10).rev().for_each(|row| purged_rows.add(row));
        assert_eq!(take(&mut purged_rows, 4), BTreeSet::from([0, 1, 2, 3]));
        assert_eq!(take(&mut purged_rows, 100).len(), 6);
        assert!(take(&mut purged_rows, 100).is_empty());
        assert_eq!(purged_rows.len(), 0);
    }

    /// Counted alone, the 4,000 rows of a restore took 4 GB of the disk before the first was
    /// removed.
    #[test]
    fn a_few_long_rows_are_many() {
        let mut purged_rows = PurgedRows::default();
        purged_rows.written(WRITTEN_BYTES_MAX);
        assert!(!purged_rows.are_many(1_000));
        (0..10).for_each(|row| purged_rows.add(row));
        assert!(purged_rows.are_many(1_000));
        purged_rows.note_removed(&purged_rows.next_chunk(5), &[1, 2, 3, 4]);
        assert!(purged_rows.are_many(1_000), "an unfinished chunk stays due");
        take(&mut purged_rows, 4);
        assert!(!purged_rows.are_many(1_000));
        assert!(purged_rows.are_many(5));
    }

    #[test]
    fn scattered_rows_come_in_smaller_chunks() {
        let mut purged_rows = PurgedRows::default();
        (0..2_000).for_each(|row| purged_rows.add(row * 64));
        assert_eq!(take(&mut purged_rows, 1_000).len(), SCATTERED_ROWS_MAX);
        assert_eq!(take(&mut purged_rows, 10).len(), 10);
    }
}
