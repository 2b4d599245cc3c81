//! Chooses the conditions that a named table's cursor receives, and estimates its rows.

use std::collections::BTreeSet;
use std::ffi::c_int;

use super::open_table::OpenTable;
use super::order::{self, OrderPlan};
use crate::vtab::{ConstraintOperator, IndexInfo};

const SCAN_ROWS: f64 = 1_000_000.0;
const JOIN_ROWS: f64 = 10.0;

/// The assumed ratio of all rows to those that have one value in a column.
const EQUALITY_FACTOR: f64 = 100.0;

/// The assumed cost of a join without a stored index, relative to one with it.
const HASH_JOIN_COST: f64 = 5.0;

/// The assumed part of the rows that a query reads if they come in its order. It makes such a table
/// the outer one of a join, unless the other has a selective condition.
const ORDERED_FRACTION: f64 = 0.1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TermOperator {
    Equal,
    /// An equality on the id, or with a value that may differ in each search.
    Lookup,
    In,
    Is,
    Above,
    From,
    Below,
    UpTo,
    /// Only on a text id.
    Glob,
}

const SYMBOLS: [(TermOperator, &str); 9] = [
    (TermOperator::Equal, "="),
    (TermOperator::Lookup, "=?"),
    (TermOperator::In, "in"),
    (TermOperator::Is, "is"),
    (TermOperator::Above, ">"),
    (TermOperator::From, ">="),
    (TermOperator::Below, "<"),
    (TermOperator::UpTo, "<="),
    (TermOperator::Glob, "glob"),
];

/// A condition on a column. Its value is an argument of the search.
#[derive(Clone, Copy)]
pub(super) struct SearchTerm {
    pub(super) column: usize,
    pub(super) operator: TermOperator,
}

impl SearchTerm {
    pub(super) fn is_equality(self) -> bool {
        use TermOperator::{Equal, In, Is, Lookup};
        matches!(self.operator, Equal | Lookup | In | Is)
    }

    /// Reads the terms from the text of a plan.
    pub(super) fn parse(plan: &str) -> Vec<Self> {
        let term = |word: &str| {
            let (column, symbol) = word.split_once(':')?;
            let (operator, _) = SYMBOLS.into_iter().find(|(_, known)| *known == symbol)?;
            Some(Self { column: column.parse().ok()?, operator })
        };
        plan.split(' ').map_while(term).collect()
    }

    fn word(self) -> String {
        let symbol = SYMBOLS.into_iter().find(|(operator, _)| *operator == self.operator);
        format!("{}:{}", self.column, symbol.map_or("", |(_, symbol)| symbol))
    }
}

/// Returns the leading columns of an index that the terms narrow: equalities, then one range.
pub(super) fn narrowed<'a>(columns: &'a [usize], terms: &[SearchTerm]) -> &'a [usize] {
    let terms_on = |column: usize| terms.iter().filter(move |term| term.column == column);
    let is_equal = |column: &&usize| terms_on(**column).any(|term| term.is_equality());
    let equal = columns.iter().take_while(is_equal).count();
    let has_range = columns.get(equal).is_some_and(|column| terms_on(*column).next().is_some());
    &columns[..equal + usize::from(has_range)]
}

pub(super) fn choose(table: &OpenTable, info: &mut IndexInfo<'_>) -> rusqlite::Result<()> {
    let mut chosen = usable(table, info);
    let by_id = chosen.iter().find(|(_, term)| table.rows.is_id(term.column) && term.is_equality());
    let by_id = by_id.copied();
    if let Some(only) = by_id {
        chosen = vec![only];
    }
    let columns = table.columns();
    // SQLite reports a parameter in the same way as another table's column.
    let is_join = chosen.iter().any(|(_, term)| {
        term.operator == TermOperator::Lookup
            && columns.get(term.column).is_some_and(|(name, _)| !table.text.equals_parameter(name))
    });
    // A join would copy a list for each outer row.
    chosen.retain(|(_, term)| !is_join || term.operator != TermOperator::In);
    let terms: Vec<_> = chosen.iter().map(|(_, term)| *term).collect();
    note_helpful_index(table, info, &terms);
    let order = by_id.is_none().then(|| OrderPlan::choose(table, info, &terms, is_join)).flatten();
    let indexes = table.indexes.iter().map(|(name, columns)| (name, narrowed(columns, &terms)));
    let indexes: Vec<_> = indexes.filter(|(_, it)| !it.is_empty() && by_id.is_none()).collect();
    let ordered = Vec::from_iter(order.iter().flat_map(|it| &it.terms).map(|term| term.column));
    let is_indexed = |column: usize| indexes.iter().any(|(_, columns)| columns.contains(&column));
    chosen.retain(|(_, term)| {
        by_id.is_some()
            || term.operator == TermOperator::Lookup
            || is_indexed(term.column)
            || ordered.contains(&term.column)
    });
    for (argument, (place, term)) in (1..).zip(&chosen) {
        // Given the values of an `IN` one by one, SQLite would compare with another affinity.
        info.pass(*place, argument, term.operator == TermOperator::In);
    }
    // `EXPLAIN QUERY PLAN` shows this text.
    let names = indexes.iter().map(|(name, _)| format!("using {}", name.escape_debug()));
    let mut words: Vec<_> = chosen.iter().map(|(_, term)| term.word()).collect();
    words.extend(order.iter().flat_map(OrderPlan::words).chain(names));
    if let Some(order) = &order {
        words.push(format!("ordered by {}", table.indexes[order.index].0.escape_debug()));
        info.set_ordered();
    }
    info.set_plan(order.as_ref().map_or(0, OrderPlan::number), &words.join(" "))?;
    let has_other_equality = terms.iter().any(|it| it.is_equality() && !is_indexed(it.column));
    let is_looked_up =
        |it: &SearchTerm| it.operator == TermOperator::Lookup && is_indexed(it.column);
    // A join ranks above any filter, so that SQLite avoids the product of two tables.
    let (read, returned) = match by_id {
        Some(_) => (1.0, 1.0),
        None if is_join && terms.iter().any(is_looked_up) => (JOIN_ROWS, JOIN_ROWS),
        None if is_join => (HASH_JOIN_COST * JOIN_ROWS, JOIN_ROWS),
        None => {
            let all = if order.is_some() { SCAN_ROWS * ORDERED_FRACTION } else { SCAN_ROWS };
            let read = rows_read(all, &chosen, is_indexed).max(10.0 * JOIN_ROWS);
            (read, if has_other_equality { read / EQUALITY_FACTOR } else { read })
        }
    };
    info.set_estimate(returned as i64, read * 100.0);
    Ok(())
}

