//! Ranges of keys.

use std::ops::{Bound, Range, RangeFrom, RangeInclusive, RangeTo, RangeToInclusive};

use aspen_core::KeyRange;
use bytes::Bytes;

/// A range of keys, such as `"a".."m"`, `10..=20` or a pair of [`Bound`]s.
///
/// Unlike `RangeBounds`, it leaves no doubt about the key type when the bounds are references.
pub trait KeyBounds {
    /// The type of the bounds.
    type Key;

    /// Returns the start and the end.
    fn into_bounds(self) -> (Bound<Self::Key>, Bound<Self::Key>);
}

macro_rules! ranges {
    ($($type:ty => |$range:ident| $bounds:expr;)*) => {
        $(impl<K> KeyBounds for $type {
            type Key = K;

            fn into_bounds(self) -> (Bound<K>, Bound<K>) {
                let $range = self;
                $bounds
            }
        })*
    };
}

ranges! {
    Range<K> => |range| (Bound::Included(range.start), Bound::Excluded(range.end));
    RangeFrom<K> => |range| (Bound::Included(range.start), Bound::Unbounded);
    RangeTo<K> => |range| (Bound::Unbounded, Bound::Excluded(range.end));
    RangeToInclusive<K> => |range| (Bound::Unbounded, Bound::Included(range.end));
    RangeInclusive<K> => |range| {
        let (start, end) = range.into_inner();
        (Bound::Included(start), Bound::Included(end))
    };
    (Bound<K>, Bound<K>) => |bounds| bounds;
}

/// Returns the part of `within` between two encoded keys.
pub(crate) fn narrow(within: KeyRange, start: Bound<Vec<u8>>, end: Bound<Vec<u8>>) -> KeyRange {
    let after = |key: Vec<u8>| Bytes::from([&key[..], &[0]].concat());
    let start = match start {
        Bound::Included(key) => key.into(),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => within.start,
    };
    let end = match end {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(key.into()),
        Bound::Unbounded => within.end,
    };
    KeyRange { start, end }
}

pub(crate) fn byte_range(range: impl KeyBounds<Key: AsRef<[u8]>>) -> KeyRange {
    let (start, end) = range.into_bounds();
    let (start, end) =
        (start.map(|key| key.as_ref().to_vec()), end.map(|key| key.as_ref().to_vec()));
    narrow(KeyRange::all(), start, end)
}

pub(crate) fn prefix_range(prefix: impl AsRef<[u8]>) -> KeyRange {
    KeyRange::prefix(Bytes::copy_from_slice(prefix.as_ref()))
}
