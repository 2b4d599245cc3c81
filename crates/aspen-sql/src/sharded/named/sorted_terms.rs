//! The columns and JSON paths whose values a query may sort or compare as they are.

use std::collections::BTreeSet;

use super::super::text::{is_name, is_one_of, token_texts};

/// What can follow a whole term of an `ORDER BY`.
const TERM_ENDS: [&str; 10] = ["", ",", ")", ";", "ASC", "DESC", "NULLS", "LIMIT", "ROWS", "RANGE"];

/// The functions and operators that read a text as a number or a time, or ignore its order.
const CONVERSIONS: [&str; 17] = [
    "CAST",
    "sum",
    "avg",
    "total",
    "count",
    "median",
    "round",
    "abs",
    "length",
    "substr",
    "printf",
    "unixepoch",
    "julianday",
    "datetime",
    "date",
    "time",
    "strftime",
];
const OPERATORS: [&str; 9] = ["+", "-", "*", "/", "||", "IS", "LIKE", "GLOB", "ISNULL"];
const EQUALITIES: [&str; 5] = ["=", "==", "!=", "<>", "IN"];

#[derive(Default)]
pub(in crate::sharded) struct SortedTerms {
    /// The names that are whole terms of an `ORDER BY`, `min` or `max`, in lower case.
    pub(super) sorted: BTreeSet<String>,
    /// The names that are the whole argument of `max`, in lower case.
    pub(super) maximized: BTreeSet<String>,
    /// The names that are not just converted, shown or tested for equality, in lower case.
    pub(super) used: BTreeSet<String>,
    /// The JSON paths that are neither converted nor just shown, without `$.`. Each is also listed
    /// with its column before it.
    pub(super) paths: BTreeSet<String>,
}

pub(super) struct QueryTokens<'a>(pub(super) Vec<&'a str>);

impl QueryTokens<'_> {
    pub(super) fn is(&self, at: usize, words: &[&str]) -> bool {
        is_one_of(self.0.get(at).unwrap_or(&""), words)
    }

    /// Returns the place before a name and its table.
    pub(super) fn before(&self, name: usize) -> usize {
        name.wrapping_sub(if self.is(name.wrapping_sub(1), &["."]) { 3 } else { 1 })
    }

    /// Returns whether a query sorts by the position of a result.
    fn hides_sources(&self) -> bool {
        let is_position = |at: usize| {
            self.is(at, &["BY", ","])
                && self.0.get(at + 1).is_some_and(|it| it.parse::<u8>().is_ok())
        };
        let order = (0..self.0.len()).rfind(|at| self.is(*at, &["ORDER"]));
        order.is_some_and(|order| (order..self.0.len()).any(is_position))
    }

    /// Returns whether the tokens between two places are a result that nothing else refers to.
    fn is_shown(&self, before: usize, after: usize) -> bool {
        let alias = after + usize::from(self.is(after, &["AS"]));
        let name = self.0.get(alias).filter(|it| is_name(it) && !self.is(alias, &["FROM"]));
        let is_repeated = |name: &&str| (alias + 1..self.0.len()).any(|at| self.is(at, &[name]));
        self.is(before, &["SELECT", "DISTINCT", ","])
            && self.is(alias + usize::from(name.is_some()), &[",", "FROM"])
            && !name.is_some_and(is_repeated)
    }

    /// For the text of a JSON path, returns the places before its term, of its column and after it.
    pub(super) fn path_at(&self, at: usize) -> Option<(usize, usize, usize)> {
        let before = self.before(at - 2);
        let is_call = self.is(at - 1, &[","]) && self.is(before.wrapping_sub(1), &["json_extract"]);
        match () {
            () if !self.0[at].starts_with('\'') => None,
            () if self.is(at - 1, &["->>", "->"]) => Some((before, at - 2, at + 1)),
            () => is_call.then(|| (before.wrapping_sub(2), at - 2, at + 2)),
        }
    }
}

