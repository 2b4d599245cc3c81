//! The command `aspen sql`.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::sql::{SqlPaging, SqlStatement};
use aspen_core::{
    Consistency, Revision, SQL_QUERY_BYTES_MAX, SQL_ROWS_DEFAULT, SQL_ROWS_MAX,
    SQL_TIMEOUT_MS_DEFAULT, SQL_TIMEOUT_MS_MAX, SqlError, SqlParameters, SqlQuery, SqlReply,
    SqlRequest, SqlValue,
};
use aspen_layers::Namespace;
use aspen_text::Dialect;

use super::input;
use crate::args::sql::SqlArgs;
use crate::exit::CliError;
use crate::output::{Cell, Output};

/// Runs on the shard that was named, or on all.
pub(super) async fn run_in(
    client: &Client,
    namespace: &Namespace,
    args: SqlArgs,
    timeout: Option<Duration>,
    output: &mut Output,
) -> Result<(), CliError> {
    match args.shard {
        Some(shard) => run(&client.shard(shard).await?, namespace, args, timeout, output).await,
        None => run(client, namespace, args, timeout, output).await,
    }
}

async fn run(
    store: &dyn SqlQuery,
    namespace: &Namespace,
    args: SqlArgs,
    timeout: Option<Duration>,
    output: &mut Output,
) -> Result<(), CliError> {
    let limit = output.limit(args.limit, args.all, SQL_ROWS_DEFAULT);
    let mut statement = statement(namespace, args, limit, timeout)?;
    let (mut count, mut warned) = (0, BTreeSet::new());
    loop {
        let page = aspen_layers::sql::execute(store, &statement).await;
        let is_large = match &page {
            Ok(page) => page.reply.truncated,
            Err(error) => matches!(error, SqlError::TooManyBytes { .. }),
        };
        // Most results fit in one reply, which is faster without pages.
        if is_large && limit.is_none() && statement.paging == SqlPaging::Off {
            statement.paging = SqlPaging::Streaming;
            statement.request.timeout_ms = timeout.map_or(SQL_TIMEOUT_MS_MAX, input::milliseconds);
            continue;
        }
        let page = page?;
        count += page.reply.rows.len();
        if output.is_json() {
            output.json(&Dialect::Cli.sql_page(&page))?;
        } else {
            print_rows(&page.reply, output)?;
        }
        for warning in page.warnings.into_iter().filter(|warning| warned.insert(warning.clone())) {
            output.remark(format!("warning: {warning}"));
        }
        statement.position = page.next;
        if statement.position.is_none() {
            return print_summary(&page.reply, count, output);
        }
    }
}

fn statement(
    namespace: &Namespace,
    args: SqlArgs,
    limit: Option<u32>,
    timeout: Option<Duration>,
) -> Result<SqlStatement, CliError> {
    let (paging, rows_max, timeout_ms) = if args.all {
        (SqlPaging::Streaming, SQL_ROWS_MAX, SQL_TIMEOUT_MS_MAX)
    } else {
        (SqlPaging::Off, limit.unwrap_or(SQL_ROWS_MAX), SQL_TIMEOUT_MS_DEFAULT)
    };
    let query = match args.query.as_str() {
        "-" => input::text_from_stdin(SQL_QUERY_BYTES_MAX)?,
        _ => args.query,
    };
    let request = SqlRequest {
        query,
        rows_max,
        timeout_ms: timeout.map_or(timeout_ms, input::milliseconds),
        consistency: if args.stale { Consistency::Stale } else { Consistency::Linearizable },
    };
    let parameters =
        if args.bind.is_empty() { args.param.into() } else { SqlParameters::Named(args.bind) };
    let statement =
        SqlStatement { paging, ..SqlStatement::new(request, namespace.join([]), parameters) };
    statement.validate()?;
    Ok(statement)
}

fn print_rows(reply: &SqlReply, output: &mut Output) -> Result<(), CliError> {
    let header: Vec<&str> = reply.columns.iter().map(String::as_str).collect();
    let null = Cell::json((!output.has_row_format()).then_some("NULL"));
    let cell = |value| cell(value).unwrap_or_else(|| null.clone());
    output.rows(&header, reply.rows.iter().map(|row| row.0.iter().map(cell).collect()))
}

fn print_summary(reply: &SqlReply, count: usize, output: &mut Output) -> Result<(), CliError> {
    if reply.truncated && !output.is_json() {
        eprintln!("aspen: there are more rows; use a larger --limit, or --all");
    }
    if output.is_json() || output.has_row_format() {
        return Ok(());
    }
    let rows = if count == 1 { "row" } else { "rows" };
    let of = match revision(reply) {
        Some(revision) => format!("revision {revision}"),
        None => "all shards".to_owned(),
    };
    output.line(format!("{count} {rows}, {of}"))
}

/// The revision of the answer, if it has one: several shards have none in common.
fn revision(reply: &SqlReply) -> Option<u64> {
    Some(reply.revision).filter(|it| *it != Revision::OF_SEVERAL_SHARDS).map(Revision::get)
}

fn cell(value: &SqlValue) -> Option<Cell> {
    Some(match value {
        SqlValue::Null => return None,
        SqlValue::Integer(number) => Cell::json(*number),
        SqlValue::Real(number) if number.is_finite() => Cell::json(*number),
        // JSON has no infinity.
        SqlValue::Real(number) => Cell::json(number.to_string()),
        SqlValue::Text(text) => Cell::json(text.as_str()),
        SqlValue::Blob(bytes) => Cell::Bytes(bytes.to_vec()),
    })
}

#[cfg(test)]
mod tests;
