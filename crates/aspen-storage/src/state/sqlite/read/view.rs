//! A consistent view of the on-disk state: one read transaction.

use aspen_core::{Key, KeyRange, LeaseId, Revision, ScanOrder};
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension, params};

use super::pinned::is_pinned;
use crate::state::sqlite::disk::key_state::{Content, StoredVersion};
use crate::state::sqlite::disk::keys::{KeyReader, KeyRuns};
use crate::state::sqlite::disk::sql::{blob_of, from_sql, lease_in, revision_in, revision_out};
use crate::state::{StateError, Summary, Version};

/// A read of an old version alternates between this many steps back and a search forward over this
/// many rows, which take about as long. Tests have short histories, and must search too.
const STEPS_PER_SEARCH: u64 = if cfg!(any(test, madsim)) { 2 } else { 32 };
const ROWS_PER_SEARCH: i64 = if cfg!(any(test, madsim)) { 3 } else { 512 };

const UNDO_ROW: &str = "SELECT mod_revision, create_revision, version, lease, large, value \
                        FROM undo WHERE revision = ? AND key = ?";

/// The callback of [`DiskView::range`], called with every key and its version; it returns whether
/// to continue.
pub(crate) type Visit<'a> = dyn FnMut(&[u8], Version) -> Result<bool, StateError> + 'a;

/// One read transaction on the on-disk state. It sees one state of it, at `revision`, and can
/// answer for every revision from the on-disk state's horizon on, and for those that are pinned.
pub(crate) struct DiskView<'c> {
    /// The newest versions. It is dropped before the transaction.
    pub(crate) keys: KeyReader<'c>,
    transaction: ReadTransaction<'c>,
    /// The last revision in the on-disk state.
    pub(crate) revision: Revision,
    /// The oldest revision from which on the on-disk state can answer for all.
    pub(crate) horizon: Revision,
}

struct ReadTransaction<'c>(&'c Connection);

impl Drop for ReadTransaction<'_> {
    fn drop(&mut self) {
        // A failure to end a read transaction loses nothing, and shows at the next begin.
        let _ = self.0.prepare_cached("COMMIT").and_then(|mut end| end.execute([]));
    }
}

impl<'c> DiskView<'c> {
    /// Begins the transaction.
    pub(crate) fn begin(connection: &'c Connection, keys: &KeyRuns) -> Result<Self, StateError> {
        let prepare = |sql: &str| connection.prepare_cached(sql).map_err(from_sql);
        prepare("BEGIN")?.execute([]).map_err(from_sql)?;
        let transaction = ReadTransaction(connection);
        let (revision, horizon) = prepare("SELECT revision, horizon FROM register WHERE one = 1")?
            .query_row([], |row| Ok((revision_out(row.get(0)?), revision_out(row.get(1)?))))
            .map_err(from_sql)?;
        Ok(Self { keys: keys.reader(connection)?, transaction, revision, horizon })
    }

