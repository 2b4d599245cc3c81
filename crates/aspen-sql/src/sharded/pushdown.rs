//! Rules for pushing the conditions of a query down to the shards.
//!
//! Shards compare keys byte by byte. SQLite does so only under the `BINARY` collation and if the
//! other operand has no numeric affinity, which makes `'01'` equal to `1`. A virtual table is not
//! told the affinity of a comparison, nor the collation of an `IN` subquery, so both are ruled out
//! from the query's keywords and from the values that it compares. When a value shows that a lookup
//! is not equivalent, the query restarts without lookups.

use std::collections::BTreeSet;

use rusqlite::types::ValueRef;

use super::super::math::Number;
use super::text::{is_name, is_one_of, token_texts};

/// Columns and casts with numeric affinity never hold text, unless a compound `SELECT` or an outer
/// join with `USING` merges them with another column.
const MIXING_KEYWORDS: [&str; 6] = ["UNION", "EXCEPT", "INTERSECT", "VALUES", "FULL", "RIGHT"];

/// The tables with numeric columns, and the names of a row id.
const NUMERIC_NAMES: [&str; 7] =
    ["kv", "kv_raw", "kv_history", "kv_state", "rowid", "_rowid_", "oid"];

/// The keywords that can precede a condition. After any other name, a parenthesis opens a call.
const CONDITION_STARTS: [&str; 14] = [
    "WHERE", "ON", "HAVING", "AND", "OR", "NOT", "SELECT", "DISTINCT", "ALL", "CASE", "WHEN",
    "THEN", "ELSE", "BY",
];

/// The optimizations that one run of a query may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pushdown {
    /// Look up keys that equal computed values, for joins and `IN`.
    pub(super) lookups: bool,
    /// Let the shards count rows if the query names no column. SQLite does not report the columns
    /// that it reads for `USING` and outer joins, so this too can cause a restart.
    pub(super) counts: bool,
    /// Whether comparisons with text are known not to have numeric affinity.
    pub(super) text_stays_text: bool,
    /// Whether anything can have numeric affinity. The columns of named tables never do.
    pub(super) has_numeric_affinity: bool,
    /// Whether there may be an `IN` on a row value, which a table cannot tell from an equality.
    pub(super) has_row_in: bool,
}

impl Pushdown {
    /// Returns the optimizations for a query's first run.
    pub(super) fn of(query: &str) -> Self {
        let tokens = Vec::from_iter(token_texts(query).into_iter().map(|(_, token)| token));
        let has = |keywords: &[&str]| tokens.iter().any(|token| is_one_of(token, keywords));
        let compared = without_output(&tokens);
        let compares = |keyword| compared.iter().any(|token| is_one_of(token, &[keyword]));
        let mut names = tokens.iter().map(|token| unquoted(token));
        Self {
            // Only an explicit collation overrides that of the key column.
            lookups: !(compares("COLLATE") && has(&["IN"])),
            has_row_in: has_row_in(&tokens),
            counts: true,
            text_stays_text: !has(&MIXING_KEYWORDS),
            has_numeric_affinity: compares("CAST") || names.any(|it| is_one_of(it, &NUMERIC_NAMES)),
        }
    }

    /// Returns whether a text key equals a computed value only if their bytes are the same.
    pub(super) fn is_exact_lookup(self, value: ValueRef<'_>) -> bool {
        Number::of(value).is_none() || self.text_stays_text && matches!(value, ValueRef::Text(_))
    }
}

/// SQLite accepts a name in any kind of quotes.
fn unquoted(token: &str) -> &str {
    token.trim_matches(['"', '\'', '`', '[', ']'])
}

