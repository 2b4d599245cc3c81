//! Tells column names from data, and makes them unique.

use std::collections::{BTreeMap, BTreeSet};

use aspen_layers::document::tabular::is_missing;

use crate::reader::Row;

/// Words that are much likelier to name a column than to be data.
const COMMON_NAMES: &str = "address age amount category city code count country date description \
    email enabled id item key label name price product qty quantity region sku status stock time title \
    type value year zone";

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

/// Returns whether a row of keys and values is a header. The first of a few settings may just be
/// text, and keys such as `user/1` are no names.
pub(super) fn is_plain_header(row: &Row, below: &[Row]) -> bool {
    let is_plain = |cell: &str| cell.chars().all(|it| it.is_alphabetic() || " _()".contains(it));
    let mut last_words = row.cells().skip(1).filter_map(|cell| cell.rsplit([' ', '_']).next());
    row.cells().all(is_plain)
        && (last_words.any(is_common_name) || below.len() >= 5 && is_header(row, below))
}

/// Returns whether a row has no usual name, and a cell that recurs twice in its column, or that has
/// the same form as most cells below it.
pub(super) fn is_record(row: &Row, below: &[Row]) -> bool {
    let is_like_below = |column: usize| {
        let own = form(row.cell(column));
        let alike = below.iter().filter(|row| form(row.cell(column)) == own);
        own.is_some() && 2 * alike.count() > below.len()
    };
    let recurs = |column: usize| {
        let own = row.cell(column);
        // A header can be repeated as a whole, and a name such as `1` can equal a value by chance.
        let is_record = |other: &&Row| !other.cells().eq(row.cells());
        !own.is_empty()
            && !is_value(own)
            && below.iter().filter(is_record).filter(|it| it.cell(column) == own).count() > 1
    };
    // pandas writes an empty name above the numbers of its rows.
    !row.cell(0).is_empty()
        && !row.cells().any(is_common_name)
        && (0..row.width()).any(|column| is_like_below(column) || recurs(column))
}

pub(super) fn is_common_name(cell: &str) -> bool {
    COMMON_NAMES.split(' ').any(|name| name.eq_ignore_ascii_case(cell.trim()))
}

/// Returns what a value has in common with others of its kind, or `None` for ordinary text.
fn form(cell: &str) -> Option<String> {
    let cell = cell.trim().to_lowercase();
    Some(match cell.parse::<f64>() {
        _ if matches!(&*cell, "true" | "false" | "yes" | "no") => "boolean".into(),
        _ if cell.contains("://") => "link".into(),
        _ if cell.find('@').is_some_and(|at| at > 0 && cell[at..].contains('.')) => "email".into(),
        _ if !is_value(&cell) => return None,
        Ok(year) if cell.len() == 4 && (1800.0..2200.0).contains(&year) => "year".into(),
        Ok(_) => "number".into(),
        Err(_) => cell.chars().filter(|it| !it.is_ascii_digit()).collect(),
    })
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
