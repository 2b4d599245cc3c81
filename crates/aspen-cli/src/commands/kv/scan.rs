//! The command `aspen kv scan`.

use aspen_core::{
    KeyRange, KeyValue, KeyValueStore, Projection, SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX,
    ScanOrder, ScanPage, ScanRequest,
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
    if args.all {
        return scan_all(store, request, &args, output).await;
    }
    let page = store.scan_first(request).await?;
    match output.is_json() {
        true => output.json(&page_json(&page, &args))?,
        false => print_entries(&page.entries, &args, output)?,
    }
    if page.cursor.is_some() && !output.is_json() {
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
    request.limit = match args.limit {
        None => SCAN_RESULTS_DEFAULT,
        Some(limit) if args.all => page_limit(limit),
        Some(limit) => u32::try_from(limit).unwrap_or(u32::MAX),
    };
    request.validate()?;
    Ok(request)
}

/// As many results as are left, at most a page.
fn page_limit(left: u64) -> u32 {
    u32::try_from(left).unwrap_or(u32::MAX).min(SCAN_RESULTS_MAX)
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

/// Reads all pages at the first one's revision; as JSON, one entry a line.
async fn scan_all(
    store: &dyn KeyValueStore,
    mut request: ScanRequest,
    args: &ScanArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut left = args.limit.unwrap_or(u64::MAX);
    loop {
        request.limit = page_limit(left).min(request.limit.max(SCAN_RESULTS_DEFAULT));
        let page = next_page(store, &request, left).await?;
        match output.is_json() {
            true => {
                page.entries.iter().try_for_each(|entry| output.json(&entry_json(entry, args)))?
            }
            false => print_entries(&page.entries, args, output)?,
        }
        left = left.saturating_sub(page.entries.len() as u64);
        match page.cursor {
            Some(cursor) if left > 0 => request.cursor = Some(cursor),
            Some(_) => {
                output.remark("there are more keys; use a larger --limit");
                return Ok(());
            }
            None => return Ok(()),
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

fn page_json(page: &ScanPage, args: &ScanArgs) -> Json {
    let entries: Vec<Json> = page.entries.iter().map(|entry| entry_json(entry, args)).collect();
    json!({
        "revision": text::revision(page.revision),
        "count": page.count,
        "more": page.cursor.is_some(),
        "entries": entries,
    })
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
