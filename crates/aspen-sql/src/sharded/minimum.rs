//! Lets `SELECT min(column) FROM table` read one row of an index.
//!
//! SQLite asks a virtual table for the order of `max`, but not for that of `min`, which puts nulls
//! last. So the rows of such a `SELECT` are wrapped in a subquery that keeps only the least.

use super::text::{is_name, is_one_of, token_texts};

/// The tokens that end the rows of a `SELECT`.
const ENDS: [&str; 6] = [")", ";", "LIMIT", "UNION", "EXCEPT", "INTERSECT"];

/// The clauses that need all rows.
const LATER_CLAUSES: [&str; 4] = ["GROUP", "HAVING", "WINDOW", "ORDER"];

/// Scalar functions that often enclose a minimum. Any other name may need more than one row.
const WRAPPERS: [&str; 5] = ["coalesce", "ifnull", "date", "datetime", "round"];

/// Returns an equivalent of a valid query, if one of its `SELECT`s needs only the least row.
/// `has_column` tells whether a table has a column.
pub(super) fn of_least_rows(
    query: &str,
    has_column: impl Fn(&str, &str) -> bool,
) -> Option<String> {
    let (offsets, words): (Vec<usize>, Vec<&str>) = token_texts(query).into_iter().unzip();
    // A nested `WITH` could hide a table.
    if words.windows(2).any(|pair| pair[0] == "(" && is_one_of(pair[1], &["WITH"])) {
        return None;
    }
    let mut insertions = Vec::new();
    for select in (0..words.len()).filter(|place| is_one_of(words[*place], &["SELECT"])) {
        let Some((from, end)) = rows_of(&words, select) else { continue };
        let Some((qualifier, column)) = only_minimum(&words[select + 1..from]) else { continue };
        // Otherwise the minimum may be an aggregate of an outer query.
        let is_own = first_table(&words[from + 1..end]).is_some_and(|(table, alias)| {
            has_column(unquoted(table), unquoted(column))
                && qualifier.is_none_or(|it| is_one_of(unquoted(it), &[unquoted(alias)]))
        });
        if is_own {
            let (prefix, alias) =
                qualifier.map_or_else(Default::default, |it| (format!("{it}."), it));
            let start = format!("FROM (SELECT {column} FROM (SELECT {prefix}{column} AS {column} ");
            let least = format!(") WHERE {column} IS NOT NULL ORDER BY {column} LIMIT 1) {alias} ");
            insertions.push((offsets[from], start));
            insertions.push((offsets[end - 1] + words[end - 1].len(), least));
        }
    }
    insertions.sort_unstable();
    let (mut text, mut copied) = (String::new(), 0);
    for (offset, inserted) in &insertions {
        text.extend([&query[copied..*offset], inserted]);
        copied = *offset;
    }
    (!insertions.is_empty()).then(|| text + &query[copied..])
}

/// Returns the places of a `SELECT`'s `FROM` and of the end of its `WHERE`.
fn rows_of(words: &[&str], select: usize) -> Option<(usize, usize)> {
    let (mut depth, mut from) = (0, None);
    for (place, word) in words.iter().enumerate().skip(select) {
        match *word {
            _ if depth == 0 && is_one_of(word, &ENDS) => return Some((from?, place)),
            _ if depth == 0 && is_one_of(word, &LATER_CLAUSES) => return None,
            _ if depth == 0 && is_one_of(word, &["FROM"]) => from = from.or(Some(place)),
            "(" => depth += 1,
            ")" => depth -= 1,
            _ => {}
        }
    }
    Some((from?, words.len()))
}

/// Returns the qualifier and the column of a minimum, if the result depends on nothing else.
fn only_minimum<'a>(result: &[&'a str]) -> Option<(Option<&'a str>, &'a str)> {
    let result = match result {
        [rest @ .., word, _] if is_one_of(word, &["AS"]) => rest,
        [.., ")", alias] if is_name(alias) => &result[..result.len() - 1],
        _ => result,
    };
    let start = result.iter().position(|word| is_one_of(word, &["min"]))?;
    let (qualifier, column, after) = match result[start + 1..] {
        ["(", column, ")", ref after @ ..] => (None, column, after),
        ["(", qualifier, ".", column, ")", ref after @ ..] => (Some(qualifier), column, after),
        _ => return None,
    };
    let is_constant = |words: &[&str]| {
        words.iter().enumerate().all(|(place, word)| match is_name(word) {
            true => is_one_of(word, &WRAPPERS) && words.get(place + 1) == Some(&"("),
            false => !matches!(*word, "*" | "."),
        })
    };
    (is_name(column) && is_constant(&result[..start]) && is_constant(after))
        .then_some((qualifier, column))
}

/// Returns the first table of a `FROM`, and the name by which the query knows it.
fn first_table<'a>(from: &[&'a str]) -> Option<(&'a str, &'a str)> {
    match *from {
        [_, "." | "(", ..] | [] => None,
        [table, word, alias, ..] if is_one_of(word, &["AS"]) => Some((table, alias)),
        [table, word, ..] if word != "," && !is_one_of(word, &["WHERE"]) => Some((table, word)),
        [table, ..] => Some((table, table)),
    }
}

fn unquoted(name: &str) -> &str {
    name.strip_prefix(['"', '`', '['])
        .and_then(|it| it.strip_suffix(['"', '`', ']']))
        .unwrap_or(name)
}
