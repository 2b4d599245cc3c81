//! The transaction that moves a frozen layer into the on-disk state.

use aspen_core::{Key, Revision};
use rusqlite::Connection;

use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::disk::ended_leases;
use crate::state::sqlite::disk::key_state::{Content, RowWriter, StoredVersion};
use crate::state::sqlite::disk::keys::{KeyRuns, KeyWriter};
use crate::state::sqlite::disk::lease_rows::store_leases;
use crate::state::sqlite::disk::part_rows::store_parts;
use crate::state::sqlite::disk::registers::{Registers, store_sessions};
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::disk::transaction_rows::store_transactions;
use crate::state::sqlite::memtable::layers::{Chain, FrozenLayer};
use crate::state::{StateError, Version};

/// Returns a key's newest version in the on-disk state if it is in memory, to spare the lookup.
pub(crate) type Known<'a> = dyn Fn(&Key) -> Option<Version> + 'a;

/// How undo rows get the values that a layer replaces.
#[derive(Clone, Copy)]
pub(crate) enum OldValues<'a> {
    /// They are copied, unless a large flush finds them in a base.
    Copy(&'a Known<'a>),
    /// They stay in their runs, so that deletes need little space.
    LeaveInPlace,
}

/// Writes a layer, its registers and sessions in one transaction. A failure leaves the on-disk
/// state as it was; a layer that is there already is skipped: written twice, its undo history would
/// lead back to itself. At most `undo_bytes_max` of undo rows wait in memory to be sorted.
pub(crate) fn write_frozen(
    connection: &Connection,
    keys: &KeyRuns,
    frozen: &FrozenLayer,
    old: OldValues<'_>,
    undo_bytes_max: usize,
) -> Result<(), StateError> {
    in_transaction(connection, || {
        if Registers::load(connection)?.applied == frozen.registers.applied {
            return Ok(());
        }
        write_layer(connection, keys, frozen, old, undo_bytes_max)?;
        store_sessions(connection, &frozen.sessions)?;
        store_leases(connection, &frozen.leases)?;
        ended_leases::store(connection, &frozen.ended, frozen.registers.revision)?;
        store_transactions(connection, &frozen.transactions)?;
        store_parts(connection, &frozen.parts, frozen.registers.parts_floor)?;
        frozen.registers.store(connection)?;
        FaultPoint::FlushWritten.reach();
        Ok(())
    })
}

/// Runs work in a transaction that is rolled back when the work or the commit fails.
pub(crate) fn in_transaction<T>(
    connection: &Connection,
    work: impl FnOnce() -> Result<T, StateError>,
) -> Result<T, StateError> {
    let run = |sql| connection.prepare_cached(sql).and_then(|mut it| it.execute([]));
    run("BEGIN IMMEDIATE").map_err(from_sql)?;
    let result = work().and_then(|value| run("COMMIT").map_err(from_sql).map(|_| value));
    if result.is_err() && !connection.is_autocommit() {
        // The first failure is the one to report; SQLite may have rolled back already.
        let _ = run("ROLLBACK");
    }
    result
}

/// Runs work whose commits are not synced.
pub(crate) fn without_sync(
    connection: &Connection,
    work: impl FnOnce() -> Result<(), StateError>,
) -> Result<(), StateError> {
    connection.pragma_update(None, "synchronous", "NORMAL").map_err(from_sql)?;
    let done = work();
    connection.pragma_update(None, "synchronous", "FULL").map_err(from_sql)?;
    done
}

