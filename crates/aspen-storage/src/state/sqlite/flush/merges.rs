//! The flush thread's merges of sorted runs.

use std::sync::atomic::Ordering::Relaxed;

use aspen_core::Revision;

use super::maintenance::{Maintenance, Traffic};
use super::space::STEP_BYTES_MIN;
use super::throttle::Activity;
use super::write::in_transaction;
use super::writeback::LARGE_TRANSACTION_BYTES;
use crate::state::StateError;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::account::Purpose;
use crate::state::sqlite::compaction::history::{compacted_through, unsynced};
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::runs::{ExpiredThrough, Merge, RunReader, Runs, Urgency};

/// How much one step of the flush thread merges before that is overdue. A state that is dropped
/// keeps its lock for so long.
const STEP_BYTES: u64 = 512 * 1024 * 1024;

impl Maintenance<'_> {
    /// Deletes the runs that only removed history needed, and merges others. Returns whether there
    /// may be more to do.
    pub(super) fn maintain_runs(
        &self,
        horizon: Revision,
        owed: usize,
        traffic: Traffic,
    ) -> Result<bool, StateError> {
        let expired = ExpiredThrough(compacted_through(self.writer, horizon)?.get());
        let has_more = self.in_chunks(owed, || {
            let has_work = Runs::can_release(self.writer, expired).map_err(from_sql)?;
            let release = || Runs::release(self.writer, expired).map_err(from_sql);
            if has_work { unsynced(self.writer, release).map(|()| true) } else { Ok(false) }
        })?;
        match self.merge_all(traffic, expired) {
            // The failed merge has left its pages in the write-ahead log.
            Err(error @ StateError::DiskFull(_)) => {
                tracing::warn!(%error, group = %self.core.group, "merge failed; will retry");
                self.restart_wal(true)?;
            }
            result => result?,
        }
        let backlog = Merge::total_bytes(&self.due_merges(Urgency::Due, expired)?);
        self.core.throttle.lock().delays.merge_backlog_bytes = backlog;
        Ok(has_more || !self.due_merges(Urgency::Idle, expired)?.is_empty())
    }

    /// Other jobs wait for one merge, so that merges progress under any load, and for overdue ones.
    /// When writes to a large state end, the rest is left to a step at low priority.
    fn merge_all(&self, traffic: Traffic, expired: ExpiredThrough) -> Result<(), StateError> {
        let (mut bytes, mut seen) = (0, Revision::ZERO);
        while self.has_room()? {
            let is_awaited = || traffic == Traffic::Closing || self.core.has_flush_jobs();
            let revision = *self.core.revisions.borrow();
            let has_paused = std::mem::replace(&mut seen, revision) == revision && bytes > 0;
            let urgency = match traffic {
                _ if bytes >= STEP_BYTES || (bytes > 0 && is_awaited()) => Urgency::Overdue,
                Traffic::Busy if has_paused && self.core.is_large() => Urgency::Overdue,
                Traffic::Quiet => Urgency::Idle,
                Traffic::Busy | Traffic::Closing => Urgency::Due,
            };
            let due = self.due_merges(urgency, expired)?;
            let Some(merged) = self.merge_first(&due)? else { break };
            bytes += merged.input_bytes();
        }
        Ok(())
    }

    fn due_merges(
        &self,
        urgency: Urgency,
        expired: ExpiredThrough,
    ) -> Result<Vec<Merge>, StateError> {
        self.reader()?.due_merges(urgency, expired).map_err(from_sql)
    }

    /// Runs the first merge that the disk has room for, at least in part, and returns it.
    fn merge_first<'m>(&self, due: &'m [Merge]) -> Result<Option<&'m Merge>, StateError> {
        let bytes_max = &self.core.space.merge_bytes_max;
        for merge in due {
            // The output is written to the write-ahead log, and then to the database. Deleting the
            // input changes the pages that point to it.
            let overhead = merge.input_bytes() / 64 + STEP_BYTES_MIN;
            let on_disk = |output| overhead + 2 * output;
            let [least, most] = merge.room_bytes().map(on_disk);
            let freeing = Purpose::Freeing { needed_bytes: on_disk(2 * merge.cut_bytes()) };
            let purpose = if merge.is_kept { Purpose::KeptMerge } else { freeing };
            let wanted = least..=most.min(bytes_max.load(Relaxed)).max(least);
            let Some(charge) = self.core.claim(purpose, wanted) else { continue };
            let merged = self.merge(merge, (charge.bytes() - overhead) / 2);
            self.core.sample_space();
            match merged {
                Err(StateError::DiskFull(_)) => bytes_max.store(charge.bytes() / 2, Relaxed),
                _ => bytes_max.store(bytes_max.load(Relaxed).saturating_mul(5) / 4, Relaxed),
            }
            if merged? {
                return Ok(Some(merge));
            }
        }
        Ok(None)
    }

    /// Returns `false`, and changes nothing, if no part of the output fits into `room_bytes`.
    fn merge(&self, merge: &Merge, room_bytes: u64) -> Result<bool, StateError> {
        self.core.throttle.lock().activity = Activity::Compaction;
        let mut fits = true;
        let run = || {
            fits = merge.run(&self.reader()?, room_bytes).map_err(from_sql)?;
            FaultPoint::MergeWritten.reach();
            fits.then_some(())
                .ok_or_else(|| StateError::DiskFull("a merge is too large".to_owned()))
        };
        let bytes = merge.input_bytes() as usize;
        let committed = match self.writeback.filter(|_| bytes >= LARGE_TRANSACTION_BYTES) {
            Some(writeback) => {
                writeback.commit(self.writer, bytes, || in_transaction(self.writer, run))
            }
            None => unsynced(self.writer, run),
        };
        if fits {
            committed?;
            FaultPoint::MergeCommitted.reach();
        }
        Ok(fits)
    }

    /// No other connection writes, so this one needs no transaction to see a fixed state.
    fn reader(&self) -> Result<RunReader<'_>, StateError> {
        self.keys.run_reader(self.writer)
    }
}
