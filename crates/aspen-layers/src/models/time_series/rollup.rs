//! The stored form of roll-ups: chunks of consecutive windows.

use std::collections::BTreeMap;

use aspen_core::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::TimeSeriesError;
use super::keys::ChunkKind;
use super::point::floor;
use super::sketch::{Sketch, StoredSketch};
use super::summary::Summary;

/// How many windows one key of summaries holds: an hour of minutes.
pub(crate) const SUMMARY_WINDOWS: i64 = 60;

/// How many windows one key of sketches holds. They are larger, and a chunk is written as a whole.
pub(crate) const SKETCH_WINDOWS: i64 = 10;

/// The first byte of a chunk.
const FORMAT: u8 = 1;

/// What is stored of a window of a roll-up.
pub(crate) trait RollupValue: Clone + Sized + Send {
    /// Its stored form.
    type Stored: Serialize + DeserializeOwned;
    /// How many windows a chunk holds.
    const WINDOWS: i64;
    const KIND: ChunkKind;

    fn store(&self) -> Self::Stored;
    /// `None` when the stored form is invalid.
    fn restore(stored: Self::Stored) -> Option<Self>;
}

impl RollupValue for Summary {
    type Stored = Self;
    const WINDOWS: i64 = SUMMARY_WINDOWS;
    const KIND: ChunkKind = ChunkKind::Summaries;

    fn store(&self) -> Self {
        *self
    }

    fn restore(stored: Self) -> Option<Self> {
        Some(stored)
    }
}

impl RollupValue for Sketch {
    type Stored = StoredSketch;
    const WINDOWS: i64 = SKETCH_WINDOWS;
    const KIND: ChunkKind = ChunkKind::Sketches;

    fn store(&self) -> StoredSketch {
        self.into()
    }

    fn restore(stored: StoredSketch) -> Option<Self> {
        stored.restore()
    }
}

/// The start of the chunk that a window lies in.
pub(crate) fn chunk_of<T: RollupValue>(window: i64, width: i64) -> i64 {
    floor(window, width * T::WINDOWS)
}

/// Encodes the windows of a chunk, given by their starts: the format, and for each window its place
/// in the chunk and its value.
pub(crate) fn encode_chunk<'a, T: RollupValue + 'a>(
    windows: impl Iterator<Item = (&'a i64, &'a T)>,
    chunk: i64,
    width: i64,
) -> Result<Vec<u8>, TimeSeriesError> {
    let place = |window: i64| ((window - chunk) / width) as u8;
    let stored: Vec<_> = windows.map(|(start, it)| (place(*start), it.store())).collect();
    let encoded = codec::encode(&stored).map_err(|error| corrupt("a roll-up", error))?;
    Ok([&[FORMAT][..], &encoded].concat())
}

/// Decodes the windows of a chunk, and adds them to `windows`.
pub(crate) fn decode_chunk<T: RollupValue>(
    bytes: &[u8],
    chunk: i64,
    width: i64,
    windows: &mut BTreeMap<i64, T>,
) -> Result<(), TimeSeriesError> {
    let Some((&FORMAT, encoded)) = bytes.split_first() else {
        return Err(corrupt("a roll-up", "unknown format"));
    };
    let stored = codec::decode::<Vec<(u8, T::Stored)>>(encoded);
    for (place, stored) in stored.map_err(|error| corrupt("a roll-up", error))? {
        if i64::from(place) >= T::WINDOWS {
            return Err(corrupt("a roll-up", "a window outside its chunk"));
        }
        let restored = T::restore(stored);
        let restored = restored.ok_or_else(|| corrupt("a roll-up", "invalid window"))?;
        windows.insert(chunk + i64::from(place) * width, restored);
    }
    Ok(())
}

pub(crate) fn corrupt(what: &str, why: impl std::fmt::Display) -> TimeSeriesError {
    TimeSeriesError::Corrupt { detail: format!("{what}: {why}") }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn hostile_chunks_are_an_error_or_windows_of_the_chunk(
            mut bytes in prop::collection::vec(any::<u8>(), 0..200), known in any::<bool>(),
        ) {
            if let Some(format) = bytes.first_mut().filter(|_| known) {
                *format = FORMAT;
            }
            let (mut summaries, mut sketches) = (BTreeMap::new(), BTreeMap::new());
            if decode_chunk::<Summary>(&bytes, 600, 10, &mut summaries).is_ok() {
                prop_assert!(summaries.keys().all(|at| (600..1_200).contains(at)));
            }
            if decode_chunk::<Sketch>(&bytes, 600, 10, &mut sketches).is_ok() {
                prop_assert!(sketches.keys().all(|at| (600..700).contains(at)));
            }
        }
    }
}
