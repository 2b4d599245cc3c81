//! Logs the queries that read far more records than they return.

use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime::trace::SlowQuery;

use super::plan::Choice;
use super::{Predicate, Query, Test};
use crate::index::{Codec, CollectionInner, IndexDefinition};

/// The work of one query so far.
#[derive(Default)]
pub(crate) struct QueryWork {
    read: AtomicU64,
    returned: AtomicU64,
}

impl QueryWork {
    pub(crate) fn count_read(&self) {
        self.read.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_result(&self) {
        self.returned.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn log_if_slow<C: Codec>(
        &self,
        collection: &CollectionInner<C>,
        query: &Query,
        choice: &Choice,
    ) {
        let [read, returned] = [&self.read, &self.returned].map(|it| it.load(Ordering::Relaxed));
        let Some(slow) = SlowQuery::of(read, returned) else { return };
        let indexes = choice.access.indexes().into_iter().map(|access| &access.path.index[..]);
        let mut plan = match Vec::from_iter(indexes).join(", ") {
            names if names.is_empty() => "scan".to_owned(),
            names => format!("index {names}"),
        };
        plan += if choice.sorts { ", sorted in memory" } else { "" };
        let mut helpful = helpful_fields(query, collection.codec.key_fields());
        let is_known = |index: &IndexDefinition<C>| {
            index.columns.iter().map(|it| &it.path[..]).take(helpful.len()).eq(helpful.clone())
        };
        if collection.indexes.iter().any(is_known) {
            helpful.clear();
        }
        slow.log(&collection.subspace.described(), &plan, &helpful);
    }
}

/// Returns the fields of an index for a query: its equalities, and then its order or one range.
/// Every index ends with the `key`.
fn helpful_fields<'a>(query: &'a Query, key: &[&str]) -> Vec<&'a str> {
    let tested = |is_equality: bool| {
        query.filter.conjuncts().iter().filter_map(move |conjunct| match conjunct {
            Predicate::Field { path, test } if matches!(test, Test::In(_)) == is_equality => {
                Some(path.as_str())
            }
            _ => None,
        })
    };
    let ordered = query.order.iter().map(|order| order.path.as_str());
    let ordered = Vec::from_iter(ordered.take_while(|path| !key.contains(path)));
    let range = tested(false).filter(|it| !key.contains(it)).take(usize::from(ordered.is_empty()));
    tested(true).chain(ordered).chain(range).collect()
}
