//! Lets `SELECT min(column) FROM …` read one row of an index.
//!
//! SQLite asks a virtual table for the order of `max`, but not for that of `min`, which puts nulls
//! last.

use super::text::{is_name, is_one_of, token_texts};

/// The clauses that must apply to the aggregate rather than to its rows.
const LATER_CLAUSES: [&str; 8] =
    ["GROUP", "HAVING", "WINDOW", "ORDER", "LIMIT", "UNION", "EXCEPT", "INTERSECT"];

/// Returns an equivalent of a valid query that aggregates only the least row, if it has that form.
pub(super) fn of_least_row(query: &str) -> Option<String> {
    let mut tokens = token_texts(query);
    while tokens.pop_if(|(_, token)| *token == ";").is_some() {}
    let words = Vec::from_iter(tokens.iter().map(|(_, token)| *token));
    let from = words.iter().position(|word| is_one_of(word, &["FROM"]))?;
    let (table, column, alias) = match words[..from] {
        [_, _, "(", column, ")", ref alias @ ..] => (None, column, alias),
        [_, _, "(", table, ".", column, ")", ref alias @ ..] => (Some(table), column, alias),
        _ => return None,
    };
    let is_plain = is_one_of(words[0], &["SELECT"])
        && is_one_of(words[1], &["min"])
        && is_name(column)
        && (alias.len() < 2 || alias.len() == 2 && is_one_of(alias[0], &["AS"]))
        && !words.iter().any(|word| is_one_of(word, &LATER_CLAUSES));
    let (last, word) = tokens.last().filter(|_| is_plain)?;
    let (head, rows) = query[..last + word.len()].split_at(tokens[from].0);
    let (qualifier, table) = (table.map(|table| format!("{table}.")), table.unwrap_or_default());
    let rows = format!("SELECT {}{column} AS {column} {rows}", qualifier.unwrap_or_default());
    let least = format!("WHERE {column} IS NOT NULL ORDER BY {column} LIMIT 1");
    Some(format!("{head}FROM (SELECT {column} FROM ({rows}) {least}) {table}"))
}
