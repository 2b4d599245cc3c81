//! The installation of a snapshot, which replaces the state.
//!
//! The snapshot is loaded into a database of the next generation, beside the present one. Reaching
//! its end has checked every block and the digest; only then is it synced and given its name. The
//! rename is atomic: a crash before it leaves the old state, one after it the new.

use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::Ordering;

use aspen_core::{ClientId, GroupId, Key, LeaseId, Revision};
use bytes::Bytes;
use rusqlite::Connection;

use super::row::{RowState, SnapshotRow, malformed};
use crate::early_writeback::GrowingFile;
use crate::state::error::{from_io, sync_parent};
use crate::state::fault_point::FaultPoint;
use crate::state::snapshot::parts_floor_of;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::database_lock::DatabaseLock;
use crate::state::sqlite::disk::key_state::{RowWriter, StoredVersion};
use crate::state::sqlite::disk::keys::{KeyRuns, KeyWriter};
use crate::state::sqlite::disk::lease_rows::{load_leases, store_lease};
use crate::state::sqlite::disk::part_rows::{load_parts, store_part};
use crate::state::sqlite::disk::registers::{
    Registers, decode_session, load_sessions, store_session,
};
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::disk::transaction_rows::{
    decode_transaction, load_transactions, store_transaction,
};
use crate::state::sqlite::files::remove;
use crate::state::sqlite::memtable::layers::Memtable;
use crate::state::{
    AppliedState, GroupState, LeaseTerms, PartTable, SnapshotReader, StateError, TransactionTable,
};

/// Installs a snapshot; runs on the flush thread, so that no flush is under way.
pub(crate) fn install(
    core: &StateCore,
    writer: &mut Option<Connection>,
    snapshot: &Path,
) -> Result<AppliedState, StateError> {
    core.check_sound()?;
    if writer.is_none() {
        return Err(StateError::Stopped("closed".to_owned()));
    }
    core.files.held.require()?;
    let old = core.generation();
    let new = old + 1;
    let building = core.files.building(new);
    let loaded = load(&building, snapshot, core.group)
        .and_then(|applied| refuse_new_dispute(core).map(|()| applied))
        .and_then(|applied| core.files.mark_copy().map(|()| applied));
    if loaded.is_err() {
        // What was built so far is of no use; the next open removes what this cannot.
        let _ = remove(&building);
    }
    let applied = loaded?;
    core.is_copy.store(true, Ordering::Release);
    switch(core, writer, new)?;
    FaultPoint::InstallSwitched.reach();
    // From here on the new state is in force; the next open cleans up after a failure.
    if let Err(error) = keep_file(core, snapshot, &applied) {
        tracing::warn!(%error, "installed snapshot file could not be kept");
    }
    FaultPoint::InstallKept.reach();
    if let Err(error) = core.files.remove_database(old) {
        tracing::warn!(%error, "replaced state could not be removed");
    }
    Ok(applied)
}

/// Fails if the state became disputed during the installation, which delays the mark on disk. An
/// older mark is outdated, because a disputed leader sends no snapshot.
fn refuse_new_dispute(core: &StateCore) -> Result<(), StateError> {
    if core.is_disputed.load(Ordering::Acquire) && !core.files.is_disputed() {
        core.files.set_disputed(true)?;
        return Err(became_disputed());
    }
    Ok(())
}

pub(crate) fn became_disputed() -> StateError {
    StateError::Stopped("the replica became disputed, so no snapshot may replace it".to_owned())
}

/// Loads a snapshot into a new database file and makes it durable.
pub(crate) fn load(
    building: &Path,
    snapshot: &Path,
    group: GroupId,
) -> Result<AppliedState, StateError> {
    let mut reader = SnapshotReader::open(snapshot)?;
    let header = reader.header().clone();
    if header.group != group {
        return Err(StateError::Incompatible(format!(
            "snapshot {} is of group {}, not of {group}",
            snapshot.display(),
            header.group
        )));
    }
    remove(building)?;
    let connection = schema::create(building, group)?;
    let registers = Registers {
        revision: header.revision,
        horizon: header.horizon,
        clock_ms: header.clock_ms,
        applied: header.applied.clone(),
        lease_grants: header.lease_grants,
        parts_floor: parts_floor_of(&header),
        ..Registers::default()
    };
    let loader = Loader::new(&connection, registers)?;
    // It outlives the connection, whose locks would end with it.
    let file = File::open(building).map_err(|error| from_io(building, &error))?;
    loader.rows(&mut reader, GrowingFile::new(&file, building))?.store(&connection)?;
    load_leases(&connection, header.lease_grants)?;
    FaultPoint::InstallLoaded.reach();
    finish(connection, building)?;
    FaultPoint::InstallSynced.reach();
    Ok(header.applied)
}

