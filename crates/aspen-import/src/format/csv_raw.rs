//! CSV as Aspen 0.1.0 wrote it: the first column is the key; the rest of the record, as it stands,
//! is the value.
//!
//! The value keeps its quotes: `a,1,"x, y"` has the value `1,"x, y"`.

use super::{Record, RecordError};
use crate::reader::RawQuotes;

pub(super) fn parse(record: &[u8]) -> Result<Record, RecordError> {
    if RawQuotes::default().after(record).is_open() {
        return Err(RecordError::RawQuote);
    }
    let record = record.strip_suffix(b"\r").unwrap_or(record);
    let end = key_end(record);
    match record.get(end) {
        Some(b',') => {
            Ok(Record { key: unquote(&record[..end]), value: record[end + 1..].to_vec() })
        }
        Some(found) => Err(RecordError::AfterRawKey { found: char::from(*found) }),
        None => Err(RecordError::MissingColumn { separator: "comma" }),
    }
}

/// Where the first column ends.
fn key_end(record: &[u8]) -> usize {
    if record.first() != Some(&b'"') {
        return record.iter().position(|byte| *byte == b',').unwrap_or(record.len());
    }
    let mut state = RawQuotes::default();
    for (at, byte) in record.iter().enumerate() {
        let next = state.next(*byte);
        if state == RawQuotes::QuoteInQuoted && next != RawQuotes::Quoted {
            return at;
        }
        state = next;
    }
    record.len()
}

fn unquote(column: &[u8]) -> Vec<u8> {
    let inner = column.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
    let Some(inner) = inner else { return column.to_vec() };
    let mut key = Vec::with_capacity(inner.len());
    let mut bytes = inner.iter();
    while let Some(byte) = bytes.next() {
        key.push(*byte);
        if *byte == b'"' {
            bytes.next();
        }
    }
    key
}

pub(super) fn write(key: &[u8], value: &[u8], out: &mut Vec<u8>) -> Result<(), RecordError> {
    if !is_rest_of_record(value) {
        let what =
            "a value with an unclosed quote or a bare line feed (it must complete a CSV record)";
        return Err(RecordError::CannotHold { format: "csv-raw", what });
    }
    if key.iter().any(|byte| matches!(byte, b',' | b'"' | b'\n' | b'\r')) {
        write_quoted(key, out);
    } else {
        out.extend_from_slice(key);
    }
    out.push(b',');
    out.extend_from_slice(value);
    out.push(b'\n');
    Ok(())
}

/// Whether [`parse`] would read the same value back.
fn is_rest_of_record(value: &[u8]) -> bool {
    let mut state = RawQuotes::default();
    for byte in value {
        if *byte == b'\n' && !state.is_open() {
            return false;
        }
        state = state.next(*byte);
    }
    !state.is_open() && value.last() != Some(&b'\r')
}

fn write_quoted(key: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in key {
        if *byte == b'"' {
            out.push(b'"');
        }
        out.push(*byte);
    }
    out.push(b'"');
}
