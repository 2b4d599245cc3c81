//! The text formats of records, one module each.

mod csv_raw;
mod json_fields;
mod jsonl;
mod table;
mod tsv_raw;

use serde::{Deserialize, Serialize};

use crate::reader::{Input, Layout, LineEnds, TableStyle, find_separator};

pub(crate) use json_fields::json_fields;
pub use table::{TableOptions, write_row};
pub(crate) use table::{csv_record, unescape_formula};

/// The format of records as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum Format {
    /// A table with tabs between key and value, as spreadsheets save it.
    Tsv,
    /// A table with commas, semicolons or tabs, as spreadsheets save it.
    Csv,
    /// One JSON object a line.
    Jsonl,
    /// Key, tab, value, without quotes: the tsv of Aspen 0.1.0.
    TsvRaw,
    /// Key, comma, rest of the record with its quotes: the csv of Aspen 0.1.0.
    CsvRaw,
}

/// A record that does not match its format, or that the format cannot hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("missing column: no {separator} after the key (--skip-bad N leaves out such lines)")]
    MissingColumn { separator: &'static str },
    #[error("a quote is not closed")]
    RawQuote,
    #[error("the key's closing quote is followed by {found:?} instead of a comma")]
    AfterRawKey { found: char },
    #[error("bad JSON: {0}")]
    Json(String),
    #[error("field {field:?}: {problem}")]
    Field { field: String, problem: String },
    #[error("{format} cannot hold {what}; use --format jsonl")]
    CannotHold { format: &'static str, what: &'static str },
}

/// A key and its value, not yet checked against the store's limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Format {
    /// Whether it is a table as spreadsheets know it.
    pub fn is_table(self) -> bool {
        matches!(self, Self::Tsv | Self::Csv)
    }

    /// Whether its bytes are read as they are, in any encoding.
    pub(crate) fn is_raw(self) -> bool {
        matches!(self, Self::TsvRaw | Self::CsvRaw)
    }

    /// The layout of an input; its separator is looked for unless it is given.
    ///
    /// # Errors
    /// Says what was seen when that does not tell the separator.
    pub(crate) fn layout(
        self,
        input: &Input,
        separator: Option<u8>,
        style: TableStyle,
    ) -> Result<Layout, String> {
        let ends = LineEnds::of(&input.start);
        let table = |separator| Layout::Table(ends, TableStyle { separator, ..style });
        Ok(match (self, separator) {
            (Self::Jsonl, _) => Layout::Lines(ends),
            (Self::TsvRaw, _) => Layout::RawTsv,
            (Self::CsvRaw, _) => Layout::RawCsv,
            (_, Some(separator)) => table(separator),
            (Self::Tsv, None) => table(b'\t'),
            (Self::Csv, None) => table(find_separator(input, style)?),
        })
    }

    /// Parses a record that is not a table row.
    pub(crate) fn parse(self, text: &[u8]) -> Result<Record, RecordError> {
        match self {
            Self::Jsonl => jsonl::parse(text),
            Self::Tsv | Self::TsvRaw => tsv_raw::parse(text),
            Self::Csv | Self::CsvRaw => csv_raw::parse(text),
        }
    }

    /// Appends a record with its line end. On an error nothing is appended.
    pub(crate) fn write(
        self,
        key: &[u8],
        value: &[u8],
        options: TableOptions,
        out: &mut Vec<u8>,
    ) -> Result<(), RecordError> {
        match self {
            Self::Tsv | Self::Csv => write_row([key, value], options, out),
            Self::Jsonl => jsonl::write(key, value, out),
            Self::TsvRaw => tsv_raw::write(key, value, out),
            Self::CsvRaw => csv_raw::write(key, value, out),
        }
    }

    /// What separates its columns unless something else is asked for.
    pub fn separator(self) -> Option<u8> {
        match self {
            Self::Tsv | Self::TsvRaw => Some(b'\t'),
            Self::Csv | Self::CsvRaw => Some(b','),
            Self::Jsonl => None,
        }
    }
}

#[cfg(test)]
mod tests;
