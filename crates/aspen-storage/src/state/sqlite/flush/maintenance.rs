//! The flush thread's work between flushes: compaction, merges, the vacuum and checkpoints.

use aspen_core::Revision;
use rusqlite::Connection;

use super::checkpoint::{
    HELD_WAL_BYTES_MIN, checkpoint, is_checkpoint_due, is_wal_long, restart_wal, trim_wal,
    wal_pages,
};
use super::space::COPY_BYTES;
use super::throttle::Activity;
use super::writeback::Writeback;
use crate::state::sqlite::account::{DiskCharge, Purpose};
use crate::state::sqlite::checksums::wal::FRAME_BYTES;
use crate::state::sqlite::compaction::ended_pins::PinCleanup;
use crate::state::sqlite::compaction::history::{CHUNK_BYTES, CHUNK_ROWS, compact_chunk};
use crate::state::sqlite::compaction::vacuum::{
    VACUUM_CHUNK_BYTES, is_vacuum_due, size_on_disk, vacuum_chunk,
};
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::ended_leases;
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::memtable::layers::Layer;
use crate::state::{PinTable, StateError};

/// How many more chunks of each kind follow a flush while no other flush waits.
const SPARE_CHUNKS_MAX: usize = 64;

/// Returns how many chunks must follow a layer's flush even if writers wait. They remove more than
/// the layer has added, so a backlog shrinks under any load.
pub(super) fn chunks_owed(layer: &Layer) -> usize {
    2 * layer.changes() / CHUNK_ROWS as usize + 2 * layer.bytes() / CHUNK_BYTES + 1
}

/// What else the flush thread has to do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    Busy,
    Quiet,
    /// A process that lives for seconds has no other time for maintenance.
    Closing,
}

pub(super) struct Maintenance<'a> {
    pub(super) core: &'a StateCore,
    pub(super) writer: &'a Connection,
    pub(super) writeback: Option<&'a Writeback>,
    pub(super) keys: KeyRuns,
}

impl<'a> Maintenance<'a> {
    pub(super) fn new(
        core: &'a StateCore,
        writer: &'a Connection,
        writeback: Option<&'a Writeback>,
    ) -> Self {
        Self { core, writer, writeback, keys: core.memtable.read().keys.clone() }
    }

    /// Removes what the horizon has passed and frees its space. Returns whether there may be more
    /// to do.
    pub(super) fn run(
        &self,
        pin_cleanup: &mut PinCleanup,
        owed: usize,
        traffic: Traffic,
    ) -> Result<bool, StateError> {
        let Self { core, writer, .. } = *self;
        if !self.has_room()? {
            return Ok(true);
        }
        let Registers { horizon, pins, .. } = Registers::load(writer)?;
        let has_more = self.in_chunks(owed, || self.compact(horizon, &pins))?
            | self.in_chunks(owed, || ended_leases::compact_chunk(writer, horizon, &pins))?
            | self.in_chunks(owed, || pin_cleanup.chunk(writer, &pins))?
            | self.maintain_runs(horizon, owed, traffic)?
            | self.in_chunks(0, || self.vacuum())?;
        let size = size_on_disk(writer)?;
        *core.size.lock() = size;
        let database = core.disk().path;
        // The file keeps its length until a checkpoint.
        let is_oversized = database.metadata().is_ok_and(|file| file.len() > size.total_bytes);
        let is_long = is_wal_long(&database);
        let shrinks = traffic == Traffic::Quiet && is_long && !has_more;
        if shrinks || is_oversized {
            self.restart_wal(shrinks)?;
        }
        Ok(has_more || is_long || is_oversized)
    }

    fn compact(&self, horizon: Revision, pins: &PinTable) -> Result<bool, StateError> {
        let mut charge = None;
        let has_more = compact_chunk(self.writer, horizon, pins, |copies| {
            charge = self.core.claim(Purpose::History, 0..=copies as u64 * COPY_BYTES);
            charge.as_ref().map_or(0, |charge| charge.bytes() / COPY_BYTES) as usize
        })?;
        charge.inspect(|_| self.core.sample_space());
        Ok(has_more)
    }

    fn vacuum(&self) -> Result<bool, StateError> {
        if !is_vacuum_due(self.writer, self.core.space.unused_bytes_max())? {
            return Ok(false);
        }
        let charge = self.core.claim(Purpose::Freeing { needed_bytes: 0 }, 0..=VACUUM_CHUNK_BYTES);
        let freed = vacuum_chunk(self.writer, charge.as_ref().map_or(0, DiskCharge::bytes))?;
        self.core.sample_space();
        Ok(freed > 0)
    }

    /// The second half of a log that a reader holds is left to writers. So is a disk with little
    /// room, because maintenance frees nothing until the next checkpoint.
    pub(super) fn has_room(&self) -> Result<bool, StateError> {
        self.keep_wal_short()?;
        let fills_disk = self.core.has_long_reader() && self.core.space.is_wal_too_long();
        Ok(!fills_disk && self.core.throttle.lock().held_wal < 0.5)
    }

    /// Runs a checkpoint if one is due.
    pub(super) fn keep_wal_short(&self) -> Result<(), StateError> {
        self.core.sample_space();
        if self.core.space.is_wal_too_long() || self.core.failures.lock().checkpoint.is_some() {
            return self.restart_wal(true);
        }
        let pages = wal_pages(self.writer)?;
        let memtables = self.core.throttle.lock().flushed_memtables;
        if is_checkpoint_due(pages, memtables) {
            return self.restart_wal(false);
        }
        self.note_wal(pages, false);
        Ok(())
    }

    pub(super) fn restart_wal(&self, shrinks: bool) -> Result<(), StateError> {
        self.core.throttle.lock().note_checkpoint();
        let copy = || checkpoint(self.writer, !self.core.has_long_reader());
        let copied = self.writeback.map_or_else(copy, |writeback| writeback.spread(copy));
        self.core.failures.lock().checkpoint = copied.as_ref().err().cloned();
        let is_copied = match copied {
            // Flushes and compaction may still fit, and make room.
            Err(error @ StateError::DiskFull(_)) => {
                tracing::warn!(%error, group = %self.core.group, "checkpoint failed; will retry");
                trim_wal(self.writer, &self.core.disk().path)?;
                false
            }
            result => result?,
        };
        if is_copied {
            restart_wal(self.writer, shrinks)?;
        }
        self.core.sample_space();
        self.note_wal(wal_pages(self.writer)?, !is_copied);
        Ok(())
    }

    fn note_wal(&self, pages: usize, is_held: bool) {
        let bytes = pages as u64 * FRAME_BYTES as u64;
        // Unlike the state's size, the file does not grow while the log is held.
        let file = is_held.then(|| self.core.disk().path.metadata().map_or(0, |file| file.len()));
        let mut throttle = self.core.throttle.lock();
        throttle.delays.wal_bytes = bytes;
        throttle.held_wal =
            file.map_or(0.0, |file| bytes as f64 / file.max(HELD_WAL_BYTES_MIN) as f64);
    }

    /// Does `owed` chunks of work, and more while no flush waits. Returns whether any may be left.
    pub(super) fn in_chunks(
        &self,
        owed: usize,
        mut chunk: impl FnMut() -> Result<bool, StateError>,
    ) -> Result<bool, StateError> {
        for done in 0..owed + SPARE_CHUNKS_MAX {
            if done >= owed && self.core.frozen().is_some() {
                break;
            }
            self.core.throttle.lock().activity = Activity::Compaction;
            if !chunk()? {
                return Ok(false);
            }
            if !self.has_room()? {
                break;
            }
        }
        Ok(true)
    }
}
