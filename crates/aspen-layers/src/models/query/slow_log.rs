//! Logs the queries that read far more records than they return.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::trace::SlowQuery;

use super::plan::Choice;
use super::{Predicate, Query, Test};
use crate::subspace::Subspace;

/// The work of one query so far.
#[derive(Default)]
pub(crate) struct QueryWork {
    collection: Option<Arc<str>>,
    read: AtomicU64,
    returned: AtomicU64,
}

impl QueryWork {
    pub(crate) fn new(collection: Option<Arc<str>>) -> Self {
        Self { collection, ..Self::default() }
    }

    pub(crate) fn count_read(&self) {
        self.read.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_result(&self) {
        self.returned.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn log_if_slow(&self, subspace: &Subspace, query: &Query, choice: &Choice) {
        let [read, returned] = [&self.read, &self.returned].map(|it| it.load(Ordering::Relaxed));
        let Some(slow) = SlowQuery::of(read, returned) else { return };
        let indexes = choice.access.indexes().into_iter().map(|access| &access.path.index[..]);
        let mut plan = match Vec::from_iter(indexes).join(", ") {
            names if names.is_empty() => "scan".to_owned(),
            names => format!("index {names}"),
        };
        plan += if choice.sorts { ", sorted in memory" } else { "" };
        let name = self.collection.as_deref().map_or_else(|| subspace.described(), str::to_owned);
        slow.log(&name, &plan, &helpful_fields(query));
    }
}

/// Returns the fields of an index for a query: its equalities, and then its order or one range.
fn helpful_fields(query: &Query) -> Vec<&str> {
    let tested = |is_equality: bool| {
        query.filter.conjuncts().iter().filter_map(move |conjunct| match conjunct {
            Predicate::Field { path, test } if matches!(test, Test::In(_)) == is_equality => {
                Some(path.as_str())
            }
            _ => None,
        })
    };
    let ordered = query.order.iter().map(|order| order.path.as_str());
    let range = tested(false).take(usize::from(query.order.is_empty()));
    tested(true).chain(ordered).chain(range).collect()
}
