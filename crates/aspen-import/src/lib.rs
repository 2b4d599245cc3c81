//! Imports CSV, TSV and JSON files into any Aspen store, in bounded memory.
//!
//! * [`import_file`] writes keys or documents, and [`preview_file`] shows what it would write.
//! * [`ingest_file`] writes time series points, and [`parse_time`] reads a time in the same way.
//!
//! Messages name a setting by its flag in the `aspen` command, such as `--skip-bad` for `skip_bad`.
//! The README has an example. Hidden items are shared with `aspen-cli`, and are not a stable API.
//!
//! Architecture invariant: this crate prints nothing, and accesses a store only through the traits
//! of `aspen-core`.

mod dialect;
mod duplicates;
mod error;
#[doc(hidden)]
pub mod export;
mod file_format;
mod file_import;
mod format;
#[doc(hidden)]
pub mod fuzzing;
mod import;
mod ingest;
mod nulls;
mod observer;
mod reader;
mod text;
mod time;
mod total_row;

pub use dialect::ReadOptions;
pub use error::ImportError;
pub use file_format::FileFormat;
pub use file_import::{ImportPreview, ImportSettings, ImportTotals, import_file, preview_file};
pub use format::Format;
pub use import::{Item, Position};
pub use ingest::{IngestSettings, IngestTotals, ingest_file};
pub use observer::{ImportEvent, ImportObserver, ImportStage};
pub use time::dates::DateOrder;
pub use time::{TimeUnit, parse_time, parse_time_in};
#[doc(hidden)]
pub use {
    file_import::path_segments,
    format::{TableOptions, write_row},
    import::set_all,
    reader::text_from,
    time::{Time, dates::unambiguous as unambiguous_time, text as time_text},
};

/// The README, whose example runs as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
