//! Corrects a plan for the entries that a [`FieldView`] doubts.
//!
//! There usually are none, which the query's first request shows, and the plan stays as it is.
//! Otherwise their records are read too, and the index no longer proves a match.

use aspen_core::KeyRange;
use bytes::Bytes;
use futures_util::TryStreamExt;

use super::super::candidates::Source;
use super::super::ordering::{IndexOrder, MERGED_RANGES_MAX};
use super::super::plan::{IndexAccess, Plan, PlannedAccess};
use super::super::ranges::{beginning_with, disjoint, leading, passing, with_element, with_prefix};
use super::super::view::{Doubt, FieldView};
use crate::index::{Codec, Collection, Column, IndexDefinition, Reader};
use crate::query::{Query, QueryError, Test};

pub(super) async fn settle<C: Codec>(
    collection: &Collection<C>,
    view: &dyn FieldView<C>,
    reader: &Reader,
    plan: &mut Plan,
) -> Result<(), QueryError> {
    let mut widened = None;
    for access in plan.choice.access.indexes_mut() {
        let Some(index) = access.definition.map(|at| &collection.inner.indexes[at]) else {
            continue;
        };
        let doubts = view.doubts(index).unwrap_or_default();
        distrust_unchecked(access, index, &doubts, &plan.query);
        let doubtful = doubtful_ranges(access, &doubts)?;
        if !doubtful.is_empty() && has_entry(collection, reader, access, &doubtful).await? {
            access.ranges = disjoint([&access.ranges[..], &doubtful].concat());
            access.order = merged_order(access, index, &doubts, &plan.query).unwrap_or_default();
            access.has_several = index.is_multi_valued();
            distrust(access);
            widened = Some(access.clone());
        }
        // Sorting all matches finds those that do not compare, which a limit would hide.
        if access.order.fields > 0 && mixes_sorts(collection, view, reader, access, index).await? {
            access.order = IndexOrder::default();
            widened = Some(access.clone());
        }
    }
    if let Some(access) = widened {
        // Its entries are no longer in the order of their keys.
        if matches!(plan.choice.access, PlannedAccess::Intersection(_)) {
            plan.choice.access = PlannedAccess::Index(access);
        }
        // The position of a cursor now has another meaning.
        plan.hash ^= u64::from(!plan.query.order.is_empty());
    }
    plan.choice.sorts |= plan.choice.access.order().fields < plan.query.order.len();
    Ok(())
}

/// Returns whether the first column that is not fixed has values without an order between them.
async fn mixes_sorts<C: Codec>(
    collection: &Collection<C>,
    view: &dyn FieldView<C>,
    reader: &Reader,
    access: &IndexAccess,
    index: &IndexDefinition<C>,
) -> Result<bool, QueryError> {
    let column = index.columns().get(access.fixed);
    let Some([unexpected, expected]) = column.and_then(|it| view.unordered_sorts(&it.path)) else {
        return Ok(false);
    };
    let ranges_of = |test| {
        let mut doubts = vec![Doubt::default(); access.fixed];
        doubts.push(Doubt { tests: vec![test], ..Doubt::default() });
        doubtful_ranges(access, &doubts)
    };
    if !has_entry(collection, reader, access, &ranges_of(unexpected)?).await? {
        return Ok(false);
    }
    view.swap_unordered_sorts();
    has_entry(collection, reader, access, &ranges_of(expected)?).await
}

/// Returns the order that the widened ranges still provide, as when a filter selects a field's
/// default and the entries without that field are merged in.
fn merged_order<C: Codec>(
    access: &IndexAccess,
    index: &IndexDefinition<C>,
    doubts: &[Doubt],
    query: &Query,
) -> Option<IndexOrder> {
    let fixed = index.columns().get(..access.fixed)?;
    let is_ordered = |column: &Column| query.order.iter().any(|order| order.path == column.path);
    let fixes_columns = doubts.iter().enumerate().take(fixed.len() + 1).all(|(at, doubt)| {
        doubt.tests.iter().all(|test| at + 1 == fixed.len() && matches!(test, Test::In(_)))
    });
    let holds = fixes_columns
        && access.order.fields > 0
        && access.ranges.len() <= MERGED_RANGES_MAX
        && !index.is_multi_valued()
        && !fixed.iter().any(is_ordered);
    holds.then_some(IndexOrder { merged_after: fixed.len(), is_extended: true, ..access.order })
}

fn distrust(access: &mut IndexAccess) {
    (access.is_trusted, access.is_covering, access.path.is_covering) = (false, false, false);
    access.path.ranges = access.ranges.len();
}

/// Stops relying on the columns whose doubtful entries are not in a few ranges.
fn distrust_unchecked<C: Codec>(
    access: &mut IndexAccess,
    index: &IndexDefinition<C>,
    doubts: &[Doubt],
    query: &Query,
) {
    for (at, (column, doubt)) in index.columns().iter().zip(doubts).enumerate() {
        if doubt.is_total || doubt.exists() && at > access.fixed {
            distrust(access);
            let place = query.order.iter().position(|order| order.path == column.path);
            access.order.fields = access.order.fields.min(place.unwrap_or(usize::MAX));
        }
    }
}

fn doubtful_ranges(access: &IndexAccess, doubts: &[Doubt]) -> Result<Vec<KeyRange>, QueryError> {
    let mut ranges = Vec::new();
    for (at, doubt) in doubts.iter().enumerate().take(access.fixed + 1) {
        let mut prefixes: Vec<Bytes> =
            access.ranges.iter().map(|range| leading(&range.start, at)).collect();
        prefixes.dedup();
        for (prefix, test) in prefixes.iter().flat_map(|it| std::iter::repeat(it).zip(&doubt.tests))
        {
            match test {
                Test::In(values) => {
                    for value in values {
                        ranges.push(beginning_with(&with_element(prefix, value)?));
                    }
                }
                test => ranges.push(passing(prefix, [test].into_iter())?),
            }
        }
    }
    Ok(disjoint(ranges))
}

async fn has_entry<C: Codec>(
    collection: &Collection<C>,
    reader: &Reader,
    access: &IndexAccess,
    ranges: &[KeyRange],
) -> Result<bool, QueryError> {
    if let Reader::Guessing(reads) = reader {
        let mut stored = Vec::new();
        for (keys, number) in collection.inner.keys.iter().zip(&access.numbers) {
            let entries = keys.entries(*number)?;
            stored.extend(ranges.iter().map(|range| with_prefix(entries.prefix(), range)));
        }
        if reads.guess_empty(stored) {
            return Ok(false);
        }
    }
    let (inner, reader) = (collection.inner.clone(), reader.clone());
    let (ranges, order) = (ranges.to_vec(), IndexOrder::default());
    let probe = PlannedAccess::Index(IndexAccess { ranges, order, ..access.clone() });
    let source = Source { inner, reader, wanted: Some(1), reads_records: false, after: None };
    Ok(source.candidates(&probe).try_next().await?.is_some())
}
