//! Ranges of packed index entries that pass tests.

use std::ops::Bound;

use aspen_core::KeyRange;
use bytes::Bytes;

use super::{Interval, Test};
use crate::index::IndexError;
use crate::tuple::{self, Element, Packer, UnpackElement, Unpacker};

/// Sorts after everything that can follow the elements of a packed tuple.
const END: u8 = 0xff;

/// The range of all tuples with these first elements, given packed.
pub(crate) fn beginning_with(elements: &[u8]) -> KeyRange {
    KeyRange::half_open(Bytes::copy_from_slice(elements), [elements, &[END]].concat())
}

/// Packed elements with one more.
pub(crate) fn with_element(before: &[u8], element: &Element) -> Result<Bytes, IndexError> {
    let mut bytes = before.to_vec();
    bytes.extend(tuple::pack(&(element,))?);
    Ok(bytes.into())
}

/// The range of all tuples with these first elements, followed by one that passes all tests. Tests
/// that list values are ignored.
pub(crate) fn passing<'a>(
    before: &[u8],
    tests: impl Iterator<Item = &'a Test>,
) -> Result<KeyRange, IndexError> {
    let mut range = beginning_with(before);
    for test in tests {
        let other = match test {
            Test::Within(interval) => within(before, interval)?,
            Test::StartsWith(start) => starting_with(before, start)?,
            Test::In(_) => continue,
        };
        range = range.intersection(&other);
    }
    Ok(range)
}

/// Sorts ranges, and joins those that overlap.
pub(crate) fn disjoint(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by(|one, other| one.start.cmp(&other.start));
    ranges.dedup_by(|next, last| {
        let overlaps = last.contains(&next.start);
        if overlaps {
            last.end = last.end.take().zip(next.end.take()).map(|(one, other)| one.max(other));
        }
        overlaps
    });
    ranges
}

fn within(before: &[u8], Interval { lower, upper }: &Interval) -> Result<KeyRange, IndexError> {
    let mut range = beginning_with(before);
    for (bound, is_lower) in [(lower, true), (upper, false)] {
        let (value, is_included) = match bound {
            Bound::Included(value) => (value, true),
            Bound::Excluded(value) => (value, false),
            Bound::Unbounded => continue,
        };
        // Only values of the bound's own type are in the interval.
        let (first, last) = value.codes();
        let start = [before, &[first]].concat();
        range = range.intersection(&KeyRange::half_open(start, [before, &[last + 1]].concat()));
        let at = with_element(before, value)?;
        let after = Bytes::from([&at[..], &[END]].concat());
        range = match (is_lower, is_included) {
            (true, true) => range.intersection(&KeyRange::from_key(at)),
            (true, false) => range.intersection(&KeyRange::from_key(after)),
            (false, true) => range.intersection(&KeyRange::half_open(Bytes::new(), after)),
            (false, false) => range.intersection(&KeyRange::half_open(Bytes::new(), at)),
        };
    }
    Ok(range)
}

fn starting_with(before: &[u8], start: &str) -> Result<KeyRange, IndexError> {
    let mut packer = Packer::after(before);
    packer.string(start);
    let mut bytes = packer.finish()?;
    // Without the zero byte that ends the string.
    bytes.pop();
    Ok(KeyRange::prefix(bytes))
}

/// The first elements of a packed tuple, or all of them if it has fewer.
pub(crate) fn leading(packed: &Bytes, count: usize) -> Bytes {
    let (mut unpacker, mut end) = (Unpacker::new(packed, 0), 0);
    for _ in 0..count {
        if Element::unpack_element(&mut unpacker).is_err() {
            break;
        }
        end = unpacker.offset();
    }
    packed.slice(..end)
}

/// The range with a prefix in front of its keys.
pub(crate) fn with_prefix(prefix: &[u8], range: &KeyRange) -> KeyRange {
    let end = match &range.end {
        Some(end) => [prefix, end].concat(),
        None => [prefix, &[END]].concat(),
    };
    KeyRange::half_open([prefix, &range.start[..]].concat(), end)
}
