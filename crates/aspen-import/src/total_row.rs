//! Recognizes a row of totals of a table.

use aspen_layers::document::tabular::parse_number;

use crate::ImportError;
use crate::reader::{Content, FoundRecord, Row};

const LABELS: &str =
    "total totals subtotal sum totale totaal eindtotaal summe gesamt gesamtergebnis";

/// Any other word may make a label a name, such as `Colgate Total` or `Total Recall`.
const QUALIFIERS: &str =
    "amount cost costs due expenses grand gross income net overall price revenue sales sub";

const FLAGS: &str = "pass --total-row skip or --total-row keep";

/// A longer cell is a text, and is not searched for a number.
const NUMBER_BYTES_MAX: usize = 48;

/// The share by which a total may differ from the sum of rounded cells.
const ROUNDING: f64 = 0.002;

pub(crate) fn is_labelled(row: &Row) -> bool {
    row.filled().next().is_some_and(is_label)
}

/// Returns whether a cell is like `Total`, `Total sales` or `Grand total`.
pub(crate) fn is_label(cell: &str) -> bool {
    let mut words = cell.trim_end_matches([' ', ':']).splitn(2, ' ');
    words.any(|word| is_listed(word, LABELS))
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

/// Returns whether a row's label cannot be the name of something.
fn is_plainly_labelled(row: &Row) -> bool {
    let mut words = row.filled().next().unwrap_or_default().split([' ', ':']);
    words.all(|word| word.is_empty() || is_listed(word, LABELS) || is_listed(word, QUALIFIERS))
}

/// Returns whether a row has nothing but numbers after an empty first cell, as a total may.
fn is_bare(row: &Row) -> bool {
    row.cell(0).is_empty() && row.filled().all(|cell| numbers_in(cell) != [None; 2])
}

/// The sum of each column, with both decimal marks.
#[derive(Default)]
struct ColumnSums(Vec<[f64; 2]>);

impl ColumnSums {
    fn add(&mut self, row: &Row) {
        self.0.resize(self.0.len().max(row.len()), [0.0; 2]);
        for (sums, cell) in self.0.iter_mut().zip(row.cells()) {
            sums.iter_mut().zip(numbers_in(cell)).for_each(|(sum, it)| *sum += it.unwrap_or(0.0));
        }
    }

    /// Returns whether each number of a row is the sum of its column. Zeros show nothing.
    fn compare(&self, total: &Row) -> impl Iterator<Item = bool> {
        let is_sum = |(total, sum): (Option<f64>, f64)| {
            total.is_some_and(|total| (total - sum).abs() <= ROUNDING * total.abs())
        };
        let sums = self.0.iter().copied().chain(std::iter::repeat([0.0; 2]));
        let columns = total.cells().map(numbers_in).zip(sums);
        columns
            .filter(|(totals, _)| totals.iter().flatten().any(|it| *it != 0.0))
            .map(move |(totals, sums)| totals.into_iter().zip(sums).any(is_sum))
    }
}

/// Decides about the first of `labels` labelled rows. `read` passes all rows to its argument.
pub(crate) fn is_skipped(
    (line, total): (u64, &Row),
    labels: u64,
    read: impl FnOnce(&mut dyn FnMut(FoundRecord) -> bool) -> Result<bool, ImportError>,
) -> Result<bool, ImportError> {
    let (mut above, mut below, mut is_last) = (ColumnSums::default(), ColumnSums::default(), true);
    read(&mut |record| {
        if let Ok(Content::Row(row)) = record.content
            && !is_labelled(&row)
        {
            is_last &= record.line < line;
            if record.line < line { above.add(&row) } else { below.add(&row) }
        }
        true
    })?;
    let add_up = above.compare(total).zip(below.compare(total));
    let add_up: Vec<bool> = add_up.map(|(above, below)| above || below).collect();
    let is_one_word = total.filled().next().is_some_and(|label| !label.contains(' '));
    let is_doubtful = labels == 1 && (add_up.contains(&true) || is_last && is_one_word);
    let problem = match (add_up.contains(&true), add_up.contains(&false)) {
        (true, false) if labels > 1 => "it is one of several rows of totals",
        (true, false) if is_plainly_labelled(total) => return Ok(true),
        (true, false) => "it has the sums of other rows, but its label may be a name",
        (_, true) if is_doubtful => "it is labelled as a total, but not all its numbers are sums",
        _ => return Ok(false),
    };
    Err(ImportError::invalid_line(line, format!("{problem}; {FLAGS}")))
}

/// Follows the rows as they are imported, for the totals that the survey cannot find: one without
/// a label, and one beyond the start of a pipe.
#[derive(Default)]
pub(crate) struct LateTotals {
    sums: ColumnSums,
    rows: u64,
    has_empty_first_cell: bool,
}

impl LateTotals {
    /// Adds a row, or refuses it if it holds the sums of those before it.
    pub(crate) fn add(&mut self, row: &Row) -> Result<(), String> {
        let sums = || self.sums.compare(row);
        // Some cells of a bare row may be averages.
        let is_total = match !self.has_empty_first_cell && is_bare(row) {
            true => sums().any(|is_sum| is_sum),
            false => is_labelled(row) && sums().reduce(|all, is_sum| all && is_sum) == Some(true),
        };
        if is_total && self.rows > 1 {
            return Err(format!("it has the sums of the rows above it; {FLAGS}"));
        }
        self.has_empty_first_cell |= row.cell(0).is_empty();
        self.rows += 1;
        self.sums.add(row);
        Ok(())
    }
}

/// Returns the number in a cell with both decimal marks, without a currency or unit.
fn numbers_in(cell: &str) -> [Option<f64>; 2] {
    if cell.len() > NUMBER_BYTES_MAX {
        return [None; 2];
    }
    let bare = cell.trim_matches(|it: char| !it.is_ascii_digit() && it != '-');
    match bare.parse::<i64>() {
        Ok(integer) => [Some(integer as f64); 2],
        Err(_) if bare.is_empty() => [None; 2],
        Err(_) => ['.', ','].map(|mark| parse_number(bare, mark)),
    }
}
