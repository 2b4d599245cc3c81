//! The construction of a snapshot from the on-disk state, which does not block writers.

use aspen_core::{KeyRange, ScanOrder};
use bytes::Bytes;
use rusqlite::{Connection, Row, params};

use super::row::{RowState, SnapshotRow};
use crate::state::fault_point::FaultPoint;
use crate::state::snapshot::LostKey;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::key_state::{COLUMNS, StoredVersion};
use crate::state::sqlite::disk::lease_rows::each_lease;
use crate::state::sqlite::disk::part_rows::load_parts;
use crate::state::sqlite::disk::registers::{Registers, each_session};
use crate::state::sqlite::disk::sql::{blob_of, from_sql, revision_in, revision_out};
use crate::state::sqlite::disk::transaction_rows::each_transaction;
use crate::state::sqlite::read::view::DiskView;
use crate::state::{
    LeaseTerms, PinTable, SnapshotFile, SnapshotHeader, SnapshotWriter, StateError,
};

/// Streams one read transaction of the on-disk state into a snapshot file, and removes older ones.
/// While it runs, the write-ahead log cannot be checkpointed past the transaction and grows with
/// every flush.
pub(crate) fn build(core: &StateCore) -> Result<SnapshotFile, StateError> {
    let _permit = core.connections.permit()?;
    let disk = core.disk();
    let connection = core.open_reader(&disk.path)?;
    let view = DiskView::begin(&connection, &disk.keys)?;
    let registers = Registers::load(&connection)?;
    let index = registers.applied.position.as_ref().map_or(0, |at| at.index.get());
    let header = SnapshotHeader {
        group: core.group,
        applied: registers.applied.clone(),
        revision: registers.revision,
        horizon: registers.horizon,
        clock_ms: registers.clock_ms,
        lease_grants: registers.lease_grants,
    };
    let path = core.files.snapshot(index);
    let mut writer = SnapshotWriter::create(&path, &header)?;
    current_rows(&view, &mut writer)?;
    undo_rows(&connection, &view, &mut writer)?;
    each_session(&connection, |client, session| {
        let session = Bytes::copy_from_slice(session);
        writer.row(&SnapshotRow::Session { client, session }.encode()?)
    })?;
    each_lease(&connection, |lease, LeaseTerms { grant, ttl_ms }| {
        writer.row(&SnapshotRow::Lease { lease, grant, ttl_ms }.encode()?)
    })?;
    pin_rows(&connection, &view, &registers.pins, &mut writer)?;
    each_transaction(&connection, |id, state| {
        let state = Bytes::copy_from_slice(state);
        writer.row(&SnapshotRow::Transaction { id, state }.encode()?)
    })?;
    let floor_ms = registers.abort_floor_ms;
    writer.row(&SnapshotRow::AbortFloor { floor_ms }.encode()?)?;
    for part in load_parts(&connection)? {
        writer.row(&SnapshotRow::Part(part).encode()?)?;
    }
    writer.row(&SnapshotRow::PartsFloor(registers.parts_floor).encode()?)?;
    let file = writer.finish()?;
    *core.snapshot.lock() = Some(file.clone());
    FaultPoint::SnapshotShown.reach();
    core.files.remove_other_snapshots(&file.path)?;
    Ok(file)
}

fn current_rows(view: &DiskView<'_>, writer: &mut SnapshotWriter) -> Result<(), StateError> {
    let mut lost = LostKey::planted();
    view.keys.scan(&KeyRange::all(), ScanOrder::Forward, true, &mut |key, state| {
        let is_expired = state.is_deletion() && state.mod_revision <= view.horizon;
        if !is_expired && !lost.is_next() {
            let (key, state) = (Bytes::copy_from_slice(key), with_value(view, state)?);
            writer.row(&SnapshotRow::Current { key, state }.encode()?)?;
        }
        Ok(true)
    })
}

fn undo_rows(
    connection: &Connection,
    view: &DiskView<'_>,
    writer: &mut SnapshotWriter,
) -> Result<(), StateError> {
    let sql = format!(
        "SELECT revision, key, deletes, {COLUMNS} FROM undo WHERE revision > ? \
         ORDER BY revision, key"
    );
    let mut select = connection.prepare_cached(&sql).map_err(from_sql)?;
    let mut rows = select.query(params![revision_in(view.horizon)]).map_err(from_sql)?;
    while let Some(row) = rows.next().map_err(from_sql)? {
        let state = StoredVersion::from_row(row, 3).map_err(from_sql)?;
        let before = match state.mod_revision.get() {
            0 => None,
            _ => Some(with_value(view, state)?),
        };
        let row = SnapshotRow::Undo {
            revision: revision_out(row.get(0).map_err(from_sql)?),
            key: key(row, 1)?,
            deletes: row.get(2).map_err(from_sql)?,
            before,
        };
        writer.row(&row.encode()?)?;
    }
    Ok(())
}

/// Pins and the versions that they need: those kept for them already, and those that compaction has
/// yet to keep.
fn pin_rows(
    connection: &Connection,
    view: &DiskView<'_>,
    pins: &PinTable,
    writer: &mut SnapshotWriter,
) -> Result<(), StateError> {
    for (revision, lease) in pins.iter() {
        writer.row(&SnapshotRow::Pin { revision, lease }.encode()?)?;
    }
    if pins.is_empty() {
        return Ok(());
    }
    for table in ["pinned", "undo"] {
        let sql = format!(
            "SELECT revision, key, {COLUMNS} FROM {table} WHERE revision <= ? AND version > 0"
        );
        let mut select = connection.prepare_cached(&sql).map_err(from_sql)?;
        let mut rows = select.query(params![revision_in(view.horizon)]).map_err(from_sql)?;
        while let Some(row) = rows.next().map_err(from_sql)? {
            let revision = revision_out(row.get(0).map_err(from_sql)?);
            let state = StoredVersion::from_row(row, 2).map_err(from_sql)?;
            if pins.any_in(state.mod_revision, revision) {
                let (key, state) = (key(row, 1)?, with_value(view, state)?);
                writer.row(&SnapshotRow::Pinned { revision, key, state }.encode()?)?;
            }
        }
    }
    Ok(())
}

fn with_value(view: &DiskView<'_>, state: StoredVersion) -> Result<RowState, StateError> {
    Ok(RowState::new(&state, view.value(state.content.clone())?))
}

fn key(row: &Row<'_>, column: usize) -> Result<Bytes, StateError> {
    let key = blob_of(row, column)?;
    Ok(Bytes::copy_from_slice(key))
}
