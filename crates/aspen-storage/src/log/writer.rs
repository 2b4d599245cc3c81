//! The only writer of a log file, which merges the requests of all groups into durable commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_core::runtime;

use super::LogError;
use super::core::{LogCore, closed};
use super::error::guarded;
use super::header::FileOwner;
use super::journal::{self, Journal};
use super::pending::{self, Pending};
use super::plan::Plan;
use super::request::{Group, Request, Responder, Write};

/// Appends up to this size, such as the first entry of a term, may use the disk's reserve.
const HOUSEKEEPING_BYTES: u64 = 4 * 1024;

/// What those appends leave of the reserve, beyond the checkpoint of the journal.
const RESERVE_BYTES_MIN: u64 = 256 * 1024;

/// The file is not compacted with more entries than this, because writes wait meanwhile.
const COMPACTED_BYTES_MAX: u64 = 32 << 20;

/// The writer's own state; it runs on a worker of its own.
pub(super) struct Writer {
    core: Arc<LogCore>,
    journal: Journal,
    next_sequence: u64,
    /// The length of the file after it was last compacted.
    compacted_bytes: u64,
}

impl Writer {
    pub(super) fn new(core: Arc<LogCore>, journal: Journal, next_sequence: u64) -> Self {
        Self { core, journal, next_sequence, compacted_bytes: 0 }
    }

    /// Handles all waiting requests. They share one commit unless they hold too many bytes.
    pub(super) fn step(&mut self, requests: &mut Vec<Request>) {
        let idle = requests.iter().all(|request| matches!(request, Request::Wake));
        let free_bytes = self.journal.disk().free_bytes();
        let mut plan = Plan::default();
        for request in requests.drain(..) {
            match request {
                Request::Write { group, write, responder } => {
                    let planned = self.plan_write(&mut plan, &group, write, free_bytes);
                    admit(&mut plan, responder, planned);
                }
                Request::SetOwner { owner, replaces, responder } => {
                    let planned = self.plan_owner(&mut plan, owner, replaces);
                    admit(&mut plan, responder, planned);
                }
                Request::Flush { responder } => {
                    plan.flush = true;
                    plan.waiters.push(responder);
                }
                Request::Wake => self.core.woken(),
                Request::Close { responder } => {
                    self.commit(std::mem::take(&mut plan), false);
                    self.close(responder);
                }
            }
            let full = plan.bytes >= self.core.options.batch_bytes_max as u64;
            if full || runtime::buggify("log-commit-alone") {
                self.commit(std::mem::take(&mut plan), false);
            }
        }
        self.commit(plan, idle);
        if self.core.stopped().is_ok() && self.core.purged_rows.lock().len() > 0 {
            self.core.wake();
        }
    }

    fn plan_write(
        &mut self,
        plan: &mut Plan,
        group: &Arc<Group>,
        write: Write,
        free_bytes: Option<u64>,
    ) -> Result<(), LogError> {
        self.core.stopped()?;
        if let (Write::Append(records), Some(free)) = (&write, free_bytes) {
            let bytes: u64 = records.iter().map(|record| record.payload.len() as u64).sum();
            // Twice, since a commit writes new pages before the old ones become free.
            let wanted = self.core.options.disk_reserve_bytes + 2 * (plan.bytes + bytes);
            let checkpoint_bytes = 2 * (self.journal.used_bytes() + plan.bytes + bytes);
            let may_use_reserve = bytes <= HOUSEKEEPING_BYTES
                && self.journal.disk().reserved_bytes() >= RESERVE_BYTES_MIN + checkpoint_bytes;
            if free < wanted && !may_use_reserve {
                return Err(LogError::DiskFull(format!(
                    "{free} bytes are free, but {wanted} are needed; free up disk space, then retry"
                )));
            }
        }
        plan.add(group, write, &mut self.next_sequence)
    }

    fn plan_owner(
        &self,
        plan: &mut Plan,
        owner: FileOwner,
        replaces: bool,
    ) -> Result<(), LogError> {
        self.core.stopped()?;
        let known = *self.core.owner.lock();
        match known.or(plan.owner) {
            Some(known) if !replaces => known.check(owner),
            _ => {
                plan.owner = Some(owner);
                Ok(())
            }
        }
    }

    /// Makes a plan durable, shows it to readers and answers its waiters. After a failure nothing
    /// may be retried: the operating system may have dropped the pages whose sync failed and report
    /// the next sync as good (the "fsyncgate" of PostgreSQL, 2018), so that the writer stops.
    fn commit(&mut self, mut plan: Plan, idle: bool) {
        let result = self.write(&mut plan, idle);
        match &result {
            Ok(()) => {
                if let Some(owner) = plan.owner {
                    *self.core.owner.lock() = Some(owner);
                }
                let purged_rows = &self.core.purged_rows;
                plan.publish(|row| purged_rows.lock().add(row));
            }
            Err(error) => self.core.stop(format!("an earlier write failed: {error}")),
        }
        for responder in plan.waiters {
            responder.send(result.clone());
        }
    }

