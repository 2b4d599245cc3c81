//! The execution of one query, on a connection of its own.

use std::path::Path;

use aspen_core::{
    KEY_BYTES_MAX, ReadError, Revision, SQL_COLUMNS_MAX, SQL_QUERY_BYTES_MAX, SqlError, SqlReply,
    SqlRequest, SqlRow, SqlRows, SqlValue, VALUE_BYTES_MAX,
};
use bytes::Bytes;
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, OpenFlags, Row, Statement};

use super::allowed::{self, Refused};
use super::errors::{query_error, store_error};
use super::stop::StopSignal;
use super::views::{self, Views};
use super::{math, percentile};
use crate::state::StateError;
use crate::state::sqlite::body::sql::{from_sql, revision_out};
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::read::scan::REPLACED;

/// How many times a query starts again because a snapshot has replaced its file.
const SQL_REPLACEMENTS_MAX: usize = 4;

/// How long a text, blob or row may become while a query computes, in bytes: enough for any entry
/// with its counters, and for a `group_concat` of that size. A function over one value cannot be
/// interrupted, so more lets a query overrun its time.
const SQL_VALUE_BYTES_MAX: usize = VALUE_BYTES_MAX + KEY_BYTES_MAX + 64 * 1024;

/// Page cache of a query, in bytes. More lets aggregates over joins read fewer pages twice.
const SQL_CACHE_BYTES: usize = 8 * 1024 * 1024;

/// How many instructions of SQLite's virtual machine lie between two checks of the clock: some tens
/// of microseconds.
const STEPS_PER_LOOK: i32 = 4_000;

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

/// Runs a query on a connection that has all its tables.
pub(super) fn answer(
    mut connection: Connection,
    views: Views,
    request: &SqlRequest,
    revision: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    let refused = Refused::default();
    guard(&mut connection, views, &refused, stop).map_err(store_error)?;
    let failed = |error| query_error(error, &refused, stop);
    let mut statement = connection.prepare(&request.query).map_err(failed)?;
    let mut rows = begin_answer(&statement, revision, request.rows_max)?;
    let columns = statement.column_count();
    let mut found = statement.raw_query();
    while let Some(row) = found.next().map_err(failed)? {
        if !rows.has_room() {
            rows.truncate();
            break;
        }
        rows.push(values(row, columns).map_err(failed)?)?;
    }
    Ok(rows.finish())
}

/// Returns the first table that a query names and the connection lacks. Does not run the query.
pub(super) fn missing_table(
    mut connection: Connection,
    views: Views,
    query: &str,
    stop: &StopSignal,
) -> rusqlite::Result<Option<String>> {
    // Some pragmas take effect when they are prepared.
    guard(&mut connection, views, &Refused::default(), stop)?;
    Ok(match connection.prepare(query) {
        Err(Error::SqliteFailure(_, Some(msg)) | Error::SqlInputError { msg, .. }) => {
            msg.strip_prefix("no such table: ").map(str::to_owned)
        }
        _ => None,
    })
}

/// A connection that cannot write, with the views and nothing else of its own.
fn open(path: &Path) -> Result<(Connection, Views), StateError> {
    let connection = vfs::connect(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    configure(&connection).map_err(from_sql)?;
    let views = views::create(&connection).map_err(from_sql)?;
    connection.pragma_update(None, "query_only", true).map_err(from_sql)?;
    Ok((connection, views))
}

/// Sets the limits of a connection for one query, and adds the functions that SQLite lacks.
pub(super) fn configure(connection: &Connection) -> rusqlite::Result<()> {
    // What spills goes to files, so that memory stays bounded whatever a query sorts or collects.
    connection.execute_batch(&format!(
        "PRAGMA cache_size = -{}; PRAGMA temp_store = FILE;",
        SQL_CACHE_BYTES / 1024
    ))?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    for (limit, max) in [
        (Limit::SQLITE_LIMIT_LENGTH, SQL_VALUE_BYTES_MAX),
        (Limit::SQLITE_LIMIT_SQL_LENGTH, SQL_QUERY_BYTES_MAX),
        (Limit::SQLITE_LIMIT_COLUMN, SQL_COLUMNS_MAX),
        (Limit::SQLITE_LIMIT_ATTACHED, 0),
        (Limit::SQLITE_LIMIT_WORKER_THREADS, 0),
    ] {
        connection.set_limit(limit, i32::try_from(max).unwrap_or(i32::MAX))?;
    }
    math::register(connection)?;
    percentile::register(connection)
}

/// Restricts the connection to SELECT over the views, within the time limit.
fn guard(
    connection: &mut Connection,
    views: Views,
    refused: &Refused,
    stop: &StopSignal,
) -> rusqlite::Result<()> {
    let stop = stop.clone();
    connection.progress_handler(STEPS_PER_LOOK, Some(move || stop.is_due()))?;
    connection.authorizer(Some(allowed::authorizer(views, refused.clone())))
}

/// Begins the transaction in which the query sees one state; returns its revision.
fn begin(connection: &Connection) -> rusqlite::Result<Revision> {
    connection.execute_batch("BEGIN")?;
    let select = "SELECT revision FROM main.register WHERE one = 1";
    connection.query_row(select, [], |row| row.get(0)).map(revision_out)
}

fn begin_answer(
    statement: &Statement<'_>,
    revision: Revision,
    rows_max: u32,
) -> Result<SqlRows, SqlError> {
    let columns: Vec<String> = statement.column_names().map(ToOwned::to_owned).collect();
    if !statement.readonly() {
        return Err(SqlError::NotAllowed("writing; SQL is read-only".to_owned()));
    }
    if columns.is_empty() {
        return Err(SqlError::InvalidSql("expected a SELECT statement".to_owned()));
    }
    if statement.parameter_count() > 0 {
        let detail = "parameters (?, :name) are not supported; write the values into the query";
        return Err(SqlError::InvalidSql(detail.to_owned()));
    }
    SqlRows::new(revision, columns, rows_max)
}

fn values(row: &Row<'_>, columns: usize) -> rusqlite::Result<SqlRow> {
    let value = |column| row.get_ref(column).map(value);
    (0..columns).map(value).collect::<rusqlite::Result<_>>().map(SqlRow)
}

pub(super) fn value(value: ValueRef<'_>) -> SqlValue {
    match value {
        ValueRef::Null => SqlValue::Null,
        ValueRef::Integer(number) => SqlValue::Integer(number),
        ValueRef::Real(number) => SqlValue::Real(number),
        ValueRef::Blob(bytes) => SqlValue::Blob(Bytes::copy_from_slice(bytes)),
        ValueRef::Text(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => SqlValue::Text(text.to_owned()),
            Err(_) => SqlValue::Blob(Bytes::copy_from_slice(bytes)),
        },
    }
}
