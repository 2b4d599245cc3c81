//! Cursors of paged queries.

use std::fmt;
use std::str::FromStr;

use aspen_core::Position;
use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::QueryError;
use super::route::Route;
use crate::tuple::{self, Tuple, UnpackElement, UnpackError, UnpackTuple, Unpacker};

/// The version of the format of [`Cursor::to_bytes`].
const VERSION: u8 = 1;

/// The version of a live cursor, which ends with [`Cursor::definitions`].
const LIVE_VERSION: u8 = 2;

/// The end of a page; pass it to the next call, in this process or another. All pages are read at
/// the revision of the first one, unless the cursor is [live](Cursor::live), and by the same
/// indexes.
///
/// `Display`, `FromStr` and serde convert it to and from a string that is safe in a URL.
#[derive(Clone, Debug, Eq)]
pub struct Cursor {
    pub(crate) revision: Position,
    /// A hash of the query.
    pub(crate) query: u64,
    /// The indexes of the first page, by which all are read.
    pub(crate) route: Route,
    /// The position of the last record returned.
    pub(crate) position: Bytes,
    /// The number of records returned in all pages so far.
    pub(crate) count: u64,
    pub(crate) is_live: bool,
    /// A hash of the definitions of the route's indexes. Only a live cursor encodes it, since they
    /// cannot change at a fixed revision.
    pub(crate) definitions: Option<u64>,
}

/// A cursor equals the one that its bytes decode to.
impl PartialEq for Cursor {
    fn eq(&self, other: &Self) -> bool {
        self.to_bytes() == other.to_bytes()
    }
}

impl Cursor {
    /// Returns a cursor that does not expire: it continues after the same record in the current
    /// state, and so do the cursors that follow it. Records that do not change are neither skipped
    /// nor repeated. It is refused once an index that it reads has been dropped or redefined.
    #[must_use]
    pub fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    /// Returns whether it continues in the current state; see [`Cursor::live`].
    pub fn is_live(&self) -> bool {
        self.is_live
    }

    /// The revision at which its page was read, or that of each shard.
    pub fn revision(&self) -> &Position {
        &self.revision
    }

    /// Encodes the cursor, to be stored or sent.
    ///
    /// # Errors
    /// Never in practice: the tuple is not nested deeply.
    pub fn to_bytes(&self) -> Result<Bytes, QueryError> {
        let Self { revision, query, route, position, count, is_live, definitions } = self;
        let (kind, indexes) = route.encode();
        let (revision, query, count) = (revision.encode()?, *query, *count);
        let packed = if *is_live {
            let head = (LIVE_VERSION, revision, query, kind, indexes, position, count);
            tuple::pack(&head).and_then(|head| Ok([head, tuple::pack(&(*definitions,))?].concat()))
        } else {
            tuple::pack(&(VERSION, revision, query, kind, indexes, position, count))
        };
        Ok(packed.map_err(crate::index::IndexError::from)?.into())
    }

    /// Decodes a cursor.
    ///
    /// # Errors
    /// [`QueryError::Cursor`] when the bytes are not a cursor.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, QueryError> {
        let damaged = |detail: String| QueryError::Cursor { detail };
        type Encoded = (u8, Bytes, u64, u8, Tuple, Bytes, u64);
        let mut unpacker = Unpacker::new(bytes, 0);
        let mut unpack = || {
            let head = Encoded::unpack_elements(&mut unpacker)?;
            let has_more = head.0 == LIVE_VERSION;
            let definitions = has_more.then(|| Option::<u64>::unpack_element(&mut unpacker));
            Ok::<_, UnpackError>((head, definitions.transpose()?.flatten()))
        };
        let unpacked = unpack().and_then(|unpacked| unpacker.finish().map(|()| unpacked));
        let ((version, revision, query, kind, indexes, position, count), definitions) =
            unpacked.map_err(|error| damaged(error.to_string()))?;
        let is_live = version == LIVE_VERSION;
        if version != VERSION && !is_live {
            return Err(damaged(format!("it has version {version}, not {VERSION}")));
        }
        let revision = Position::decode(&revision).map_err(|it| damaged(it.to_string()))?;
        let route = Route::decode(kind, indexes);
        let route = route.ok_or_else(|| damaged("its index list is invalid".to_owned()))?;
        Ok(Self { revision, query, route, position, count, is_live, definitions })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        BASE64URL_NOPAD.encode_write(&self.to_bytes().map_err(|_| fmt::Error)?, f)
    }
}

impl FromStr for Cursor {
    type Err = QueryError;

    fn from_str(text: &str) -> Result<Self, QueryError> {
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes());
        Self::from_bytes(&bytes.map_err(|error| QueryError::Cursor { detail: error.to_string() })?)
    }
}

impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Cursor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
