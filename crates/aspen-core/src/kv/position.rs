//! Positions: how far a snapshot or a watch has come, in a store of one shard or of several.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::{InvalidRequest, Revision, SHARD_COUNT_MAX, ShardId, ShardRevisions};

/// The first byte of the encoding of a single revision. Several are encoded as [`ShardRevisions`],
/// which begin with another byte.
const SOLE: u8 = 0;

/// Identifies a state of a store, as a revision identifies a state of one shard.
///
/// It can be stored as bytes ([`Position::encode`]) or as text: `17` for one shard, `0:17,3:42` for
/// several. Positions are partially ordered: one precedes another if both have the same shards and
/// none of its revisions is higher.
///
/// ```
/// use aspen_core::Position;
///
/// let earlier: Position = "0:17,3:42".parse()?;
/// let later: Position = "0:18,3:42".parse()?;
/// assert!(earlier < later);
/// assert_eq!(earlier.partial_cmp(&"0:16,3:43".parse()?), None);
/// assert_eq!(later.to_string(), "0:18,3:42");
/// # Ok::<_, aspen_core::InvalidRequest>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Position {
    /// A revision of the store's only shard, or of the only shard that is read.
    Sole(Revision),
    /// A revision of each shard that may be read, in a store whose transactions span shards.
    OfShards(ShardRevisions),
}

impl Position {
    /// The revision, when one shard is read; otherwise [`Revision::OF_SEVERAL_SHARDS`].
    pub fn revision(&self) -> Revision {
        match self {
            Self::Sole(revision) => *revision,
            Self::OfShards(revisions) => match (revisions.iter().next(), revisions.iter().len()) {
                (Some((_, revision)), 1) => revision,
                _ => Revision::OF_SEVERAL_SHARDS,
            },
        }
    }

    /// Encodes the position for storage, in the format defined in `docs/format.md`.
    ///
    /// # Errors
    /// No error is known to occur.
    pub fn encode(&self) -> Result<Bytes, InvalidRequest> {
        match self {
            Self::Sole(revision) => {
                Ok([&[SOLE][..], &revision.get().to_be_bytes()].concat().into())
            }
            Self::OfShards(revisions) => {
                revisions.encode().map_err(|error| InvalidRequest::new(error.to_string()))
            }
        }
    }

    /// Decodes the bytes of [`Position::encode`].
    ///
    /// # Errors
    /// When the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidRequest> {
        let Some((&SOLE, revision)) = bytes.split_first() else {
            return ShardRevisions::decode(bytes).map(Self::OfShards);
        };
        let revision = revision.try_into().map(u64::from_be_bytes);
        let revision = revision.map_err(|_| InvalidRequest::new("a revision must be 8 bytes"))?;
        Ok(Self::Sole(Revision::new(revision)))
    }
}

impl From<Revision> for Position {
    fn from(revision: Revision) -> Self {
        Self::Sole(revision)
    }
}

impl From<ShardRevisions> for Position {
    fn from(revisions: ShardRevisions) -> Self {
        Self::OfShards(revisions)
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Sole(a), Self::Sole(b)) => Some(a.cmp(b)),
            (Self::OfShards(a), Self::OfShards(b)) => compare(a, b),
            (Self::Sole(_), Self::OfShards(_)) | (Self::OfShards(_), Self::Sole(_)) => None,
        }
    }
}

fn compare(a: &ShardRevisions, b: &ShardRevisions) -> Option<Ordering> {
    if !a.iter().map(|(shard, _)| shard).eq(b.iter().map(|(shard, _)| shard)) {
        return None;
    }
    a.iter().zip(b.iter()).try_fold(Ordering::Equal, |so_far, ((_, a), (_, b))| {
        match (so_far, a.cmp(&b)) {
            (so_far, Ordering::Equal) => Some(so_far),
            (Ordering::Equal, next) => Some(next),
            (so_far, next) => Some(next).filter(|next| *next == so_far),
        }
    })
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sole(revision) => revision.fmt(f),
            Self::OfShards(revisions) => {
                for (place, (shard, revision)) in revisions.iter().enumerate() {
                    let separator = if place == 0 { "" } else { "," };
                    write!(f, "{separator}{shard}:{revision}")?;
                }
                Ok(())
            }
        }
    }
}

impl FromStr for Position {
    type Err = InvalidRequest;

    fn from_str(text: &str) -> Result<Self, InvalidRequest> {
        let malformed = || {
            let forms = "a revision such as 17, or one per shard such as 0:17,3:42";
            InvalidRequest::new(format!("{text:?} is not a position; expected {forms}"))
        };
        if let Ok(revision) = text.parse() {
            return Ok(Self::Sole(Revision::new(revision)));
        }
        let mut revisions = ShardRevisions::new();
        for part in text.split(',') {
            let (shard, revision) = part.split_once(':').ok_or_else(malformed)?;
            let shard = shard.trim().parse().ok().filter(|shard| *shard < SHARD_COUNT_MAX);
            let shard = shard.map(ShardId::new).ok_or_else(malformed)?;
            let revision = revision.trim().parse().map(Revision::new).map_err(|_| malformed())?;
            if revisions.get(shard).is_some() {
                return Err(InvalidRequest::new(format!("{text:?} names shard {shard} twice")));
            }
            revisions.insert(shard, revision);
        }
        Ok(Self::OfShards(revisions))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn golden_bytes() {
        let shards = [(ShardId::new(0), Revision::new(7)), (ShardId::new(3), Revision::new(300))];
        for (position, bytes) in [
            (Position::Sole(Revision::new(258)), &b"\0\0\0\0\0\0\0\x01\x02"[..]),
            (Position::OfShards(shards.into_iter().collect()), b"\x01\x02\0\x07\x03\xfb\x2c\x01"),
        ] {
            assert_eq!(position.encode().unwrap(), bytes);
            assert_eq!(Position::decode(bytes).unwrap(), position);
        }
        for other in [&b""[..], b"\0", b"\0\0\0\0\0\0\0\0\x01\x02", b"\x02\0"] {
            assert!(Position::decode(other).is_err(), "{other:?}");
        }
    }

    #[test]
    fn text_comes_back_as_it_was() {
        for text in ["0", "17", "2:0", "0:17,3:42,255:1"] {
            assert_eq!(text.parse::<Position>().unwrap().to_string(), text);
        }
        for text in ["", "x", "-1", "1:", ":1", "1:2,", "256:1", "1:2,1:3", "1:2;2:3"] {
            let error = text.parse::<Position>().unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn positions_are_ordered_only_where_no_shard_disagrees() {
        let order = |a: &str, b: &str| {
            let position = |text: &str| text.parse::<Position>().unwrap();
            position(a).partial_cmp(&position(b))
        };
        assert_eq!(order("1", "2"), Some(Ordering::Less));
        assert_eq!(order("0:1,1:5", "0:1,1:5"), Some(Ordering::Equal));
        assert_eq!(order("0:1,1:5", "0:1,1:4"), Some(Ordering::Greater));
        for (a, b) in [("0:1,1:5", "0:2,1:4"), ("0:1", "0:1,1:1"), ("1", "0:1")] {
            assert_eq!(order(a, b), None);
        }
    }
}
