//! Recognizes a row of totals of a table.

use aspen_layers::document::tabular::parse_number;

use crate::ImportError;
use crate::reader::{Content, FoundRecord, Row};

const LABELS: &str = "total totals subtotal sum totale totaal summe gesamt";

/// The share by which a total may differ from the sum of rounded cells.
const ROUNDING: f64 = 0.002;

pub(crate) fn is_labelled(row: &Row) -> bool {
    row.filled().next().is_some_and(is_label)
}

/// Returns whether a cell is like `Total`, `Total sales` or `Grand total`.
pub(crate) fn is_label(cell: &str) -> bool {
    let mut words = cell.trim_end_matches([' ', ':']).splitn(2, ' ');
    words.any(|word| LABELS.split(' ').any(|known| known.eq_ignore_ascii_case(word)))
}

/// Decides about the first of `labels` labelled rows. `read` passes all rows to its argument.
pub(crate) fn is_skipped(
    (line, total): (u64, &Row),
    labels: u64,
    read: impl FnOnce(&mut dyn FnMut(FoundRecord) -> bool) -> Result<bool, ImportError>,
) -> Result<bool, ImportError> {
    // The sums of the rows above and below it, and the number of the latter.
    let (mut sums, mut below) = (vec![[[0.0; 2]; 2]; total.len()], 0);
    read(&mut |record| {
        if let Ok(Content::Row(row)) = record.content
            && !is_labelled(&row)
        {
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
    let is_one_word = total.filled().next().is_some_and(|label| !label.contains(' '));
    let is_doubtful = labels == 1 && (add_up.contains(&true) || below == 0 && is_one_word);
    let problem = match (add_up.contains(&true), add_up.contains(&false)) {
        (true, false) if labels == 1 => return Ok(true),
        (true, false) => "it is one of several rows of totals",
        (_, true) if is_doubtful => "it is labelled as a total, but not all its numbers are sums",
        _ => return Ok(false),
    };
    let flags = "pass --total-row skip or --total-row keep";
    Err(ImportError::invalid_line(line, format!("{problem}; {flags}")))
}

/// Returns the number of each cell with both decimal marks, without a currency or unit.
fn numbers(row: &Row) -> impl Iterator<Item = [Option<f64>; 2]> {
    let bare = row.cells().map(|it| it.trim_matches(|it: char| !it.is_ascii_digit() && it != '-'));
    bare.map(|cell| ['.', ','].map(|mark| parse_number(cell, mark)))
}
