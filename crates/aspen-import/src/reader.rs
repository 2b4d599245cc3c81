//! The reader of files and standard input, in front of every command that takes text.
//!
//! People bring files as their systems and spreadsheets save them. What leaves this module is UTF-8
//! without a byte order mark, in records that know their lines.
//!
//! * `input` opens a file or standard input, and `encoding` makes UTF-8 of it.
//! * `json_array` turns the elements of a JSON array into lines, and `json_objects` joins the
//!   lines of an indented object.
//! * `line_reader` knows the line ends of every system, and stops at a limit.
//! * `row` holds the cells of a table's row as spreadsheets write them (RFC 4180); `row_parser`
//!   parses them, and `separator` finds what stands between them.
//! * `record_reader` puts these together; `raw_records` reads what Aspen 0.1.0 exported.
//!
//! What cannot be told for sure is an error that says what was seen.

mod encoding;
mod input;
mod json_array;
mod json_objects;
mod line_reader;
mod raw_records;
mod record_reader;
mod row;
mod row_losses;
mod row_parser;
mod separator;
mod tail;

use aspen_core::runtime;

use crate::ImportError;

pub use input::text_from;
pub(crate) use input::{Input, Source, unreadable};
pub(crate) use line_reader::LineEnds;
pub(crate) use raw_records::{RawQuotes, is_folded};
pub(crate) use record_reader::{Content, FoundRecord, Layout, RecordReader};
pub(crate) use row::{Row, TableStyle};
pub(crate) use row_parser::TextError;
pub(crate) use separator::{find_separator, is_spaced, likely_separator};
pub(crate) use tail::Tail;

/// Runs `read` with a clone of `context`, on a thread that may block.
pub(crate) async fn blocking<C: Clone + Send + 'static, T: Send + 'static>(
    context: &C,
    read: impl FnOnce(&C) -> Result<T, ImportError> + Send + 'static,
) -> Result<T, ImportError> {
    let context = context.clone();
    runtime::spawn_blocking(move || read(&context)).await.map_err(ImportError::io("reader"))?
}
