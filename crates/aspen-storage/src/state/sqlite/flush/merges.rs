//! The flush thread's merges of sorted runs.

use std::sync::Arc;

use aspen_core::Revision;

use super::maintenance::{Maintenance, Traffic};
use super::throttle::Activity;
use super::write::in_transaction;
use super::writeback::LARGE_TRANSACTION_BYTES;
use crate::state::StateError;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::body::sql::from_sql;
use crate::state::sqlite::compaction::history::{compacted_through, unsynced};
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
        let Some(runs) = self.keys.runs() else { return Ok(false) };
        let expired = ExpiredThrough(compacted_through(self.writer, horizon)?.get());
        let has_more = self.in_chunks(owed, || {
            let has_work = Runs::can_release(self.writer, expired).map_err(from_sql)?;
            let release = || Runs::release(self.writer, expired).map_err(from_sql);
            if has_work { unsynced(self.writer, release).map(|()| true) } else { Ok(false) }
        })?;
        match self.merge_all(runs, traffic, expired) {
            // The vacuum and the checkpoint may still make room.
            Err(error @ StateError::DiskFull(_)) => {
                tracing::warn!(%error, group = %self.core.group, "merge failed; will retry");
            }
            result => result?,
        }
        let left = self.reader(runs)?.next_merge(Urgency::Idle, expired, u64::MAX);
        Ok(has_more || left.map_err(from_sql)?.is_some())
    }

    /// Other jobs wait for one merge, so that merges progress under any load, and for overdue ones.
    fn merge_all(
        &self,
        runs: &Arc<Runs>,
        traffic: Traffic,
        expired: ExpiredThrough,
    ) -> Result<(), StateError> {
        let mut bytes = 0;
        while self.has_room()? {
            let is_awaited = || traffic == Traffic::Closing || self.core.has_flush_jobs();
            let urgency = match traffic {
                _ if bytes >= STEP_BYTES || (bytes > 0 && is_awaited()) => Urgency::Overdue,
                Traffic::Quiet => Urgency::Idle,
                Traffic::Busy | Traffic::Closing => Urgency::Due,
            };
            // A merge is written to the write-ahead log, and then to the database.
            let room_bytes = self.core.space.free_bytes() / 2;
            let merge = self.reader(runs)?.next_merge(urgency, expired, room_bytes);
            let Some(merge) = merge.map_err(from_sql)? else { break };
            self.merge(runs, &merge)?;
            bytes += merge.input_bytes();
        }
        Ok(())
    }

    fn merge(&self, runs: &Arc<Runs>, merge: &Merge) -> Result<(), StateError> {
        self.core.throttle.lock().activity = Activity::Compaction;
        let run = || {
            merge.run(&self.reader(runs)?).map_err(from_sql)?;
            FaultPoint::MergeWritten.reach();
            Ok(())
        };
        let bytes = merge.input_bytes() as usize;
        match self.writeback.filter(|_| bytes >= LARGE_TRANSACTION_BYTES) {
            Some(writeback) => {
                writeback.commit(self.writer, bytes, || in_transaction(self.writer, run))?
            }
            None => unsynced(self.writer, run)?,
        }
        FaultPoint::MergeCommitted.reach();
        Ok(())
    }

    /// No other connection writes, so this one needs no transaction to see a fixed state.
    fn reader(&self, runs: &Arc<Runs>) -> Result<RunReader<'_>, StateError> {
        Ok(runs.snapshot(self.writer).map_err(from_sql)?.reader(self.writer))
    }
}
