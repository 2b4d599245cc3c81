//! The stored form of a key's versions, and its writer.

use aspen_core::{Key, LeaseId, Revision, Value};
use bytes::Bytes;
use rusqlite::types::ValueRef;
use rusqlite::{CachedStatement, Connection, Row, ToSql, params};

use super::schema::INLINE_BYTES_MAX;
use super::sql::{from_sql, lease_in, lease_out, revision_in, revision_out};
use crate::state::sqlite::runs::ValuePlace;
use crate::state::{Live, StateError, Summary, Version};

/// One version in a row: `version` 0 is a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredVersion {
    pub(crate) mod_revision: Revision,
    pub(crate) create_revision: Revision,
    pub(crate) version: u64,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) content: Content,
}

/// The place of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// There is none: a deletion, or a value that was not selected.
    Nothing,
    /// In the row.
    Inline(Bytes),
    /// In `large_value`, under this id.
    Large(i64),
    /// In a sorted run.
    InRun(ValuePlace),
}

impl Content {
    /// Returns what the column `value` holds.
    pub(crate) fn column(&self) -> Option<Box<dyn ToSql + '_>> {
        match self {
            Self::Nothing | Self::Large(_) => None,
            Self::Inline(value) => Some(Box::new(&value[..])),
            Self::InRun(place) => Some(Box::new(place.0)),
        }
    }
}

/// The columns of a state, in the order that [`StoredVersion::from_row`] expects.
pub(crate) const COLUMNS: &str = "mod_revision, create_revision, version, lease, large, value";

impl StoredVersion {
    pub(crate) fn deletion(mod_revision: Revision) -> Self {
        let (create_revision, content) = (Revision::ZERO, Content::Nothing);
        Self { mod_revision, create_revision, version: 0, lease: None, content }
    }

    /// The state from [`COLUMNS`] that begin at column `first`.
    pub(crate) fn from_row(row: &Row<'_>, first: usize) -> rusqlite::Result<Self> {
        let content = match (row.get::<_, Option<i64>>(first + 4)?, row.get_ref(first + 5)?) {
            (Some(large), _) => Content::Large(large),
            (None, ValueRef::Blob(value)) => Content::Inline(Bytes::copy_from_slice(value)),
            (None, ValueRef::Integer(place)) => Content::InRun(ValuePlace(place)),
            (None, _) => Content::Nothing,
        };
        Ok(Self {
            mod_revision: revision_out(row.get(first)?),
            create_revision: revision_out(row.get(first + 1)?),
            version: row.get::<_, i64>(first + 2)?.cast_unsigned(),
            lease: lease_out(row.get(first + 3)?),
            content,
        })
    }

    /// The state of a version whose value stands in its row. `None` for a deletion, whose row may
    /// be removed already, and for a value in a row of its own, whose id only the key's row knows.
    pub(crate) fn inline(key: &Key, version: Version) -> Option<Self> {
        let live = version.live?;
        (key.as_bytes().len() + live.value.len() <= INLINE_BYTES_MAX).then(|| Self {
            mod_revision: version.mod_revision,
            create_revision: live.create_revision,
            version: live.version,
            lease: live.lease,
            content: Content::Inline(live.value.into_bytes()),
        })
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.version == 0
    }

    pub(crate) fn summary(&self) -> Summary {
        let live = (!self.is_deletion()).then_some((self.version, self.create_revision));
        Summary { mod_revision: self.mod_revision, live, lease: self.lease }
    }

    /// The id of a value that has a row of its own.
    pub(crate) fn large(&self) -> Option<i64> {
        match self.content {
            Content::Large(id) => Some(id),
            _ => None,
        }
    }

    /// The version, given its value.
    pub(crate) fn into_version(self, value: Bytes) -> Result<Version, StateError> {
        let live = match self.is_deletion() {
            true => None,
            false => Some(Live {
                value: Value::stored(value)
                    .map_err(|error| StateError::Corrupt(error.to_string()))?,
                version: self.version,
                create_revision: self.create_revision,
                lease: self.lease,
            }),
        };
        Ok(Version { mod_revision: self.mod_revision, live })
    }
}

