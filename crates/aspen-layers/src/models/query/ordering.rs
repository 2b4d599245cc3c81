//! The part of a query's order that an index provides.

use super::Order;
use super::matching::IndexMatch;
use crate::index::Column;

/// The most ranges that are merged to provide an order. All of them are read at once.
pub(crate) const MERGED_RANGES_MAX: usize = 128;

/// A way to read the ranges of an index, and the order that it gives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexOrder {
    /// The number of leading fields of the query's order that the entries follow.
    pub(crate) fields: usize,
    pub(crate) is_reverse: bool,
    /// If not 0, the ranges are merged by what follows this many columns.
    pub(crate) merged_after: usize,
    /// Whether it relies on a merge or on the records' keys, where 0.1.4 sorts instead.
    pub(crate) is_extended: bool,
}

impl IndexOrder {
    /// Returns the way that provides the most fields. `columns` has the index's `own` columns, and
    /// then the fields of the key.
    pub(crate) fn best(
        found: &IndexMatch,
        columns: &[Column],
        own: usize,
        order: &[Order],
    ) -> Self {
        let mut best = Self::after(found.single, found.single, columns, own, order);
        if found.ranges.len() <= MERGED_RANGES_MAX {
            for skipped in found.single + 1..=found.fixed.min(own) {
                let merged = Self::after(found.single, skipped, columns, own, order);
                if merged.fields > best.fields {
                    best = Self { merged_after: skipped, is_extended: true, ..merged };
                }
            }
        }
        best
    }

    /// Matches the order to the columns after `skipped`. The first `single` have only one value.
    fn after(
        single: usize,
        skipped: usize,
        columns: &[Column],
        own: usize,
        order: &[Order],
    ) -> Self {
        let (mut provided, mut next) = (Self::default(), skipped);
        for field in order {
            let is_field = |column: &Column| !column.each && column.path == field.path;
            let mut position = columns[..single].iter().position(is_field);
            if position.is_none() {
                let has_direction = next == skipped || field.is_descending == provided.is_reverse;
                if !has_direction || !columns.get(next).is_some_and(is_field) {
                    break;
                }
                (position, provided.is_reverse) = (Some(next), field.is_descending);
                next += 1;
            }
            provided.is_extended |= position.is_some_and(|position| position >= own);
            provided.fields += 1;
        }
        provided
    }
}
