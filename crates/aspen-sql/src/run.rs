//! The execution of one query, on a connection that it has to itself.

use aspen_core::{
    KEY_BYTES_MAX, Revision, SQL_COLUMNS_MAX, SQL_QUERY_BYTES_MAX, SqlError, SqlParameters,
    SqlReply, SqlRequest, SqlRow, SqlRows, SqlValue, VALUE_BYTES_MAX,
};
use bytes::Bytes;
use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, Row, Statement};

use super::allowed::{self, Refused};
use super::errors::{query_error, store_error};
use super::heap::CountedHeap;
use super::stop::StopSignal;
use super::temporary_files::CountingThread;
use super::views::Views;
use super::{math, percentile, sums};

/// How long a text, blob or row may become while a query computes, in bytes: enough for any entry
/// with its counters, and for a `group_concat` of that size. A function over one value cannot be
/// interrupted, so more lets a query overrun its time.
const SQL_VALUE_BYTES_MAX: usize = VALUE_BYTES_MAX + KEY_BYTES_MAX + 64 * 1024;

/// Page cache of a query, in bytes. More lets aggregates over joins read fewer pages twice.
const SQL_CACHE_BYTES: usize = 8 * 1024 * 1024;

/// How many instructions of SQLite's virtual machine lie between two checks of the clock: some tens
/// of microseconds.
const STEPS_PER_LOOK: i32 = 4_000;

/// Runs a query on a connection that has all its tables.
pub fn answer(
    connection: Connection,
    views: Views,
    request: &SqlRequest,
    revision: Revision,
    stop: &StopSignal,
) -> Result<SqlReply, SqlError> {
    let parameters = SqlParameters::default();
    GuardedConnection::new((connection, views))?.with_rows(
        &request.query,
        &parameters,
        stop,
        |columns, next| {
            let mut rows = SqlRows::new(revision, columns, request.rows_max)?;
            while let Some(row) = next()? {
                if !rows.has_room() {
                    rows.truncate();
                    break;
                }
                rows.push(row)?;
            }
            Ok(rows.finish())
        },
    )
}

/// Computes the next row of a result.
pub(super) type NextRow<'a> = &'a mut dyn FnMut() -> Result<Option<SqlRow>, SqlError>;

/// A connection that is restricted to SELECT over its tables. It keeps its compiled statement.
pub(super) struct GuardedConnection {
    connection: Connection,
    refused: Refused,
    has_named_tables: bool,
}

impl GuardedConnection {
    pub(super) fn new((mut connection, views): (Connection, Views)) -> Result<Self, SqlError> {
        let (refused, has_named_tables) = (Refused::default(), !views.named.is_empty());
        let authorizer = allowed::authorizer(views, refused.clone());
        connection.authorizer(Some(authorizer)).map_err(store_error)?;
        Ok(Self { connection, refused, has_named_tables })
    }

