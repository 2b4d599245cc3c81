//! The changes after a position, from the memtable while it has them, else from the on-disk state's
//! history.

use std::collections::BTreeMap;
use std::convert::Infallible;

use aspen_core::{Key, Revision, Told, WatchPosition};
use rusqlite::params;

use super::scan::LazyView;
use super::view::{DiskView, stored_key};
use crate::state::changes::{Changes, ChangesBuilder, ChangesRequest, includes};
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::key_state::{COLUMNS, StoredVersion};
use crate::state::sqlite::disk::sql::{blob_of, from_sql, revision_in, revision_out};
use crate::state::sqlite::memtable::layers::{Layer, Memtable};
use crate::state::{Live, StateError};

impl Memtable {
    /// The requested changes, if the memtable has all of them; `None` when some are only in the
    /// on-disk state.
    pub(crate) fn changes(&self, request: &ChangesRequest) -> Result<Option<Changes>, StateError> {
        let known = request.after.complete();
        self.registers.readable().resolve_history(Some(known.min(self.registers.revision)))?;
        Ok(self.changes_in_layers(request))
    }

    /// Ignores the horizon. A revision without changes is a load, which no watch may pass.
    pub(crate) fn compacted_changes(&self, request: &ChangesRequest) -> Option<Changes> {
        let has_changes = |revision: u64| {
            self.layers()
                .map(Layer::changes_in_order)
                .any(|changes| changes.binary_search_by_key(&revision, |(at, _)| at.get()).is_ok())
        };
        let (first, found) = (request.after.complete().next(), self.changes_in_layers(request)?);
        (first.get()..=found.through.revision.get()).all(has_changes).then_some(found)
    }

    fn changes_in_layers(&self, request: &ChangesRequest) -> Option<Changes> {
        let until = request.until.min(self.registers.revision);
        if request.after >= WatchPosition::through(until) {
            return Some(Changes::none(request.after.clone()));
        }
        if request.after.complete() < self.disk_revision {
            return None;
        }
        let mut builder = ChangesBuilder::new(request);
        for layer in self.layers().rev() {
            if !collect(layer, request, until, &mut builder) {
                return Some(builder.cut());
            }
        }
        Some(builder.complete(until))
    }
}

/// Visits a layer's changes; returns whether there was room for all of them.
fn collect(
    layer: &Layer,
    request: &ChangesRequest,
    until: Revision,
    builder: &mut ChangesBuilder<'_>,
) -> bool {
    let changes = layer.changes_in_order();
    let first = changes.partition_point(|(revision, key)| includes(&request.after, *revision, key));
    for (revision, key) in changes[first..].iter().take_while(|(revision, _)| *revision <= until) {
        if !builder.has_room() {
            return false;
        }
        let live = || Ok::<_, Infallible>(layer.at(key, *revision).and_then(|it| it.live.clone()));
        let Ok(()) = builder.visit(*revision, key, live);
    }
    true
}

/// The changes in the on-disk state's history; runs on a read thread.
pub(crate) fn read_changes(
    core: &StateCore,
    view: &mut LazyView<'_>,
    request: &ChangesRequest,
) -> Result<Changes, StateError> {
    let disk_revision = core.memtable.read().disk_revision;
    let view = view.covering(disk_revision)?;
    view.check_history(request.after.complete())?;
    let until = request.until.min(view.revision);
    let rows = rows(view, request, until)?;
    let all = rows.len() < request.visits_max;
    let mut builder = ChangesBuilder::new(request);
    let next = next_change_of_key(&rows);
    for (row, next) in rows.iter().zip(next) {
        if !builder.has_room() {
            return Ok(builder.cut());
        }
        let before_next = next.map(|next| &rows[next].before);
        builder.visit(row.revision, &row.key, || live_after(view, row, before_next))?;
    }
    Ok(if all { builder.complete(until) } else { builder.cut() })
}

/// A row of the undo history: a change, and the version before it.
struct UndoRow {
    revision: Revision,
    key: Key,
    before: StoredVersion,
}

fn rows(
    view: &DiskView<'_>,
    request: &ChangesRequest,
    until: Revision,
) -> Result<Vec<UndoRow>, StateError> {
    let (from, key) = match &request.after.told {
        Told::All => (request.after.revision.next(), &[][..]),
        Told::Through(key) => (request.after.revision, key.as_bytes()),
    };
    let mut select = view
        .connection()
        .prepare_cached(&format!(
            "SELECT revision, key, {COLUMNS} FROM undo WHERE (revision, key) > (?, ?) \
             AND revision <= ? ORDER BY revision, key LIMIT ?"
        ))
        .map_err(from_sql)?;
    let limit = i64::try_from(request.visits_max).unwrap_or(i64::MAX);
    let mut found = select
        .query(params![revision_in(from), key, revision_in(until), limit])
        .map_err(from_sql)?;
    let mut rows = Vec::new();
    while let Some(row) = found.next().map_err(from_sql)? {
        let key = blob_of(row, 1)?;
        rows.push(UndoRow {
            revision: revision_out(row.get(0).map_err(from_sql)?),
            key: stored_key(key)?,
            before: StoredVersion::from_row(row, 2).map_err(from_sql)?,
        });
    }
    Ok(rows)
}

/// For each row the next one of the same key. The version that a change has made is the one before
/// the next change; only for a key's last row it has to be found from the newest version backwards,
/// which is a long way for a key that changes often.
fn next_change_of_key(rows: &[UndoRow]) -> Vec<Option<usize>> {
    let mut next = vec![None; rows.len()];
    let mut later: BTreeMap<&Key, usize> = BTreeMap::new();
    for (place, row) in rows.iter().enumerate().rev() {
        next[place] = later.insert(&row.key, place);
    }
    next
}

fn live_after(
    view: &DiskView<'_>,
    row: &UndoRow,
    before_next: Option<&StoredVersion>,
) -> Result<Option<Live>, StateError> {
    let version = match before_next {
        Some(state) => Some(view.version(state.clone())?),
        None => view.at(row.key.as_bytes(), row.revision)?,
    };
    Ok(version.filter(|it| it.mod_revision == row.revision).and_then(|it| it.live))
}
