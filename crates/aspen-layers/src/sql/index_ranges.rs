//! Converts ranges of SQL values to ranges of a document index.
//!
//! The two orders differ. SQL sorts numbers before text, reads booleans as 0 and 1, and reads
//! arrays, objects and large integers as text. An index has a separate region for each JSON type.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::Range;

use aspen_core::{KEY_BYTES_MAX, KeyRange, SqlValue};

use super::documents::CompleteIndex;
use super::json::is_large_integer;
use super::kinds::{collation, key_of_form};
use crate::FieldKind;
use crate::kind::LOCAL;
use crate::models::document_layout::{float_tuple, integer_of, integer_tuple};
use crate::tuple::{self, Element};

pub(super) type ValueRange = (Bound<SqlValue>, Bound<SqlValue>);

/// The most key ranges of one search.
const SQL_INDEX_RANGES_MAX: usize = 10_000;

/// The type codes of bytes, of a string and of a nested tuple, which holds a number.
const BYTES_CODE: u8 = 0x01;
const STRING_CODE: u8 = 0x02;
const NUMBER_CODE: u8 = 0x05;

/// Sorts after any element that follows.
const AFTER: &[u8] = &[0xff];

/// Packed values of one column.
#[derive(Default)]
struct PackedValues {
    points: Vec<Vec<u8>>,
    ranges: Vec<Range<Vec<u8>>>,
}

/// Returns the ranges of entries whose leading columns may be within `values`, in each partition.
/// The column after the index's fields is the id.
pub(super) fn key_ranges(
    index: &CompleteIndex,
    values: &[Vec<ValueRange>],
) -> Option<Vec<KeyRange>> {
    let join = |prefix: &[u8], rest: &[u8]| {
        (prefix.len() + rest.len() < KEY_BYTES_MAX).then(|| [prefix, rest].concat())
    };
    let mut prefixes: Vec<_> =
        index.entries.iter().map(|entries| entries.prefix().to_vec()).collect();
    let mut ranges = Vec::new();
    for (place, column) in values.iter().enumerate() {
        let mut packed = PackedValues::default();
        match place < index.field_count {
            true if let Some(Some(kind)) = index.kinds.get(place) => {
                // The values of other kinds, which SQL compares as it shows them.
                packed.ranges.push(vec![BYTES_CODE]..vec![STRING_CODE]);
                column.iter().try_for_each(|range| packed.add_of_kind(*kind, range))?;
            }
            true => column.iter().try_for_each(|range| packed.add(range))?,
            // The key of a unique entry has no id.
            false if index.is_unique => break,
            false => column.iter().try_for_each(|range| packed.add_ids(range))?,
        }
        let count = prefixes.len() * (packed.points.len() + packed.ranges.len());
        if ranges.len() + count > SQL_INDEX_RANGES_MAX {
            return None;
        }
        for prefix in std::mem::take(&mut prefixes) {
            for Range { start, end } in &packed.ranges {
                ranges.push(KeyRange::half_open(join(&prefix, start)?, join(&prefix, end)?));
            }
            // Only a single value can be narrowed by the next column.
            for point in &packed.points {
                prefixes.push(join(&prefix, point)?);
            }
        }
    }
    for prefix in prefixes {
        let end = join(&prefix, AFTER)?;
        ranges.push(KeyRange::half_open(prefix, end));
    }
    Some(ranges)
}

impl PackedValues {
    /// SQLite converts a number to text before it compares an id, so only text is a bound.
    fn add_ids(&mut self, (low, high): &ValueRange) -> Option<()> {
        let text = |bound: &Bound<SqlValue>| match bound {
            Included(SqlValue::Text(_)) | Excluded(SqlValue::Text(_)) => bound.clone(),
            _ => Unbounded,
        };
        let range = region(STRING_CODE, &(text(low), text(high)))?;
        self.ranges
            .extend((!range.is_empty() && *low != Included(SqlValue::Null)).then_some(range));
        Some(())
    }

    fn add(&mut self, range: &ValueRange) -> Option<()> {
        if *range == (Included(SqlValue::Null), Included(SqlValue::Null)) {
            self.points.push(pack(Element::Null)?);
            return Some(());
        }
        let (numbers, strings) = (region(NUMBER_CODE, range)?, region(STRING_CODE, range)?);
        for truth in [false, true] {
            if numbers.contains(&pack_value(&SqlValue::Integer(truth.into()))?) {
                self.points.push(pack(truth.into())?);
            }
        }
        let may_begin = |first: u8, last: u8| {
            strings.start[..] < [STRING_CODE, last + 1][..]
                && strings.end[..] > [STRING_CODE, first][..]
        };
        // All arrays have one entry value, and so do all objects.
        for opening in b"[{".iter().filter(|it| may_begin(**it, **it)) {
            self.points.push(pack(Element::from(&[*opening][..]))?);
        }
        let has_large_integers = match range {
            (Included(SqlValue::Text(text)), high) if *high == range.0 => is_large_integer(text),
            _ => may_begin(b'1', b'9'),
        };
        if has_large_integers {
            self.ranges.push(region(NUMBER_CODE, &(Excluded(i64::MAX.into()), Unbounded))?);
        }
        [numbers, strings].into_iter().for_each(|range| self.push(range));
        Some(())
    }

