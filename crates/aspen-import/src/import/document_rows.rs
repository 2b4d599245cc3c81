//! Converts the rows of a table to documents.

use aspen_layers::document::tabular::{ColumnError, ColumnProblem, TableSchema};
use serde_json::Value as Json;

use crate::dialect::WIDE_ROW;
use crate::reader::Row;
use crate::text::shell_word;

/// The column in which an export writes the ids. By default, it is not imported as a field.
pub(crate) const ID_COLUMN: &str = "_id";

#[derive(Clone, Debug)]
pub(crate) struct DocumentRows {
    pub(crate) schema: TableSchema,
    /// The header as it is written. It is empty if there is none.
    pub(crate) header: Row,
    /// The name of the column that holds the ids.
    pub(crate) id: Option<String>,
    pub(crate) is_id_stored: bool,
    /// Whether rows that are labelled as totals are left out.
    pub(crate) skips_totals: bool,
    /// Whether the user wants to keep totals, or to skip them, if they have said so.
    pub(crate) keeps_totals: Option<bool>,
}

impl DocumentRows {
    /// Returns whether a row lacks cells. Fails if the input seems to be cut off. `cells_min` is
    /// the length of the shortest earlier row.
    pub(super) fn is_short(
        &self,
        row: &Row,
        cells_min: &mut Option<usize>,
        is_unterminated: bool,
    ) -> Result<bool, String> {
        let (cells, width) = (row.len(), self.schema.columns().len());
        let usual = cells_min.unwrap_or(width);
        if cells < usual && is_unterminated {
            return Err(format!(
                "the last row has {cells} of {width} cells and no line end, so the input seems to \
                 be cut off; if it is complete, end it with a line break (--skip-bad 1 skips it)"
            ));
        }
        *cells_min = Some(usual.min(cells));
        Ok(cells < width)
    }

    /// Returns the id and the document of a row.
    pub(super) fn document(&self, row: &Row) -> Result<(Option<String>, Json), String> {
        Self::check(&self.header, self.schema.columns().len(), row)?;
        let mut fields = self.schema.document(|column| row.cell(column)).map_err(explain_column)?;
        let Some(name) = &self.id else { return Ok((None, fields.into())) };
        let id =
            if self.is_id_stored { fields.get(name).cloned() } else { fields.shift_remove(name) };
        match id {
            Some(Json::String(id)) => Ok((Some(id), fields.into())),
            Some(Json::Number(id)) if !id.is_f64() => Ok((Some(id.to_string()), fields.into())),
            Some(Json::Null) | None => Err(format!("the id column {name:?} is empty")),
            Some(_) => {
                Err(format!("an id is text or an integer; pass {}", type_flag(name, "text")))
            }
        }
    }

    /// Checks that a row is data that belongs under this header.
    pub(crate) fn check(header: &Row, width: usize, row: &Row) -> Result<(), String> {
        let cells = row.filled_width();
        if cells > width {
            let single = if width == 1 { "; for one column, pass --separator none" } else { "" };
            return Err(format!("{cells} cells, but {width} named columns{single}; {WIDE_ROW}"));
        }
        if width > 1 {
            row.refuse_header(header.cells())?;
        }
        Ok(())
    }

    /// Estimates the size of a row's document, which repeats the names.
    pub(super) fn document_bytes(&self, row: &Row) -> usize {
        self.schema
            .columns()
            .map(|(name, _)| name)
            .chain(row.cells())
            .map(|text| text.len() + 3)
            .sum()
    }
}

/// Adds the flags that settle the problem.
pub(crate) fn explain_column(error: ColumnError) -> String {
    let flags = match error.problem {
        ColumnProblem::DecimalMark => "--decimal-point, --decimal-comma".to_owned(),
        ColumnProblem::MissingValue => format!("--null {}", shell_word(&error.cell)),
        ColumnProblem::DayNumber | ColumnProblem::Version => type_flag(&error.column, "float"),
        _ => "a --type and a decimal mark that fit,".to_owned(),
    };
    format!("{error}; pass {flags} or {}", type_flag(&error.column, "text"))
}

pub(crate) fn type_flag(column: &str, kind: &str) -> String {
    format!("--type {}", shell_word(&format!("{column}={kind}")))
}
