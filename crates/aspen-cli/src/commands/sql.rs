//! The command `aspen sql`.

use std::time::Duration;

use aspen_client::Client;
use aspen_core::{
    Consistency, Revision, SQL_QUERY_BYTES_MAX, SQL_TIMEOUT_MS_DEFAULT, SqlQuery, SqlReply,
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
    let reply = aspen_layers::sql::query(store, namespace, request(args, timeout)?).await?;
    match output.is_json() {
        true => output.json(&Dialect::Cli.sql(&reply))?,
        false => print_table(&reply, output)?,
    }
    if reply.truncated && !output.is_json() {
        eprintln!("aspen: there are more rows; use a larger --limit, or LIMIT and OFFSET");
    }
    Ok(())
}

fn request(args: SqlArgs, timeout: Option<Duration>) -> Result<SqlRequest, CliError> {
    let query = match args.query.as_str() {
        "-" => input::text_from_stdin(SQL_QUERY_BYTES_MAX)?,
        _ => args.query,
    };
    let request = SqlRequest {
        query,
        rows_max: args.limit,
        timeout_ms: timeout.map_or(SQL_TIMEOUT_MS_DEFAULT, input::milliseconds),
        consistency: if args.stale { Consistency::Stale } else { Consistency::Linearizable },
    };
    request.validate()?;
    Ok(request)
}

fn print_table(reply: &SqlReply, output: &mut Output) -> Result<(), CliError> {
    let header: Vec<&str> = reply.columns.iter().map(String::as_str).collect();
    let null = Cell::json((!output.has_row_format()).then_some("NULL"));
    let cell = |value| cell(value).unwrap_or_else(|| null.clone());
    output.rows(&header, reply.rows.iter().map(|row| row.0.iter().map(cell).collect()))?;
    if output.has_row_format() {
        return Ok(());
    }
    let rows = if reply.rows.len() == 1 { "row" } else { "rows" };
    let of = match revision(reply) {
        Some(revision) => format!("revision {revision}"),
        None => "all shards".to_owned(),
    };
    output.line(format!("{} {rows}, {of}", reply.rows.len()))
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
