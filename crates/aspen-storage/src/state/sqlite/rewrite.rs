//! The migration of a state to a newer format: a copy into the next generation.
//!
//! As in the installation of a snapshot, a crash before the rename leaves the old file in use.

use std::fs::File;
use std::path::Path;

use aspen_core::{KeyRange, ScanOrder};
use rusqlite::Connection;

use super::body::format::{Checksums, StateFormat};
use super::body::integrity::check_database;
use super::body::key_state::Content;
use super::body::keys::KeyLayout;
use super::body::schema::{self, Role};
use super::body::sql::from_sql;
use super::core::StateCore;
use super::files::remove;
use super::snapshot::install::{finish, switch_generation};
use crate::early_writeback::GrowingFile;
use crate::state::StateError;
use crate::state::error::from_io;
use crate::state::fault_point::FaultPoint;

const SHARED_TABLES: &str = "SELECT name FROM main.sqlite_schema WHERE type = 'table' \
    AND name != 'meta' AND name IN (SELECT name FROM old.sqlite_schema)";

/// Runs on the flush thread, so the body does not change. The head stays valid on top of the copy.
pub(super) fn migrate(
    core: &StateCore,
    writer: &mut Option<Connection>,
    format: StateFormat,
) -> Result<(), StateError> {
    core.check_sound()?;
    if writer.is_none() {
        return Err(core.why_stopped());
    }
    if core.format() >= format {
        return Ok(());
    }
    let old = core.body();
    // Checksums would certify damage that is already there.
    if core.format().checksums() == Checksums::Off
        && let Some(fault) =
            core.files.held.checked(|| check_database(&old.path))?.into_iter().next()
    {
        return Err(StateError::Corrupt(fault));
    }
    let building = core.files.building(old.generation + 1);
    remove(&building)?;
    let copied = core.files.held.checked(|| copy(core, &old.path, &building, format));
    // The next open removes what this cannot.
    copied.inspect_err(|_| drop(remove(&building)))?;
    FaultPoint::InstallSynced.reach();
    switch(core, writer, old.generation + 1, format)?;
    if let Err(error) = core.files.remove_database(old.generation) {
        tracing::warn!(%error, "replaced state could not be removed");
    }
    Ok(())
}

fn copy(
    core: &StateCore,
    source: &Path,
    building: &Path,
    format: StateFormat,
) -> Result<(), StateError> {
    let target = schema::create(building, core.group, format)?;
    // It outlives the connection, whose locks would end with it.
    let file = File::open(building).map_err(|error| from_io(building, &error))?;
    let copy_tables = || {
        target.execute("ATTACH CAST(? AS TEXT) AS old", [source.as_os_str().as_encoded_bytes()])?;
        let mut names = target.prepare(SHARED_TABLES)?;
        let names = names.query_map([], |row| row.get::<_, String>(0))?;
        names.collect::<Result<Vec<_>, _>>()?.iter().try_for_each(|table| {
            target.execute_batch(&format!("REPLACE INTO main.{table} SELECT * FROM old.{table}"))
        })
    };
    copy_tables().map_err(from_sql)?;
    if format == StateFormat::SortedRuns {
        copy_keys(&target, GrowingFile::new(&file, building))?;
    }
    finish(target, building)
}

/// The new database has no table of keys, so the reader finds that of the old one.
fn copy_keys(target: &Connection, mut file: GrowingFile<'_>) -> Result<(), StateError> {
    let mut runs = KeyLayout::new(StateFormat::SortedRuns).writer(target, 0)?;
    let table = KeyLayout::Table.reader(target)?;
    table.scan(&KeyRange::all(), ScanOrder::Forward, true, &mut |key, state| {
        let value_bytes = if let Content::Inline(value) = &state.content { value.len() } else { 0 };
        file.note_written(key.len() + value_bytes)?;
        FaultPoint::InstallRow.reach();
        runs.put(key, &state).map(|()| true)
    })?;
    runs.finish()
}

fn switch(
    core: &StateCore,
    writer: &mut Option<Connection>,
    new: u64,
    format: StateFormat,
) -> Result<(), StateError> {
    switch_generation(core, writer, new, |path, applier| {
        let open = |role| schema::open(path, role, &core.options);
        let (new_writer, reader) = (open(Role::Writer)?, open(Role::Reader)?);
        let mut head = core.head.write();
        (head.generation, head.keys) = (new, core.limits.lock().key_layout(format));
        *core.format.lock() = format;
        applier.reconnect(reader);
        Ok(new_writer)
    })
}