/// Leaves out the result columns and the `ORDER BY` of the outermost `SELECT`, unless a condition
/// can be in them or refer to them.
fn without_output<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut depth = 0;
    let outer = Vec::from_iter((0..tokens.len()).filter(|place| {
        depth += i32::from(tokens[*place] == "(") - i32::from(tokens[*place] == ")");
        depth == 0
    }));
    let find = |word, after| {
        outer.iter().copied().find(|place| *place >= after && is_one_of(tokens[*place], &[word]))
    };
    let select = find("SELECT", 0).unwrap_or(tokens.len());
    let Some(from) = find("FROM", select) else { return tokens.to_vec() };
    // `x IN table` is a subquery too.
    let has_query =
        |part: &[&str]| part.iter().any(|it| is_one_of(it, &["SELECT", "IN", "VALUES"]));
    let order = find("ORDER", from).filter(|order| !has_query(&tokens[*order..]));
    let rest = &tokens[from..order.unwrap_or(tokens.len())];
    // Escaped quotes could hide that two names are the same.
    let plain = |name: &&str| name.replace(['"', '\'', '`', '[', ']'], "").to_ascii_lowercase();
    let names = BTreeSet::from_iter(rest.iter().map(plain));
    let (mut kept, mut start) = ([&tokens[..select], rest].concat(), select + 1);
    let ends = outer.iter().copied().filter(|at| (select..from).contains(at) && tokens[*at] == ",");
    for end in ends.chain([from]) {
        let column = &tokens[start..end];
        let is_named = column.last().is_some_and(|it| *it != ")" && names.contains(&plain(it)));
        if is_named || has_query(column) {
            kept.extend(column);
        }
        start = end + 1;
    }
    kept
}

/// Returns whether `IN` follows parentheses that are no call, and that may hold several values.
fn has_row_in(tokens: &[&str]) -> bool {
    // The place of each open parenthesis, and of the last token that can make a row.
    let (mut open, mut last_list) = (Vec::new(), None);
    for (place, token) in tokens.iter().enumerate() {
        match *token {
            "(" => open.push(place),
            ")" => {
                let Some(start) = open.pop() else { continue };
                let is_function =
                    |name: &&str| is_name(name) && !is_one_of(name, &CONDITION_STARTS);
                if tokens.get(place + 1).is_some_and(|next| is_one_of(next, &["IN"]))
                    && last_list > Some(start)
                    && !tokens[..start].last().is_some_and(is_function)
                {
                    return true;
                }
            }
            _ if is_one_of(token, &[",", "SELECT"]) => last_list = Some(place),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_syntax_turns_optimizations_off() {
        let plain = Pushdown::of("SELECT 1");
        for harmless in [
            "WHERE lower(a) IN ('x')",
            "WHERE substr(a, 1, 2) IN ('x') AND (b + 1) IN (2)",
            "WHERE a = ') IN, CAST, COLLATE and UNION' -- (a, b) IN kv",
            "WHERE cast_date = kv_size",
            "SELECT CAST(a AS INT), CAST(b AS REAL) AS b FROM t WHERE (id = 7) ORDER BY b",
            "SELECT a FROM t WHERE id IN (7) ORDER BY a COLLATE NOCASE, CAST(b AS INT)",
        ] {
            assert_eq!(Pushdown::of(harmless), plain, "{harmless}");
        }
        for row in ["WHERE (a, b) IN t", "OR((a, b))/**/in t", "ON (SELECT * FROM u) IN t"] {
            assert!(Pushdown::of(row).has_row_in, "{row}");
        }
        for numeric in [
            "FROM a, 'kv'",
            "FROM [KV_raw]",
            "t._rowid_",
            "cast(a AS INT)",
            "SELECT 1, CAST(a AS INT) 'N' FROM t, u WHERE u.id = [n]",
            "SELECT (SELECT 1 FROM u WHERE id = CAST(a AS INT)) FROM t",
            "SELECT 1 FROM t ORDER BY (SELECT 1 FROM u WHERE id = CAST(a AS INT))",
            "SELECT 1 FROM (SELECT CAST(a AS INT) FROM t) JOIN u USING (id)",
            "WITH c(n) AS (SELECT CAST(1 AS INT)) SELECT 1 FROM t, c WHERE id = n",
        ] {
            assert!(Pushdown::of(numeric).has_numeric_affinity, "{numeric}");
        }
    }
}
