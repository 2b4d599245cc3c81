//! The command `aspen kv get`.

use aspen_client::Client;
use aspen_core::number;
use aspen_core::{Key, KeyValue, KeyValueStore, Leases, ReadReply, ReadRequest};
use serde_json::{Value as Json, json};

use crate::args::kv::GetArgs;
use crate::exit::CliError;
use crate::output::{Cell, Output};
use crate::text;

/// The columns of a table of entries.
pub(crate) const ENTRY_COLUMNS: &[&str] = &["key", "value", "version", "created", "modified"];

/// The store that knows the leases of keys.
#[derive(Clone, Copy)]
pub(crate) enum LeaseSource<'a> {
    Cluster(&'a Client),
    Group(&'a dyn Leases),
}

pub(crate) async fn get(
    store: &dyn KeyValueStore,
    leases: LeaseSource<'_>,
    args: GetArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if args.raw && output.has_row_format() {
        return Err(CliError::Invalid("--raw cannot be used with --format".to_owned()));
    }
    let keys = args.key.keys(&args.keys)?;
    let request = ReadRequest { keys: keys.clone(), consistency: args.consistency.consistency() };
    let reply = store.read(request).await?;
    let mut ttls_ms = Vec::new();
    for entry in &reply.values {
        ttls_ms.push(match entry {
            // Only the leader knows a lease's deadline, and only the current one.
            Some(entry)
                if args.meta && !args.consistency.stale && args.consistency.at.is_none() =>
            {
                remaining_ms(leases, entry).await.unwrap_or_else(|error| {
                    output.remark(format!("cannot read the TTL: {error}"));
                    None
                })
            }
            _ => None,
        });
    }
    match (output.is_json(), args.meta || output.has_row_format()) {
        (true, _) => output.json(&reply_json(&keys, &reply, &ttls_ms, &args)?)?,
        (false, true) => print_table(&keys, &reply, &ttls_ms, &args, output)?,
        (false, false) => {
            let entries = reply.values.iter().flatten();
            entries.into_iter().try_for_each(|entry| print_value(entry, &args, output))?;
        }
    }
    match keys.iter().zip(&reply.values).find(|(_, value)| value.is_none()) {
        None => Ok(()),
        Some((key, _)) => {
            output.remark(format!("key not found: {}", text::excerpt(key.as_bytes(), 200)));
            if !args.key.hex_keys && key.as_bytes().windows(2).any(|typed| typed == br"\x") {
                output.remark("to look up a key that tables show with escapes, use --hex-keys");
            }
            Err(CliError::Negative)
        }
    }
}

pub(crate) async fn ttl(
    store: &dyn KeyValueStore,
    leases: LeaseSource<'_>,
    key: Key,
    output: &mut Output,
) -> Result<(), CliError> {
    let Some(entry) = store.get(key.clone()).await? else {
        output.remark(format!("key not found: {}", text::excerpt(key.as_bytes(), 200)));
        return Err(CliError::Negative);
    };
    match remaining_ms(leases, &entry).await? {
        remaining_ms if output.is_json() => output.json(&json!({"remaining_ms": remaining_ms})),
        Some(remaining_ms) => output.line(remaining_ms.div_ceil(1_000)),
        None => output.line("none"),
    }
}

async fn remaining_ms(leases: LeaseSource<'_>, entry: &KeyValue) -> Result<Option<u64>, CliError> {
    let Some(lease) = entry.lease else { return Ok(None) };
    let status = match leases {
        // The lease of a key's own TTL is known only in its shard.
        LeaseSource::Cluster(client) if lease.is_private() => {
            client.shard_for_key(&entry.key).await?.time_to_live(lease, false).await?
        }
        LeaseSource::Cluster(client) => client.time_to_live(lease, false).await?,
        LeaseSource::Group(group) => group.time_to_live(lease, false).await?,
    };
    // The lease may have expired since the read.
    Ok(Some(status.map_or(0, |status| status.remaining_ms)))
}

/// Prints a value alone, for pipes. A terminal shows a counter as its number.
fn print_value(entry: &KeyValue, args: &GetArgs, output: &mut Output) -> Result<(), CliError> {
    let value = entry.value.as_bytes();
    match text::counter(value).filter(|_| output.is_terminal()) {
        _ if args.hex => output.line(text::hex(value)),
        _ if args.number => output.line(number_of(entry)?),
        _ if args.raw => output.raw(value),
        Some(number) => output.line(number),
        None => output.raw_line(value),
    }
}

/// The number that was asked for with `--number`.
fn number_of(entry: &KeyValue) -> Result<i64, CliError> {
    let value = entry.value.as_bytes();
    let number = number::number(value).and_then(|number| i64::try_from(number).ok());
    number.ok_or_else(|| {
        let (key, value) = (text::escape(entry.key.as_bytes()), text::excerpt(value, 40));
        CliError::Invalid(format!("the value of {key} is not a 64-bit integer: {value}"))
    })
}

fn print_table(
    keys: &[Key],
    reply: &ReadReply,
    ttls_ms: &[Option<u64>],
    args: &GetArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let (mut header, mut rows) = (ENTRY_COLUMNS.to_vec(), Vec::new());
    if args.meta {
        header.extend(["lease_id", "ttl_s"]);
    }
    for ((key, value), ttl_ms) in keys.iter().zip(&reply.values).zip(ttls_ms) {
        let Some(entry) = value else {
            let missing = vec![Cell::Name(key.as_bytes().into()), Cell::json("(not found)")];
            rows.extend((!output.has_row_format()).then_some(missing));
            continue;
        };
        let mut row = entry_row(entry, args.hex);
        if args.number {
            row[1] = Cell::json(number_of(entry)?);
        }
        if args.meta {
            row.push(Cell::json(entry.lease.map(|lease| lease.to_string())));
            row.push(Cell::json(ttl_ms.map(|ttl_ms| ttl_ms.div_ceil(1_000))));
        }
        rows.push(row);
    }
    output.rows(&header, rows)?;
    text::revision(reply.revision)
        .into_iter()
        .try_for_each(|revision| output.line(format!("revision {revision}")))
}

/// One entry as a table's row.
pub(crate) fn entry_row(entry: &KeyValue, hex: bool) -> Vec<Cell> {
    let value = entry.value.as_bytes();
    vec![
        Cell::Name(entry.key.as_bytes().into()),
        if hex { Cell::Label(text::hex(value)) } else { Cell::Bytes(value.into()) },
        Cell::json(entry.version),
        Cell::json(entry.create_revision.get()),
        Cell::json(entry.mod_revision.get()),
    ]
}

fn reply_json(
    keys: &[Key],
    reply: &ReadReply,
    ttls_ms: &[Option<u64>],
    args: &GetArgs,
) -> Result<Json, CliError> {
    let mut entries = Vec::new();
    for ((key, value), ttl_ms) in keys.iter().zip(&reply.values).zip(ttls_ms) {
        let mut entry = found_json(key, value.as_ref(), args)?;
        if let Some(ttl_ms) = ttl_ms {
            entry["remaining_ms"] = json!(ttl_ms);
        }
        entries.push(entry);
    }
    Ok(json!({"revision": text::revision(reply.revision), "entries": entries}))
}

fn found_json(key: &Key, value: Option<&KeyValue>, args: &GetArgs) -> Result<Json, CliError> {
    let Some(entry) = value else {
        let mut json = text::key_json(key);
        json["found"] = json!(false);
        return Ok(json);
    };
    let mut json = text::entry_json(entry);
    json["found"] = json!(true);
    if args.hex {
        json["value_hex"] = json!(text::hex(entry.value.as_bytes()));
    }
    if args.number {
        json["number"] = json!(number_of(entry)?);
    }
    Ok(json)
}
