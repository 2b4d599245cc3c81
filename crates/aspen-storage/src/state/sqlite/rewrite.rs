//! The migration of a state without checksums: a copy into the next generation.
//!
//! As in the installation of a snapshot, a crash before the rename leaves the old file in use.

use std::path::Path;

use rusqlite::Connection;

use super::body::integrity::check_database;
use super::body::schema::{self, Checksums, Role};
use super::body::sql::from_sql;
use super::core::StateCore;
use super::files::remove;
use super::snapshot::install::{finish, switch_generation};
use crate::state::StateError;
use crate::state::fault_point::FaultPoint;

/// Runs on the flush thread, so the body does not change. The head stays valid on top of the copy.
pub(super) fn add_checksums(
    core: &StateCore,
    writer: &mut Option<Connection>,
) -> Result<(), StateError> {
    core.check_sound()?;
    if writer.is_none() {
        return Err(core.why_stopped());
    }
    if core.checksums() == Checksums::On {
        return Ok(());
    }
    let (old, source) = core.body();
    // Checksums would certify damage that is already there.
    if let Some(fault) = core.files.held.checked(|| check_database(&source))?.into_iter().next() {
        return Err(StateError::Corrupt(fault));
    }
    let building = core.files.building(old + 1);
    remove(&building)?;
    // The next open removes what this cannot.
    copy(core, &source, &building).inspect_err(|_| drop(remove(&building)))?;
    FaultPoint::InstallSynced.reach();
    switch(core, writer, old + 1)?;
    if let Err(error) = core.files.remove_database(old) {
        tracing::warn!(%error, "replaced state could not be removed");
    }
    Ok(())
}

fn copy(core: &StateCore, source: &Path, building: &Path) -> Result<(), StateError> {
    let target = schema::create(building, core.group, Checksums::On)?;
    let copy_tables = || {
        target.execute("ATTACH CAST(? AS TEXT) AS old", [source.as_os_str().as_encoded_bytes()])?;
        let names = "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name != 'meta'";
        let mut names = target.prepare(names)?;
        let names = names.query_map([], |row| row.get::<_, String>(0))?;
        names.collect::<Result<Vec<_>, _>>()?.iter().try_for_each(|table| {
            target.execute_batch(&format!("REPLACE INTO main.{table} SELECT * FROM old.{table}"))
        })
    };
    copy_tables().map_err(from_sql)?;
    finish(target, building)
}

fn switch(core: &StateCore, writer: &mut Option<Connection>, new: u64) -> Result<(), StateError> {
    switch_generation(core, writer, new, |path, applier| {
        let open = |role| schema::open(path, role, &core.options);
        let (new_writer, reader) = (open(Role::Writer)?, open(Role::Reader)?);
        core.head.write().generation = new;
        core.set_checksums(Checksums::On);
        applier.reconnect(reader);
        Ok(new_writer)
    })
}
