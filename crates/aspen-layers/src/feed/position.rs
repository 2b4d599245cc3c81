//! Positions that know which feed they belong to.

use std::fmt;
use std::str::FromStr;

use aspen_core::{InvalidRequest, KeyRange, Position, Watch};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The point up to which a feed has been consumed. Store it as a string, or with serde.
///
/// It stays valid across restarts and resizes for as long as history is kept. Other clusters and
/// feeds of other keys refuse it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FeedPosition {
    pub(super) reached: Position,
    source: u64,
}

impl FeedPosition {
    /// Returns the position in a range's feed that follows a snapshot of `store`.
    pub fn new(store: &dyn Watch, range: &KeyRange, snapshot: Position) -> Self {
        Self { reached: snapshot, source: fingerprint(store, range) }
    }

    pub(super) fn is_of(&self, store: &dyn Watch, range: &KeyRange) -> bool {
        self.source == fingerprint(store, range)
    }
}

/// FNV-1a. Applications store it, so it must not change.
fn fingerprint(store: &dyn Watch, range: &KeyRange) -> u64 {
    let cluster = store.cluster_id().map(|cluster| cluster.to_string()).unwrap_or_default();
    let start_len = (range.start.len() as u64).to_be_bytes();
    let end = range.end.as_deref().unwrap_or_default();
    let bytes = [cluster.as_bytes(), &start_len, &range.start, end].into_iter().flatten();
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

impl fmt::Display for FeedPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:016x}", self.reached, self.source)
    }
}

impl FromStr for FeedPosition {
    type Err = InvalidRequest;

    fn from_str(text: &str) -> Result<Self, InvalidRequest> {
        let parsed = text.split_once('@').and_then(|(reached, source)| {
            let source = u64::from_str_radix(source, 16).ok().filter(|_| source.len() == 16)?;
            Some(Self { reached: reached.parse().ok()?, source })
        });
        parsed.ok_or_else(|| {
            InvalidRequest::new(format!("{text:?} is not a position that a change feed returned"))
        })
    }
}

impl Serialize for FeedPosition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FeedPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::MemoryStore;

    use super::*;

    #[test]
    fn the_text_is_pinned() {
        let (range, text) = (KeyRange::prefix("a"), "0:17,3:42@6272d4cc1d2663b1");
        let position = FeedPosition::new(&MemoryStore::new(), &range, "0:17,3:42".parse().unwrap());
        assert_eq!(position.to_string(), text);
        assert_eq!(text.parse::<FeedPosition>().unwrap(), position);
        for end in 0..text.len() {
            assert!(text[..end].parse::<FeedPosition>().is_err());
        }
    }
}
