//! The flush thread: the only writer of the on-disk state.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use aspen_core::{Key, Revision, runtime};
use parking_lot::RwLockWriteGuard;
use rusqlite::Connection;
use tokio::sync::oneshot;

use super::checkpoint::{QUIET_FLUSH_PAGES, checkpoint, wal_pages};
use super::maintenance::{Maintenance, Traffic, chunks_owed};
use super::space::{COPY_BYTES, STEP_BYTES_MIN};
use super::throttle::Activity;
use super::write::{OldValues, write_frozen};
use super::writeback::Writeback;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::account::Purpose;
use crate::state::sqlite::compaction::ended_pins::PinCleanup;
use crate::state::sqlite::compaction::vacuum::size_on_disk;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::schema::keep_log_on_close;
use crate::state::sqlite::memtable::layers::FrozenLayer;
use crate::state::sqlite::snapshot::install;
use crate::state::{AppliedState, StateError};

/// A request to the flush thread.
pub(crate) enum FlushJob {
    /// The memtable was frozen because it is full.
    Frozen,
    /// Changes have waited long enough.
    Due,
    /// Make everything applied so far durable.
    Barrier(oneshot::Sender<Result<AppliedState, StateError>>),
    /// Run a checkpoint if one is due.
    Checkpoint(oneshot::Sender<Result<(), StateError>>),
    /// Flush, and give the write-ahead log's space back.
    Settle(oneshot::Sender<Result<(), StateError>>),
    /// Replace the state by a snapshot.
    Install(PathBuf, oneshot::Sender<Result<AppliedState, StateError>>),
    /// Store the upkeep record.
    SaveUpkeep,
    /// Start the pending digest, unless a flush has already done so.
    Digest,
    /// Flush and stop.
    Close(oneshot::Sender<Result<(), StateError>>),
}

/// Keys that are cached under one acquisition of the lock: few, because others wait for it.
const WARM_BATCH_KEYS: usize = 64;

/// The flush thread's own state.
pub(crate) struct Flusher {
    core: Weak<StateCore>,
    /// `None` once nothing is flushed any more.
    writer: Option<Connection>,
    /// `None` with it, or when the files cannot be opened twice: then other syncs wait longer.
    writeback: Option<Writeback>,
    /// Chunks of maintenance that must precede the next job.
    chunks_owed: usize,
    /// Pages that flushes have written since the timer last asked for one.
    recent_pages: usize,
    /// The state's revision when maintenance last began.
    maintained_at: Revision,
    /// Removes what was kept for pins that have ended.
    pin_cleanup: PinCleanup,
}

impl Flusher {
    pub(crate) fn new(core: &Arc<StateCore>, writer: Connection) -> Self {
        let (writer, writeback) = (Some(writer), Writeback::open(core).ok());
        Self {
            core: Arc::downgrade(core),
            writer,
            writeback,
            chunks_owed: 0,
            recent_pages: 0,
            maintained_at: Revision::ZERO,
            pin_cleanup: PinCleanup::new(),
        }
    }

    /// One step of the flush thread.
    pub(crate) fn step(&mut self, jobs: &mut Vec<FlushJob>) {
        // The state machine is gone; the log holds what the on-disk state does not.
        let Some(core) = self.core.upgrade() else { return };
        let is_urgent = core.is_large() || core.throttle.lock().is_urgent();
        let is_due = jobs.iter().any(|job| matches!(job, FlushJob::Due));
        run_at_priority(is_urgent, || jobs.drain(..).for_each(|job| self.run(&core, job)));
        let is_quiet = is_due && std::mem::take(&mut self.recent_pages) < QUIET_FLUSH_PAGES;
        let traffic = if is_quiet { Traffic::Quiet } else { Traffic::Busy };
        let revision = *core.revisions.borrow();
        let is_written = std::mem::replace(&mut self.maintained_at, revision) != revision;
        // Reads come before the maintenance that no write needs.
        let is_needed = !is_quiet && (is_written || self.chunks_owed > 0);
        run_at_priority(is_urgent && is_needed, || self.maintain_and_report(&core, traffic));
    }

