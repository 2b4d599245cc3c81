//! Converts the rows of a table to keys and values.

use super::columns::Columns;
use crate::dialect::WIDE_ROW;
use crate::duplicates::{Duplicates, Seen};
use crate::format::{Record, csv_record};
use crate::reader::Row;
use crate::text;

/// The way out for a file whose quotes mean nothing.
pub(super) const RAW: &str = " (files exported by Aspen 0.1.0 need --format csv-raw or tsv-raw)";

/// How many values of a table without a header are compared. Beyond that, any mix of rows that
/// could have the same value is refused.
const COMPARED_VALUES_MAX: usize = 100_000;

/// Converts the rows of one table, in order.
#[derive(Debug)]
pub(crate) struct RowConverter {
    columns: Columns,
    /// The fewest cells that an earlier row had.
    pub(super) cells_min: Option<usize>,
    pub(super) has_short_rows: bool,
    /// The first column of which an empty cell was left out, and the line of that cell.
    left_out: Option<(usize, u64)>,
    /// The most cells that a row has filled, and its line.
    widest: (usize, u64),
    /// Without a header, one cell with a comma can look like the record of several cells. These
    /// hold the values of both kinds, and the last line of each kind.
    values: Duplicates,
    last_lines: [Option<u64>; 2],
    is_values_full: bool,
    /// Whether an error concerns the whole table, so that skipping a row does not help.
    pub(super) is_layout_wrong: bool,
    /// Warnings that were not reported yet.
    pub(super) warnings: Vec<String>,
}

impl RowConverter {
    pub(crate) fn new(columns: Columns) -> Self {
        Self {
            columns,
            cells_min: None,
            has_short_rows: false,
            left_out: None,
            widest: (0, 0),
            values: Duplicates::with_limit(COMPARED_VALUES_MAX),
            last_lines: [None; 2],
            is_values_full: false,
            is_layout_wrong: false,
            warnings: Vec::new(),
        }
    }

    /// Returns the key and value of a row. `is_unterminated` means that it has no line end.
    pub(crate) fn record(
        &mut self,
        row: &Row,
        line: u64,
        is_unterminated: bool,
    ) -> Result<Record, String> {
        self.check_length(row, line, is_unterminated)?;
        // `cat` leaves the first row of each export that it joins.
        row.refuse_header(self.columns.header.iter().map(String::as_str))?;
        let Columns { key, ref values, width, is_named, .. } = self.columns;
        // Spreadsheets pad rows with empty cells, and omit empty cells at the end.
        let end = if is_named { width } else { row.width().max(width.min(row.len())).max(2) };
        let others = (0..end).filter(|at| values.is_empty() && *at != key);
        let cells = values.iter().copied().chain(others).map(|at| row.cell(at));
        let is_record = cells.clone().nth(1).is_some();
        let value = if is_record { csv_record(cells) } else { cells.collect::<String>().into() };
        if !is_named && values.is_empty() {
            self.check_padding(row, end, line)?;
            if value.contains(&b',') {
                self.check_distinct(&value, is_record, line)?;
            }
        }
        Ok(Record { key: row.cell(key).as_bytes().to_vec(), value })
    }

    fn check_length(&mut self, row: &Row, line: u64, is_unterminated: bool) -> Result<(), String> {
        let Columns { width, is_named, ref header, .. } = self.columns;
        let cells = row.len();
        if cells < 2 {
            let cell = text::excerpt(row.cell(0).as_bytes(), 40);
            // The further line of a value that Aspen 0.1.0 wrote.
            let hint = if cell.starts_with(' ') { RAW } else { "" };
            return Err(format!(
                "missing column: the row has only one cell, {cell:?} (--separator sets the \
                 separator; --skip-lines N, --comment or --skip-bad N skips such lines){hint}"
            ));
        }
        if is_named && row.filled_width() > width {
            let problem = if row.width() <= header.len() {
                "to import an unnamed column, pass --extra-columns, or pass its number to \
                 --value-column; a cell that contains the separator must be quoted"
            } else {
                WIDE_ROW
            };
            return Err(format!(
                "{} cells, but {width} named columns: {problem}{RAW}",
                row.width()
            ));
        }
        let usual = self.cells_min.or(is_named.then_some(width)).unwrap_or(0).min(width);
        if is_unterminated && cells < usual {
            return Err(format!(
                "the last row has {cells} of {usual} cells and no line end, so the input seems to \
                 be cut off; if it is complete, end it with a line break"
            ));
        }
        let last_chosen = self.columns.last_chosen();
        if !is_named && last_chosen >= cells {
            return Err(format!("there is no column {}: the row has {cells}", last_chosen + 1));
        }
        self.cells_min = Some(self.cells_min.map_or(cells, |min| min.min(cells)));
        if is_named && cells < width && !std::mem::replace(&mut self.has_short_rows, true) {
            self.warnings.push(format!(
                "line {line} has {cells} of {width} cells; missing cells are stored as empty, \
                 here and in later rows"
            ));
        }
        Ok(())
    }

    /// Fails if a column that was taken for padding, because the first rows leave it empty, holds
    /// data after all. `end` is the number of this row's cells that are stored.
    fn check_padding(&mut self, row: &Row, end: usize, line: u64) -> Result<(), String> {
        let own = (row.len() > end).then_some((end, line));
        let left_out = self.left_out.into_iter().chain(own).min();
        let widest = if row.width() > self.widest.0 { (row.width(), line) } else { self.widest };
        if let Some((_, empty_at)) = left_out.filter(|(column, _)| *column < widest.0) {
            self.is_layout_wrong = true;
            return Err(format!(
                "line {empty_at} ends in empty cells that look like padding, but line {} fills \
                 column {}; add a header row and pass --header, or use --value-column",
                widest.1, widest.0
            ));
        }
        (self.left_out, self.widest) = (left_out, widest);
        Ok(())
    }

    /// Fails if an earlier row with other cells has the same value.
    fn check_distinct(&mut self, value: &[u8], is_record: bool, line: u64) -> Result<(), String> {
        let other_kind = self.last_lines[usize::from(!is_record)];
        let clash = match other_kind {
            Some(_) if !self.is_values_full => self.values.line_of((value, !is_record)),
            _ => other_kind,
        };
        if let Some(earlier) = clash {
            return Err(format!(
                "this row and line {earlier} have different numbers of cells, and their values \
                 could not be told apart; add a header row and pass --header, or use --value-column"
            ));
        }
        self.last_lines[usize::from(is_record)] = Some(line);
        if !self.is_values_full {
            self.is_values_full = self.values.insert((value, is_record), (), line) == Seen::Full;
        }
        Ok(())
    }
}
