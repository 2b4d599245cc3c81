//! The parsers of records, for fuzzers and tests.

use std::io::Cursor;
use std::sync::Arc;

use aspen_core::MemoryStore;

use crate::ImportError;
use crate::format::Format;
use crate::import::{self, Columns, Event, ImportOptions, Position, RowConverter};
use crate::reader::{Content, Input, RecordReader, TableStyle};

/// The formats of records, by name.
pub const FORMATS: [&str; 5] = ["tsv", "csv", "jsonl", "tsv-raw", "csv-raw"];

/// The separator where none is found.
const COMMA: Option<u8> = Some(b',');

fn format(name: &str) -> Format {
    serde_json::from_value(name.into()).unwrap_or(Format::Jsonl)
}

fn input(bytes: &[u8]) -> Input {
    let source = Box::new(Cursor::new(bytes.to_vec()));
    let file_bytes = Some(bytes.len() as u64);
    Input { source, start: Vec::new(), is_whole: false, file_bytes }
}

/// Parses the first record of a text: key and value.
///
/// # Errors
/// Says what is wrong with it.
pub fn parse_record(name: &str, text: &[u8]) -> Result<(Vec<u8>, Vec<u8>), String> {
    let format = format(name);
    let separator = format.separator();
    let layout = format.layout(&input(text), separator, TableStyle::CSV)?;
    let mut reader = RecordReader::new(text, layout, text.len(), (0, 0));
    let record = reader.next().map_err(|error| error.to_string())?;
    let content = record.ok_or("there is no record")?.content;
    let content = content.map_err(|error| error.to_string())?;
    let record = match content {
        Content::Text(text) => format.parse(&text).map_err(|error| error.to_string())?,
        Content::Row(row) => RowConverter::new(Columns::default()).record(&row, 1, false)?,
    };
    Ok((record.key, record.value))
}

/// Imports a file into memory, without its bad lines; returns how many records it held.
///
/// # Errors
/// Says what ended the import.
pub async fn import(name: &str, file: &[u8]) -> Result<u64, String> {
    let format = format(name);
    let input = match format.is_raw() {
        true => Ok(input(file)),
        false => input(file).decoded(None),
    };
    let input = input.map_err(|error: ImportError| error.to_string())?;
    let layout = format.layout(&input, None, TableStyle::CSV);
    let options = ImportOptions {
        format,
        layout: layout.or_else(|_| format.layout(&input, COMMA, TableStyle::CSV))?,
        has_header: false,
        columns: Columns::default(),
        prefix: Vec::new(),
        batch_records_max: 100,
        documents: None,
        in_flight_max: 2,
        skip_bad_max: u64::MAX,
        keep_last: true,
        done: Position::default(),
    };
    let mut lines = 0;
    let mut observe = |event: Event<'_>| {
        lines += u64::from(matches!(event, Event::Skipped(_)));
        Ok(())
    };
    let store = Arc::new(MemoryStore::new());
    match import::import(store, input.source, options, &mut observe).await {
        Ok(done) if done.skipped == lines => Ok(done.records),
        Ok(done) => Err(format!("{lines} lines were reported of {} left out", done.skipped)),
        Err(error) => Err(error.to_string()),
    }
}