impl SortedTerms {
    pub(in crate::sharded) fn of(query: &str) -> Self {
        let tokens = QueryTokens(token_texts(query).into_iter().map(|(_, text)| text).collect());
        let (mut terms, mut order_depth) = (Self::default(), None);
        // For each open parenthesis, whether it converts its arguments.
        let (mut open, hides_sources) = (Vec::new(), tokens.hides_sources());
        for (at, token) in tokens.0.iter().enumerate().skip(1) {
            match *token {
                "(" if tokens.is(at - 1, &["json_extract"]) => {
                    open.push(open.last() == Some(&true))
                }
                "(" => open.push(tokens.is(at - 1, &CONVERSIONS)),
                ")" => drop(open.pop()),
                _ => {}
            }
            order_depth = match tokens.is(at, &["BY"]) && tokens.is(at - 1, &["ORDER"]) {
                true => Some(open.len()),
                false => order_depth.filter(|it| *it <= open.len() && !tokens.is(at, &["LIMIT"])),
            };
            let path = (at >= 2).then(|| tokens.path_at(at)).flatten();
            let (before, column, after) = path.unwrap_or((tokens.before(at), at, at + 1));
            let depth = open.len().saturating_sub(after - at - 1);
            let is_harmless = open.last() == Some(&true)
                || tokens.is(before, &OPERATORS[..5])
                || tokens.is(after, &OPERATORS)
                || depth == 0
                    && order_depth.is_none()
                    && !hides_sources
                    && tokens.is_shown(before, after);
            let name = tokens.0[column].trim_matches(['"', '`', '[', ']']);
            if is_harmless {
                continue;
            } else if path.is_some() {
                let path = token.trim_matches('\'').trim_start_matches("$.");
                terms.paths.extend([path.to_owned(), format!("{name}.{path}")]);
            } else if is_name(token) && !tokens.is(before, &["AS"]) {
                let is_argument = tokens.is(before, &["("]) && tokens.is(after, &[")"]);
                let is_in =
                    |function| is_argument && tokens.is(before.wrapping_sub(1), &[function]);
                let is_extreme = is_in("min") || is_in("max");
                terms.maximized.extend(is_in("max").then(|| name.to_lowercase()));
                let is_ordered = order_depth == Some(depth)
                    && tokens.is(before, &["BY", ","])
                    && tokens.is(after, &TERM_ENDS);
                terms.sorted.extend((is_extreme || is_ordered).then(|| name.to_lowercase()));
                let is_equated = tokens.is(before, &EQUALITIES)
                    || tokens.is(after, &EQUALITIES)
                    || tokens.is(before.wrapping_sub(1), &["GROUP"]);
                terms.used.extend((!is_equated).then(|| name.to_lowercase()));
            }
        }
        terms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_terms_are_sorted() {
        let terms = SortedTerms::of(
            "SELECT max(t.a), min(b + 1), e FROM t ORDER BY \"H\" DESC, abs(i, j), k LIMIT m, n",
        );
        assert_eq!(Vec::from_iter(terms.sorted), ["a", "h", "k"]);
    }

    #[test]
    fn a_value_is_used_unless_it_is_converted_or_just_shown() {
        for (query, is_used) in [
            ("SELECT $ FROM t", false),
            ("SELECT n, $ AS x, CAST($ AS REAL), sum($), $ * 2 FROM t WHERE $ IS NULL", false),
            ("SELECT n FROM t ORDER BY unixepoch($, 'subsec')", false),
            ("SELECT $ FROM t ORDER BY 1", true),
            ("SELECT $ x FROM t ORDER BY x", true),
            ("SELECT max(x) FROM (SELECT $ x FROM t)", true),
            ("SELECT n FROM t WHERE coalesce($, 0) > 5", true),
        ] {
            let terms = |value| SortedTerms::of(&query.replace('$', value));
            assert_eq!(terms("t.p").used.contains("p"), is_used, "{query}");
            for path in ["item ->> 'p'", "t.item -> '$.p'", "json_extract(item, '$.p')"] {
                assert_eq!(terms(path).paths.contains("item.p"), is_used, "{query} {path}");
            }
        }
    }
}