    fn maintain_and_report(&mut self, core: &StateCore, traffic: Traffic) {
        let has_more = self.maintain(core, traffic).unwrap_or_else(|error| {
            self.failed(core, "state maintenance failed", &error);
            true
        });
        if has_more || core.failures.lock().any().is_some() {
            // A group without writes has no further flush after which maintenance would continue.
            core.progress.send_modify(|progress| progress.dirty = true);
        }
    }

    fn run(&mut self, core: &StateCore, job: FlushJob) {
        // The caller may have gone, so results of sending do not matter.
        match job {
            FlushJob::Frozen => self.report(core, |it| it.flush_frozen(core)),
            FlushJob::Due if core.is_filling() => {
                // The group is busy, although nothing was flushed.
                self.recent_pages += QUIET_FLUSH_PAGES;
                core.announce(false);
            }
            FlushJob::Due => self.report(core, |it| it.flush_all(core)),
            FlushJob::Barrier(reply) => {
                let mut result = Ok(AppliedState::default());
                self.report(core, |it| {
                    result = it.flush_all(core).map(|()| core.memtable.read().flushed.clone());
                    result.clone().map(|_| ())
                });
                let _ = reply.send(result);
            }
            FlushJob::Checkpoint(reply) => {
                let result = self.maintenance(core).and_then(|work| work.keep_wal_short());
                if let Err(error) = &result {
                    self.failed(core, "checkpoint failed", error);
                }
                let _ = reply.send(result);
            }
            FlushJob::Settle(reply) => {
                let settle = |it: &mut Self| it.maintenance(core)?.restart_wal(true);
                self.report(core, |it| it.flush_all(core).and_then(|()| settle(it)));
                let _ = reply.send(Ok(()));
            }
            FlushJob::Install(path, reply) => {
                let result = install::install(core, &mut self.writer, &path);
                self.pin_cleanup = PinCleanup::new();
                if result.is_ok() {
                    self.writeback = Writeback::open(core).ok();
                }
                self.report(core, |_| Ok(()));
                let _ = reply.send(result);
            }
            FlushJob::SaveUpkeep if self.writer.is_some() => core.files.write_upkeep(&core.upkeep),
            FlushJob::SaveUpkeep => {}
            FlushJob::Digest => self.start_digest(core),
            FlushJob::Close(reply) => {
                let _ = reply.send(self.close(core));
            }
        }
    }

    /// Runs a flush and tells all waiters its outcome.
    fn report(
        &mut self,
        core: &StateCore,
        flush: impl FnOnce(&mut Self) -> Result<(), StateError>,
    ) {
        let result = flush(self);
        if let Err(error) = &result {
            self.failed(core, "flush failed", error);
        }
        core.failures.lock().flush = result.as_ref().err().cloned();
        core.announce(result.is_err());
    }

    /// Flushes the frozen layer and no further one: a memtable that fills faster than it is flushed
    /// would keep barriers and checkpoints waiting for ever.
    fn flush_frozen(&mut self, core: &StateCore) -> Result<(), StateError> {
        core.frozen().map_or(Ok(()), |frozen| self.flush(core, frozen))
    }

    /// Flushes the layers that are frozen now, but stops once the on-disk state is at `last`.
    fn flush_layers(
        &mut self,
        core: &StateCore,
        last: Option<&AppliedState>,
    ) -> Result<(), StateError> {
        core.check_sound()?;
        let layers = core.memtable.read().frozen_layers().count();
        (0..layers)
            .take_while(|_| last != Some(&core.memtable.read().flushed))
            .try_for_each(|_| self.flush_frozen(core))
    }

    /// Flushes everything applied so far.
    fn flush_all(&mut self, core: &StateCore) -> Result<(), StateError> {
        self.flush_layers(core, None)?;
        let mut applier = core.applier.lock();
        applier.check_running()?;
        // Does nothing if the apply thread has frozen the rest meanwhile.
        applier.freeze(core, &mut core.memtable.write());
        drop(applier);
        self.flush_frozen(core)
    }