    pub(crate) fn connection(&self) -> &'c Connection {
        self.transaction.0
    }

    /// A key's version at a revision.
    pub(crate) fn at(&self, key: &[u8], at: Revision) -> Result<Option<Version>, StateError> {
        self.check_readable(at)?;
        let state = self.state_at(key, self.newest(key)?, at)?;
        state.map(|state| self.version(state)).transpose()
    }

    /// A key's row at a revision that can be read, given its newest one.
    pub(crate) fn state_at(
        &self,
        key: &[u8],
        newest: Option<StoredVersion>,
        at: Revision,
    ) -> Result<Option<StoredVersion>, StateError> {
        if at < self.horizon
            && let Some(kept) = self.kept_for_pin(key, at)?
        {
            return Ok(Some(kept));
        }
        self.walk_back(key, newest, at)
    }

    pub(crate) fn newest(&self, key: &[u8]) -> Result<Option<StoredVersion>, StateError> {
        self.keys.get(key)
    }

    pub(crate) fn newest_summary(&self, key: &[u8]) -> Result<Option<Summary>, StateError> {
        Ok(self.keys.get(key)?.map(|state| state.summary()))
    }

    /// The keys that are attached to a lease in the on-disk state's newest state, in order.
    pub(crate) fn leased(&self, lease: LeaseId) -> Result<Vec<Key>, StateError> {
        let mut select = self
            .connection()
            .prepare_cached("SELECT key FROM leased WHERE lease = ? ORDER BY key")
            .map_err(from_sql)?;
        let mut rows = select.query([lease_in(Some(lease))]).map_err(from_sql)?;
        let mut keys = Vec::new();
        while let Some(row) = rows.next().map_err(from_sql)? {
            let key = blob_of(row, 0)?;
            keys.push(stored_key(key)?);
        }
        Ok(keys)
    }

    /// Whether the on-disk state can answer for a revision.
    pub(crate) fn check_readable(&self, at: Revision) -> Result<(), StateError> {
        match at < self.horizon && is_pinned(self.connection(), at)? {
            true => Ok(()),
            false => self.check_history(at),
        }
    }

    /// Whether the on-disk state knows all that came after a revision.
    pub(crate) fn check_history(&self, at: Revision) -> Result<(), StateError> {
        match at < self.horizon {
            true => Err(StateError::Compacted { requested: at, horizon: self.horizon }),
            false => Ok(()),
        }
    }

    /// What a state was at a revision, by undoing the changes after it.
    fn walk_back(
        &self,
        key: &[u8],
        mut state: Option<StoredVersion>,
        at: Revision,
    ) -> Result<Option<StoredVersion>, StateError> {
        let (mut steps, mut searched) = (0_u64, at);
        while let Some(newer) = state.as_ref().filter(|state| state.mod_revision > at) {
            let mut changed = newer.mod_revision;
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_SEARCH) && at >= self.horizon {
                changed = self.next_change(key, &mut searched)?.unwrap_or(changed);
            }
            let before = self
                .connection()
                .prepare_cached(UNDO_ROW)
                .map_err(from_sql)?
                .query_row(params![revision_in(changed), key], |row| {
                    StoredVersion::from_row(row, 0)
                })
                .optional()
                .map_err(from_sql)?;
            let Some(before) = before else {
                // At or below the horizon, compaction has removed the row.
                return match changed <= self.horizon {
                    true => Ok(None),
                    false => Err(broken_history(key, changed)),
                };
            };
            // Every step must lead to an earlier revision, or this would never end.
            if before.mod_revision >= changed {
                return Err(broken_history(key, changed));
            }
            state = Some(before).filter(|before| before.mod_revision > Revision::ZERO);
        }
        Ok(state)
    }

    /// Looks for a key's first change after `searched` among the next rows of the history, and
    /// advances `searched`. The more often a key changes, the longer the way back, but the sooner
    /// this finds it.
    fn next_change(
        &self,
        key: &[u8],
        searched: &mut Revision,
    ) -> Result<Option<Revision>, StateError> {
        let first = |sql, params: &[&dyn rusqlite::ToSql]| {
            let mut select = self.connection().prepare_cached(sql).map_err(from_sql)?;
            select.query_row(params, |row| row.get::<_, i64>(0)).optional().map_err(from_sql)
        };
        let after = revision_in(*searched);
        let sql = "SELECT revision FROM undo WHERE revision > ? ORDER BY revision LIMIT 1 OFFSET ?";
        let last = first(sql, params![after, ROWS_PER_SEARCH])?.unwrap_or(i64::MAX);
        *searched = revision_out(last);
        // The last revision may have any number of rows, so it gets a lookup instead of a scan.
        let sql = "SELECT revision FROM undo WHERE revision > ?1 AND revision < ?2 AND key = ?3 \
                   UNION ALL SELECT revision FROM undo WHERE revision = ?2 AND key = ?3 \
                   ORDER BY revision LIMIT 1";
        Ok(first(sql, params![after, last, key])?.map(revision_out))
    }

    /// A state with its value.
    pub(crate) fn version(&self, mut state: StoredVersion) -> Result<Version, StateError> {
        let value = self.value(std::mem::replace(&mut state.content, Content::Nothing))?;
        state.into_version(value)
    }

    pub(crate) fn value(&self, content: Content) -> Result<Bytes, StateError> {
        match content {
            Content::Nothing => Ok(Bytes::new()),
            Content::Inline(value) => Ok(value),
            Content::Large(id) => self.large_value(id),
            Content::InRun(place) => self.keys.value(place),
        }
    }

    /// A state as a version, whose value is left empty unless it is wanted.
    pub(crate) fn version_of(
        &self,
        state: StoredVersion,
        with_value: bool,
    ) -> Result<Version, StateError> {
        match with_value {
            true => self.version(state),
            false => state.into_version(Bytes::new()),
        }
    }

    /// A value that has a row of its own.
    fn large_value(&self, id: i64) -> Result<Bytes, StateError> {
        let value: Vec<u8> = self
            .connection()
            .prepare_cached("SELECT value FROM large_value WHERE id = ?")
            .map_err(from_sql)?
            .query_row([id], |row| row.get(0))
            .optional()
            .map_err(from_sql)?
            .ok_or_else(|| StateError::Corrupt(format!("large value {id} is missing")))?;
        Ok(value.into())
    }

    /// Visits the versions of a range at a revision in order, deletions included, until `visit`
    /// returns `false`. Values are left empty unless asked for.
    pub(crate) fn range(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        at: Revision,
        with_values: bool,
        visit: &mut Visit<'_>,
    ) -> Result<(), StateError> {
        self.check_readable(at)?;
        if at < self.horizon {
            return self.pinned_range(range, order, at, with_values, visit);
        }
        self.keys.scan_for(at, range, order, with_values, &mut |key, newest| {
            let Some(state) = self.walk_back(key, Some(newest), at)? else { return Ok(true) };
            visit(key, self.version_of(state, with_values)?)
        })
    }

    /// Returns the key that follows the first `rows` rows of a range, deleted keys included.
    pub(crate) fn nth_key(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        rows: usize,
    ) -> Result<Option<Bytes>, StateError> {
        let (mut seen, mut found) = (0, None);
        self.keys.scan(range, order, false, &mut |key, _| {
            seen += 1;
            found = (seen > rows).then(|| Bytes::copy_from_slice(key));
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    /// How many keys of a range exist in the on-disk state's newest state.
    pub(crate) fn count(&self, range: &KeyRange) -> Result<u64, StateError> {
        let mut keys = 0;
        self.keys.scan(range, ScanOrder::Forward, false, &mut |_, state| {
            keys += u64::from(!state.is_deletion());
            Ok(true)
        })?;
        Ok(keys)
    }
}

fn broken_history(key: &[u8], at: Revision) -> StateError {
    StateError::Corrupt(format!("history of {} has a gap at revision {at}", key.escape_ascii()))
}

/// A key from the database, which holds only keys that passed the checks of [`Key`].
pub(crate) fn stored_key(bytes: &[u8]) -> Result<Key, StateError> {
    Key::new(Bytes::copy_from_slice(bytes)).map_err(|error| StateError::Corrupt(error.to_string()))
}
