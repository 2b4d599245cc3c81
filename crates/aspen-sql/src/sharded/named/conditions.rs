//! The conditions of one search, with their values.

use std::ops::Bound::{Excluded, Included, Unbounded};

use aspen_core::SqlValue;

use super::super::pushdown::Pushdown;
use super::ValueRange;
use super::open_table::OpenTable;
use super::plan::{SearchTerm, TermOperator, narrowed};
use crate::run;
use crate::vtab::SearchArguments;

/// The most values of an `IN` that are looked up, and their size. For more, the table is scanned.
const IN_LOOKUPS_MAX: usize = 10_000;
const IN_LOOKUP_BYTES_MAX: usize = 8 * 1024 * 1024;

#[derive(Clone)]
pub(super) struct Conditions {
    pub(super) terms: Vec<SearchTerm>,
    /// The values of each term. Only `IS` has `NULL`.
    pub(super) values: Vec<Vec<SqlValue>>,
    pushdown: Pushdown,
}

impl Conditions {
    /// Leaves out all conditions if a list is too long.
    pub(super) fn new(
        table: &OpenTable,
        terms: &[SearchTerm],
        arguments: &SearchArguments<'_>,
    ) -> rusqlite::Result<Self> {
        let (mut all, mut bytes, pushdown) = (Vec::new(), 0, table.session.pushdown);
        for (place, (term, argument)) in terms.iter().zip(arguments.iter()).enumerate() {
            let mut values = Vec::new();
            if term.operator == TermOperator::In {
                for value in arguments.list(place) {
                    let value = value?;
                    bytes += value.len_bytes();
                    if values.len() == IN_LOOKUPS_MAX || bytes > IN_LOOKUP_BYTES_MAX {
                        return Ok(Self { terms: Vec::new(), values: Vec::new(), pushdown });
                    }
                    values.push(value);
                }
            } else {
                values.push(run::value(argument));
            }
            values.retain(|value| *value != SqlValue::Null || term.operator == TermOperator::Is);
            all.push(values.into_iter().map(|value| table.sort_key(term.column, value)).collect());
        }
        let indexed =
            |it: &SearchTerm| SearchTerm { column: table.indexed_column(it.column), ..*it };
        Ok(Self { terms: terms.iter().map(indexed).collect(), values: all, pushdown })
    }

    pub(super) fn match_nothing(&self) -> bool {
        self.values.iter().any(Vec::is_empty)
    }

    /// Returns the ranges of each leading column of an index that the conditions narrow.
    pub(super) fn wanted_in(&self, columns: &[usize]) -> Vec<Vec<ValueRange>> {
        narrowed(columns, &self.terms).iter().map_while(|column| self.ranges(*column)).collect()
    }

    /// Returns ranges that include every value of a column that may match. `None` means any value.
    pub(super) fn ranges(&self, column: usize) -> Option<Vec<ValueRange>> {
        let own = || self.terms.iter().zip(&self.values).filter(|(term, _)| term.column == column);
        own().next()?;
        let mut ranges: Vec<ValueRange> = match own().find(|(term, _)| term.is_equality()) {
            Some((_, list)) if *list == [SqlValue::Null] => return Some(vec![only(&list[0])]),
            Some((_, list)) => list.iter().map(only).collect(),
            None => {
                let (mut low, mut high) = (Unbounded, Unbounded);
                for (term, list) in own() {
                    let value = list.first()?.clone();
                    match term.operator {
                        TermOperator::Above => low = Excluded(value),
                        TermOperator::From => low = Included(value),
                        TermOperator::Below => high = Excluded(value),
                        TermOperator::Glob => {
                            (low, high) = glob_range(&value).unwrap_or((low, high))
                        }
                        _ => high = Included(value),
                    }
                }
                vec![(low, high)]
            }
        };
        // Under numeric affinity, stored text may be compared as a number; see `pushdown`.
        if self.pushdown.has_numeric_affinity {
            let operands = || own().flat_map(|(_, list)| list);
            let is_text = |value: &SqlValue| matches!(value, SqlValue::Text(_));
            if !self.pushdown.text_stays_text && operands().any(is_text) {
                return None;
            }
            if !operands().all(is_text) {
                ranges.push((Included("".into()), Unbounded));
            }
        }
        Some(ranges)
    }
}

/// Returns the texts that begin as a `GLOB` pattern does.
fn glob_range(pattern: &SqlValue) -> Option<ValueRange> {
    let SqlValue::Text(pattern) = pattern else { return None };
    // SQLite reads U+FFFE and U+FFFF as U+FFFD, which also stands for bytes that are not UTF-8.
    let ends_prefix = |it: char| matches!(it, '*' | '?' | '[' | '\0' | '\u{fffd}'..='\u{ffff}');
    let prefix = pattern.split(ends_prefix).next()?;
    let (place, last) = prefix.char_indices().next_back()?;
    let end = format!("{}{}", &prefix[..place], (last..=char::MAX).nth(1)?);
    Some((Included(prefix.into()), Excluded(end.into())))
}

/// Returns the range of one value.
pub(super) fn only(value: &SqlValue) -> ValueRange {
    (Included(value.clone()), Included(value.clone()))
}
