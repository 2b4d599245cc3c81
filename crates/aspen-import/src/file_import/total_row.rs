//! Recognizes a row of totals of a table.

use aspen_layers::document::tabular::parse_number;

use crate::reader::{Content, FoundRecord, Row};
use crate::{ImportError, ImportSettings};

const LABELS: [&str; 7] = ["total", "totals", "sum", "totale", "totaal", "summe", "gesamt"];

/// The share by which a total may differ from the sum of rounded cells.
const ROUNDING: f64 = 0.002;

/// Returns whether a row begins with a cell like `Total`, `Total sales` or `Grand total`.
pub(super) fn is_labelled(row: &Row) -> bool {
    let label = row.filled().next().unwrap_or_default().trim_end_matches([' ', ':']);
    let is_label = |word: &str| LABELS.iter().any(|known| known.eq_ignore_ascii_case(word));
    label.splitn(2, ' ').any(is_label)
}

/// Decides about the only labelled row. `read` passes all rows to its argument.
pub(super) fn is_skipped(
    line: u64,
    total: &Row,
    settings: &ImportSettings,
    read: impl FnOnce(&mut dyn FnMut(FoundRecord) -> bool) -> Result<bool, ImportError>,
) -> Result<bool, ImportError> {
    if let Some(keep) = settings.keep_total_row {
        return Ok(!keep);
    }
    // The sums of the rows above and below it, and the number of the latter.
    let (mut sums, mut below) = (vec![[[0.0; 2]; 2]; total.len()], 0);
    read(&mut |record| {
        if let (Ok(Content::Row(row)), true) = (record.content, record.line != line) {
            below += u64::from(record.line > line);
            for (sums, numbers) in sums.iter_mut().zip(numbers(&row)) {
                let sums = sums[usize::from(record.line > line)].iter_mut();
                sums.zip(numbers).for_each(|(sum, number)| *sum += number.unwrap_or(0.0));
            }
        }
        true
    })?;
    let is_sum = |(total, sum): (Option<f64>, f64)| {
        total.is_some_and(|total| (total - sum).abs() <= ROUNDING * total.abs())
    };
    let columns =
        numbers(total).zip(sums).filter(|(totals, _)| totals.iter().flatten().any(|it| *it != 0.0));
    let add_up: Vec<bool> = columns
        .map(|(totals, sums)| sums.into_iter().any(|sums| totals.into_iter().zip(sums).any(is_sum)))
        .collect();
    let is_last = below == 0 && total.filled().next().is_some_and(|label| !label.contains(' '));
    let problem = "it is labelled as a total, but not all of its numbers are sums; pass \
                   --total-row skip or --total-row keep";
    match (add_up.contains(&true), add_up.contains(&false)) {
        (true, false) => Ok(true),
        (has_sums, true) if has_sums || is_last => Err(ImportError::invalid_line(line, problem)),
        _ => Ok(false),
    }
}

/// Returns the number of each cell with both decimal marks, without a currency or unit.
fn numbers(row: &Row) -> impl Iterator<Item = [Option<f64>; 2]> {
    let bare = row.cells().map(|it| it.trim_matches(|it: char| !it.is_ascii_digit() && it != '-'));
    bare.map(|cell| ['.', ','].map(|mark| parse_number(cell, mark)))
}