    fn start_digest(&mut self, core: &StateCore) {
        let Some(digest) = core.pending_digest.lock().take() else { return };
        let flushed = self.flush_layers(core, Some(&digest.applied));
        self.report(core, |_| flushed.clone());
        digest.start(core, flushed);
    }

    /// Writes one frozen layer and releases it. After a failure it is kept for the next try.
    fn flush(&mut self, core: &StateCore, frozen: Arc<FrozenLayer>) -> Result<(), StateError> {
        // An earlier job must not carry the on-disk state past the state of a digest.
        let flushed = core.memtable.read().flushed.clone();
        let digest = core.pending_digest.lock().take_if(|digest| digest.applied == flushed);
        if let Some(digest) = digest {
            digest.start(core, Ok(()));
        }
        self.recent_pages += self.write(core, &frozen)?;
        self.chunks_owed += chunks_owed(&frozen.layer);
        keep_warm(core, &frozen);
        let layer = {
            let mut memtable = core.memtable.write();
            debug_assert!(memtable.frozen.as_ref().is_some_and(|it| Arc::ptr_eq(it, &frozen)));
            debug_assert!(memtable.disk_revision <= frozen.registers.revision);
            // The on-disk state first, the memtable second: a reader finds every change in one of
            // them.
            memtable.flushed = frozen.registers.applied.clone();
            memtable.disk_revision = frozen.registers.revision;
            core.throttle.lock().note_flushed(runtime::now());
            let next = memtable.queued.take();
            if let Some(next) = &next {
                let (fill, active_fill) = (core.fill(&next.layer), core.fill(&memtable.active));
                core.throttle.lock().note_dequeued(fill, active_fill, runtime::now());
            }
            std::mem::replace(&mut memtable.frozen, next)
        };
        core.announce(false);
        FaultPoint::FlushShown.reach();
        // Freeing a large layer takes a while, so it happens outside the lock.
        drop((layer, frozen));
        Ok(())
    }

    /// Makes a layer durable, and returns the number of pages that this wrote.
    fn write(&self, core: &StateCore, frozen: &FrozenLayer) -> Result<usize, StateError> {
        let maintenance = self.maintenance(core)?;
        maintenance.keep_wal_short()?;
        core.throttle.lock().activity = Activity::Flush;
        let (writer, before) = (maintenance.writer, wal_pages(maintenance.writer)?);
        // Warm versions are those of the on-disk state until the layer has reached it.
        let known = |key: &Key| core.memtable.read().warm.get(key).cloned();
        let copies = frozen.layer.keys.len() as u64 * COPY_BYTES;
        let is_few = copies <= 2 * STEP_BYTES_MIN;
        let charge = if is_few { None } else { core.claim(Purpose::History, copies..=copies) };
        let may_copy = is_few || charge.is_some();
        let old = if may_copy { OldValues::Copy(&known) } else { OldValues::LeaveInPlace };
        let undo_bytes_max = core.limits.lock().undo_bytes();
        let write = || write_frozen(writer, &maintenance.keys, frozen, old, undo_bytes_max);
        match &self.writeback {
            Some(writeback) => writeback.commit(writer, frozen.layer.bytes(), write)?,
            None => write()?,
        }
        FaultPoint::FlushCommitted.reach();
        let (pages, size) = (wal_pages(writer)?.saturating_sub(before), size_on_disk(writer)?);
        *core.size.lock() = size;
        core.sample_space();
        Ok(pages)
    }

    fn maintenance<'a>(&'a self, core: &'a StateCore) -> Result<Maintenance<'a>, StateError> {
        core.check_sound()?;
        let writer = self.writer.as_ref().ok_or_else(|| core.why_stopped())?;
        Ok(Maintenance::new(core, writer, self.writeback.as_ref()))
    }

