//! The export of a snapshot to a file: a range of keys, page by page, or a collection.

mod table;

use std::io::Write;

use aspen_core::{KeyRange, KeyValue};
use aspen_layers::document::Collection;
use aspen_layers::query::Query;
use aspen_txn::{RangeQuery, Snapshot};
use futures_util::TryStreamExt;
use serde_json::Value as Json;

use crate::ImportError;
use crate::format::{Format, TableOptions};
use crate::text;

pub use table::TableExport;

/// How many records a page holds at most; the page's limit in bytes bounds memory.
const PAGE_RECORDS_MAX: u32 = 5_000;

/// The options of an export.
#[derive(Clone, Debug)]
pub struct ExportOptions {
    pub format: Format,
    /// For the formats that are tables.
    pub table: TableOptions,
    pub range: KeyRange,
    /// How many bytes to strip from the start of every key.
    pub strip_bytes: usize,
    /// Write a line that names the columns.
    pub header: bool,
    /// Whether to write the keys that expire, which an import would make permanent. Without a
    /// choice, such a key is an error.
    pub with_leased: Option<bool>,
}

/// The totals of an export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    pub records: u64,
    /// Keys that were left out because a lease holds them.
    pub leased: u64,
}

/// Exports the range. `observe` is called after each page with the number of records written.
pub async fn export(
    snapshot: &Snapshot,
    sink: &mut dyn Write,
    options: &ExportOptions,
    observe: &mut dyn FnMut(u64),
) -> Result<Exported, ImportError> {
    let mut chunk = beginning(options);
    let mut query = RangeQuery::new(options.range.clone()).page(PAGE_RECORDS_MAX);
    let mut exported = Exported::default();
    loop {
        let page = snapshot.get_range(query).await?;
        for entry in &page.entries {
            if entry.lease.is_some() && !options.with_leased.ok_or_else(|| expires(entry))? {
                exported.leased += 1;
                continue;
            }
            write_entry(entry, options, &mut chunk)?;
            exported.records += 1;
        }
        sink.write_all(&chunk).map_err(failed())?;
        chunk.clear();
        observe(exported.records);
        let Some(next) = page.next else {
            sink.flush().map_err(failed())?;
            return Ok(exported);
        };
        query = next;
    }
}

fn expires(entry: &KeyValue) -> ImportError {
    ImportError::Invalid(format!(
        "key {} has a TTL or lease, which an export cannot hold; pass --with-leased to write such \
         keys as permanent ones or --without-leased to omit them, or take a backup",
        text::excerpt(entry.key.as_bytes(), 80)
    ))
}

/// What stands before the first record.
fn beginning(options: &ExportOptions) -> Vec<u8> {
    let mut beginning = String::new();
    if options.table.is_for_spreadsheets && options.format.is_table() {
        beginning.push('\u{feff}');
    }
    if options.header && options.format != Format::Jsonl {
        beginning += &format!("key{}value\n", char::from(options.table.separator));
    }
    beginning.into_bytes()
}

/// Exports a collection: a document with its id on each line. `observe` is called with the number
/// of documents written.
pub async fn export_documents(
    snapshot: &Snapshot,
    sink: &mut dyn Write,
    collection: &Collection,
    observe: &mut dyn FnMut(u64),
) -> Result<Exported, ImportError> {
    let mut found = collection.find(snapshot, Query::default()).await?;
    let mut exported = Exported::default();
    while let Some(document) = found.try_next().await? {
        let id = Json::from(document.id().as_str());
        writeln!(sink, "{{\"id\":{id},\"document\":{}}}", document.text()).map_err(failed())?;
        exported.records += 1;
        observe(exported.records);
    }
    sink.flush().map_err(failed())?;
    Ok(exported)
}

fn write_entry(
    entry: &KeyValue,
    options: &ExportOptions,
    chunk: &mut Vec<u8>,
) -> Result<(), ImportError> {
    let key = entry.key.as_bytes();
    let written = key.get(options.strip_bytes..).unwrap_or_default();
    if written.is_empty() {
        let detail = "it would be empty without its prefix; omit --strip-prefix";
        return Err(ImportError::Invalid(format!("key {}: {detail}", text::excerpt(key, 80))));
    }
    options
        .format
        .write(written, entry.value.as_bytes(), options.table, chunk)
        .map_err(|error| ImportError::Invalid(format!("key {}: {error}", text::excerpt(key, 80))))
}

fn failed() -> impl FnOnce(std::io::Error) -> ImportError {
    ImportError::io("cannot write the output")
}
