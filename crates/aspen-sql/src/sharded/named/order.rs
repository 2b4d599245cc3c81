//! Chooses the index that delivers a named table's rows in a query's order.

use std::cmp::Ordering;
use std::ffi::c_int;

use aspen_core::{ScanOrder, SqlValue};

use super::open_table::OpenTable;
use super::plan::{SearchTerm, TermOperator, narrowed};
use crate::vtab::IndexInfo;

/// The flag in the number of a plan. Its higher bits count the index from 1.
const NOT_NULL: c_int = 1;
const INDEX_SHIFT: c_int = 1;

#[derive(Clone, Copy)]
pub(super) struct OrderTerm {
    pub(super) column: usize,
    pub(super) direction: ScanOrder,
}

pub(super) struct OrderPlan {
    /// The first term is on the column of the index that follows its equalities.
    pub(super) terms: Vec<OrderTerm>,
    pub(super) index: usize,
    /// Whether the first term's column cannot be null.
    pub(super) is_not_null: bool,
}

/// Returns the query's order without the terms that change nothing.
pub(super) fn wanted(
    table: &OpenTable,
    info: &IndexInfo<'_>,
    terms: &[SearchTerm],
) -> Option<Vec<OrderTerm>> {
    // Under numeric affinity, different values can equal the same number.
    let is_fixed = |column: usize| {
        let is_one = |term: &SearchTerm| term.is_equality() && term.operator != TermOperator::In;
        !table.session.pushdown.has_numeric_affinity
            && terms.iter().any(|term| term.column == column && is_one(term))
    };
    let mut order = Vec::new();
    for (column, direction) in info.order() {
        let column = table.indexed_column(usize::try_from(column - 1).ok()?);
        order.extend((!is_fixed(column)).then_some(OrderTerm { column, direction }));
        if table.is_text_id(column) {
            break;
        }
    }
    Some(order)
}

impl OrderPlan {
    /// In a join, the index must narrow a column that is looked up.
    pub(super) fn choose(
        table: &OpenTable,
        info: &IndexInfo<'_>,
        terms: &[SearchTerm],
        is_join: bool,
    ) -> Option<Self> {
        let (primary, order) = (table.primary_index()?, wanted(table, info, terms)?);
        if order.is_empty() || !table.text.may_stop_early() || info.is_grouping() {
            return None;
        }
        let has = |column: &usize, test: fn(&SearchTerm) -> bool| {
            terms.iter().any(|term| term.column == *column && test(term))
        };
        let plans = table.indexes.iter().enumerate().filter_map(|(index, (_, columns))| {
            let equal = columns.iter().take_while(|it| has(it, |term| term.is_equality())).count();
            let first = columns.iter().take(equal + 1).position(|it| *it == order[0].column)?;
            let is_looked_up = |column| has(column, |term| term.operator == TermOperator::Lookup);
            let pairs = columns[first..].iter().zip(&order);
            let followed = pairs.take_while(|(column, term)| **column == term.column).count();
            let rank = (narrowed(columns, terms).len(), followed, index == primary);
            (!is_join || columns[..first].iter().any(is_looked_up)).then_some((rank, index))
        });
        let (_, index) = plans.max_by_key(|(rank, _)| *rank)?;
        let is_not_null = info.excludes_null(c_int::try_from(order[0].column + 1).ok()?);
        Some(Self { terms: order, index, is_not_null })
    }

    pub(super) fn number(&self) -> c_int {
        let index = c_int::try_from(self.index + 1).unwrap_or_default();
        index << INDEX_SHIFT | if self.is_not_null { NOT_NULL } else { 0 }
    }

    pub(super) fn words(&self) -> impl Iterator<Item = String> {
        self.terms.iter().map(|term| format!("{}:{}", term.column, term.keyword()))
    }

    /// Reads the number and the text of a plan, in which the order follows the conditions.
    pub(super) fn parse(number: c_int, plan: &str, conditions: usize) -> Option<Self> {
        let term = |word: &str| {
            let (column, keyword) = word.split_once(':')?;
            let direction = if keyword == "desc" { ScanOrder::Reverse } else { ScanOrder::Forward };
            Some(OrderTerm { column: column.parse().ok()?, direction })
        };
        Some(Self {
            index: usize::try_from((number >> INDEX_SHIFT) - 1).ok()?,
            terms: plan.split(' ').skip(conditions).map_while(term).collect(),
            is_not_null: number & NOT_NULL != 0,
        })
    }
}

impl OrderTerm {
    pub(super) fn keyword(self) -> &'static str {
        if self.direction == ScanOrder::Reverse { "desc" } else { "asc" }
    }

    /// Compares two values as `ORDER BY` does.
    pub(super) fn compare(self, one: &SqlValue, other: &SqlValue) -> Ordering {
        use SqlValue::{Blob, Integer, Null, Real, Text};
        let reals = |one: f64, other: f64| one.partial_cmp(&other).unwrap_or(Ordering::Equal);
        let mixed = |integer: i64, real: f64| {
            reals(integer as f64, real).then(i128::from(integer).cmp(&(real as i128)))
        };
        let class = |value: &SqlValue| match value {
            Null => 0,
            Integer(_) | Real(_) => 1,
            Text(_) => 2,
            Blob(_) => 3,
        };
        let ascending = match (one, other) {
            (Integer(one), Integer(other)) => one.cmp(other),
            (Integer(one), Real(other)) => mixed(*one, *other),
            (Real(one), Integer(other)) => mixed(*other, *one).reverse(),
            (Real(one), Real(other)) => reals(*one, *other),
            (Text(one), Text(other)) => one.cmp(other),
            (Blob(one), Blob(other)) => one.cmp(other),
            _ => class(one).cmp(&class(other)),
        };
        if self.direction == ScanOrder::Reverse { ascending.reverse() } else { ascending }
    }
}
