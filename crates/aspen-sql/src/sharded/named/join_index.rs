//! A temporary hash index for the inner table of a join.
//!
//! SQLite builds no automatic indexes on virtual tables, so it would read the whole inner table for
//! each outer row. The index is a temporary database, which spills to disk.

use std::hash::{DefaultHasher, Hash, Hasher};

use aspen_core::{KeyValue, codec};
use parking_lot::Mutex;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, OptionalExtension};

use crate::math::Number;

pub(super) struct JoinIndex(Mutex<Connection>);

/// A hash that is the same for all values that SQLite may consider equal, under any affinity.
#[derive(Clone, Copy)]
pub(super) struct JoinHash(i64);

impl JoinHash {
    pub(super) fn of<'a>(values: impl Iterator<Item = ValueRef<'a>>) -> Self {
        let mut hasher = DefaultHasher::new();
        for value in values {
            match Number::of(value) {
                Some(Number::Integer(integer)) => hasher.write_u64((integer as f64).to_bits()),
                // The addition turns -0 into 0.
                Some(Number::Real(real)) => hasher.write_u64((real + 0.0).to_bits()),
                None => value.as_bytes().ok().hash(&mut hasher),
            }
        }
        Self(hasher.finish().cast_signed())
    }
}

impl JoinIndex {
    pub(super) fn build(
        mut next: impl FnMut() -> rusqlite::Result<Option<(JoinHash, KeyValue)>>,
    ) -> rusqlite::Result<Self> {
        let connection = crate::temporary_files::connect("")?;
        connection
            .execute_batch("PRAGMA journal_mode = OFF; BEGIN; CREATE TABLE t (hash, entry)")?;
        while let Some((hash, entry)) = next()? {
            let entry =
                codec::encode(&entry).map_err(|error| Error::ModuleError(error.to_string()))?;
            connection
                .prepare_cached("INSERT INTO t VALUES (?, ?)")?
                .execute((hash.0, &entry[..]))?;
        }
        connection.execute_batch("CREATE INDEX by_hash ON t (hash)")?;
        Ok(Self(connection.into()))
    }

    /// Returns the next entry with a hash, and advances `position`, which starts at 0.
    pub(super) fn next(
        &self,
        hash: JoinHash,
        position: &mut i64,
    ) -> rusqlite::Result<Option<KeyValue>> {
        let select = "SELECT rowid, entry FROM t WHERE hash = ? AND rowid > ? ORDER BY rowid";
        let found = self.0.lock().prepare_cached(select)?.query_row((hash.0, *position), |row| {
            *position = row.get(0)?;
            codec::decode(&row.get::<_, Vec<u8>>(1)?)
                .map_err(|error| Error::ModuleError(error.to_string()))
        });
        found.optional()
    }
}
