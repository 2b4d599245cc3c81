//! The command `aspen kv scan`.

use aspen_core::{
    KeyRange, KeyValue, KeyValueStore, Projection, SCAN_RESULTS_DEFAULT, ScanOrder, ScanPage,
    ScanRequest,
};
use serde_json::{Value as Json, json};

use super::read::{ENTRY_COLUMNS, entry_row};
use crate::args::kv::{GetArgs, ScanArgs};
use crate::exit::CliError;
use crate::output::{Cell, Output};
use crate::text;

pub(crate) async fn scan(
    store: &dyn KeyValueStore,
    args: ScanArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let request = first_request(&args)?;
    if args.count {
        return count(store, request, output).await;
    }
    let limit = output.limit(args.limit, args.all, SCAN_RESULTS_DEFAULT.into());
    if scan_pages(store, request, limit.unwrap_or(u64::MAX), &args, output).await? {
        output.remark("there are more keys; use --all or a larger --limit");
    }
    Ok(())
}

/// Runs `kv get --prefix`.
pub(crate) async fn get_prefixes(
    store: &dyn KeyValueStore,
    GetArgs { keys, key, consistency, hex, .. }: GetArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    for begins in keys.into_iter().map(Some) {
        scan(
            store,
            ScanArgs { begins, key, consistency, hex, all: true, ..ScanArgs::default() },
            output,
        )
        .await?;
    }
    Ok(())
}

fn first_request(args: &ScanArgs) -> Result<ScanRequest, CliError> {
    let range = match &args.begins {
        Some(prefix) => KeyRange::prefix(args.key.bytes(prefix)?),
        None => args.range.range(args.key)?,
    };
    let mut request = ScanRequest::new(range);
    request.consistency = args.consistency.consistency();
    if args.reverse {
        request.order = ScanOrder::Reverse;
    }
    if args.keys_only {
        request.projection = Projection::KeysOnly;
    }
    if args.count {
        request.projection = Projection::CountOnly;
    }
    request.validate()?;
    Ok(request)
}

async fn count(
    store: &dyn KeyValueStore,
    request: ScanRequest,
    output: &mut Output,
) -> Result<(), CliError> {
    let page = store.scan(request).await?;
    match output.is_json() {
        true => {
            output.json(&json!({"revision": text::revision(page.revision), "count": page.count}))
        }
        false => output.column("count", [Cell::json(page.count)]),
    }
}

/// Prints up to `limit` entries of one revision, and returns whether there are more.
async fn scan_pages(
    store: &dyn KeyValueStore,
    mut request: ScanRequest,
    limit: u64,
    args: &ScanArgs,
    output: &mut Output,
) -> Result<bool, CliError> {
    // One JSON object holds all entries. It is written in parts, so that memory stays bounded.
    let (is_one_object, mut count) = (output.is_json() && !args.all, 0);
    loop {
        request.limit = SCAN_RESULTS_DEFAULT.min((limit - count).try_into().unwrap_or(u32::MAX));
        let page = next_page(store, &request, limit - count).await?;
        let mut entries = page.entries.iter().map(|entry| entry_json(entry, args));
        if is_one_object {
            if request.cursor.is_none() {
                let revision = json!(text::revision(page.revision));
                output.raw(format!(r#"{{"revision":{revision},"entries":["#).as_bytes())?;
            }
            for (at, entry) in (count..).zip(entries) {
                let entry = output.json_text(&entry);
                output.raw(format!("{}{entry}", if at > 0 { "," } else { "" }).as_bytes())?;
            }
        } else if output.is_json() {
            entries.try_for_each(|entry| output.json(&entry))?;
        } else {
            print_entries(&page.entries, args, output)?;
        }
        count += page.entries.len() as u64;
        request.cursor = page.cursor;
        let more = request.cursor.is_some();
        if !more || count >= limit {
            if is_one_object {
                output.raw_line(format!(r#"],"count":{count},"more":{more}}}"#).as_bytes())?;
            }
            return Ok(more);
        }
    }
}

/// Reads a page of a scan that needs `left` more entries. A scan that ends with its first page
/// needs no snapshot of the rest of its range.
pub(crate) async fn next_page(
    store: &dyn KeyValueStore,
    request: &ScanRequest,
    left: u64,
) -> Result<ScanPage, CliError> {
    if request.cursor.is_none() && left <= u64::from(request.limit) {
        let page = store.scan_first(request.clone()).await?;
        if page.cursor.is_none() || page.count >= left {
            return Ok(page);
        }
    }
    Ok(store.scan(request.clone()).await?)
}

fn print_entries(
    entries: &[KeyValue],
    args: &ScanArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let key = |entry: &KeyValue| {
        let key = entry.key.as_bytes();
        Cell::Name(if args.hex { text::hex(key).into() } else { key.into() })
    };
    if args.keys_only {
        return output.column("key", entries.iter().map(key));
    }
    let rows = entries.iter().map(|entry| {
        let mut row = entry_row(entry, args.hex);
        row[0] = key(entry);
        row
    });
    output.rows(ENTRY_COLUMNS, rows)
}

fn entry_json(entry: &KeyValue, args: &ScanArgs) -> Json {
    let mut json = text::entry_json(entry);
    if args.hex {
        json["key_hex"] = json!(text::hex(entry.key.as_bytes()));
        json["value_hex"] = json!(text::hex(entry.value.as_bytes()));
    }
    if let (true, Json::Object(fields)) = (args.keys_only, &mut json) {
        fields.remove("value");
        fields.remove("value_hex");
    }
    json
}