/// Estimates how many of `all` rows the terms leave to be read.
fn rows_read(all: f64, terms: &[(usize, SearchTerm)], is_indexed: impl Fn(usize) -> bool) -> f64 {
    // Each part of `a = 1 OR a = 2` also sees the whole as `a IN (1, 2)`, which narrows no further.
    let distinct = BTreeSet::from_iter(terms.iter().map(|(_, it)| (it.column, it.is_equality())));
    let equal = distinct.iter().filter(|(_, is_equality)| *is_equality);
    let equal = equal.map(|(column, _)| if is_indexed(*column) { EQUALITY_FACTOR } else { 4.0 });
    let bounds = terms.iter().filter(|(_, term)| !term.is_equality()).map(|_| 4.0);
    all / equal.chain(bounds).product::<f64>()
}

/// Remembers the columns of an index for the conditions: equalities, then the order or one range.
fn note_helpful_index(table: &OpenTable, info: &IndexInfo<'_>, terms: &[SearchTerm]) {
    let order = order::wanted(table, info, terms).filter(|_| !info.is_grouping());
    let mut later = Vec::from_iter(order.iter().flatten().map(|term| term.column));
    let range = terms.iter().find(|term| !term.is_equality()).filter(|_| later.is_empty());
    later.extend(range.map(|term| term.column));
    let equal = terms.iter().filter(|term| term.is_equality()).map(|term| term.column);
    let columns = Vec::from_iter(equal.chain(later).filter(|it| !table.is_stored_id(*it)));
    let helpful = &mut table.work.lock().helpful;
    if columns.len() > helpful.len() {
        *helpful = columns;
    }
}

/// Returns the conditions that compare as their columns do, with their places.
fn usable(table: &OpenTable, info: &IndexInfo<'_>) -> Vec<(usize, SearchTerm)> {
    let pushdown = table.session.pushdown;
    if !pushdown.lookups || pushdown.has_row_in {
        return Vec::new();
    }
    // SQLite reports `IN` only for the first 32 constraints.
    let collation =
        |column: c_int| Some(table.rows.collation(usize::try_from(column - 1).ok()?)?.0);
    let constraints =
        info.collated_constraints(collation).take_while(|constraint| constraint.place < 32);
    let terms = constraints.filter_map(|constraint| {
        let column = usize::try_from(constraint.column - 1).ok()?;
        let operator = match constraint.operator {
            ConstraintOperator::Equal if constraint.is_list => TermOperator::In,
            ConstraintOperator::Equal
                if table.rows.is_id(column) || constraint.constant.is_none() =>
            {
                TermOperator::Lookup
            }
            ConstraintOperator::Equal => TermOperator::Equal,
            ConstraintOperator::Above => TermOperator::Above,
            ConstraintOperator::From => TermOperator::From,
            ConstraintOperator::Below => TermOperator::Below,
            ConstraintOperator::UpTo => TermOperator::UpTo,
            ConstraintOperator::Glob if table.is_text_id(column) => TermOperator::Glob,
            ConstraintOperator::Is if table.is_text_id(column) => TermOperator::Lookup,
            ConstraintOperator::Is if !table.rows.is_id(column) => TermOperator::Is,
            ConstraintOperator::Is | ConstraintOperator::Like | ConstraintOperator::Glob => {
                return None;
            }
        };
        let term = SearchTerm { column, operator };
        let column = if term.is_equality() { column } else { table.indexed_column(column) };
        Some((constraint.place, SearchTerm { column, operator }))
    });
    terms.collect()
}