    fn push(&mut self, range: Range<Vec<u8>>) {
        if range.end.strip_suffix(AFTER) == Some(&range.start[..]) {
            self.points.push(range.start);
        } else if !range.is_empty() {
            self.ranges.push(range);
        }
    }

    /// Texts in `range` are sort keys.
    fn add_of_kind(&mut self, kind: FieldKind, range: &ValueRange) -> Option<()> {
        if range.0 == Included(SqlValue::Null) {
            return self.add(range);
        }
        let Some((_, sort_key)) = collation(kind) else { return self.add_decimals(range) };
        let form = |bound: &Bound<SqlValue>, before: &str, after: &str| {
            let key = match bound {
                Included(SqlValue::Text(key)) | Excluded(SqlValue::Text(key)) => key,
                bound => return (*bound == Unbounded).then_some(Unbounded),
            };
            (sort_key(key).as_ref() == Some(key)).then(|| match key.split_once('T') {
                Some((day, _)) if kind == FieldKind::Date => Included(day.into()),
                _ => bound.clone().map(|_| format!("{before}{key}{after}").into()),
            })
        };
        let forms = |before, after| {
            region(STRING_CODE, &(form(&range.0, before, after)?, form(&range.1, before, after)?))
        };
        if matches!(kind, FieldKind::Date | FieldKind::Uuid) {
            self.push(forms("", "")?);
            return Some(());
        }
        let (zoned, local, border) = (forms("", "Z")?, forms(LOCAL, "")?, pack(LOCAL.into())?);
        self.push(zoned.start..zoned.end.min(border.clone()));
        self.push(local.start.max(border)..local.end);
        Some(())
    }

    /// Includes the long decimals that round to a bound, so that the query notices their text.
    fn add_decimals(&mut self, range: &ValueRange) -> Option<()> {
        let form = |float: f64| pack(Element::Tuple(float_tuple(float)));
        let mut bounds = vec![&range.0, &range.1];
        bounds.dedup();
        for bound in bounds {
            let float = match bound {
                Included(SqlValue::Real(real)) | Excluded(SqlValue::Real(real)) => *real,
                Included(SqlValue::Integer(it)) | Excluded(SqlValue::Integer(it)) => *it as f64,
                Unbounded => continue,
                _ => return None,
            };
            // Beyond this, decimals and integers have different forms.
            (float.abs() < 2_f64.powi(53)).then_some(())?;
            for (below, above) in [(float.next_down(), float), (float, float.next_up())] {
                self.ranges.push([&form(below)?, AFTER].concat()..form(above)?);
            }
        }
        self.push(region(NUMBER_CODE, range)?);
        Some(())
    }
}

/// Returns the part of a range that has one type code.
fn region(code: u8, (low, high): &ValueRange) -> Option<Range<Vec<u8>>> {
    let edge = |value: &SqlValue, suffix: &[u8]| {
        let packed = pack_value(value)?;
        Some(match *packed.first()? {
            found if found == code => [&packed[..], suffix].concat(),
            NUMBER_CODE => vec![code],
            _ => vec![code + 1],
        })
    };
    let start = match low {
        Unbounded => vec![code],
        Included(value) => edge(value, &[])?,
        Excluded(value) => edge(value, AFTER)?,
    };
    let end = match high {
        Unbounded => vec![code + 1],
        Included(value) => edge(value, AFTER)?,
        Excluded(value) => edge(value, &[])?,
    };
    Some(start..end)
}

/// Returns the SQL value of an indexed one. An index does not hold that of an array or object,
/// and has a large integer out of SQL's order.
pub(super) fn sql_value(indexed: Element, kind: Option<FieldKind>) -> Option<SqlValue> {
    Some(match indexed {
        Element::String(form) if let Some(kind) = kind => SqlValue::Text(key_of_form(kind, &form)),
        Element::Null => SqlValue::Null,
        Element::Bool(truth) => SqlValue::Integer(truth.into()),
        Element::String(text) => SqlValue::Text(text),
        Element::Tuple(number) => match (integer_of(&number), number.elements()) {
            (Some(integer), _) => SqlValue::Integer(integer.try_into().ok()?),
            (None, [Element::Double(real)]) => SqlValue::Real(*real),
            _ => return None,
        },
        _ => return None,
    })
}

fn pack_value(value: &SqlValue) -> Option<Vec<u8>> {
    pack(match value {
        SqlValue::Integer(integer) => Element::Tuple(integer_tuple((*integer).into())),
        // The index has the same form for a float and an integer here, which SQL shows as text.
        SqlValue::Real(real) if (i64::MAX as f64..=u64::MAX as f64).contains(real) => return None,
        SqlValue::Real(real) => Element::Tuple(float_tuple(*real)),
        SqlValue::Text(text) => text.as_str().into(),
        SqlValue::Null | SqlValue::Blob(_) => return None,
    })
}

fn pack(element: Element) -> Option<Vec<u8>> {
    tuple::pack(&(element,)).ok()
}