/// Commits what was loaded, closes the database and syncs its file.
pub(crate) fn finish(connection: Connection, building: &Path) -> Result<(), StateError> {
    connection.execute_batch("COMMIT").map_err(from_sql)?;
    connection.close().map_err(|(_, error)| from_sql(error))?;
    File::open(building).and_then(|file| file.sync_all()).map_err(|error| from_io(building, &error))
}

/// Makes the new file the on-disk state, atomically for writers, readers and the next open.
fn switch(core: &StateCore, writer: &mut Option<Connection>, new: u64) -> Result<(), StateError> {
    let path = core.files.database(new);
    let mut applier = core.applier.lock();
    core.files.held.require()?;
    let lock = DatabaseLock::acquire(&core.files.building(new))?;
    fs::rename(core.files.building(new), &path).map_err(|error| from_io(&path, &error))?;
    FaultPoint::InstallNamed.reach();
    let _old_lock = core.files.held.release_database();
    let adopt = |opened: Opened| {
        let locks = opened.group.transactions.locks().clone();
        let mut memtable = core.memtable.write();
        let limits = *core.limits.lock();
        *memtable = Memtable::new(opened.registers.clone(), locks, new, limits);
        core.count_prepared(&memtable);
        drop(memtable);
        core.note_leases(&opened.group);
        applier.replace(opened.group, opened.registers.applied, opened.applier);
        core.leases.replaced();
        core.announce_revision();
        core.files.held.hold_database(&path, lock).map(|()| opened.writer)
    };
    match sync_parent(&path).and_then(|()| open(core, &path)).and_then(adopt) {
        Ok(new_writer) => {
            *writer = Some(new_writer);
            Ok(())
        }
        Err(error) => {
            // The next open uses the new file, so nothing may be flushed to the old one.
            applier.stop("the new database could not be opened");
            *writer = None;
            Err(error)
        }
    }
}

struct Opened {
    writer: Connection,
    applier: Connection,
    registers: Registers,
    group: GroupState,
}

fn open(core: &StateCore, path: &Path) -> Result<Opened, StateError> {
    let writer = schema::open(path, Role::Writer, &core.options)?;
    schema::check_identity(&writer, path, Some(core.group))?;
    let applier = schema::open(path, Role::Reader, &core.options)?;
    let registers = Registers::load(&writer)?;
    let group = group_state(&writer, &registers)?;
    Ok(Opened { writer, applier, registers, group })
}

/// The registers with the sessions and leases. Every pin has its lease.
pub(crate) fn group_state(
    connection: &Connection,
    registers: &Registers,
) -> Result<GroupState, StateError> {
    let leases = load_leases(connection, registers.lease_grants)?;
    if let Some((pin, lease)) = registers.pins.iter().find(|it| !leases.contains_key(&it.1)) {
        return Err(StateError::Corrupt(format!(
            "revision {pin} is pinned to unknown lease {lease}"
        )));
    }
    Ok(GroupState {
        revision: registers.revision,
        horizon: registers.horizon,
        clock_ms: registers.clock_ms,
        sessions: load_sessions(connection)?.into(),
        leases,
        pins: registers.pins.clone(),
        transactions: TransactionTable::load(
            registers.abort_floor_ms,
            load_transactions(connection)?,
        )
        .with_parts(PartTable::load(registers.parts_floor, load_parts(connection)?)),
    })
}

