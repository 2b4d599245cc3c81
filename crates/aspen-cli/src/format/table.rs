//! Tables of keys and values, as spreadsheets read and write them (RFC 4180).
//!
//! This module writes them and encodes values that have several cells. Which cells form the key and
//! the value is decided in `import::columns`.

use super::RecordError;

/// What begins a formula in a spreadsheet, or is dropped before one.
const FORMULA_STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// The way in which a table is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableOptions {
    /// What stands between two cells.
    pub(crate) separator: u8,
    /// Put an apostrophe before what a spreadsheet would run as a formula. An import keeps it.
    pub(crate) is_for_spreadsheets: bool,
}

/// Encodes cells as one CSV record, whatever separated them in their table.
pub(crate) fn csv_record<'a>(cells: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let mut record = Vec::new();
    for cell in cells {
        write_cell(cell, cell.contains([',', '"', '\r', '\n']), &mut record);
        record.push(b',');
    }
    record.pop();
    record
}

pub(super) fn write(
    key: &[u8],
    value: &[u8],
    options: TableOptions,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let (key, value) = (as_text(key)?, as_text(value)?);
    for (cell, end) in [(key, options.separator), (value, b'\n')] {
        let has_separator = cell.contains(char::from(options.separator));
        let is_quoted = has_separator || needs_quotes(cell);
        match options.is_for_spreadsheets && is_formula(cell) {
            true => write_cell(&format!("'{cell}"), is_quoted, out),
            false => write_cell(cell, is_quoted, out),
        }
        out.push(end);
    }
    Ok(())
}

/// A cell is text, and programs that read tables stop at zero bytes.
fn as_text(cell: &[u8]) -> Result<&str, RecordError> {
    match std::str::from_utf8(cell) {
        Ok(text) if !text.contains('\0') => Ok(text),
        _ => {
            let what = "bytes that are not text";
            Err(RecordError::CannotHold { format: "a table", what })
        }
    }
}

/// Whether a spreadsheet would compute a cell, or take it for a number that it is not (`+49 30`).
fn is_formula(cell: &str) -> bool {
    let is_number = cell.strip_prefix('-').is_some_and(|digits| {
        let digits = digits.replacen('.', "", 1);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    });
    cell.starts_with(FORMULA_STARTS) && !is_number
}

/// Whether a cell stands in quotes, whatever the separator: who reads it may have to find that out,
/// or drop spaces, a byte order mark or a hint for spreadsheets.
fn needs_quotes(cell: &str) -> bool {
    cell.contains([',', ';', '\t', '"', '\r', '\n'])
        || cell.starts_with([' ', '\u{feff}'])
        || cell.ends_with(' ')
        || cell.starts_with("sep=")
}

fn write_cell(cell: &str, is_quoted: bool, out: &mut Vec<u8>) {
    match is_quoted {
        true => out.extend_from_slice(format!("\"{}\"", cell.replace('"', "\"\"")).as_bytes()),
        false => out.extend_from_slice(cell.as_bytes()),
    }
}
