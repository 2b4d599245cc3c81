//! The range check behind every permission.

use serde::{Deserialize, Serialize};

use crate::KeyRange;

/// A union of key ranges. A check takes logarithmic time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySet(Vec<KeyRange>);

impl KeySet {
    /// Returns whether a key is in the set.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last_starting_by(key).is_some_and(|range| range.contains(key))
    }

    /// Returns whether every key that a range could hold is in the set.
    pub fn covers(&self, range: &KeyRange) -> bool {
        self.last_starting_by(&range.start).is_some_and(|own| !ends_before(own, range))
    }

    /// Returns whether a range has a key in common with the set.
    pub fn overlaps(&self, range: &KeyRange) -> bool {
        let starts_in_time = |own: &KeyRange| range.end.as_ref().is_none_or(|end| own.start < *end);
        self.0[..self.0.partition_point(starts_in_time)]
            .last()
            .is_some_and(|own| own.overlaps(range))
    }

    /// Returns the ranges in key order. They neither overlap nor touch.
    pub fn ranges(&self) -> &[KeyRange] {
        &self.0
    }

    fn last_starting_by(&self, key: &[u8]) -> Option<&KeyRange> {
        self.0[..self.0.partition_point(|range| range.start[..] <= *key)].last()
    }
}

fn ends_before(a: &KeyRange, b: &KeyRange) -> bool {
    a.end.as_ref().is_some_and(|a| b.end.as_ref().is_none_or(|b| a < b))
}

impl From<KeyRange> for KeySet {
    fn from(range: KeyRange) -> Self {
        Self::from_iter([range])
    }
}

impl FromIterator<KeyRange> for KeySet {
    fn from_iter<I: IntoIterator<Item = KeyRange>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let touches = kept.end.as_ref().is_none_or(|end| next.start <= *end);
            if touches && ends_before(kept, next) {
                kept.end = next.end.take();
            }
            touches
        });
        Self(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_covered_exactly_if_all_of_its_keys_are() {
        let ends = || (0..4).map(Some).chain([None]).map(|end| end.map(|it| vec![it].into()));
        let from = |start| ends().map(move |end| KeyRange { start: vec![start].into(), end });
        let ranges: Vec<KeyRange> = (0..4).flat_map(from).collect();
        for (a, b) in ranges.iter().flat_map(|a| ranges.iter().map(move |b| (a, b))) {
            let set = KeySet::from_iter([a.clone(), b.clone()]);
            let has = |key: u8| a.contains(&[key]) || b.contains(&[key]);
            assert!((0..5).all(|key| set.contains(&[key]) == has(key)));
            for range in ranges.iter().filter(|range| !range.is_empty()) {
                let expected = (0..5).filter(|key| range.contains(&[*key])).all(has);
                assert_eq!(set.covers(range), expected, "{range:?} in {set:?}");
                assert_eq!(set.overlaps(range), a.overlaps(range) || b.overlaps(range));
            }
        }
    }
}