/// Keeps the installed file as the newest snapshot.
fn keep_file(core: &StateCore, snapshot: &Path, applied: &AppliedState) -> Result<(), StateError> {
    let index = applied.position.as_ref().map_or(0, |at| at.index.get());
    let kept = core.files.snapshot(index);
    if snapshot != kept {
        fs::rename(snapshot, &kept).map_err(|error| from_io(&kept, &error))?;
        sync_parent(&kept)?;
    }
    *core.snapshot.lock() = Some(SnapshotReader::open(&kept)?.to_file());
    core.files.remove_other_snapshots(&kept)
}

/// Writes rows in their order, and refuses those that a valid snapshot cannot hold.
struct Loader<'c> {
    connection: &'c Connection,
    rows: RowWriter<'c>,
    keys: KeyWriter<'c>,
    section: u8,
    last_key: Bytes,
    pins: Vec<(Revision, LeaseId)>,
    registers: Registers,
}

impl<'c> Loader<'c> {
    fn new(connection: &'c Connection, registers: Registers) -> Result<Self, StateError> {
        let (rows, keys) = (RowWriter::new(connection)?, KeyRuns::new().writer(connection, 0)?);
        let (section, last_key, pins) = (0, Bytes::new(), Vec::new());
        Ok(Self { connection, rows, keys, section, last_key, pins, registers })
    }

    /// Loads every row. What belongs to the registers comes back in them.
    fn rows(
        mut self,
        reader: &mut SnapshotReader,
        mut file: GrowingFile<'_>,
    ) -> Result<Registers, StateError> {
        while let Some(row) = reader.next_row()? {
            file.note_written(row.len())?;
            let row = SnapshotRow::decode(row)?;
            if row.section() < self.section {
                return Err(malformed("out of order"));
            }
            self.section = row.section();
            self.row(row)?;
            FaultPoint::InstallRow.reach();
        }
        self.keys.finish()?;
        Ok(Registers { pins: self.pins.into_iter().collect(), ..self.registers })
    }

    fn row(&mut self, row: SnapshotRow) -> Result<(), StateError> {
        match row {
            SnapshotRow::Current { key, state } => {
                if key <= self.last_key {
                    return Err(malformed("keys are out of order"));
                }
                let stored = self.store(&key, state)?;
                self.keys.put(&key, &stored)?;
                self.rows.attach(&key, None, stored.lease)?;
                self.last_key = key;
                Ok(())
            }
            SnapshotRow::Undo { revision, key, deletes, before } => {
                if before.as_ref().is_some_and(|before| before.mod_revision() >= revision) {
                    return Err(malformed("history is out of order"));
                }
                let before = before.map(|before| self.store(&key, before)).transpose()?;
                self.rows.undo(revision, &key, deletes, before.as_ref())
            }
            SnapshotRow::Session { client, session } => self.session(client, &session),
            SnapshotRow::Lease { lease, grant, ttl_ms } => {
                store_lease(self.connection, lease, LeaseTerms { grant, ttl_ms })
            }
            SnapshotRow::Pin { revision, lease } => {
                self.pins.push((revision, lease));
                Ok(())
            }
            SnapshotRow::Pinned { revision, key, state } => {
                if state.mod_revision() >= revision {
                    return Err(malformed("a pinned version is out of order"));
                }
                let stored = self.store(&key, state)?;
                self.rows.pinned(revision, &key, &stored)
            }
            SnapshotRow::Transaction { id, state } => {
                decode_transaction(id, &state)?;
                store_transaction(self.connection, id, &state)
            }
            SnapshotRow::AbortFloor { floor_ms } => {
                self.registers.abort_floor_ms = floor_ms;
                Ok(())
            }
            SnapshotRow::Part(part) => store_part(self.connection, &part),
            SnapshotRow::PartsFloor(revision) => {
                self.registers.parts_floor = revision;
                Ok(())
            }
        }
    }

    fn store(&mut self, key: &Bytes, state: RowState) -> Result<StoredVersion, StateError> {
        Key::new(key.clone()).map_err(|error| malformed(&error.to_string()))?;
        self.rows.store(key, &state.into_version()?)
    }

    fn session(&mut self, client: ClientId, encoded: &[u8]) -> Result<(), StateError> {
        decode_session(client, encoded)?;
        store_session(self.connection, client, encoded)
    }
}
