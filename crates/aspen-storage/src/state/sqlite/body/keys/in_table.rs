//! Keys as the rows of the table `current`: the layout of formats 5 and 6.

use std::cell::RefCell;

use aspen_core::{KeyRange, Revision, ScanOrder};
use bytes::Bytes;
use rusqlite::{Connection, params, params_from_iter};

use super::{KeyReader, KeyWriter, VisitStored};
use crate::state::StateError;
use crate::state::sqlite::body::key_state::{COLUMNS, StoredVersion};
use crate::state::sqlite::body::sql::{blob_of, from_sql, lease_in, revision_in};
use crate::state::sqlite::runs::ValuePlace;

pub(super) const SCHEMA: &str = "
    CREATE TABLE current (
        key BLOB PRIMARY KEY, mod_revision INTEGER NOT NULL, create_revision INTEGER NOT NULL,
        version INTEGER NOT NULL, lease INTEGER, large INTEGER, value BLOB) WITHOUT ROWID";

const COLUMNS_BARE: &str = "mod_revision, create_revision, version, lease, NULL, NULL";

const SEEK: &str = "SELECT key, mod_revision, create_revision, version, lease, large, \
                    iif(?2, value, NULL) FROM current WHERE key >= ?1 ORDER BY key";

pub(super) struct KeyTable<'c> {
    connection: &'c Connection,
    /// A range without rows, so that one lookup serves a sequence of new keys.
    gap: RefCell<Option<KeyRange>>,
}

impl<'c> KeyTable<'c> {
    pub(super) fn new(connection: &'c Connection) -> Self {
        Self { connection, gap: RefCell::default() }
    }
}

impl KeyReader for KeyTable<'_> {
    fn get(&self, key: &[u8], with_value: bool) -> Result<Option<StoredVersion>, StateError> {
        if self.gap.borrow().as_ref().is_some_and(|gap| gap.contains(key)) {
            return Ok(None);
        }
        let mut seek = self.connection.prepare_cached(SEEK).map_err(from_sql)?;
        let mut rows = seek.query((key, with_value)).map_err(from_sql)?;
        let end = match rows.next().map_err(from_sql)? {
            Some(row) if blob_of(row, 0)? == key => {
                return StoredVersion::from_row(row, 1).map(Some).map_err(from_sql);
            }
            Some(next) => Some(Bytes::copy_from_slice(blob_of(next, 0)?)),
            None => None,
        };
        self.gap.replace(Some(KeyRange { start: Bytes::copy_from_slice(key), end }));
        Ok(None)
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        with_values: bool,
        visit: &mut VisitStored<'_>,
    ) -> Result<(), StateError> {
        let columns = if with_values { COLUMNS } else { COLUMNS_BARE };
        let end = if range.end.is_some() { " AND key < ?" } else { "" };
        let order = if order == ScanOrder::Reverse { " DESC" } else { "" };
        let sql =
            format!("SELECT key, {columns} FROM current WHERE key >= ?{end} ORDER BY key{order}");
        let mut select = self.connection.prepare_cached(&sql).map_err(from_sql)?;
        let bounds = [&range.start].into_iter().chain(&range.end).map(|bound| &bound[..]);
        let mut rows = select.query(params_from_iter(bounds)).map_err(from_sql)?;
        while let Some(row) = rows.next().map_err(from_sql)?
            && visit(blob_of(row, 0)?, StoredVersion::from_row(row, 1).map_err(from_sql)?)?
        {
        }
        Ok(())
    }

    fn value(&self, _: ValuePlace) -> Result<Bytes, StateError> {
        Err(StateError::Corrupt("a value is a number instead of bytes".to_owned()))
    }
}

impl KeyWriter for KeyTable<'_> {
    fn replaced(&mut self, key: &[u8], _: Revision) -> Result<Option<StoredVersion>, StateError> {
        self.get(key, true)
    }

    fn put(&mut self, key: &[u8], version: &StoredVersion) -> Result<(), StateError> {
        let row = params![
            key,
            revision_in(version.mod_revision),
            revision_in(version.create_revision),
            version.version.cast_signed(),
            lease_in(version.lease),
            version.large(),
            version.content.column(),
        ];
        let replace = self.connection.prepare_cached("REPLACE INTO current VALUES (?,?,?,?,?,?,?)");
        replace.and_then(|mut replace| replace.execute(row)).map(drop).map_err(from_sql)
    }

    fn remove(&mut self, key: &[u8], _: Revision) -> Result<(), StateError> {
        let delete = self.connection.prepare_cached("DELETE FROM current WHERE key = ?");
        delete.and_then(|mut delete| delete.execute([key])).map(drop).map_err(from_sql)
    }

    fn finish(self: Box<Self>) -> Result<(), StateError> {
        Ok(())
    }
}

/// The key may have been created again since. Then its row is no deletion, or a later one.
pub(super) fn compact_deletion(
    connection: &Connection,
    key: &[u8],
    deleted_at: Revision,
) -> Result<(), StateError> {
    let sql = "DELETE FROM current WHERE key = ? AND version = 0 AND mod_revision = ?";
    let mut delete = connection.prepare_cached(sql).map_err(from_sql)?;
    delete.execute((key, revision_in(deleted_at))).map(drop).map_err(from_sql)
}
