//! Arguments of `aspen import` and `aspen export`.

mod reading;

use std::ffi::OsString;
use std::path::PathBuf;

use aspen_import::{FileFormat, ImportSettings};
use aspen_layers::FieldKind;
use aspen_layers::document::tabular::ColumnType;
use aspen_text::documents::parse_kind;
use clap::Args;

use super::kv::{KeyArgs, RangeArgs};

pub(crate) use reading::ReadingArgs;

const FORMATS: &str = "\
Formats (by default, the first column is the key):
  csv    a table as saved by spreadsheets (RFC 4180). Fields that contain separators, quotes or line
         breaks are quoted. Import detects whether the separator is a comma, semicolon or tab.
         The value is the second column. With more columns, it is all but the key as a CSV record.
  tsv    the same, separated by tabs. A value of several columns is a CSV record here too.
  jsonl  one {\"key\": …, \"value\": …} per line. A string is stored as is; other JSON is stored as
         its text. \"key_base64\" and \"value_base64\" hold bytes that are not UTF-8. If \"value\"
         is missing, the other fields form the value, as one JSON object. This is the only format
         that can represent every key and value.
  csv-raw, tsv-raw
         the csv and tsv formats of Aspen 0.1.0, in which values are not quoted. The value is the
         rest of the line, verbatim. In tsv-raw, it continues on following lines that start with a
         space and contain no tab.
In jsonl, export writes JSON objects and arrays as JSON, and all other values as strings.
Input is UTF-8 unless it has a byte order mark or you pass --encoding, and may be compressed with
gzip. JSON objects may be indented. Blank lines are skipped. Two values for one key are an error
unless you pass --keep-last.

With --collection, each row or JSON object is a document. A table's first row names the fields.";

pub(crate) const BATCH_DEFAULT: u32 = ImportSettings::BATCH_DEFAULT;
pub(crate) const IN_FLIGHT_DEFAULT: u32 = ImportSettings::IN_FLIGHT_DEFAULT;

/// `import`
#[derive(Clone, Debug, Args)]
#[command(after_help = FORMATS)]
pub(crate) struct ImportArgs {
    /// The input file, or `-` for standard input. A file is fully validated before any record is
    /// written; standard input is written as it arrives.
    pub(crate) file: PathBuf,
    /// The file format.
    #[arg(long, default_value = "auto")]
    pub(crate) format: FileFormat,
    /// Prepend this prefix to every key.
    #[arg(long)]
    pub(crate) prefix: Option<OsString>,
    /// Show the record count and the first records as they would be stored, without writing
    /// anything.
    #[arg(long, conflicts_with = "resume")]
    pub(crate) dry_run: bool,
    /// The field separator for csv: a character, `tab`, or `none` for a single column (default:
    /// detected from the first rows).
    #[arg(long, value_name = "CHARACTER", value_parser = parse_optional_separator)]
    pub(crate) separator: Option<u8>,
    #[command(flatten)]
    pub(crate) reading: ReadingArgs,
    /// Trim spaces around fields (tsv, csv).
    #[arg(long)]
    pub(crate) trim: bool,
    /// Import each row or JSON object as a document into this collection, which is created if
    /// necessary. The output of `export --collection` and `doc find --json` includes the ids.
    #[arg(long, value_name = "COLLECTION")]
    #[arg(conflicts_with_all = ["prefix", "hex_keys", "key_column", "value_column"])]
    pub(crate) collection: Option<String>,
    /// The column or JSON field that holds the document id. By default, it is a table's column
    /// `_id`, or ids are generated in line order. A document with the same id is replaced.
    #[arg(
        long = "id-column",
        visible_alias = "id-field",
        value_name = "NAME",
        requires = "collection"
    )]
    pub(crate) id_field: Option<String>,
    /// Build an index on this field after the import. Can be repeated.
    #[arg(long, value_name = "FIELD", requires = "collection")]
    pub(crate) index: Vec<String>,
    /// Declare the kind of a field, as `aspen doc kinds` does. Can be repeated.
    #[arg(long = "kind", value_name = "FIELD=KIND", value_parser = parse_kind)]
    #[arg(requires = "collection")]
    pub(crate) kinds: Vec<(String, FieldKind)>,
    #[command(flatten)]
    pub(crate) typing: TypingArgs,
    /// Treat the first row as a header (tsv, csv).
    #[arg(long)]
    pub(crate) header: bool,
    /// The column that holds the key: a name from the header, or a number counted from 1 (tsv, csv;
    /// default: the first column).
    #[arg(long, value_name = "COLUMN")]
    pub(crate) key_column: Option<String>,
    /// The column that holds the value, by name or number. Repeat the flag to store several columns
    /// as a CSV record (tsv, csv; default: all but the key).
    #[arg(long, value_name = "COLUMN")]
    pub(crate) value_column: Vec<String>,
    /// Save progress to this file, and resume from it if it exists. When resuming, supply the same
    /// input from the beginning.
    #[arg(long, value_name = "STATEFILE")]
    pub(crate) resume: Option<PathBuf>,
    /// Records per transaction. Larger batches are faster; smaller ones block a node for less time.
    #[arg(long, default_value_t = BATCH_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32)
        .range(1..=i64::from(ImportSettings::BATCH_RECORDS_MAX)))]
    pub(crate) batch: u32,
    /// Maximum number of concurrent transactions. Higher values hide network latency; lower values
    /// leave more capacity for other clients.
    #[arg(long, default_value_t = IN_FLIGHT_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32)
        .range(1..=i64::from(ImportSettings::BATCHES_IN_FLIGHT_MAX)))]
    pub(crate) in_flight: u32,
    /// Report and skip up to this many invalid lines instead of stopping at the first.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) skip_bad: u64,
    /// If records differ but have the same key or id, keep the last one instead of failing.
    #[arg(long)]
    pub(crate) keep_last: bool,
    /// What to do with a row of totals (default: skip it if it has a label and the sums).
    #[arg(long, value_name = "ACTION", value_parser = ["keep", "skip"], requires = "collection")]
    pub(crate) total_row: Option<String>,
    /// Accept the file member/snap/db of a stopped etcd, which has no checksum (etcd-snapshot).
    /// After a crash, it may lack the last writes.
    #[arg(long)]
    pub(crate) skip_hash_check: bool,
    /// The certificate authority of the etcd at an https URL (etcd-snapshot).
    #[arg(long, value_name = "FILE")]
    pub(crate) etcd_cacert: Option<PathBuf>,
    /// The client certificate for that etcd.
    #[arg(long, value_name = "FILE", requires_all = ["etcd_key", "etcd_cacert"])]
    pub(crate) etcd_cert: Option<PathBuf>,
    /// The private key of the client certificate.
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    pub(crate) etcd_key: Option<PathBuf>,
    /// A user with the root role, if the etcd at the URL has authentication enabled.
    #[arg(long, value_name = "NAME", requires = "etcd_password_file")]
    pub(crate) etcd_user: Option<String>,
    /// A file that contains that user's password.
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    pub(crate) etcd_password_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
}

