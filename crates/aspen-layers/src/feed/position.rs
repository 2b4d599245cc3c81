//! Positions that know which feed they belong to.

use std::fmt;
use std::str::FromStr;

use aspen_core::{InvalidRequest, Key, KeyRange, Position, Watch};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::fingerprint::fingerprint;

/// The point up to which a feed has been consumed. Store it as a string, or with serde.
///
/// It stays valid across restarts and resizes for as long as history is kept. Other clusters and
/// feeds of other keys refuse it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FeedPosition {
    pub(super) reached: Position,
    source: u64,
    /// During an initial copy, the first key that it has not delivered.
    pub(super) uncopied: Option<Bytes>,
}

impl FeedPosition {
    /// Returns the position in a range's feed that follows a snapshot of `store`.
    pub fn new(store: &dyn Watch, range: &KeyRange, snapshot: Position) -> Self {
        Self { reached: snapshot, source: source_of(store, range), uncopied: None }
    }

    /// Returns whether the [initial copy](super::FeedOptions::initial) is still incomplete here.
    pub fn is_copying(&self) -> bool {
        self.uncopied.is_some()
    }

    pub(super) fn has_copied(&self, key: &Key) -> bool {
        self.uncopied.as_ref().is_none_or(|uncopied| key.as_bytes() < &uncopied[..])
    }

    pub(super) fn is_of(&self, store: &dyn Watch, range: &KeyRange) -> bool {
        self.source == source_of(store, range)
    }
}

fn source_of(store: &dyn Watch, range: &KeyRange) -> u64 {
    let cluster = store.cluster_id().map(|cluster| cluster.to_string()).unwrap_or_default();
    let start_len = (range.start.len() as u64).to_be_bytes();
    let end = range.end.as_deref().unwrap_or_default();
    fingerprint([cluster.as_bytes(), &start_len, &range.start, end])
}

impl fmt::Display for FeedPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:016x}", self.reached, self.source)?;
        self.uncopied.iter().try_for_each(|uncopied| write!(f, "~{uncopied:x}~"))
    }
}

impl FromStr for FeedPosition {
    type Err = InvalidRequest;

    fn from_str(text: &str) -> Result<Self, InvalidRequest> {
        let parsed = text.split_once('@').and_then(|(reached, rest)| {
            let (source, uncopied) = match rest.split_once('~') {
                Some((source, uncopied)) => (source, Some(from_hex(uncopied.strip_suffix('~')?)?)),
                None => (rest, None),
            };
            let source = u64::from_str_radix(source, 16).ok().filter(|_| source.len() == 16)?;
            Some(Self { reached: reached.parse().ok()?, source, uncopied })
        });
        parsed.ok_or_else(|| {
            InvalidRequest::new(format!("{text:?} is not a position that a change feed returned"))
        })
    }
}

fn from_hex(text: &str) -> Option<Bytes> {
    let byte = |at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(byte).collect()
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
        let copying = FeedPosition { uncopied: Some(Bytes::from_static(b"a\0")), ..position };
        assert_eq!(copying.to_string(), format!("{text}~6100~"));
        assert_eq!(copying.to_string().parse::<FeedPosition>().unwrap(), copying);
    }
}
