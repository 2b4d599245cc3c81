//! Counts the records in a short range of keys, for which there are no statistics.

use futures_util::{StreamExt, TryStreamExt};

use super::super::candidates::Source;
use super::super::plan::{Choice, IndexAccess, Plan, PlannedAccess};
use super::RECORD_COST;
use crate::index::{Codec, Collection, Reader};
use crate::query::QueryError;

/// The most records in a range that counts as short. A query reads this many in vain if its range
/// is longer.
const SHORT_RANGE_RECORDS: usize = 256;

/// Switches from a long range of an index to the query's range of keys, if that is short.
pub(super) async fn prefer_short_key_range<C: Codec>(
    collection: &Collection<C>,
    reader: &Reader,
    plan: &mut Plan,
) -> Result<(), QueryError> {
    let entries: f64 = plan.choice.access.indexes().iter().map(|it| it.path.entries).sum();
    let place = plan.others.iter().position(is_key_range);
    let Some(place) = place.filter(|_| entries > SHORT_RANGE_RECORDS as f64) else { return Ok(()) };
    let (inner, other) = (collection.inner.clone(), &mut plan.others[place]);
    let wanted = Some((SHORT_RANGE_RECORDS / inner.keys.len().max(1) + 1) as u64);
    let source = Source {
        inner,
        reader: reader.without_conflicts(),
        wanted,
        reads_records: false,
        after: None,
    };
    let candidates = source.candidates(&other.access).take(SHORT_RANGE_RECORDS + 1);
    let records = candidates.try_fold(0, |count, _| std::future::ready(Ok(count + 1))).await?;
    if records <= SHORT_RANGE_RECORDS
        && let PlannedAccess::Index(access) = &mut other.access
    {
        access.path.entries = records as f64;
        other.cost = records as f64 * RECORD_COST;
        plan.rows = plan.rows.min(records as f64);
        std::mem::swap(&mut plan.choice, other);
        plan.others.sort_by(|one, other| one.cost.total_cmp(&other.cost));
    }
    Ok(())
}

fn is_key_range(choice: &Choice) -> bool {
    matches!(
        &choice.access,
        PlannedAccess::Index(IndexAccess { definition: None, is_lookup: false, path, .. })
            if !path.conditions.is_empty()
    )
}
