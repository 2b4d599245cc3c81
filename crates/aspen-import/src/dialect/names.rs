//! Tells column names from data, and makes them unique.

use std::collections::{BTreeMap, BTreeSet};

use aspen_layers::document::tabular::is_missing;

use crate::reader::Row;

/// Returns whether a cell looks like a number, an amount or a date.
pub(crate) fn is_value(cell: &str) -> bool {
    let characters = cell.chars().filter(|character| character.is_alphanumeric());
    let digits = characters.clone().filter(char::is_ascii_digit).count();
    let starts_with_digit = characters.clone().next().is_some_and(|first| first.is_ascii_digit());
    starts_with_digit && 2 * digits >= characters.count()
}

/// Returns whether a row has only words, and one of them stands above a column of values.
pub(super) fn is_header(row: &Row, below: &[Row]) -> bool {
    let is_present = |cell: &&str| !cell.is_empty() && !is_missing(cell);
    let heads_values = |column: usize| {
        let cells = below.iter().map(|row| row.cell(column).trim()).filter(is_present);
        is_present(&row.cell(column).trim())
            && 5 * cells.clone().filter(|cell| is_value(cell)).count() > 4 * cells.count()
    };
    !row.filled().any(is_value) && (0..row.width()).any(heads_values)
}

/// Like [`is_header`], but not for keys such as `user/1`, whose first value may just be text.
pub(super) fn is_plain_header(row: &Row, below: &[Row]) -> bool {
    let has = |name| row.cells().any(|cell| cell.eq_ignore_ascii_case(name));
    let is_plain = |cell: &str| cell.chars().all(|it| it.is_alphabetic() || " _()".contains(it));
    (has("key") && has("value")) || (row.cells().all(is_plain) && is_header(row, below))
}

/// Returns whether a row has a value of the same form as most cells below it. Columns that are
/// numbered in order, or named by years or dates above other numbers, do not count.
pub(super) fn is_record(row: &Row, below: &[Row]) -> bool {
    let values = || (0..row.width()).filter(|column| is_value(row.cell(*column)));
    let numbers: Vec<Option<i32>> = values().map(|at| row.cell(at).trim().parse().ok()).collect();
    let is_next = |[one, next]: &[Option<i32>; 2]| {
        one.is_some() && one.map(|it| it.saturating_add(1)) == *next
    };
    let is_numbered = numbers.len() > 1 && numbers.array_windows().all(is_next);
    let is_like_below = |column: usize| {
        let own = form(row.cell(column));
        2 * below.iter().filter(|row| form(row.cell(column)) == own).count() > below.len()
    };
    (!is_numbered || is_value(row.cell(0))) && values().any(is_like_below)
}

/// Returns what a cell has in common with others of its kind, such as dates.
fn form(cell: &str) -> String {
    match cell.trim().parse::<f64>() {
        Ok(year) if cell.trim().len() == 4 && (1800.0..2200.0).contains(&year) => "year".into(),
        Ok(_) => "number".into(),
        Err(_) => cell.chars().filter(|it| !it.is_ascii_digit()).collect::<String>() + "#",
    }
}

pub(super) fn positional_name(column: usize) -> String {
    format!("column{}", column + 1)
}

/// Names empty columns by position, and numbers repeated names. Also returns a warning for each
/// repetition. The first column with a name always keeps it.
pub(crate) fn unique_names(columns: &[(usize, &str)]) -> (Vec<String>, Vec<String>) {
    // SQL ignores case, so a numbered name must differ from the others in more than that.
    let mut taken: BTreeSet<_> =
        columns.iter().map(|(_, name)| name.to_ascii_lowercase()).collect();
    let written: BTreeSet<_> = columns.iter().map(|(_, name)| *name).collect();
    let (mut counts, mut names, mut warnings) = (BTreeMap::new(), Vec::new(), Vec::new());
    for &(column, name) in columns {
        let base = if name.is_empty() { positional_name(column) } else { name.to_owned() };
        let is_reserved = name.is_empty() && written.contains(base.as_str());
        let count = counts.entry((name, base.clone())).or_insert(usize::from(is_reserved));
        let unique = loop {
            *count += 1;
            if *count == 1 {
                break base;
            }
            let numbered = format!("{base}_{count}");
            if taken.insert(numbered.to_ascii_lowercase()) {
                let number = column + 1;
                warnings.push(format!(
                    "column {number} repeats the name {base:?}, and becomes {numbered:?}"
                ));
                break numbered;
            }
        };
        names.push(unique);
    }
    (names, warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_name_never_takes_that_of_another_column() {
        let columns: Vec<_> =
            ["", "a", "a", "A_2", "column1", "", "a"].into_iter().enumerate().collect();
        let (names, warnings) = unique_names(&columns);
        assert_eq!(names, ["column1_2", "a", "a_3", "A_2", "column1", "column6", "a_4"]);
        assert_eq!(warnings.len(), 3);
    }
}