    fn write(&mut self, plan: &mut Plan, idle: bool) -> Result<(), LogError> {
        self.core.stopped()?;
        // Rows are chosen before markers: a row is purgeable only after its marker is known, so
        // no commit removes rows without the marker that explains their absence.
        let purged = self.purged_due(idle, plan.bytes);
        self.core.add_unsaved(plan);
        let needs_checkpoint =
            !purged.is_empty() || plan.flush && !self.core.pending.read().is_empty();
        if plan.is_empty() && !needs_checkpoint {
            return Ok(());
        }
        let (started, entries) = (runtime::now(), plan.inserts.len());
        let needs_checkpoint =
            needs_checkpoint || runtime::buggify("log-settle-early") || !self.journal(plan)?;
        plan.hide_truncated();
        self.core.pending.write().add(plan);
        if needs_checkpoint {
            // However slow the disk is, removal must outpace the appends.
            self.checkpoint(&purged, 2 * entries)?;
        }
        if !purged.is_empty() && self.core.purged_rows.lock().len() == 0 {
            self.compact_if_wasteful()?;
        }
        self.core.counters.count(
            plan.waiters.len(),
            entries,
            plan.bytes,
            runtime::elapsed(started),
        );
        Ok(())
    }

    /// Appends the rows of a plan to the journal; false when there is no room.
    fn journal(&mut self, plan: &Plan) -> Result<bool, LogError> {
        let bytes = usize::try_from(plan.bytes).unwrap_or(usize::MAX);
        if !self.journal.has_room_for(bytes) {
            return Ok(false);
        }
        let mut record = journal::new_record();
        let empty = record.len();
        pending::encode(plan, &mut record);
        if !self.journal.has_room_for(record.len() - empty) {
            return Ok(false);
        }
        let is_synced = !plan.metadata.is_empty() || !runtime::planted("ack-before-sync");
        self.journal.append(record, is_synced)?;
        Ok(true)
    }

    /// A checkpoint: writes the pending rows into redb's file, removes purged ones there, and
    /// empties the journal.
    fn checkpoint(&mut self, purged: &BTreeSet<u64>, removals_min: usize) -> Result<(), LogError> {
        let in_file = self.core.pending.write().forget(purged);
        let (database, pass) = (self.core.database.read(), self.journal.pass());
        let database = database.as_ref().ok_or_else(closed)?;
        // Readers go on meanwhile.
        let pending = self.core.pending.read();
        let left = guarded(|| pending.write(database, &in_file, removals_min, pass))?;
        drop(pending);
        self.core.purged_rows.lock().note_removed(purged, left);
        self.journal.begin(pass.wrapping_add(1));
        *self.core.pending.write() = Pending::default();
        Ok(())
    }

    /// Returns the space of purged entries to a file system that is short of it.
    fn compact_if_wasteful(&mut self) -> Result<(), LogError> {
        let disk = self.journal.disk();
        let (len, free) = (disk.len_bytes()?, disk.free_bytes().unwrap_or(u64::MAX));
        if len < free / 8 || len <= self.compacted_bytes * 3 / 2 {
            return Ok(());
        }
        let len_of = |id| self.core.group(id).view.lock().state().len_bytes;
        let used: u64 = self.core.groups().into_iter().map(len_of).sum();
        let is_wasteful = len > 8 * (used + self.core.options.journal_bytes as u64);
        // Pages are moved before the old ones become free.
        if is_wasteful && used <= COMPACTED_BYTES_MAX.min(free / 4) {
            let mut database = self.core.database.write();
            let database = database.as_mut().ok_or_else(closed)?;
            let failed = |error: redb::CompactionError| LogError::Io(error.to_string());
            guarded(|| database.compact(redb::CompactionMode::Balanced).map_err(failed))?;
            self.compacted_bytes = disk.len_bytes()?;
        }
        Ok(())
    }

    /// Purged rows are removed when there are many, or when no other request waits: removing a few
    /// with every commit would cost a quarter of the commits a second.
    fn purged_due(&self, idle: bool, written_bytes: u64) -> BTreeSet<u64> {
        let rows_max = self.core.options.purge_chunk_rows;
        let mut purged_rows = self.core.purged_rows.lock();
        purged_rows.written(written_bytes);
        let due = idle || purged_rows.are_many(rows_max) || runtime::buggify("log-sweep-early");
        if due { purged_rows.next_chunk(rows_max) } else { BTreeSet::new() }
    }

    fn close(&self, responder: Responder) {
        self.core.stop("the log is closed".to_owned());
        // Waits for running reads; later ones find the file closed.
        drop(self.core.database.write().take());
        responder.send(Ok(()));
    }
}

fn admit(plan: &mut Plan, responder: Responder, planned: Result<(), LogError>) {
    match planned {
        Ok(()) => plan.waiters.push(responder),
        Err(error) => {
            responder.send(Err(error));
        }
    }
}