fn write_layer(
    connection: &Connection,
    keys: &KeyRuns,
    frozen: &FrozenLayer,
    old: OldValues<'_>,
    undo_bytes_max: usize,
) -> Result<(), StateError> {
    let Registers { revision, horizon, pins, .. } = &frozen.registers;
    let (rows, mut keys) =
        (RowWriter::new(connection)?, keys.writer(connection, frozen.layer.keys.len())?);
    let known: &Known<'_> = match old {
        OldValues::Copy(known) => known,
        OldValues::LeaveInPlace => {
            keys.leave_values_in_place();
            &|_| None
        }
    };
    let floor = pins.floor(*horizon);
    let mut writer = LayerWriter { rows, keys, known, floor, undo: Vec::new(), undo_bytes: 0 };
    for (key, chain) in &frozen.layer.keys {
        debug_assert!(chain.newest.mod_revision <= *revision);
        writer.key(key, chain)?;
        if writer.undo_bytes >= undo_bytes_max {
            writer.undo()?;
        }
    }
    writer.undo()?;
    writer.keys.finish()
}

/// What a key was before a change, waiting to be written in the order of revisions.
struct Undo<'a> {
    revision: Revision,
    key: &'a Key,
    deletes: bool,
    before: Option<StoredVersion>,
}

impl Undo<'_> {
    fn bytes(&self) -> usize {
        match &self.before {
            Some(StoredVersion { content: Content::Inline(value), .. }) => {
                size_of::<Self>() + value.len()
            }
            _ => size_of::<Self>(),
        }
    }
}

struct LayerWriter<'a> {
    rows: RowWriter<'a>,
    keys: KeyWriter<'a>,
    known: &'a Known<'a>,
    /// Every change above it gets an undo row: the horizon, or the lowest pin below it. Compaction
    /// sorts out what lies between the two.
    floor: Revision,
    undo: Vec<Undo<'a>>,
    undo_bytes: usize,
}

impl<'a> LayerWriter<'a> {
    fn stored(&mut self, key: &Key, chain: &Chain) -> Result<Option<StoredVersion>, StateError> {
        let first = chain.older.first().unwrap_or(&chain.newest);
        match (self.known)(key).and_then(|version| StoredVersion::inline(key, version)) {
            Some(stored) => Ok(Some(stored)),
            None => self.keys.replaced(key.as_bytes(), first.mod_revision),
        }
    }

    /// Writes a key's newest version, and collects the undo rows of its changes above the floor.
    fn key(&mut self, key: &'a Key, chain: &Chain) -> Result<(), StateError> {
        let bytes = key.as_bytes();
        let mut before = self.stored(key, chain)?;
        let existed = before.is_some();
        let lease_before = before.as_ref().and_then(|state| state.lease);
        let lease_after = chain.newest.live.as_ref().and_then(|live| live.lease);
        self.rows.attach(bytes, lease_before, lease_after)?;
        let mut versions = chain.versions().peekable();
        while let Some(version) = versions.next() {
            let changed = version.mod_revision;
            if changed > self.floor {
                let (deletes, before) = (version.live.is_none(), before.take());
                let undo = Undo { revision: changed, key, deletes, before };
                self.undo_bytes += undo.bytes();
                self.undo.push(undo);
            } else if let Some(id) = before.take().and_then(|state| state.large()) {
                self.rows.remove_large(id)?;
            }
            let superseded_at = versions.peek().map(|next| next.mod_revision);
            // No reader can reach a version that was superseded at or below the floor.
            if superseded_at.is_none_or(|at| at > self.floor) {
                before = Some(self.rows.store(bytes, version)?);
            }
        }
        match before {
            // No reader needs to see this deletion, and it has nothing to shadow.
            Some(state) if state.is_deletion() && state.mod_revision <= self.floor && !existed => {
                Ok(())
            }
            Some(state) => self.keys.put(bytes, &state),
            None => Ok(()),
        }
    }

    fn undo(&mut self) -> Result<(), StateError> {
        // In the order of revisions the rows append to the tree instead of scattering over it.
        self.undo.sort_unstable_by(|a, b| (a.revision, a.key).cmp(&(b.revision, b.key)));
        self.undo_bytes = 0;
        for undo in self.undo.drain(..) {
            let key = undo.key.as_bytes();
            self.rows.undo(undo.revision, key, undo.deletes, undo.before.as_ref())?;
        }
        Ok(())
    }
}
