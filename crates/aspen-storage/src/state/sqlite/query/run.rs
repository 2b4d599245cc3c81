//! A query's connection to the body.

use std::path::Path;

use aspen_core::{ReadError, Revision, SqlError, SqlReply, SqlRequest};
use aspen_sql::local::{StopSignal, Views, answer, store_error};
use rusqlite::{Connection, OpenFlags};

use super::views;
use crate::state::StateError;
use crate::state::sqlite::body::sql::{from_sql, revision_out};
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::read::scan::REPLACED;

/// How many times a query starts again because a snapshot has replaced its file.
const SQL_REPLACEMENTS_MAX: usize = 4;

/// Runs a query on the body, which must cover revision `wanted`; runs it again if the file was
/// replaced.
pub(super) fn run(
    core: &StateCore,
    request: &SqlRequest,
    wanted: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    let mut replaced = 0;
    loop {
        let _permit = core.connections.permit().map_err(|error| SqlError::Read(error.into()))?;
        let (generation, path) = core.body();
        let result = run_once(core, &path, request, wanted, stop);
        let newer = || core.body().0 != generation;
        if !matches!(result, Err(SqlError::Read(_))) || replaced == SQL_REPLACEMENTS_MAX || !newer()
        {
            return result;
        }
        replaced += 1;
    }
}

fn run_once(
    core: &StateCore,
    path: &Path,
    request: &SqlRequest,
    wanted: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    if stop.is_due() {
        return Err(stop.error());
    }
    let (connection, views) = core.files.held.checked(|| open(path)).map_err(ReadError::from)?;
    let revision = begin(&connection).map_err(store_error)?;
    if revision < wanted {
        return Err(ReadError::from(StateError::Stopped(REPLACED.to_owned())).into());
    }
    answer(connection, views, request, revision, stop)
}

/// A connection that cannot write, with the views and nothing else of its own.
fn open(path: &Path) -> Result<(Connection, Views), StateError> {
    let connection = vfs::connect(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let views = views::create(&connection).map_err(from_sql)?;
    Ok((connection, views))
}

/// Begins the transaction in which the query sees one state; returns its revision.
fn begin(connection: &Connection) -> rusqlite::Result<Revision> {
    connection.execute_batch("BEGIN")?;
    let select = "SELECT revision FROM main.register WHERE one = 1";
    connection.query_row(select, [], |row| row.get(0)).map(revision_out)
}
