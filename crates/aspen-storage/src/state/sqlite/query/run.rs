//! A query's connection to the on-disk state.

use aspen_core::{ReadError, Revision, SqlError, SqlReply, SqlRequest};
use aspen_sql::local::{StopSignal, Views, answer, configure};
use rusqlite::{Connection, OpenFlags};

use super::views;
use crate::state::StateError;
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::core::{DiskFile, StateCore};
use crate::state::sqlite::disk::sql::{from_sql, revision_out};
use crate::state::sqlite::read::scan::REPLACED;

/// How many times a query starts again because a snapshot has replaced its file.
const SQL_REPLACEMENTS_MAX: usize = 4;

/// Runs a query on the on-disk state, which must cover revision `wanted`; runs it again if the file
/// was replaced.
pub(super) fn run(
    core: &StateCore,
    request: &SqlRequest,
    wanted: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    let mut replaced = 0;
    loop {
        let _permit = core.connections.permit().map_err(|error| SqlError::Read(error.into()))?;
        let disk = core.disk();
        let result = run_once(core, &disk, request, wanted, stop);
        let newer = || core.generation() != disk.generation;
        if !matches!(result, Err(SqlError::Read(_))) || replaced == SQL_REPLACEMENTS_MAX || !newer()
        {
            return result;
        }
        replaced += 1;
    }
}

fn run_once(
    core: &StateCore,
    disk: &DiskFile,
    request: &SqlRequest,
    wanted: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    if stop.is_due() {
        return Err(stop.error());
    }
    let open = || {
        let connection = vfs::connect(&disk.path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        Ok((begin(&connection, disk).map_err(from_sql)?, connection))
    };
    let ((views, revision), connection) = core.files.held.checked(open).map_err(ReadError::from)?;
    if revision < wanted {
        return Err(ReadError::from(StateError::Stopped(REPLACED.to_owned())).into());
    }
    answer(connection, views, request, revision, stop)
}

/// Sets a query's limits, begins the transaction in which it sees one state, and adds the views.
fn begin(connection: &Connection, disk: &DiskFile) -> rusqlite::Result<(Views, Revision)> {
    configure(connection)?;
    connection.execute_batch("BEGIN")?;
    let select = "SELECT revision FROM main.register WHERE one = 1";
    let revision = connection.query_row(select, [], |row| row.get(0)).map(revision_out)?;
    Ok((views::create(connection, &disk.keys)?, revision))
}
