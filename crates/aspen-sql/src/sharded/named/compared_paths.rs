//! Finds a value that a query takes from JSON and compares with a constant of another type.

use std::collections::BTreeMap;

use aspen_core::SqlParameters;
use rusqlite::types::ValueRef;
use serde_json::Value as Json;

use super::super::text::{
    DECIMAL_TEXT, NESTED, NUMBER, QueryText, SimpleComparison, SqlToken, is_name, token_texts,
    type_flags,
};
use super::ambiguities::{advice, is_mistaken_beside_numbers, text_types};
use super::sorted_terms::QueryTokens;

/// The keywords that can precede a term in parentheses.
const BEFORE_TERMS: [&str; 8] = ["SELECT", "WHERE", "ON", "HAVING", "WHEN", "AND", "OR", "NOT"];

/// A column and a JSON path in it.
type PathTerm = (String, String);

/// A term such as `doc ->> 'a.b'` that is compared with a constant.
pub(in crate::sharded) struct ComparedPath {
    pub(super) column: String,
    path: String,
    pointer: String,
    /// The type flags of the values that SQLite would not compare by value.
    refused: u16,
    /// The last name of the path, as it begins a member of compact JSON.
    member: String,
}

impl ComparedPath {
    /// Finds the comparisons of a query in which each term with a JSON path is a single name.
    pub(in crate::sharded) fn all_in(query: &str, parameters: &SqlParameters) -> Vec<Self> {
        let Some((query, terms)) = Self::with_names(query) else { return Vec::new() };
        let of_comparison = |SimpleComparison { left, right, is_ordering }| match (left, right) {
            (SqlToken::Name(name, _), SqlToken::Literal(flags) | SqlToken::Parameter(flags)) => {
                Self::new(terms.get(&name)?, flags, is_ordering)
            }
            _ => None,
        };
        let text = QueryText::without_terms(&query, parameters);
        text.comparisons_of_sources(|_| true).into_iter().filter_map(of_comparison).collect()
    }

    /// Replaces each term of a query by a name. Returns `None` if it has none.
    fn with_names(query: &str) -> Option<(String, BTreeMap<String, PathTerm>)> {
        (query.contains("->") || query.contains('$')).then_some(())?;
        let tokens = QueryTokens(token_texts(query).into_iter().map(|(_, text)| text).collect());
        let found = (2..tokens.0.len()).filter_map(|at| Some((at, tokens.path_at(at)?)));
        let (mut named, mut terms, mut copied) = (String::new(), BTreeMap::new(), 0);
        let is_arrow = |at| tokens.is(at, &["->", "->>"]);
        for (at, (mut before, mut column, mut after)) in found {
            if tokens.is(at - 1, &["->"]) || is_arrow(after) {
                continue;
            }
            let mut steps = steps_of(tokens.0[at]);
            while is_arrow(before) && before > 0 {
                steps.insert_str(0, &steps_of(tokens.0[column]));
                (column, before) = (before - 1, tokens.before(before - 1));
            }
            let is_grouped = |before: usize, after| {
                let outer = before.wrapping_sub(1);
                let is_call = tokens.0.get(outer).is_some_and(|it| is_name(it));
                tokens.is(before, &["("])
                    && tokens.is(after, &[")"])
                    && (!is_call || tokens.is(outer, &BEFORE_TERMS))
            };
            while is_grouped(before, after) {
                (before, after) = (before.wrapping_sub(1), after + 1);
            }
            let Some(between) = tokens.0.get(copied..before.wrapping_add(1)) else { continue };
            let name = format!("path${at}");
            named += &format!("{} {name} ", between.join(" "));
            let column = tokens.0[column].trim_matches(['"', '`', '[', ']']).to_owned();
            terms.insert(name, (column, format!("${steps}")));
            copied = after.min(tokens.0.len());
        }
        (!terms.is_empty()).then(|| (named + &tokens.0[copied..].join(" "), terms))
    }

    /// Describes a comparison with a constant that has these type flags.
    fn new(term: &PathTerm, flags: u16, is_ordering: bool) -> Option<Self> {
        let (column, path) = term.clone();
        let refused = match flags {
            0 => return None,
            NUMBER => text_types(is_ordering) | NESTED,
            _ if flags & NESTED != 0 => is_ordering.then_some(NUMBER)?,
            // `->>` rounds a large integer, which a column shows as text.
            _ if is_mistaken_beside_numbers(flags, is_ordering) || flags & DECIMAL_TEXT != 0 => {
                NUMBER | NESTED
            }
            _ => NESTED,
        };
        let steps = path.get(1..)?.replace(['"', ']'], "").replace(['.', '['], "/");
        let name = steps.rsplit('/').next().filter(|_| !path.ends_with(']'));
        let member = name.map_or_default(|name| format!("\"{name}\":"));
        Some(Self { column, path, pointer: steps, refused, member })
    }

    /// Returns the problem if the column's value has the wrong type at the path.
    pub(super) fn mismatch(&self, table: &str, json: &str) -> Option<String> {
        // Most rows have no member of that name and type, and need not be parsed.
        let is_suspect = |(at, _): (usize, &str)| {
            let types = match json[at + self.member.len()..].trim_start().as_bytes() {
                [b'-' | b'0'..=b'9', ..] => NUMBER,
                [b'[' | b'{', ..] => NESTED,
                [b'"', ..] => text_types(true) | text_types(false),
                _ => 0,
            };
            types & self.refused != 0
        };
        json.match_indices(&self.member).any(is_suspect).then_some(())?;
        let flags = match serde_json::from_str::<Json>(json).ok()?.pointer(&self.pointer)? {
            Json::Number(_) => NUMBER,
            Json::String(text) => type_flags(ValueRef::Text(text.as_bytes())) & !NESTED,
            Json::Array(_) | Json::Object(_) => NESTED,
            _ => 0,
        };
        (flags & self.refused != 0).then(|| {
            let term = format!("{} ->> '{}'", self.column, self.path);
            let (holds, other, advice) = match flags {
                NUMBER => ("numbers", "text", "compare it with a number instead".to_owned()),
                NESTED => {
                    let advice = "search an array with json_each, or take one of the fields";
                    ("arrays or objects", "a single value", advice.to_owned())
                }
                _ => ("text", "a number", advice(&term, flags)),
            };
            format!(
                "{term} of `{table}` holds {holds}, but the query compares it with {other}; {advice}"
            )
        })
    }
}

/// Returns the steps of a path in quotes, as they follow `$`.
fn steps_of(literal: &str) -> String {
    let path = literal.trim_matches('\'');
    path.strip_prefix('$').map_or_else(|| format!(".{path}"), str::to_owned)
}
