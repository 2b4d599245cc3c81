//! The rewrite of a state of an older format: a copy into the next generation.
//!
//! The old files are only read, and a crash before the rename leaves them in use.

use std::fs::File;
use std::path::Path;

use aspen_core::GroupId;
use rusqlite::Connection;

use super::checksums::wal;
use super::disk::format::{CHECKSUMS_FORMAT, OLDEST_FORMAT};
use super::disk::integrity::check_database;
use super::disk::key_state::{COLUMNS, Content, StoredVersion};
use super::disk::keys::KeyRuns;
use super::disk::schema::{self, foreign};
use super::disk::sql::{blob_of, from_sql};
use super::files::{Files, remove};
use super::snapshot::install::finish;
use crate::early_writeback::GrowingFile;
use crate::state::StateError;
use crate::state::error::{from_io, sync_parent};
use crate::state::fault_point::FaultPoint;

const SHARED_TABLES: &str = "SELECT name FROM main.sqlite_schema WHERE type = 'table' \
    AND name != 'meta' AND name IN (SELECT name FROM old.sqlite_schema)";

/// Fails unless the disk has room for a copy of the state in a directory, if it has one, and for
/// `spare_bytes` more. Blocks.
///
/// # Errors
/// `DiskFull`, with what to do.
#[doc(hidden)]
pub fn require_room_for_rewrite(dir: &Path, spare_bytes: u64) -> Result<(), StateError> {
    let files = Files::new(dir);
    let Some(path) = files.generation()?.map(|it| files.database(it)) else { return Ok(()) };
    let len = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let (needed, free) = (len(&path) + len(&wal::path_of(&path)) + spare_bytes, files.free_bytes());
    let sizes = || format!("a copy needs about {needed} bytes, and {free} are free");
    (needed <= free).ok_or_else(|| no_room(&path, &sizes()))
}

fn no_room(path: &Path, detail: &str) -> StateError {
    StateError::DiskFull(format!(
        "{} has an older format and must be rewritten, but {detail}; it is unchanged, so free \
         that space and start again",
        path.display()
    ))
}

/// Replaces a generation that is not open by the next one.
pub(super) fn rewrite(
    files: &Files,
    generation: u64,
    group: GroupId,
    format: u32,
) -> Result<(), StateError> {
    let (old, building) = (files.database(generation), files.building(generation + 1));
    tracing::info!(%group, format, "rewriting a state of an older format");
    // Checksums would certify damage that is already there.
    if format < CHECKSUMS_FORMAT
        && let Some(fault) = check_database(&old)?.first()
    {
        return Err(foreign(&old, fault));
    }
    // The next open removes what this cannot.
    let copied = copy(&old, &building, group, format).inspect_err(|_| drop(remove(&building)));
    copied.map_err(|error| match error {
        StateError::DiskFull(detail) => no_room(&old, &format!("the disk is full ({detail})")),
        other => other,
    })?;
    // The replicas could not be compared first, so that is due now.
    let upkeep = files.read_upkeep();
    upkeep.forget_verified();
    files.write_upkeep(&upkeep);
    FaultPoint::InstallSynced.reach();
    let new = files.database(generation + 1);
    std::fs::rename(&building, &new).map_err(|error| from_io(&new, &error))?;
    FaultPoint::InstallNamed.reach();
    sync_parent(&new)?;
    files.remove_database(generation)
}

fn copy(source: &Path, building: &Path, group: GroupId, format: u32) -> Result<(), StateError> {
    let target = schema::create(building, group)?;
    schema::keep_log_on_close(&target);
    // It outlives the connection, whose locks would end with it.
    let file = File::open(building).map_err(|error| from_io(building, &error))?;
    copy_tables(&target, source, format).map_err(from_sql)?;
    copy_keys(&target, GrowingFile::new(&file, building))?;
    finish(target, building)
}

fn copy_tables(target: &Connection, source: &Path, format: u32) -> rusqlite::Result<()> {
    target.execute("ATTACH CAST(? AS TEXT) AS old", [source.as_os_str().as_encoded_bytes()])?;
    let mut names = target.prepare(SHARED_TABLES)?;
    let names = names.query_map([], |row| row.get::<_, String>(0))?;
    names.collect::<Result<Vec<_>, _>>()?.iter().try_for_each(|table| {
        // See `schema::complete`.
        let floor = if format == OLDEST_FORMAT && table == "register" { ", revision" } else { "" };
        target.execute_batch(&format!("REPLACE INTO main.{table} SELECT *{floor} FROM old.{table}"))
    })
}

fn copy_keys(target: &Connection, mut file: GrowingFile<'_>) -> Result<(), StateError> {
    let mut runs = KeyRuns::new().writer(target, 0)?;
    let select = target.prepare(&format!("SELECT key, {COLUMNS} FROM old.current ORDER BY key"));
    let mut select = select.map_err(from_sql)?;
    let mut rows = select.query([]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let (key, state) = (blob_of(row, 0)?, StoredVersion::from_row(row, 1).map_err(from_sql)?);
        let value_bytes = if let Content::Inline(value) = &state.content { value.len() } else { 0 };
        file.note_written(key.len() + value_bytes)?;
        FaultPoint::InstallRow.reach();
        runs.put(key, &state)?;
    }
    runs.finish()
}
