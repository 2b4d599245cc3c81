//! The windows of a roll-up that a transaction reads and changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aspen_core::{Key, Value};
use aspen_txn::Transaction;

use crate::time_series::TimeSeriesError;
use crate::time_series::blocks::overlap;
use crate::time_series::keys::SeriesKeys;
use crate::time_series::rollup::{RollupValue, chunk_of, decode_chunk, encode_chunk};

/// The windows of whole chunks, by their starts.
pub(super) struct RollupWindows<T> {
    width: i64,
    requested: BTreeSet<i64>,
    windows: BTreeMap<i64, T>,
    changed: BTreeSet<i64>,
}

impl<T: RollupValue> RollupWindows<T> {
    pub(super) fn new(width: i64) -> Self {
        let (requested, changed) = (BTreeSet::new(), BTreeSet::new());
        Self { width, requested, windows: BTreeMap::new(), changed }
    }

    /// Requests the chunk of a window, unless it lies outside the times of the stored points.
    pub(super) fn request(&mut self, window: i64, stored: &Range<i64>) {
        let chunk = chunk_of::<T>(window, self.width);
        if !overlap(&(chunk..chunk + self.width * T::WINDOWS), stored).is_empty() {
            self.requested.insert(chunk);
        }
    }

    /// The keys of the requested chunks.
    pub(super) fn keys(&self, keys: &SeriesKeys) -> Result<Vec<Key>, TimeSeriesError> {
        self.requested.iter().map(|chunk| keys.chunk(T::KIND, self.width, *chunk)).collect()
    }

    /// Takes the values that were found for those keys.
    pub(super) fn load(
        &mut self,
        found: &mut impl Iterator<Item = Option<Value>>,
    ) -> Result<(), TimeSeriesError> {
        for chunk in &self.requested {
            if let Some(value) = found.next().flatten() {
                decode_chunk(value.as_bytes(), *chunk, self.width, &mut self.windows)?;
            }
        }
        Ok(())
    }

    pub(super) fn at(&self, window: i64) -> Option<&T> {
        self.windows.get(&window)
    }

    pub(super) fn has_any(&self, times: Range<i64>) -> bool {
        self.windows.range(times).next().is_some()
    }

    pub(super) fn set(&mut self, window: i64, rolled: T) {
        self.changed.insert(chunk_of::<T>(window, self.width));
        self.windows.insert(window, rolled);
    }

    pub(super) fn remove(&mut self, window: i64) -> Option<T> {
        self.windows.remove(&window)
    }

    /// Stores the chunks that have changed.
    pub(super) fn write(&self, tx: &Transaction, keys: &SeriesKeys) -> Result<(), TimeSeriesError> {
        self.changed.iter().try_for_each(|chunk| {
            let windows = self.windows.range(*chunk..*chunk + self.width * T::WINDOWS);
            let value = Value::new(encode_chunk(windows, *chunk, self.width)?)?;
            Ok(tx.set(keys.chunk(T::KIND, self.width, *chunk)?, value)?)
        })
    }
}
