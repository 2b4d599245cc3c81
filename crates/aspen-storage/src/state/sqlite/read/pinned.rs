//! Reads of the on-disk state at a pinned revision below the horizon.
//!
//! Compaction moves what a pin needs from `undo` to `pinned`: (key, revision) → what the key was
//! before that revision changed it, if it existed. It takes the rows of a key oldest first, and
//! every change above the lowest pin was given its `undo` row. So a key at a pinned revision `p`
//! is:
//!
//! 1. its first row in `pinned` above `p`, if that row's `mod_revision` is not above `p`; otherwise
//! 2. where the walk back from `current` through `undo` leads. A missing step was removed by
//!    compaction, and with it every earlier row of the key. None of them was visible at `p`, so the
//!    key did not exist there.

use aspen_core::{KeyRange, Revision, ScanOrder};
use rusqlite::{Connection, OptionalExtension, params};

use super::view::{DiskView, Visit};
use crate::state::StateError;
use crate::state::sqlite::disk::key_state::{COLUMNS, StoredVersion};
use crate::state::sqlite::disk::sql::{from_sql, revision_in};

/// Whether a revision is pinned in the state that the connection sees.
pub(crate) fn is_pinned(connection: &Connection, at: Revision) -> Result<bool, StateError> {
    connection
        .prepare_cached("SELECT 1 FROM pin WHERE revision = ? LIMIT 1")
        .and_then(|mut select| select.exists([revision_in(at)]))
        .map_err(from_sql)
}

impl DiskView<'_> {
    /// A key's state at a pinned revision as `pinned` knows it.
    pub(crate) fn kept_for_pin(
        &self,
        key: &[u8],
        at: Revision,
    ) -> Result<Option<StoredVersion>, StateError> {
        let sql = format!(
            "SELECT {COLUMNS} FROM pinned WHERE key = ? AND revision > ? ORDER BY revision LIMIT 1"
        );
        let mut select = self.connection().prepare_cached(&sql).map_err(from_sql)?;
        let row =
            select.query_row(params![key, revision_in(at)], |row| StoredVersion::from_row(row, 0));
        let row = row.optional().map_err(from_sql)?;
        Ok(row.filter(|state| state.mod_revision <= at))
    }

    /// [`DiskView::range`] at a pinned revision: keys that were deleted since are found in
    /// `pinned`.
    pub(crate) fn pinned_range(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        at: Revision,
        with_values: bool,
        visit: &mut Visit<'_>,
    ) -> Result<(), StateError> {
        let mut select =
            self.connection().prepare_cached(&keys_sql(range, order)).map_err(from_sql)?;
        let rows = match &range.end {
            Some(end) => select.query(params![&range.start[..], revision_in(at), &end[..]]),
            None => select.query(params![&range.start[..], revision_in(at)]),
        };
        let mut kept = rows.map_err(from_sql)?.mapped(|row| row.get::<_, Vec<u8>>(0)).peekable();
        let mut emit = |key: &[u8], newest| match self.state_at(key, newest, at)? {
            Some(state) => visit(key, self.version_of(state, with_values)?),
            None => Ok(true),
        };
        let mut goes_on = true;
        self.keys.scan_for(at, range, order, with_values, &mut |key, newest| {
            let comes_first = |kept: &rusqlite::Result<Vec<u8>>| match (kept, order) {
                (Ok(kept), ScanOrder::Forward) => &kept[..] <= key,
                (Ok(kept), ScanOrder::Reverse) => &kept[..] >= key,
                (Err(_), _) => true,
            };
            while goes_on && let Some(kept) = kept.next_if(comes_first) {
                let kept = kept.map_err(from_sql)?;
                goes_on = kept == key || emit(&kept, None)?;
            }
            goes_on = goes_on && emit(key, Some(newest))?;
            Ok(goes_on)
        })?;
        while goes_on && let Some(kept) = kept.next() {
            goes_on = emit(&kept.map_err(from_sql)?, None)?;
        }
        Ok(())
    }
}

/// The keys in `pinned` that existed at revision `?2`.
fn keys_sql(range: &KeyRange, order: ScanOrder) -> String {
    let end = if range.end.is_some() { " AND key < ?3" } else { "" };
    let order = match order {
        ScanOrder::Forward => "",
        ScanOrder::Reverse => " DESC",
    };
    format!(
        "SELECT DISTINCT key FROM pinned WHERE key >= ?1{end} AND revision > ?2 \
         AND mod_revision <= ?2 ORDER BY key{order}"
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// With a sort every page would cost as much as the whole range.
    #[test]
    fn keys_are_not_sorted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.db");
        let group = aspen_core::GroupId::META;
        let connection = crate::state::sqlite::disk::schema::create(&path, group).unwrap();
        for order in [ScanOrder::Forward, ScanOrder::Reverse] {
            let sql = keys_sql(&KeyRange::half_open("a", "b"), order);
            let mut explain = connection.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap();
            let bounds = params![&b"a"[..], 7, &b"b"[..]];
            let steps = explain.query_map(bounds, |row| row.get::<_, String>(3)).unwrap();
            let steps: Vec<String> = steps.map(Result::unwrap).collect();
            assert!(!steps.iter().any(|step| step.contains("TEMP B-TREE")), "{steps:?}");
        }
    }
}
