//! Converts ranges of SQL values to ranges of a typed table's keys.
//!
//! The keys of each type are adjacent. Only some types are stored in the order of their SQL values,
//! so every search includes the keys of the others.

use std::cmp::Ordering;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use aspen_core::{KeyRange, SqlValue};

use super::entries::{key_from_sql, key_to_sql};
use super::index_ranges::ValueRange;
use crate::query::disjoint;
use crate::table::TableKeys;
use crate::tuple::{Element, Uuid};

/// The keys of a type that is stored in SQL's order.
struct OrderedType {
    least: Element,
    keys: KeyRange,
}

/// Returns ascending, disjoint ranges with every key that may be within one of `values`.
pub(super) fn entry_ranges(table: &TableKeys, values: &[ValueRange]) -> Option<Vec<KeyRange>> {
    let (all, mut ranges) = (table.all(), Vec::new());
    let mut start = all.start;
    for ordered in OrderedType::all(table)? {
        ranges.push(KeyRange::half_open(start, ordered.keys.start.clone()));
        ranges.extend(values.iter().filter_map(|range| ordered.within(table, range)));
        start = ordered.keys.end?;
    }
    ranges.push(KeyRange { start, end: all.end });
    ranges.retain(|range| !range.is_empty());
    Some(disjoint(ranges))
}

/// Returns the keys whose types sort after that of a key.
pub(super) fn later_types(table: &TableKeys, key: &Element) -> KeyRange {
    let start = [&table.subspace().prefix()[..], &[key.codes().1 + 1]].concat().into();
    KeyRange { start, ..table.all() }
}

/// Returns the SQL value of a key, if its type is stored in that order.
pub(super) fn ordered_value(key: Element) -> Option<SqlValue> {
    match &key {
        Element::Bytes(_) | Element::String(_) | Element::Uuid(_) => Some(key_to_sql(key)),
        Element::Integer(integer) => i64::try_from(integer).ok().map(SqlValue::Integer),
        _ => None,
    }
}

impl OrderedType {
    fn all(table: &TableKeys) -> Option<[Self; 4]> {
        let at = |key: &Element| Some(table.subspace().pack(&(key,)).ok()?.into_bytes());
        let whole = |least: Element| {
            let end = later_types(table, &least).start;
            Some(Self { keys: KeyRange::half_open(at(&least)?, end), least })
        };
        // SQL shows larger integers as text.
        let (least, end) = (Element::from(i64::MIN), Element::from(i128::from(i64::MAX) + 1));
        let integers = Self { keys: KeyRange::half_open(at(&least)?, at(&end)?), least };
        let uuids = whole(Uuid::from_bytes([0; 16]).into())?;
        Some([whole(Element::from(&b""[..]))?, whole("".into())?, integers, uuids])
    }

    /// Returns a range that includes this type's keys between two bounds, if there can be any.
    fn within(&self, table: &TableKeys, (low, high): &ValueRange) -> Option<KeyRange> {
        let own = class(&key_to_sql(self.least.clone()));
        let mut range = self.keys.clone();
        // SQLite derives such a bound from a `GLOB`, although the pattern matches blobs too.
        let is_blob = matches!(self.least, Element::Bytes(_));
        let high = match high {
            Excluded(SqlValue::Text(_)) if is_blob => &Unbounded,
            high => high,
        };
        for (bound, beyond) in [(low, Ordering::Greater), (high, Ordering::Less)] {
            let Some(value) = value_of(bound) else { continue };
            if class(value).cmp(&own) == beyond {
                return None;
            }
            let key = self.key_near(value).and_then(|key| table.subspace().pack(&(key,)).ok());
            let Some(key) = key else { continue };
            match beyond {
                Ordering::Greater => range.start = key.into_bytes(),
                _ => range.end = KeyRange::single(&key).end,
            }
        }
        Some(range)
    }

    /// Returns a key of this type such that no other lies between it and a value.
    fn key_near(&self, value: &SqlValue) -> Option<Element> {
        match (value, &self.least) {
            (SqlValue::Real(real), Element::Integer(_)) => Some((*real as i64).into()),
            (SqlValue::Text(_), Element::Integer(_)) => None,
            _ => key_from_sql(value, &self.least).filter(|key| key_to_sql(key.clone()) == *value),
        }
    }
}

fn value_of(bound: &Bound<SqlValue>) -> Option<&SqlValue> {
    match bound {
        Included(value) | Excluded(value) => Some(value),
        Unbounded => None,
    }
}

/// Returns the rank of a value's type in SQL's order.
fn class(value: &SqlValue) -> u8 {
    match value {
        SqlValue::Null => 0,
        SqlValue::Integer(_) | SqlValue::Real(_) => 1,
        SqlValue::Text(_) => 2,
        SqlValue::Blob(_) => 3,
    }
}
