//! Estimates of the entries and records that a plan reads.

use aspen_core::KeyRange;

use super::{IndexMatch, IndexOrder, Planner, UsableIndex};
use crate::index::{Codec, Column};
use crate::query::Predicate;

/// The assumed selectivity of a condition without statistics: the fraction of records that match.
const EQUALITY_SELECTIVITY: f64 = 0.01;
const RANGE_SELECTIVITY: f64 = 0.1;

/// A histogram tells little about a range with a smaller fraction of the entries.
const RESOLVED_SELECTIVITY: f64 = 0.02;

impl<C: Codec> Planner<'_, C> {
    /// The estimated number of entries in the ranges.
    pub(super) fn entries(
        &self,
        definition: Option<usize>,
        numbers: &[u32],
        found: &IndexMatch,
    ) -> f64 {
        let parts = numbers.len() as f64;
        let of_partition = numbers.iter().enumerate().map(|(partition, number)| {
            let records = match self.statistics.records.get(partition) {
                Some(0) | None => self.records / parts,
                Some(records) => *records as f64,
            };
            match definition.and(self.statistics.indexes.get(&(partition, *number))) {
                Some(statistics) => {
                    let growth = match statistics.records {
                        0 => 1.0,
                        before => (records / before as f64).max(0.1),
                    };
                    let selectivity = |range: &KeyRange| statistics.selectivity(range, found.fixed);
                    let selectivity: f64 = found.ranges.iter().map(selectivity).sum();
                    statistics.entries as f64 * growth * selectivity.min(1.0)
                }
                None => records * self.default_selectivity(definition, found),
            }
        });
        let (own, key) = (self.definition(definition).columns.len(), self.key_columns());
        match definition.is_some() && !key.is_empty() && found.fixed == own + key.len() {
            true => found.ranges.len() as f64,
            false => of_partition.sum(),
        }
    }

    pub(super) fn key_columns(&self) -> &[Column] {
        &self.collection.inner.primary.columns
    }

    /// The assumed fraction of entries in the ranges, for an index without statistics.
    fn default_selectivity(&self, definition: Option<usize>, found: &IndexMatch) -> f64 {
        let index = self.definition(definition);
        let one = 1.0 / self.records;
        if index.is_unique() && found.fixed == index.columns().len() {
            return one * found.ranges.len() as f64;
        }
        let narrowed = found.conditions.len() > found.fixed;
        let of_range = if narrowed { RANGE_SELECTIVITY } else { 1.0 };
        let of_values = EQUALITY_SELECTIVITY.powi(i32::try_from(found.fixed).unwrap_or(i32::MAX));
        (of_values * of_range).max(one) * found.ranges.len() as f64
    }

    /// The estimated number of matching records: at most the entries in the most selective index.
    pub(super) fn rows(&self, usable: &[UsableIndex]) -> f64 {
        let narrowing = usable.iter().filter(|index| !index.found.conditions.is_empty());
        let best = narrowing.map(|index| index.entries).fold(f64::INFINITY, f64::min);
        match (best.is_finite(), &self.query.filter) {
            (true, _) => best.min(self.records),
            (false, Predicate::Everything) => self.records,
            (false, _) => self.records * RANGE_SELECTIVITY,
        }
    }

    /// Whether a stored index may find far fewer records than estimated.
    pub(super) fn may_find_few(&self, index: &UsableIndex) -> bool {
        let has_statistics = self.statistics.indexes.contains_key(&(0, index.numbers[0]));
        index.definition.is_some()
            && !index.found.conditions.is_empty()
            && (!has_statistics || index.entries < self.records * RESOLVED_SELECTIVITY)
    }

    /// The fraction of the candidates that has to be read, given the query's limit.
    pub(super) fn fraction_read(&self, rows: f64, sorts: bool) -> f64 {
        match self.query.limit {
            Some(limit) if !sorts => (limit as f64 / rows.max(1.0)).min(1.0),
            _ => 1.0,
        }
    }

    /// The estimated fraction of the entries in the ranges that are equal in the ordered columns.
    pub(super) fn tied_fraction(&self, index: &UsableIndex, order: IndexOrder) -> f64 {
        let skipped = order.merged_after.max(index.found.single);
        let columns = self.definition(index.definition).columns();
        let is_ordered = |column: &&Column| {
            self.query.order[..order.fields].iter().any(|field| field.path == column.path)
        };
        let last = skipped + columns.iter().skip(skipped).take_while(is_ordered).count();
        if last == skipped {
            return 1.0;
        }
        let statistics = index.definition.and(self.statistics.indexes.get(&(0, index.numbers[0])));
        let values = statistics.and_then(|statistics| statistics.distinct.get(last - 1));
        values.map_or(EQUALITY_SELECTIVITY, |values| {
            self.records / (*values).max(1) as f64 / index.entries.max(1.0)
        })
    }
}
