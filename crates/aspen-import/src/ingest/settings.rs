//! The settings of an ingestion.

use std::path::PathBuf;

use aspen_layers::time_series::BATCH_POINTS_MAX;

use crate::error::{check_count, check_decimal_mark};
use crate::{DateOrder, FileFormat, ImportError, ReadOptions, TimeUnit};

/// The settings of [`crate::ingest_file`]. Columns are given by name, or by number from 1.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IngestSettings {
    /// The input, which may be compressed with gzip. `-` is standard input.
    pub file: PathBuf,
    /// Its format.
    pub format: FileFormat,
    /// Its encoding, and the form of a table.
    pub reading: ReadOptions,
    /// Values of a table that are missing. `COLUMN=TEXT` applies to one column of values or tags.
    pub nulls: Vec<String>,
    /// The separator between cells. It is detected by default.
    pub separator: Option<u8>,
    /// The decimal mark, `.` or `,`. It is detected by default.
    pub decimal_mark: Option<char>,
    /// The number of invalid lines that may be skipped.
    pub skip_bad: u64,
    /// Whether to keep the last of the points with one series and time, instead of failing.
    pub keep_last: bool,
    /// The metric of points that name none, or the prefix for several value columns.
    pub metric: Option<String>,
    /// The column of times. It is detected by default.
    pub time_column: Option<String>,
    /// The columns of values. The default is `value`, or else all numeric columns.
    pub value_column: Vec<String>,
    /// The columns of tags. The default is the remaining columns of text.
    pub tag_column: Vec<String>,
    /// Whether no column is a tag by default.
    pub no_tags: bool,
    /// The unit of numeric times. It is detected by default.
    pub unit: Option<TimeUnit>,
    /// The time zone of times without an offset, such as `Europe/Berlin`. The default is UTC.
    pub zone: Option<String>,
    /// The order of day, month and year. It is detected by default.
    pub date_order: Option<DateOrder>,
    /// Points per batch.
    pub batch: u32,
}

impl IngestSettings {
    /// The default of `batch`.
    pub const BATCH_DEFAULT: u32 = 20_000;

    /// Returns the default settings for a file.
    pub fn new(file: impl Into<PathBuf>) -> Self {
        Self {
            file: file.into(),
            format: FileFormat::Auto,
            reading: ReadOptions::default(),
            nulls: Vec::new(),
            separator: None,
            decimal_mark: None,
            skip_bad: 0,
            keep_last: false,
            metric: None,
            time_column: None,
            value_column: Vec::new(),
            tag_column: Vec::new(),
            no_tags: false,
            unit: None,
            zone: None,
            date_order: None,
            batch: Self::BATCH_DEFAULT,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ImportError> {
        check_count("batch", self.batch, BATCH_POINTS_MAX as u32)?;
        check_decimal_mark(self.decimal_mark)
    }
}