    /// Returns whether there may be more to do.
    fn maintain(&mut self, core: &StateCore, traffic: Traffic) -> Result<bool, StateError> {
        let (Some(writer), None) = (&self.writer, core.damage.get()) else { return Ok(false) };
        let maintenance = Maintenance::new(core, writer, self.writeback.as_ref());
        maintenance.run(&mut self.pin_cleanup, std::mem::take(&mut self.chunks_owed), traffic)
    }

    /// Flushes and stops. A damaged state is marked instead, and its files stay as they are.
    fn close(&mut self, core: &StateCore) -> Result<(), StateError> {
        // The last connection to close may be the host's, whose checkpoint writes no checksums.
        let copy_wal = |writer| match checkpoint(writer, false) {
            Ok(_) | Err(StateError::DiskFull(_)) => Ok(()),
            Err(error) => Err(error),
        };
        let flushed = self.flush_all(core).and_then(|()| {
            core.files.write_upkeep(&core.upkeep);
            match self.maintain(core, Traffic::Closing) {
                Ok(_) | Err(StateError::DiskFull(_)) => self.writer.iter().try_for_each(copy_wal),
                Err(error) => Err(error),
            }
        });
        if let Err(error) = &flushed {
            self.failed(core, "the last flush failed", error);
        }
        let result = match core.damage.get() {
            Some(reason) => {
                self.writer.iter().for_each(keep_log_on_close);
                core.applier.lock().keep_log_on_close();
                core.files.mark_damage(reason)
            }
            None => flushed,
        };
        self.end(core, "closed");
        result
    }

    /// Flushes nothing any more.
    fn end(&mut self, core: &StateCore, why: &str) {
        core.applier.lock().stop(why);
        (self.writer, self.writeback) = (None, None);
        core.progress.send_modify(|progress| {
            progress.closed = true;
            progress.flushes += 1;
        });
    }

    /// Failures are retried, except damage and a failed sync. After a failed sync the state stops,
    /// its replica with it, and the next start writes the files again. Until then only the
    /// write-ahead log may hold some pages of the database, so nothing may overwrite or remove it.
    fn failed(&mut self, core: &StateCore, what: &str, error: &StateError) {
        let why = match error {
            StateError::Stopped(why) => why,
            StateError::Corrupt(reason) => return core.note_damage(reason),
            _ => return tracing::warn!(%error, group = %core.group, "{what}; will retry"),
        };
        let Some(writer) = &self.writer else { return };
        let applier = core.applier.lock();
        if applier.is_stopped_by(why) {
            return;
        }
        core.files.sync_mark().set_bad();
        keep_log_on_close(writer);
        applier.keep_log_on_close();
        drop(applier);
        self.end(core, why);
    }
}

/// A thread cannot get its priority back, so work that is not urgent runs on another.
fn run_at_priority(is_urgent: bool, mut work: impl FnMut() + Send) {
    if is_urgent || runtime::in_background(&mut work).is_err() {
        work();
    }
}

/// Caches the layer's newest versions. They are shadowed by the layer until it is released. The
/// lock is held for one batch at a time and then handed to a waiter: a lock that is merely released
/// is taken again before the waiters are awake, and they would wait for the whole layer.
fn keep_warm(core: &StateCore, frozen: &FrozenLayer) {
    let keys: Vec<_> = frozen.layer.keys.iter().collect();
    // Keys that a restore or a resize has loaded are no likelier to be read than others.
    let is_load = frozen.layer.changes() == 0;
    // Large runs cache their keys themselves, and a key that was written once is rarely hot.
    let only_hot = core.is_large();
    for batch in keys.chunks(WARM_BATCH_KEYS) {
        let mut memtable = core.memtable.write();
        for (key, chain) in batch {
            let is_cold = only_hot && chain.older.is_empty() && !memtable.warm.contains_key(*key);
            memtable.absorb(key, &chain.newest, !is_load && !is_cold);
        }
        RwLockWriteGuard::unlock_fair(memtable);
    }
}
