//! Decides how a file is read: its separator and quotes, its first row, and its column names.

mod names;
mod options;
mod preamble;

use std::path::Path;

use aspen_core::InvalidRequest;
use aspen_layers::document::tabular::TABLE_COLUMNS_MAX;

use crate::import::IMPORT_RECORD_BYTES_MAX;
use crate::reader::{
    Content, FoundRecord, Input, Layout, LineEnds, RecordReader, Row, TableStyle, TextError,
    is_spaced, likely_separator, unreadable,
};
use crate::{FileFormat, Format, ImportError};

pub(crate) use names::{is_value, unique_names};
pub use options::ReadOptions;

/// The number of rows that show how a table is written.
const SAMPLED_ROWS: usize = 1_000;

/// The advice for a row that is wider than the header.
pub(crate) const WIDE_ROW: &str = "pass --extra-columns if the header omits the last columns, \
    --row-names if it omits the first, or --skip-lines N for lines above the header; a cell that \
    contains the separator must be quoted";

/// An input, and what its import already knows about it.
pub(crate) struct DialectRequest<'a> {
    pub(crate) file: &'a Path,
    pub(crate) format: Format,
    pub(crate) options: &'a ReadOptions,
    pub(crate) separator: Option<u8>,
    pub(crate) is_trimmed: bool,
    /// Whether the columns have names, from a header or from the options.
    pub(crate) is_named: bool,
    /// Whether every cell is stored as a field, even under an empty name or in a single column.
    pub(crate) is_for_documents: bool,
    /// Whether the import skips bad rows or other columns, so a narrow first row may be meant.
    pub(crate) is_lenient: bool,
}

/// The way in which an input is written.
pub(crate) struct Dialect {
    pub(crate) layout: Layout,
    /// Whether the first record is a header.
    pub(crate) has_header: bool,
    /// The column names, or why the header is unreadable. They can be empty or repeated.
    pub(crate) names: Option<Result<Row, String>>,
    pub(crate) warnings: Vec<String>,
}

impl Dialect {
    /// Returns the first rows of data.
    pub(crate) fn rows(&self, input: &Input) -> impl Iterator<Item = Row> {
        input.rows(self.layout).skip(usize::from(self.has_header))
    }

    /// Returns whether the first row, which is read as data, seems to name the columns.
    pub(crate) fn has_unexpected_header(&self, input: &Input) -> bool {
        let rows: Vec<Row> = input.rows(self.layout).take(SAMPLED_ROWS).collect();
        rows.split_first().is_some_and(|(first, below)| names::is_plain_header(first, below))
    }

    /// Returns whether the header seems to be a record like those below it.
    pub(crate) fn has_record_as_header(&self, input: &Input) -> bool {
        let rows: Vec<Row> = input.rows(self.layout).take(SAMPLED_ROWS).collect();
        rows.split_first().is_some_and(|(first, below)| names::is_record(first, below))
    }

    /// Returns advice unless the first row clearly is a header.
    pub(crate) fn header_doubt(&self, input: &Input) -> Option<String> {
        let Layout::Table(_, style) = self.layout else { return None };
        let rows: Vec<Row> = input.rows(self.layout).take(SAMPLED_ROWS).collect();
        let (first, below) = rows.split_first().filter(|_| self.has_header)?;
        if names::is_header(first, below) {
            return None;
        }
        let name = first.filled().find(|name| is_value(name)).or_else(|| first.filled().next())?;
        let name = crate::text::excerpt(name.as_bytes(), 40);
        let skip = match style.skipped_lines {
            _ if name.starts_with("# ") => ", and if it is a comment, --comment '#'".to_owned(),
            0 => String::new(),
            lines => format!(" --skip-lines {lines}"),
        };
        Some(format!(
            "the first row is read as column names, such as {name:?}; if it is data, pass \
             --no-header{skip}"
        ))
    }
}

