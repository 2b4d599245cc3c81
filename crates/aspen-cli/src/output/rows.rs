//! Prints rows as a table, CSV or JSON Lines.

use aspen_import::{TableOptions, write_row};
use clap::ValueEnum;
use comfy_table::{ContentArrangement, LineStyle, Table, presets};
use serde_json::{Map, Value as Json};

use super::{Cell, Output};
use crate::exit::CliError;
use crate::text;

/// The characters of a value that a terminal shows. Elsewhere, cells are padded to at most this.
const CELL_CHARS_MAX: usize = 120;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum RowFormat {
    /// Aligned columns. Long values are shortened on a terminal.
    #[default]
    Table,
    /// CSV with a header row, in which text cannot run as a formula.
    Csv,
    /// The same without an apostrophe before formulas.
    CsvExact,
    /// CSV with a byte order mark, which Excel needs to read UTF-8.
    Spreadsheet,
    /// One JSON object per row.
    Jsonl,
}

impl Output {
    /// Returns whether `--format` asks for rows and nothing else.
    pub(crate) fn has_row_format(&self) -> bool {
        self.format != RowFormat::Table
    }

    /// Prints rows of text.
    pub(crate) fn table(
        &mut self,
        header: &[&str],
        rows: impl IntoIterator<Item = Vec<String>>,
    ) -> Result<(), CliError> {
        self.rows(header, rows.into_iter().map(|row| row.into_iter().map(Cell::Label).collect()))
    }

    /// Prints a single column, which by default has no header.
    pub(crate) fn column(
        &mut self,
        name: &str,
        cells: impl IntoIterator<Item = Cell>,
    ) -> Result<(), CliError> {
        if self.has_row_format() {
            return self.rows(&[name], cells.into_iter().map(|cell| vec![cell]));
        }
        cells.into_iter().try_for_each(|cell| self.raw_line(&cell.into_bytes()))
    }

    /// Prints rows, or the next page of them. With `--json`, they are JSON Lines.
    pub(crate) fn rows(
        &mut self,
        header: &[&str],
        rows: impl IntoIterator<Item = Vec<Cell>>,
    ) -> Result<(), CliError> {
        let rows = rows.into_iter().collect();
        match self.format {
            RowFormat::Table if !self.json => self.aligned(header, rows),
            RowFormat::Csv | RowFormat::CsvExact | RowFormat::Spreadsheet => self.csv(header, rows),
            RowFormat::Table | RowFormat::Jsonl => self.json_lines(header, rows),
        }
    }

    fn json_lines(&mut self, header: &[&str], rows: Vec<Vec<Cell>>) -> Result<(), CliError> {
        let names = text::distinct_names(header);
        rows.into_iter().try_for_each(|row| {
            let mut object = Map::new();
            names.iter().zip(row).for_each(|(name, cell)| cell.insert_into(&mut object, name));
            self.raw_line(self.json_text(&Json::Object(object)).as_bytes())
        })
    }

    fn csv(&mut self, header: &[&str], mut rows: Vec<Vec<Cell>>) -> Result<(), CliError> {
        let is_for_spreadsheets = self.format == RowFormat::Spreadsheet;
        let is_exact = self.format == RowFormat::CsvExact;
        let options = TableOptions { separator: b',', is_for_spreadsheets, is_exact };
        let mut page = Vec::new();
        if self.header != header {
            if !self.header.is_empty() {
                page.push(b'\n');
            } else if is_for_spreadsheets {
                page.extend("\u{feff}".as_bytes());
            }
            self.header = header.iter().map(|name| (*name).to_owned()).collect();
            rows.insert(0, self.header.iter().cloned().map(Cell::Label).collect());
        }
        for mut row in rows {
            row.resize(header.len(), Cell::Json(Json::Null));
            write_row(row.into_iter().map(Cell::into_bytes), options, &mut page)
                .map_err(|error| CliError::Invalid(error.to_string()))?;
        }
        self.raw(&page)
    }

    fn aligned(&mut self, header: &[&str], rows: Vec<Vec<Cell>>) -> Result<(), CliError> {
        let header: Vec<_> = header.iter().map(|name| text::escape(name.as_bytes())).collect();
        let shown = |row: Vec<Cell>| row.into_iter().map(|cell| self.shown(cell)).collect();
        let mut rows: Vec<Vec<String>> = rows.into_iter().map(shown).collect();
        if self.is_terminal {
            let mut table = Table::new();
            table.load_style(presets::NOTHING.header_separator(LineStyle::none().fill('─')));
            table.set_content_arrangement(ContentArrangement::Dynamic);
            return self.line(table.set_header(header).add_rows(rows).trim_fmt());
        }
        // The table library wraps very long cells, and pads every row to the longest.
        rows.insert(0, header);
        let width = |column: usize| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().take(CELL_CHARS_MAX).count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..rows[0].len()).map(width).collect();
        rows.into_iter().try_for_each(|mut row| {
            let last = row.pop().unwrap_or_default();
            let padded = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  "));
            self.line(padded.chain([last]).collect::<String>())
        })
    }

    fn shown(&self, cell: Cell) -> String {
        match cell {
            Cell::Label(text) if self.is_terminal => text,
            Cell::Label(text) => text.replace('\n', " "),
            Cell::Name(name) => text::escape(&name),
            value => self.shortened(text::value(&value.into_bytes()), CELL_CHARS_MAX),
        }
    }
}
