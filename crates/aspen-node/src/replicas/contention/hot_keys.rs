//! The keys with the most conflicts and waits in the last minute, in bounded memory.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::KeyRange;
use aspen_core::request::contention::ContendedKey;
use aspen_core::runtime::{self, Instant};
use bytes::Bytes;
use parking_lot::Mutex;

const WINDOW: Duration = Duration::from_secs(60);

/// How many keys a window counts. Beyond that, the less contended half is dropped.
const COUNTED_KEYS_MAX: usize = 1_024;

const LISTED_KEYS_MAX: usize = 20;

/// The conflicts and the waits of each key.
type Counts = BTreeMap<Bytes, [u64; 2]>;

#[derive(Default)]
pub(super) struct HotKeys(Mutex<Windows>);

#[derive(Default)]
struct Windows {
    current: Counts,
    previous: Counts,
    ends: Option<Instant>,
}

impl HotKeys {
    pub(super) fn add_conflict(&self, key: &[u8]) {
        self.0.lock().add(key, [1, 0], runtime::now());
    }

    pub(super) fn add_wait(&self, key: &[u8]) {
        self.0.lock().add(key, [0, 1], runtime::now());
    }

    /// Returns the counts in a range. A key may be listed twice.
    pub(super) fn within(&self, range: &KeyRange, now: Instant) -> Vec<ContendedKey> {
        let mut windows = self.0.lock();
        // The previous window counts as far as it lies in the last minute.
        let overlap = windows.advance(now).saturating_duration_since(now).div_duration_f64(WINDOW);
        let weighted = [(&windows.current, 1.0), (&windows.previous, overlap)];
        let entries = weighted.into_iter().flat_map(|(counts, weight)| {
            counts.range::<[u8], _>(range.bounds()).map(move |(key, counts)| {
                let [conflicts, waits] = counts.map(|count| (count as f64 * weight) as u64);
                ContendedKey { key: key.clone(), conflicts, waits }
            })
        });
        entries.collect()
    }
}

impl Windows {
    fn add(&mut self, key: &[u8], [conflicts, waits]: [u64; 2], now: Instant) {
        self.advance(now);
        if let Some(counts) = self.current.get_mut(key) {
            *counts = [counts[0] + conflicts, counts[1] + waits];
            return;
        }
        if self.current.len() >= COUNTED_KEYS_MAX {
            let mut totals: Vec<u64> =
                self.current.values().map(|counts| counts.iter().sum()).collect();
            let median = *totals.select_nth_unstable(COUNTED_KEYS_MAX / 2).1;
            self.current.retain(|_, counts| counts.iter().sum::<u64>() > median);
        }
        self.current.insert(Bytes::copy_from_slice(key), [conflicts, waits]);
    }

    /// Starts a new window if it is due, and returns the end of the current one.
    fn advance(&mut self, now: Instant) -> Instant {
        let ends = match self.ends {
            Some(ends) if now < ends => ends,
            Some(ends) if now < ends + WINDOW => {
                self.previous = std::mem::take(&mut self.current);
                ends + WINDOW
            }
            _ => {
                *self = Self::default();
                now + WINDOW
            }
        };
        *self.ends.insert(ends)
    }
}

/// Adds up the counts of each key, and returns the most contended keys.
pub(super) fn most_contended(entries: impl Iterator<Item = ContendedKey>) -> Vec<ContendedKey> {
    let mut totals = Counts::new();
    for entry in entries.filter(|entry| entry.conflicts > 0 || entry.waits > 0) {
        let total = totals.entry(entry.key).or_default();
        *total = [total[0].saturating_add(entry.conflicts), total[1].saturating_add(entry.waits)];
    }
    let mut totals: Vec<_> = totals.into_iter().collect();
    totals.sort_by_key(|(_, [conflicts, waits])| Reverse(conflicts.saturating_add(*waits)));
    let listed = totals.into_iter().take(LISTED_KEYS_MAX);
    listed.map(|(key, [conflicts, waits])| ContendedKey { key, conflicts, waits }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_key_stands_out_among_many_and_fades() {
        let (hot, start) = (HotKeys::default(), runtime::now());
        for number in 0..10 * COUNTED_KEYS_MAX {
            let mut windows = hot.0.lock();
            windows.add(format!("cold/{number}").as_bytes(), [1, 0], start);
            windows.add(b"hot", [0, u64::from(number % 16 == 0)], start);
            assert!(windows.current.len() <= COUNTED_KEYS_MAX);
        }
        let listed = |range, after| most_contended(hot.within(&range, start + after).into_iter());
        let first = |waits| ContendedKey { key: "hot".into(), conflicts: 0, waits };
        assert_eq!(listed(KeyRange::all(), Duration::ZERO)[0], first(640));
        assert_eq!(listed(KeyRange::prefix("cold"), Duration::ZERO)[0].waits, 0);
        assert_eq!(listed(KeyRange::all(), WINDOW * 3 / 2), [first(320)]);
        assert_eq!(listed(KeyRange::all(), WINDOW * 2), []);
    }
}
