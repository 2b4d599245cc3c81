//! Range conflicts: the search for a change in a range after a revision.

use aspen_core::{Key, KeyRange, Revision, ScanOrder};
use rusqlite::params;

use crate::state::StateError;
use crate::state::sqlite::disk::sql::{blob_of, from_sql, revision_in, revision_out};
use crate::state::sqlite::read::view::{DiskView, stored_key};

/// How many rows the first attempt reads in each of the two searches.
const ROWS_FIRST: usize = 4096;

/// The first key of the range, in key order, that the on-disk state saw changed after `revision`,
/// with its newest change there.
///
/// There are two searches: through the range's rows, and through the changes since the revision.
/// Either can be long while the other is short, so both get a growing budget in turn, and the total
/// stays within a small multiple of the cheaper one.
pub(crate) fn changed_after(
    view: &DiskView<'_>,
    range: &KeyRange,
    revision: Revision,
) -> Result<Option<(Key, Revision)>, StateError> {
    let mut rows_max = ROWS_FIRST;
    loop {
        if let SearchResult::Known(found) = through_range(view, range, revision, rows_max)? {
            return Ok(found);
        }
        if let SearchResult::Known(found) = through_changes(view, range, revision, rows_max)? {
            return Ok(found);
        }
        rows_max = rows_max.saturating_mul(4);
    }
}

enum SearchResult {
    Known(Option<(Key, Revision)>),
    OutOfBudget,
}

fn through_range(
    view: &DiskView<'_>,
    range: &KeyRange,
    revision: Revision,
    rows_max: usize,
) -> Result<SearchResult, StateError> {
    let (mut result, mut rows) = (SearchResult::Known(None), 0);
    view.keys.scan(range, ScanOrder::Forward, false, &mut |key, state| {
        rows += 1;
        if state.mod_revision > revision {
            result = SearchResult::Known(Some((stored_key(key)?, state.mod_revision)));
        } else if rows == rows_max {
            result = SearchResult::OutOfBudget;
        }
        Ok(matches!(result, SearchResult::Known(None)))
    })?;
    Ok(result)
}

fn through_changes(
    view: &DiskView<'_>,
    range: &KeyRange,
    revision: Revision,
    rows_max: usize,
) -> Result<SearchResult, StateError> {
    let mut select = view
        .connection()
        .prepare_cached("SELECT revision, key FROM undo WHERE revision > ? ORDER BY revision, key")
        .map_err(from_sql)?;
    let mut rows = select.query(params![revision_in(revision)]).map_err(from_sql)?;
    let mut first: Option<(Key, Revision)> = None;
    for _ in 0..rows_max {
        let Some(row) = rows.next().map_err(from_sql)? else {
            return Ok(SearchResult::Known(first));
        };
        let key = blob_of(row, 1)?;
        let smaller = first.as_ref().is_none_or(|(first, _)| key <= first.as_bytes());
        if smaller && range.contains(key) {
            // Revisions ascend, so the last one seen of a key is its newest.
            first = Some((stored_key(key)?, revision_out(row.get(0).map_err(from_sql)?)));
        }
    }
    Ok(SearchResult::OutOfBudget)
}
