//! Rules for pushing the conditions of a query down to the shards.
//!
//! Shards compare keys byte by byte. SQLite does so only under the `BINARY` collation and if the
//! other operand has no numeric affinity, which makes `'01'` equal to `1`. A virtual table is not
//! told the affinity of a comparison, nor the collation of an `IN` subquery, so both are ruled out
//! from the query's keywords and from the values that it compares. When a value shows that a lookup
//! is not equivalent, the query restarts without lookups.

use rusqlite::types::ValueRef;

use super::super::math::Number;

/// Columns and casts with numeric affinity never hold text, unless a compound `SELECT` or an outer
/// join with `USING` merges them with another column.
const MIXING_KEYWORDS: [&str; 6] = ["UNION", "EXCEPT", "INTERSECT", "VALUES", "FULL", "RIGHT"];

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
    /// Returns the optimizations for a query's first run. A keyword inside a string or comment
    /// counts too, which only costs time.
    pub(super) fn of(query: &str) -> Self {
        let words = || query.split(|character: char| !character.is_ascii_alphabetic());
        let has = |keyword: &str| words().any(|word| word.eq_ignore_ascii_case(keyword));
        Self {
            // Only an explicit collation overrides that of the key column.
            lookups: !(has("COLLATE") && has("IN")),
            has_row_in: query.split(')').skip(1).any(|rest| {
                rest.trim_start()
                    .split(|character: char| !character.is_ascii_alphabetic())
                    .next()
                    .is_some_and(|word| word.eq_ignore_ascii_case("IN"))
            }),
            counts: true,
            text_stays_text: !MIXING_KEYWORDS.into_iter().any(has),
            has_numeric_affinity: ["CAST", "KV", "ROWID", "OID"].into_iter().any(has),
        }
    }

    /// Returns whether a text key equals a computed value only if their bytes are the same.
    pub(super) fn is_exact_lookup(self, value: ValueRef<'_>) -> bool {
        Number::of(value).is_none() || self.text_stays_text && matches!(value, ValueRef::Text(_))
    }
}
