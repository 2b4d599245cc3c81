//! The settings of an import.

use std::path::PathBuf;

use aspen_core::ClusterId;
use aspen_layers::document::tabular::ColumnType;
use aspen_layers::{FieldKind, Namespace};

use crate::error::{check_count, check_decimal_mark};
use crate::{FileFormat, ImportError, ReadOptions};

/// The settings of [`crate::import_file`]. Columns are given by name, or by number from 1.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImportSettings {
    /// The input, which may be compressed with gzip. `-` is standard input.
    pub file: PathBuf,
    /// Its format.
    pub format: FileFormat,
    /// Its encoding, and the form of a table.
    pub reading: ReadOptions,
    /// The separator between cells, or a line feed for a single column. It is detected by default.
    pub separator: Option<u8>,
    /// The decimal mark, `.` or `,`. It is detected by default.
    pub decimal_mark: Option<char>,
    /// The number of invalid lines that may be skipped.
    pub skip_bad: u64,
    /// Whether to keep the last of different records with one key or id, instead of failing.
    pub keep_last: bool,
    /// Whether to import a row that is labelled as a total. By default, it is skipped if its
    /// numbers are sums, and is an error if that is unclear.
    pub keep_total_row: Option<bool>,
    /// Whether to remove the spaces around cells.
    pub trim: bool,
    /// The path of a collection, which is created if necessary. Without one, keys are imported.
    pub collection: Option<String>,
    /// The collection's namespace. For keys, use `prefix`.
    pub namespace: Namespace,
    /// The column or field of the document ids. By default it is a table's column `_id`, or ids
    /// are generated.
    pub id_field: Option<String>,
    /// The fields to index after the import.
    pub index: Vec<String>,
    /// The kinds to declare, by the paths of their fields.
    pub kinds: Vec<(String, FieldKind)>,
    /// Column types that override detection.
    pub types: Vec<(String, ColumnType)>,
    /// Cells that are null, in addition to the empty one. `COLUMN=TEXT` applies to one column.
    pub nulls: Vec<String>,
    /// The prefix for every key.
    pub prefix: Vec<u8>,
    /// Whether a table of keys has a header. A table of documents has one by default.
    pub header: bool,
    /// The column of keys. The default is the first.
    pub key_column: Option<String>,
    /// The columns that form the value. The default is all but the key.
    pub value_column: Vec<String>,
    /// A state file that records the progress. If it exists, the import resumes from it.
    pub resume: Option<PathBuf>,
    /// The store's cluster, so that a state file of another cluster is refused.
    pub cluster: Option<ClusterId>,
    /// Records per transaction.
    pub batch: u32,
    /// The number of concurrent transactions.
    pub in_flight: u32,
}

impl ImportSettings {
    /// The default of `batch`.
    pub const BATCH_DEFAULT: u32 = 500;
    /// The limit of `batch`.
    pub const BATCH_RECORDS_MAX: u32 = 10_000;
    /// The default of `in_flight`.
    pub const IN_FLIGHT_DEFAULT: u32 = 8;
    /// The limit of `in_flight`.
    pub const BATCHES_IN_FLIGHT_MAX: u32 = 256;

    /// Returns the default settings for a file.
    pub fn new(file: impl Into<PathBuf>) -> Self {
        Self {
            file: file.into(),
            format: FileFormat::Auto,
            reading: ReadOptions::default(),
            separator: None,
            decimal_mark: None,
            skip_bad: 0,
            keep_last: false,
            keep_total_row: None,
            trim: false,
            collection: None,
            namespace: Namespace::default(),
            id_field: None,
            index: Vec::new(),
            kinds: Vec::new(),
            types: Vec::new(),
            nulls: Vec::new(),
            prefix: Vec::new(),
            header: false,
            key_column: None,
            value_column: Vec::new(),
            resume: None,
            cluster: None,
            batch: Self::BATCH_DEFAULT,
            in_flight: Self::IN_FLIGHT_DEFAULT,
        }
    }

    /// Returns the settings of types, as a state file records them.
    pub(super) fn type_flags(&self) -> Vec<String> {
        let types = self.types.iter().map(|(column, kind)| format!("type {column}={kind}"));
        let nulls = self.nulls.iter().map(|null| format!("null {null}"));
        types.chain(nulls).chain(self.decimal_mark.map(String::from)).collect()
    }

    pub(super) fn validate(&self) -> Result<(), ImportError> {
        check_count("batch", self.batch, Self::BATCH_RECORDS_MAX)?;
        check_count("in_flight", self.in_flight, Self::BATCHES_IN_FLIGHT_MAX)?;
        check_decimal_mark(self.decimal_mark)?;
        let is_for_keys =
            !self.prefix.is_empty() || self.key_column.is_some() || !self.value_column.is_empty();
        let is_for_documents = self.id_field.is_some()
            || !self.index.is_empty()
            || !self.kinds.is_empty()
            || !self.type_flags().is_empty()
            || self.namespace != Namespace::default();
        let problem = match self.collection {
            _ if self.header && self.reading.denies_header() => {
                "--header conflicts with --no-header and --columns"
            }
            Some(_) if is_for_keys => "a collection takes no prefix, key_column or value_column",
            None if is_for_documents => {
                "namespace, id_field, index, kinds, types, nulls and decimal_mark require a collection"
            }
            _ => return Ok(()),
        };
        Err(ImportError::Invalid(problem.to_owned()))
    }
}