impl DialectRequest<'_> {
    /// Detects the dialect. The returned input may have a larger sample.
    pub(crate) fn detect(&self, mut input: Input) -> Result<(Input, Dialect), ImportError> {
        self.options.validate(self.format, self.is_named).map_err(ImportError::Invalid)?;
        let is_table = self.format.is_table();
        if is_table && input.file_bytes.is_none() && self.needs_full_sample(&input) {
            input = input.with_full_sample()?;
        }
        let mut warnings = Vec::new();
        let layout = self.layout(&input.lossy_sample(), &mut warnings);
        let layout = layout.map_err(|problem| {
            ImportError::Invalid(format!("{}: {problem}", self.file.display()))
        })?;
        let names = if is_table && self.is_named { self.names(&input, layout)? } else { None };
        Ok((input, Dialect { layout, has_header: self.has_header(), names, warnings }))
    }

    fn has_header(&self) -> bool {
        self.is_named && self.format != Format::Jsonl && !self.options.denies_header()
    }

    /// Returns whether the rows decide the number of columns.
    fn is_open_ended(&self) -> bool {
        self.options.extra_columns || (self.options.no_header && self.options.columns.is_empty())
    }

    fn skips_lines(&self) -> bool {
        self.options.skip_lines.is_some_and(|lines| lines > 0) || self.options.comment.is_some()
    }

    fn style(&self) -> TableStyle {
        TableStyle {
            is_trimmed: self.is_trimmed,
            has_quotes: !self.options.no_quotes,
            is_exact: self.options.exact,
            has_header: self.has_header(),
            comment: self.options.comment,
            skipped_lines: self.options.skip_lines.unwrap_or(0),
            ..TableStyle::CSV
        }
    }

    fn with_separator(&self, input: &Input, style: TableStyle) -> TableStyle {
        let known = self.separator.or((self.format == Format::Tsv).then_some(b'\t'));
        TableStyle { separator: known.unwrap_or_else(|| likely_separator(input, style)), ..style }
    }

    /// A pipe is not kept waiting if it has already delivered the first row of its table.
    fn needs_full_sample(&self, input: &Input) -> bool {
        let lacks_table = || {
            let layout = table(input, self.with_separator(input, self.style()));
            input.rows(layout).all(|row| row.len() < 2)
        };
        self.is_for_documents
            || (self.is_named && self.is_open_ended())
            || ((self.has_header() || self.skips_lines()) && lacks_table())
    }

    fn layout(&self, input: &Input, warnings: &mut Vec<String>) -> Result<Layout, String> {
        let mut style = self.style();
        if self.format.is_table() && self.has_header() && self.options.skip_lines.is_none() {
            style.skipped_lines = preamble::lines_to_skip(self, input, warnings)?;
        }
        let layout = self.format.layout(input, self.separator, style)?;
        let Layout::Table(ends, mut style) = layout else { return Ok(layout) };
        if self.skips_lines() && !input.is_whole && input.sample(layout).next().is_none() {
            return Err("the table must begin in the first 256 KiB".to_owned());
        }
        let has_spaced_names = |header: Row| {
            !self.is_trimmed
                && header.len() > 1
                && header.cells().skip(1).all(|name| name.starts_with(' '))
        };
        let warning = if !style.is_trimmed && is_spaced(input, layout) {
            style.is_trimmed = self.has_header();
            if style.is_trimmed {
                "every separator is followed by a space, so spaces around cells are removed"
            } else {
                "every value begins with a space, which is kept unless you pass --trim"
            }
        } else if self.is_named && !self.is_lenient && is_unquoted(input, style) {
            style.has_quotes = false;
            "the file does not quote its cells, so quotes are kept as with --no-quotes"
        } else if self.has_header() && input.rows(layout).next().is_some_and(has_spaced_names) {
            "the names begin with spaces; cells keep theirs unless you pass --trim"
        } else {
            return Ok(layout);
        };
        warnings.push(warning.to_owned());
        Ok(Layout::Table(ends, style))
    }

    fn names(
        &self,
        input: &Input,
        layout: Layout,
    ) -> Result<Option<Result<Row, String>>, ImportError> {
        let mut names = match input.sample(layout).next() {
            _ if !self.has_header() => self.options.columns.clone(),
            Some(FoundRecord { content: Ok(Content::Row(header)), .. }) => {
                header.cells().map(str::to_owned).collect()
            }
            Some(FoundRecord { line, content: Err(error) }) => {
                return Ok(Some(Err(format!("line {line}: {error}"))));
            }
            _ => return Ok(None),
        };
        if self.options.row_names {
            names.insert(0, names::positional_name(0));
        }
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        if self.is_open_ended() || (self.is_for_documents && named < names.len()) {
            // A row that is longer than the header may have an unquoted separator.
            let cells_max = if self.is_open_ended() { usize::MAX } else { names.len() };
            let width = self.widest(input, layout, cells_max)?;
            InvalidRequest::check_limit("TABLE_COLUMNS_MAX", TABLE_COLUMNS_MAX, width)?;
            names.truncate(named);
            names.extend((named..width).map(names::positional_name));
        }
        Ok(Some(Ok(names.into_iter().collect())))
    }

    /// Counts the columns that rows of up to `cells_max` cells fill, in a file or a pipe's sample.
    fn widest(
        &self,
        input: &Input,
        layout: Layout,
        cells_max: usize,
    ) -> Result<usize, ImportError> {
        let width = |record: FoundRecord| match record.content {
            Ok(Content::Row(row)) if row.len() <= cells_max => row.filled_width(),
            _ => 0,
        };
        if input.is_whole || input.file_bytes.is_none() {
            return Ok(input.sample(layout).map(width).max().unwrap_or(0));
        }
        let source = FileFormat::Records(self.format).open(self.file, self.options)?.1.source;
        let mut reader = RecordReader::new(source, layout, IMPORT_RECORD_BYTES_MAX, (0, 0));
        let mut widest = 0;
        while let Some(record) = reader.next().map_err(unreadable)? {
            widest = width(record).max(widest);
        }
        Ok(widest)
    }
}

fn table(input: &Input, style: TableStyle) -> Layout {
    Layout::Table(LineEnds::of(&input.start), style)
}

/// Returns whether tab-separated text is invalid with quotes, and a regular table without them.
fn is_unquoted(input: &Input, style: TableStyle) -> bool {
    let is_misquoted =
        |record: FoundRecord| matches!(record.content, Err(TextError::AfterQuote { .. }));
    if style.separator != b'\t' || !input.sample(table(input, style)).any(is_misquoted) {
        return false;
    }
    let is_enclosed = |cell: &str| cell.starts_with('"') && cell.ends_with('"');
    let mut cells = None;
    input
        .rows(table(input, TableStyle { has_quotes: false, ..style }))
        .all(|row| *cells.get_or_insert(row.len()) == row.len() && !row.filled().any(is_enclosed))
}
