//! Cursors of paged queries.

use aspen_core::Position;
use bytes::Bytes;

use super::QueryError;
use super::route::Route;
use crate::tuple::{self, Tuple};

/// The version of the format of [`Cursor::to_bytes`].
const VERSION: u8 = 1;

/// The end of a page; pass it to the next call, in this process or another. All pages are read at
/// the revision of the first one, by the same indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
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
}

impl Cursor {
    /// The revision at which all pages are read, or that of each shard.
    pub fn revision(&self) -> &Position {
        &self.revision
    }

    /// Encodes the cursor, to be stored or sent.
    ///
    /// # Errors
    /// Never in practice: the tuple is not nested deeply.
    pub fn to_bytes(&self) -> Result<Bytes, QueryError> {
        let Self { revision, query, route, position, count } = self;
        let (kind, indexes) = route.encode();
        let tuple = (VERSION, revision.encode()?, *query, kind, indexes, position, *count);
        Ok(tuple::pack(&tuple).map_err(crate::index::IndexError::from)?.into())
    }

    /// Decodes a cursor.
    ///
    /// # Errors
    /// [`QueryError::Cursor`] when the bytes are not a cursor.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, QueryError> {
        let damaged = |detail: String| QueryError::Cursor { detail };
        type Encoded = (u8, Bytes, u64, u8, Tuple, Bytes, u64);
        let (version, revision, query, kind, indexes, position, count): Encoded =
            tuple::unpack(bytes).map_err(|error| damaged(error.to_string()))?;
        if version != VERSION {
            return Err(damaged(format!("it has version {version}, not {VERSION}")));
        }
        let revision = Position::decode(&revision).map_err(|it| damaged(it.to_string()))?;
        let route = Route::decode(kind, indexes);
        let route = route.ok_or_else(|| damaged("its index list is invalid".to_owned()))?;
        Ok(Self { revision, query, route, position, count })
    }
}
