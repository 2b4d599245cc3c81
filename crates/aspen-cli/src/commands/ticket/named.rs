//! The parts of `aspen ticket` that issue, list and revoke named tickets.

use aspen_client::Client;
use aspen_core::request::access::{
    IssueTicket, ListTickets, RevokeTicket, TICKET_PREFIXES_MAX, TicketRecord,
};
use aspen_core::{InvalidRequest, Rights, runtime};
use serde_json::{Map, Value as Json, json};

use super::rights;
use crate::args::cluster::TicketArgs;
use crate::commands::backup::shown::utc;
use crate::commands::input::milliseconds;
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

pub(crate) async fn issue(
    client: &Client,
    name: &str,
    args: &TicketArgs,
) -> Result<String, CliError> {
    let prefixes =
        args.prefix.iter().map(|it| args.key.bytes(it)).collect::<Result<Vec<_>, _>>()?;
    InvalidRequest::check_limit("TICKET_PREFIXES_MAX", TICKET_PREFIXES_MAX, prefixes.len())?;
    let request = IssueTicket {
        ttl_ms: args.expires.map(milliseconds),
        operations_per_s: args.operations_per_s,
        bytes_per_s: args.bytes_per_s,
        ..IssueTicket::new(name, args.rights.unwrap_or(Rights::Write), prefixes)
    };
    Ok(client.request(&request).await?)
}

pub(crate) async fn revoke(
    client: &Client,
    name: &str,
    output: &mut Output,
) -> Result<(), CliError> {
    client.request(&RevokeTicket { name: name.to_owned() }).await?;
    match output.is_json() {
        true => output.json(&json!({"revoked": name})),
        false => output.line(format!("revoked {name}")),
    }
}

pub(crate) async fn list(client: &Client, output: &mut Output) -> Result<(), CliError> {
    let records = client.request(&ListTickets).await?;
    if output.is_json() {
        return records.iter().try_for_each(|record| output.json(&to_json(record)));
    }
    let columns = ["name", "state", "rights", "prefixes", "expires", "op/s", "bytes/s", "id"];
    output.table(&columns, records.iter().map(row))
}

fn state(record: &TicketRecord) -> &'static str {
    record.ended_at(runtime::unix_time_ms()).unwrap_or("active")
}

fn row(record @ TicketRecord { terms, .. }: &TicketRecord) -> Vec<String> {
    let prefixes: Vec<_> = terms.prefixes.iter().map(|prefix| text::escape(prefix)).collect();
    let [operations, bytes] = [terms.operations_per_s, terms.bytes_per_s]
        .map(|limit| limit.map_or("-".to_owned(), |it| it.to_string()));
    vec![
        terms.name.clone(),
        state(record).to_owned(),
        rights(terms.rights).to_owned(),
        if prefixes.is_empty() { "(all keys)".to_owned() } else { prefixes.join(" ") },
        record.expires_ms.map_or("never".to_owned(), utc),
        operations,
        bytes,
        terms.id.to_string(),
    ]
}

fn to_json(record @ TicketRecord { terms, .. }: &TicketRecord) -> Json {
    let prefixes = terms.prefixes.iter().map(|prefix| {
        let mut object = Map::new();
        text::insert_bytes(&mut object, "prefix", prefix);
        object
    });
    json!({
        "name": terms.name, "id": terms.id, "state": state(record), "rights": rights(terms.rights),
        "prefixes": prefixes.collect::<Vec<_>>(), "issued_unix_ms": record.issued_ms,
        "expires_unix_ms": record.expires_ms, "revoked_unix_ms": record.revoked_ms,
        "operations_per_s": terms.operations_per_s, "bytes_per_s": terms.bytes_per_s,
    })
}
