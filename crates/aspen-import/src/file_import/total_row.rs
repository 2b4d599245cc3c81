//! Recognizes a row of totals at the end of a table.

use aspen_layers::document::tabular::parse_number;

use crate::reader::{Content, FoundRecord, Row};
use crate::{ImportError, ImportSettings};

const LABELS: [&str; 4] = ["total", "totals", "grand total", "sum"];

/// The share by which a total may differ from the sum of rounded cells.
const ROUNDING: f64 = 0.001;

pub(super) fn is_labelled(row: &Row) -> bool {
    let label = row.filled().next().unwrap_or_default().trim_end_matches([' ', ':']);
    LABELS.iter().any(|known| known.eq_ignore_ascii_case(label))
}

/// Decides about the last row. `read` passes all rows to its argument.
pub(super) fn is_skipped(
    line: u64,
    last: &Row,
    settings: &ImportSettings,
    read: impl FnOnce(&mut dyn FnMut(FoundRecord) -> bool) -> Result<bool, ImportError>,
) -> Result<bool, ImportError> {
    if !is_labelled(last) || numbers(last).all(|number| number.is_none()) {
        return Ok(false);
    }
    if let Some(keep) = settings.keep_total_row {
        return Ok(!keep);
    }
    let mut sums = vec![0.0; 2 * last.len()];
    read(&mut |record| {
        if let (Ok(Content::Row(row)), true) = (record.content, record.line != line) {
            sums.iter_mut().zip(numbers(&row)).for_each(|(sum, it)| *sum += it.unwrap_or(0.0));
        }
        true
    })?;
    let is_sum = |(total, sum): (Option<f64>, f64)| {
        total.is_some_and(|total| (total - sum).abs() < ROUNDING * total.abs())
    };
    let problem = "the last row is labelled as a total, but is not the sum of the others; pass \
                   --total-row skip or --total-row keep";
    numbers(last).zip(sums).any(is_sum).ok_or_else(|| ImportError::invalid_line(line, problem))?;
    Ok(true)
}

/// Returns the number of each cell with both decimal marks, without a currency or unit.
fn numbers(row: &Row) -> impl Iterator<Item = Option<f64>> {
    let bare = row.cells().map(|it| it.trim_matches(|it: char| !it.is_ascii_digit() && it != '-'));
    bare.flat_map(|cell| ['.', ','].map(|mark| parse_number(cell, mark)))
}