/// The flags that decide the types of a table's columns.
#[derive(Clone, Debug, Args)]
pub(crate) struct TypingArgs {
    /// Set a column's type: text, integer, float, boolean or json. Can be repeated.
    #[arg(long = "type", value_name = "COLUMN=TYPE", requires = "collection")]
    #[arg(value_parser = parse_column_type)]
    pub(crate) types: Vec<(String, ColumnType)>,
    /// Store cells with this text, such as NA, as null. COLUMN=TEXT applies to one column. Can be
    /// repeated.
    #[arg(long = "null", value_name = "TEXT", requires = "collection", allow_hyphen_values = true)]
    pub(crate) nulls: Vec<String>,
    /// Numbers have a decimal comma, such as 21,5 and 1.250,5.
    #[arg(long, requires = "collection")]
    decimal_comma: bool,
    /// Numbers have a decimal point, such as 21.5 and 1,250.5.
    #[arg(long, requires = "collection", conflicts_with = "decimal_comma")]
    decimal_point: bool,
}

impl TypingArgs {
    pub(crate) fn decimal_mark(&self) -> Option<char> {
        self.decimal_comma.then_some(',').or(self.decimal_point.then_some('.'))
    }
}

fn parse_column_type(text: &str) -> Result<(String, ColumnType), String> {
    let (column, kind) = text.rsplit_once('=').ok_or("expected COLUMN=TYPE, such as zip=text")?;
    Ok((column.to_owned(), kind.parse::<ColumnType>().map_err(|error| error.to_string())?))
}

