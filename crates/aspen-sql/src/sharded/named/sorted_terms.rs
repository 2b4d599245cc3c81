//! The columns and JSON paths whose values a query sorts or compares as they are.

use std::collections::BTreeSet;

use super::super::text::{is_name, is_one_of, token_texts};

const COMPARISONS: [&str; 10] = ["<", "<=", ">", ">=", "BETWEEN", "=", "==", "!=", "<>", "IN"];

/// What can follow a whole term of an `ORDER BY`.
const TERM_ENDS: [&str; 10] = ["", ",", ")", ";", "ASC", "DESC", "NULLS", "LIMIT", "ROWS", "RANGE"];

#[derive(Default)]
pub(in crate::sharded) struct SortedTerms {
    /// The names in an `ORDER BY`, `min` or `max`, in lower case.
    pub(super) columns: BTreeSet<String>,
    /// The paths after a `->>` that is there or in a comparison, without `$.`.
    pub(super) paths: BTreeSet<String>,
}

impl SortedTerms {
    pub(in crate::sharded) fn of(query: &str) -> Self {
        let tokens: Vec<&str> = token_texts(query).into_iter().map(|(_, text)| text).collect();
        let is = |at: usize, words: &[&str]| is_one_of(tokens.get(at).unwrap_or(&""), words);
        let (mut terms, mut depth, mut order_depth) = (Self::default(), 0, None);
        for (at, token) in tokens.iter().enumerate().skip(2) {
            depth += i32::from(*token == "(") - i32::from(*token == ")");
            order_depth = match is(at, &["BY"]) && is(at - 1, &["ORDER"]) {
                true => Some(depth),
                false => order_depth.filter(|order| *order <= depth && !is(at, &["LIMIT"])),
            };
            let is_path = is(at - 1, &["->>"]) && token.starts_with('\'');
            let name = if is_path { at - 2 } else { at };
            let before = name.wrapping_sub(if is(name.wrapping_sub(1), &["."]) { 3 } else { 1 });
            let is_extreme = is(before, &["("]) && is(before.wrapping_sub(1), &["min", "max"]);
            let is_sorted = is_extreme && is(at + 1, &[")"])
                || order_depth == Some(depth) && is(before, &["BY", ","]) && is(at + 1, &TERM_ENDS);
            if is_path && (is_sorted || is(before, &COMPARISONS) || is(at + 1, &COMPARISONS)) {
                terms.paths.insert(token.trim_matches('\'').trim_start_matches("$.").to_owned());
            } else if is_sorted && is_name(token) {
                terms.columns.insert(token.trim_matches(['"', '`', '[', ']']).to_lowercase());
            }
        }
        terms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_terms_count() {
        let terms = SortedTerms::of(
            "SELECT max(t.a), min(b + 1), CAST(doc ->> 'c' AS REAL), e FROM t WHERE 1 < doc ->> '$.f.g' \
             ORDER BY \"H\" DESC, abs(i, j), k, t.doc ->> 'l' LIMIT m, n",
        );
        assert_eq!(Vec::from_iter(terms.columns), ["a", "h", "k"]);
        assert_eq!(Vec::from_iter(terms.paths), ["f.g", "l"]);
    }
}