    /// Starts a query, and passes the names of its columns and its rows to `consume`.
    pub(super) fn with_rows<T>(
        &mut self,
        query: &str,
        parameters: &SqlParameters,
        stop: &StopSignal,
        consume: impl FnOnce(Vec<String>, NextRow<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let Self { connection, refused, has_named_tables } = self;
        let _counting = CountingThread::new(stop.account().map(|it| it.temporary_files.clone()));
        let _heap = CountedHeap::new(stop.account());
        crate::sharded::refuse_number_against_value(query, parameters, *has_named_tables)?;
        limit_time(connection, stop).map_err(store_error)?;
        let failed = |error| query_error(error, refused, stop);
        // The cache trims the text, which would shift the offset in an error.
        let untrimmed = |error| connection.prepare(query).err().unwrap_or(error);
        let mut statement = connection.prepare_cached(query).map_err(untrimmed).map_err(failed)?;
        let names = column_names(&statement)?;
        for (number, value) in (1_usize..).zip(bound_values(&statement, parameters)?) {
            bind(&mut statement, number, value).map_err(failed)?;
        }
        let columns = names.len();
        let mut found = statement.raw_query();
        consume(names, &mut || {
            found
                .next()
                .map_err(failed)?
                .map(|row| values(row, columns))
                .transpose()
                .map_err(failed)
        })
    }
}

/// SQLite's reason for not compiling a query.
#[derive(PartialEq, Eq)]
pub(super) struct CompileError {
    message: String,
    offset: i32,
}

/// Compiles a query without running it, and returns the names of its columns. The connection stays
/// as it was.
pub(super) fn compile(
    (connection, views): &mut (Connection, Views),
    query: &str,
    stop: &StopSignal,
) -> Result<Result<Vec<String>, CompileError>, SqlError> {
    if stop.is_due() {
        return Err(stop.error());
    }
    // Some pragmas take effect when they are prepared.
    let authorizer = allowed::authorizer(views.clone(), Refused::default());
    connection.authorizer(Some(authorizer)).map_err(store_error)?;
    limit_time(connection, stop).map_err(store_error)?;
    let compiled = match connection.prepare(query) {
        Ok(statement) => Ok(statement.column_names().map(ToOwned::to_owned).collect()),
        Err(Error::SqliteFailure(_, Some(message))) => Err(CompileError { message, offset: 0 }),
        Err(Error::SqlInputError { msg, offset, .. }) => Err(CompileError { message: msg, offset }),
        // Running the query reports any other error.
        Err(_) => Ok(Vec::new()),
    };
    connection.authorizer(None::<fn(AuthContext<'_>) -> Authorization>).map_err(store_error)?;
    views.forget_columns();
    Ok(compiled)
}

impl CompileError {
    pub(super) fn missing_table(&self) -> Option<&str> {
        self.message.strip_prefix("no such table: ")
    }

    /// Returns the name, which may follow a table's name and a dot.
    pub(super) fn missing_column(&self) -> Option<&str> {
        if let Some(rest) = self.message.strip_prefix("cannot join using column ") {
            return Some(rest.rsplit_once(" - ")?.0);
        }
        let name = self.message.strip_prefix("no such column: ")?;
        let quoted = name.strip_prefix('"').and_then(|rest| rest.rsplit_once("\" - "));
        Some(quoted.map_or(name, |(name, _)| name))
    }
}

/// Sets the limits of a connection for one query, and adds the functions that SQLite lacks.
pub fn configure(connection: &Connection) -> rusqlite::Result<()> {
    // What spills goes to files, so that memory stays bounded whatever a query sorts or collects.
    connection.execute_batch(&format!(
        "PRAGMA cache_size = -{}; PRAGMA temp_store = FILE;",
        SQL_CACHE_BYTES / 1024
    ))?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    // Otherwise a quoted name that is not a column would silently become a string.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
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
    sums::register(connection)?;
    percentile::register(connection)
}

fn limit_time(connection: &mut Connection, stop: &StopSignal) -> rusqlite::Result<()> {
    let stop = stop.clone();
    connection.progress_handler(STEPS_PER_LOOK, Some(move || stop.is_due()))
}

fn column_names(statement: &Statement<'_>) -> Result<Vec<String>, SqlError> {
    let columns: Vec<String> = statement.column_names().map(ToOwned::to_owned).collect();
    if !statement.readonly() {
        return Err(SqlError::NotAllowed("writing; SQL is read-only".to_owned()));
    }
    if columns.is_empty() {
        return Err(SqlError::InvalidSql("expected a SELECT statement".to_owned()));
    }
    Ok(columns)
}

/// Returns the value of each placeholder. SQLite itself would take a missing one for `NULL`.
fn bound_values<'a>(
    statement: &Statement<'_>,
    parameters: &'a SqlParameters,
) -> Result<Vec<&'a SqlValue>, SqlError> {
    let (wanted, given) = (statement.parameter_count(), parameters.len());
    if matches!(parameters, SqlParameters::Positional(_)) && wanted != given {
        return Err(SqlError::InvalidSql(format!(
            "wrong number of parameters: the query takes {wanted}, but got {given}"
        )));
    }
    let value = |number| {
        let placeholder = statement.parameter_name(number).unwrap_or("?");
        parameters.get(number, placeholder).ok_or_else(|| {
            SqlError::InvalidSql(format!(
                "no value for {placeholder}; pass parameters by position for ?, or by name for \
                 :name"
            ))
        })
    };
    (1..=wanted).map(value).collect()
}

pub(super) fn bind(
    statement: &mut Statement<'_>,
    number: usize,
    value: &SqlValue,
) -> rusqlite::Result<()> {
    match value {
        SqlValue::Null => statement.raw_bind_parameter(number, rusqlite::types::Null),
        SqlValue::Integer(integer) => statement.raw_bind_parameter(number, integer),
        SqlValue::Real(real) => statement.raw_bind_parameter(number, real),
        SqlValue::Text(text) => statement.raw_bind_parameter(number, text.as_str()),
        SqlValue::Blob(bytes) => statement.raw_bind_parameter(number, &bytes[..]),
    }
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

pub(super) fn value_ref(value: &SqlValue) -> ValueRef<'_> {
    match value {
        SqlValue::Null => ValueRef::Null,
        SqlValue::Integer(integer) => ValueRef::Integer(*integer),
        SqlValue::Real(real) => ValueRef::Real(*real),
        SqlValue::Text(text) => ValueRef::Text(text.as_bytes()),
        SqlValue::Blob(bytes) => ValueRef::Blob(bytes),
    }
}