/// Writes versions into `undo` and `pinned`, and long values into `large_value`.
pub(crate) struct RowWriter<'c> {
    connection: &'c Connection,
    undo: CachedStatement<'c>,
    pinned: CachedStatement<'c>,
    large: CachedStatement<'c>,
    large_delete: CachedStatement<'c>,
    attach: CachedStatement<'c>,
    detach: CachedStatement<'c>,
}

impl<'c> RowWriter<'c> {
    pub(crate) fn new(connection: &'c Connection) -> Result<Self, StateError> {
        let prepare = |sql| connection.prepare_cached(sql).map_err(from_sql);
        Ok(Self {
            connection,
            undo: prepare("REPLACE INTO undo VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)")?,
            pinned: prepare("REPLACE INTO pinned VALUES (?, ?, ?, ?, ?, ?, ?, ?)")?,
            large: prepare("INSERT INTO large_value (value) VALUES (?)")?,
            large_delete: prepare("DELETE FROM large_value WHERE id = ?")?,
            attach: prepare("REPLACE INTO leased VALUES (?, ?)")?,
            detach: prepare("DELETE FROM leased WHERE lease = ? AND key = ?")?,
        })
    }

    /// A version as it is stored; a long value gets its row here.
    pub(crate) fn store(
        &mut self,
        key: &[u8],
        version: &Version,
    ) -> Result<StoredVersion, StateError> {
        let mod_revision = version.mod_revision;
        let Some(live) = &version.live else { return Ok(StoredVersion::deletion(mod_revision)) };
        let content = match key.len() + live.value.len() <= INLINE_BYTES_MAX {
            true => Content::Inline(live.value.clone().into_bytes()),
            false => {
                self.large.execute([live.value.as_bytes()]).map_err(from_sql)?;
                Content::Large(self.connection.last_insert_rowid())
            }
        };
        Ok(StoredVersion {
            mod_revision,
            create_revision: live.create_revision,
            version: live.version,
            lease: live.lease,
            content,
        })
    }

    /// Moves a key from the lease of its row to that of its new one.
    pub(crate) fn attach(
        &mut self,
        key: &[u8],
        before: Option<LeaseId>,
        after: Option<LeaseId>,
    ) -> Result<(), StateError> {
        if before == after {
            return Ok(());
        }
        if before.is_some() {
            self.detach.execute(params![lease_in(before), key]).map_err(from_sql)?;
        }
        if after.is_some() {
            self.attach.execute(params![lease_in(after), key]).map_err(from_sql)?;
        }
        Ok(())
    }

    /// Keeps what a key was before `revision` changed it.
    pub(crate) fn undo(
        &mut self,
        revision: Revision,
        key: &[u8],
        deletes: bool,
        before: Option<&StoredVersion>,
    ) -> Result<(), StateError> {
        self.undo
            .execute(params![
                revision_in(revision),
                key,
                deletes,
                revision_in(before.map_or(Revision::ZERO, |state| state.mod_revision)),
                revision_in(before.map_or(Revision::ZERO, |state| state.create_revision)),
                before.map_or(0, |state| state.version.cast_signed()),
                before.and_then(|state| lease_in(state.lease)),
                before.and_then(StoredVersion::large),
                before.and_then(|state| state.content.column()),
            ])
            .map_err(from_sql)?;
        Ok(())
    }

    /// Keeps what a key was before `revision` changed it, for pins.
    pub(crate) fn pinned(
        &mut self,
        revision: Revision,
        key: &[u8],
        state: &StoredVersion,
    ) -> Result<(), StateError> {
        self.pinned
            .execute(params![
                key,
                revision_in(revision),
                revision_in(state.mod_revision),
                revision_in(state.create_revision),
                state.version.cast_signed(),
                lease_in(state.lease),
                state.large(),
                state.content.column(),
            ])
            .map_err(from_sql)?;
        Ok(())
    }

    /// Removes a value that has a row of its own.
    pub(crate) fn remove_large(&mut self, id: i64) -> Result<(), StateError> {
        self.large_delete.execute([id]).map_err(from_sql)?;
        Ok(())
    }
}
