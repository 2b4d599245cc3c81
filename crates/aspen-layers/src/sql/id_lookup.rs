//! Recognizes queries that only look up rows by id.
//!
//! SQLite needs a table's columns before it plans a query, so its plan comes too late to say which
//! rows they can be taken from. This chooses only those rows; SQLite still evaluates the query.

use aspen_core::SqlValue;

/// A query of the form `SELECT … FROM table WHERE column = literal`, or with `IN (literals)`.
#[derive(Clone, Debug)]
pub struct IdLookup {
    /// In lower case.
    pub(super) column: String,
    pub(super) ids: Vec<SqlValue>,
}

impl IdLookup {
    /// Returns the lookup, if the query has no other condition, table or subquery.
    pub fn of(query: &str) -> Option<Self> {
        let tokens = tokens(query.trim_end().trim_end_matches(';'))?;
        let is = |token: &str, keyword| token.eq_ignore_ascii_case(keyword);
        let from = tokens.iter().position(|token| is(token, "from"))?;
        let [_table, filter, column, condition @ ..] = &tokens[from + 1..] else { return None };
        // `x IN table` reads a table without naming it after `FROM`.
        if !is(filter, "where") || tokens[..from].iter().any(|token| is(token, "in")) {
            return None;
        }
        let literals = match condition {
            ["=", literal] => std::slice::from_ref(literal),
            [operator, "(", literals @ .., ")"] if is(operator, "in") => literals,
            _ => return None,
        };
        let ids = literals.iter().filter(|token| **token != ",").map(|token| literal(token));
        let column = column.trim_matches('"').to_ascii_lowercase();
        Some(Self { column, ids: ids.collect::<Option<_>>()? })
    }
}

fn literal(token: &str) -> Option<SqlValue> {
    match token.strip_prefix('\'') {
        Some(text) => Some(SqlValue::Text(text.strip_suffix('\'')?.replace("''", "'"))),
        None => token.parse().ok().map(SqlValue::Integer),
    }
}

/// Splits a query into words, quoted strings and single characters, unless it has comments.
fn tokens(query: &str) -> Option<Vec<&str>> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let (mut tokens, mut rest) = (Vec::new(), query.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = match first {
            _ if rest.starts_with("--") || rest.starts_with("/*") => return None,
            '\'' | '"' | '`' => {
                // A doubled quote continues the string.
                let mut end = 0;
                while rest[end..].starts_with(first) {
                    end += rest[end + 1..].find(first)? + 2;
                }
                end
            }
            '[' => rest.find(']')? + 1,
            _ if is_word(first) => rest.len() - rest.trim_start_matches(is_word).len(),
            _ => first.len_utf8(),
        };
        tokens.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    Some(tokens)
}
