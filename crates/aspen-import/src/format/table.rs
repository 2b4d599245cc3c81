//! Tables of keys and values, as spreadsheets read and write them (RFC 4180).
//!
//! This module writes them and encodes values that have several cells. Which cells form the key and
//! the value is decided in `import::columns`.

use super::RecordError;

/// What begins a formula in a spreadsheet, or is dropped before one.
const FORMULA_STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// The way in which a table is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableOptions {
    /// What stands between two cells.
    pub separator: u8,
    /// Begin a file with a byte order mark.
    pub is_for_spreadsheets: bool,
    /// Put no apostrophe before what a spreadsheet would run as a formula.
    pub is_exact: bool,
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

/// Appends a row with its line end. On an error, nothing is appended.
pub fn write_row(
    cells: impl IntoIterator<Item: AsRef<[u8]>>,
    options: TableOptions,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let start = out.len();
    for (index, cell) in cells.into_iter().enumerate() {
        let cell = as_text(cell.as_ref()).inspect_err(|_| out.truncate(start))?;
        out.extend((index > 0).then_some(options.separator));
        let is_quoted = cell.contains(char::from(options.separator)) || needs_quotes(cell);
        if !options.is_exact && is_formula(cell) {
            write_cell(&format!("'{cell}"), is_quoted, out);
        } else {
            write_cell(cell, is_quoted, out);
        }
    }
    // Readers skip blank lines.
    if out.len() == start {
        write_cell("", true, out);
    }
    out.push(b'\n');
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

/// Removes the apostrophe that [`write_row`] adds.
pub(crate) fn unescape_formula(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|rest| is_formula(rest)).unwrap_or(cell)
}

/// Whether a spreadsheet would compute a cell, or take it for a number that it is not (`+49 30`).
/// Apostrophes before it do not count, so that escaping can be undone.
fn is_formula(cell: &str) -> bool {
    let cell = cell.trim_start_matches('\'');
    let is_number = cell.starts_with('-') && cell.parse().is_ok_and(f64::is_finite);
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
