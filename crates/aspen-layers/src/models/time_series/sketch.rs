//! Quantile sketches, from which percentiles are computed.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use sketches_ddsketch::Config;

/// The maximum relative error of a percentile.
pub const SKETCH_ACCURACY: f64 = 0.01;

/// The maximum number of bins per sign in a sketch. They span 17 orders of magnitude; beyond that,
/// the values nearest to zero share one bin.
pub(crate) const SKETCH_BINS_MAX: usize = 2_048;

/// Values nearer to zero than this count as zero.
const NEAREST_TO_ZERO: f64 = 1e-300;

/// The bins: powers of γ = (1 + accuracy) / (1 - accuracy).
static BINS: LazyLock<Config> =
    LazyLock::new(|| Config::new(SKETCH_ACCURACY, SKETCH_BINS_MAX as u32, NEAREST_TO_ZERO));

/// How many values lie in each bin: Masson, Rim and Lee, "DDSketch: A Fast and Fully-Mergeable
/// Quantile Sketch with Relative-Error Guarantees" (VLDB 2019). The library maps values to bins.
/// The counts are kept sparsely here, since most sketches are of a minute's values, and since the
/// library's decoder trusts its input.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sketch {
    /// Of values below zero, by magnitude.
    negative: Bins,
    zeros: u64,
    positive: Bins,
}

impl Sketch {
    /// Adds a value.
    pub(crate) fn push(&mut self, value: f64) {
        if value.abs() <= BINS.min_possible() {
            self.zeros = self.zeros.saturating_add(1);
            return;
        }
        let bins = if value < 0.0 { &mut self.negative } else { &mut self.positive };
        bins.add(BINS.key(value.abs()), 1);
    }

    /// Adds the values of another sketch.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.zeros = self.zeros.saturating_add(other.zeros);
        self.negative.merge(&other.negative);
        self.positive.merge(&other.positive);
    }

    /// The smallest value that this percentage of the values does not exceed; `None` of no values.
    pub(crate) fn percentile(&self, percent: f64) -> Option<f64> {
        let negatives = self.negative.total();
        let below_positive = negatives.saturating_add(self.zeros);
        let count = below_positive.saturating_add(self.positive.total());
        // In whole billionths, because 99.9 % of 1,000 is slightly above 999 in floating point.
        let (billionths, last) = ((percent * 1e9).round() as u128, count.checked_sub(1)?);
        let below = (billionths * u128::from(count)).div_ceil(100_000_000_000);
        let rank = (below as u64).saturating_sub(1).min(last);
        if rank < negatives {
            return Some(-BINS.value(self.negative.key_at(negatives - rank - 1)?));
        }
        match rank.checked_sub(below_positive) {
            Some(rank) => Some(BINS.value(self.positive.key_at(rank)?)),
            None => Some(0.0),
        }
    }
}

/// How many values lie in the bins of one sign, by the bins' keys, in their order.
#[derive(Clone, Debug, Default, PartialEq)]
struct Bins(Vec<(i32, u64)>);

impl Bins {
    fn add(&mut self, key: i32, count: u64) {
        match self.0.binary_search_by_key(&key, |(key, _)| *key) {
            Ok(place) => self.0[place].1 = self.0[place].1.saturating_add(count),
            Err(place) => {
                self.0.insert(place, (key, count));
                self.collapse();
            }
        }
    }

    fn merge(&mut self, other: &Self) {
        if other.0.is_empty() {
            return;
        }
        let mut merged = Vec::with_capacity(self.0.len() + other.0.len());
        let mut own = self.0.iter().copied().peekable();
        for (key, count) in &other.0 {
            while let Some(lower) = own.next_if(|(own, _)| own < key) {
                merged.push(lower);
            }
            let same = own.next_if(|(own, _)| own == key).map_or(0, |(_, count)| count);
            merged.push((*key, count.saturating_add(same)));
        }
        merged.extend(own);
        self.0 = merged;
        self.collapse();
    }

    /// Merges the lowest bins while there are too many.
    fn collapse(&mut self) {
        let excess = self.0.len().saturating_sub(SKETCH_BINS_MAX);
        let lowest =
            self.0.drain(..excess).fold(0_u64, |sum, (_, count)| sum.saturating_add(count));
        if let Some((_, count)) = self.0.first_mut() {
            *count = count.saturating_add(lowest);
        }
    }

