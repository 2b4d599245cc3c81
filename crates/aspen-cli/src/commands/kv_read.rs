//! The command `aspen kv get`.

use aspen_core::{Key, KeyValue, KeyValueStore, ReadReply, ReadRequest};
use serde_json::{Value as Json, json};

use crate::args::kv::GetArgs;
use crate::exit::CliError;
use crate::output::Output;
use crate::{number, text};

/// How many characters of a value a table shows.
const VALUE_CHARS_MAX: usize = 80;

/// The columns of a table of entries.
pub(super) const ENTRY_COLUMNS: &[&str] = &["key", "value", "version", "created", "modified"];

pub(super) async fn get(
    store: &dyn KeyValueStore,
    args: GetArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let keys = args.key.keys(&args.keys)?;
    let request = ReadRequest { keys: keys.clone(), consistency: args.consistency.consistency() };
    let reply = store.read(request).await?;
    match (output.is_json(), args.meta) {
        (true, _) => output.json(&reply_json(&keys, &reply, &args)?)?,
        (false, true) => print_table(&keys, &reply, args.hex, output)?,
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

/// Prints a value alone, for pipes. A terminal shows a counter as its number.
fn print_value(entry: &KeyValue, args: &GetArgs, output: &mut Output) -> Result<(), CliError> {
    let value = entry.value.as_bytes();
    match number::counter_text(value).filter(|_| output.is_terminal()) {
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
    hex: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    let rows = keys.iter().zip(&reply.values).map(|(key, value)| match value {
        Some(entry) => entry_row(entry, hex),
        None => vec![text::escape(key.as_bytes()), "(not found)".to_owned()],
    });
    output.table(ENTRY_COLUMNS, rows)?;
    text::revision(reply.revision)
        .into_iter()
        .try_for_each(|revision| output.line(format!("revision {revision}")))
}

/// One entry as a table's row.
pub(super) fn entry_row(entry: &KeyValue, hex: bool) -> Vec<String> {
    let value = entry.value.as_bytes();
    vec![
        text::escape(entry.key.as_bytes()),
        if hex { text::hex(value) } else { text::value_excerpt(value, VALUE_CHARS_MAX) },
        entry.version.to_string(),
        entry.create_revision.to_string(),
        entry.mod_revision.to_string(),
    ]
}

fn reply_json(keys: &[Key], reply: &ReadReply, args: &GetArgs) -> Result<Json, CliError> {
    let found = keys.iter().zip(&reply.values);
    let entries = found.map(|(key, value)| found_json(key, value.as_ref(), args));
    let entries = entries.collect::<Result<Vec<Json>, _>>()?;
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