/// `export`
#[derive(Debug, Args)]
#[command(after_help = FORMATS)]
pub(crate) struct ExportArgs {
    /// The output file (standard output by default). An existing file is overwritten; a new file is
    /// readable only by its owner.
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The file format.
    #[arg(long, default_value = "auto")]
    pub(crate) format: FileFormat,
    /// Export this collection's documents with their ids, for `import --collection`. A table has a
    /// header row and one column per top-level field.
    #[arg(long, conflicts_with_all = ["prefix", "from", "to", "with_leased", "hex_keys"])]
    pub(crate) collection: Option<String>,
    /// Omit the column `_id`, which holds the document ids unless a field does (tsv, csv).
    #[arg(long, requires = "collection")]
    pub(crate) no_ids: bool,
    /// Begin with a byte order mark, which tells Excel that the file is UTF-8 (tsv, csv).
    #[arg(long)]
    pub(crate) spreadsheet: bool,
    /// Put no apostrophe before text that a spreadsheet would run as a formula (tsv, csv).
    #[arg(long, conflicts_with = "spreadsheet")]
    pub(crate) exact: bool,
    /// The field separator for csv: a character, or `tab` (default: a comma).
    #[arg(long, value_name = "CHARACTER", value_parser = parse_separator)]
    pub(crate) separator: Option<u8>,
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    /// Strip --prefix from the exported keys.
    #[arg(long, requires = "prefix")]
    pub(crate) strip_prefix: bool,
    /// Write a header row (tsv, csv).
    #[arg(long)]
    pub(crate) header: bool,
    /// Include keys that have a lease or a TTL. Importing them makes them permanent, so a lock that
    /// was held would never be released.
    #[arg(long)]
    pub(crate) with_leased: bool,
    /// Omit keys that have a lease or a TTL. Without either flag, such a key is an error.
    #[arg(long, conflicts_with_all = ["with_leased", "collection"])]
    pub(crate) without_leased: bool,
    /// Export at a past revision.
    #[arg(long, value_name = "REVISION")]
    pub(crate) at: Option<u64>,
    #[command(flatten)]
    pub(crate) key: KeyArgs,
}

fn parse_optional_separator(text: &str) -> Result<u8, String> {
    if text == "none" { Ok(b'\n') } else { parse_separator(text) }
}

/// Parses the character between two cells.
pub(crate) fn parse_separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii_punctuation() && !matches!(byte, b'"' | b'\'') => Ok(*byte),
        [b'\t'] => Ok(b'\t'),
        _ => Err("expected a character like , ; or |, or the word tab".to_owned()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn the_guide_shows_commands_that_exist() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guide/moving-data.md");
        let guide = std::fs::read_to_string(path).unwrap();
        let commands = guide.lines().map(str::trim).filter(|line| line.starts_with("aspen "));
        let parsed = commands.map(|line| Cli::try_parse_from(line.split_whitespace()));
        assert!(parsed.map(Result::unwrap).count() > 10);
    }

    #[test]
    fn separators_are_characters_or_tab() {
        assert_eq!(parse_separator(";"), Ok(b';'));
        assert_eq!(parse_separator("tab"), Ok(b'\t'));
        for wrong in ["", "\"", "a", ";;", "\n", "é"] {
            assert!(parse_separator(wrong).is_err(), "{wrong}");
        }
    }
}