    fn total(&self) -> u64 {
        self.0.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    fn key_at(&self, rank: u64) -> Option<i32> {
        let mut seen = 0_u64;
        let at = self.0.iter().find(|(_, count)| {
            seen = seen.saturating_add(*count);
            seen > rank
        });
        at.or(self.0.last()).map(|(key, _)| *key)
    }
}

/// A sketch as it is stored: of each sign the bins in order, each as its distance to the one
/// before, and its count.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredSketch {
    negative: Vec<(u32, u64)>,
    zeros: u64,
    positive: Vec<(u32, u64)>,
}

/// What the first distance counts from: below every key that a number has.
const LOWEST_KEY: i32 = -40_000;

impl From<&Sketch> for StoredSketch {
    fn from(sketch: &Sketch) -> Self {
        let distances = |bins: &Bins| {
            let mut before = LOWEST_KEY;
            let distance = |(key, count): &(i32, u64)| {
                let before = std::mem::replace(&mut before, *key);
                (key.wrapping_sub(before).cast_unsigned(), *count)
            };
            bins.0.iter().map(distance).collect()
        };
        let (negative, positive) = (distances(&sketch.negative), distances(&sketch.positive));
        Self { negative, zeros: sketch.zeros, positive }
    }
}

impl StoredSketch {
    /// The sketch; `None` when its bins do not follow each other.
    pub(crate) fn restore(self) -> Option<Sketch> {
        let bins = |distances: Vec<(u32, u64)>| {
            let mut key = LOWEST_KEY;
            let bins = distances.into_iter().map(|(distance, count)| {
                key = key.checked_add_unsigned(distance).filter(|_| distance > 0)?;
                Some((key, count))
            });
            let mut bins = Bins(bins.collect::<Option<_>>()?);
            bins.collapse();
            Some(bins)
        };
        let (negative, positive) = (bins(self.negative)?, bins(self.positive)?);
        Some(Sketch { negative, zeros: self.zeros, positive })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sketch(values: &[f64]) -> Sketch {
        let mut sketch = Sketch::default();
        values.iter().for_each(|value| sketch.push(*value));
        sketch
    }

    proptest! {
        #[test]
        fn percentiles_are_as_near_as_promised(
            mut values in prop::collection::vec(-1e3..1e3_f64, 1..200), permille in 0..=1_000_usize,
        ) {
            let found = sketch(&values).percentile(permille as f64 / 10.0).unwrap();
            values.sort_by(f64::total_cmp);
            let up_to = |limit: f64| values.iter().filter(|value| **value <= limit).count();
            let exact = values.iter().find(|it| 1_000 * up_to(**it) >= permille * values.len());
            let exact = exact.unwrap();
            prop_assert!((found - exact).abs() <= exact.abs() * SKETCH_ACCURACY * 1.000_001);
        }

        #[test]
        fn parts_make_the_whole_and_bytes_give_it_back(
            values in prop::collection::vec(
                prop_oneof![-1e9..1e9_f64, Just(0.0), Just(1e-305)], 0..100,
            ),
            cut in 0..100_usize,
        ) {
            let cut = cut.min(values.len());
            let mut parts = sketch(&values[..cut]);
            parts.merge(&sketch(&values[cut..]));
            let whole = sketch(&values);
            prop_assert_eq!(&parts, &whole);
            prop_assert_eq!(StoredSketch::from(&whole).restore(), Some(whole));
        }

        #[test]
        fn hostile_bins_do_not_panic(bins in prop::collection::vec(any::<(u32, u64)>(), 0..20)) {
            let stored = StoredSketch { negative: bins.clone(), zeros: u64::MAX, positive: bins };
            if let Some(mut sketch) = stored.restore() {
                sketch.merge(&sketch.clone());
                prop_assert!(sketch.percentile(50.0).is_some());
            }
        }
    }

    #[test]
    fn values_over_more_decades_than_bins_keep_the_largest_apart() {
        let values: Vec<f64> = (-150..150).map(|exponent| 10_f64.powi(exponent)).collect();
        let many: Vec<f64> = values
            .iter()
            .flat_map(|v| (0..20).map(move |n| v * (1.0 + f64::from(n) / 2.0)))
            .collect();
        let sketch = sketch(&many);
        assert_eq!(sketch.positive.0.len(), SKETCH_BINS_MAX);
        let (found, exact) = (sketch.percentile(100.0).unwrap(), 1e149 * 10.5);
        assert!((found - exact).abs() <= exact * SKETCH_ACCURACY, "{found}");
    }
}
