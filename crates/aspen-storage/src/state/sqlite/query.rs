//! Read-only SQL over the on-disk state.
//!
//! A query sees the on-disk state in one read transaction, and only through temporary views of a
//! connection of its own (`views`), so that nothing of it is in the file or in a snapshot. What
//! only the memtable holds is flushed first; a stale query takes the on-disk state as it is, and so
//! costs no sync and works while the disk is full.
//!
//! `aspen-sql` restricts and runs the query. One over a `MemoryStore` has the same tables, which
//! are filled for it (`memory`).

mod memory;
mod run;
mod views;

use aspen_core::{
    Consistency, ReadError, Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest,
    runtime,
};
use aspen_sql::local::{QueryPermit, ShardState, StopSignal, closed};
use async_trait::async_trait;

pub use self::memory::MemorySql;
pub(crate) use self::memory::Versions;

use super::checksums::page::PAGE_BYTES;
use super::flush::checkpoint::CHECKPOINT_PAGES;
use super::{FlushJob, SqliteStateMachine};
use crate::state::{StateError, StateMachine};

/// Queries that overlap would keep the write-ahead log from ever restarting. From this length on,
/// a new one waits for the running ones and for a checkpoint.
const OVERDUE_WAL_BYTES: u64 = (2 * CHECKPOINT_PAGES * PAGE_BYTES) as u64;

impl SqliteStateMachine {
    /// Runs a query within its time limit.
    pub(super) async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let limit_ms = request.timeout_ms;
        let running =
            self.queries.run(limit_ms, |permit, stop| self.query_until(request, permit, stop));
        running.await.inspect_err(|error| {
            if let SqlError::Read(ReadError::Corrupt(reason)) = error {
                self.core.note_damage(reason);
            }
        })
    }

    async fn query_until(
        &self,
        request: SqlRequest,
        permit: QueryPermit,
        stop: StopSignal,
    ) -> Result<SqlReply, SqlError> {
        let wanted = self.flushed_for(request.consistency).await.map_err(ReadError::from)?;
        if self.core.wal_bytes() >= OVERDUE_WAL_BYTES {
            let _alone = self.query_gate.write().await;
            // The flush thread reports a failure, which need not affect the query.
            let _ = self.ask_flush(FlushJob::Checkpoint).await;
        }
        let (_running, core) = (self.query_gate.read().await, self.core.clone());
        let work = move || {
            let _permit = permit;
            run::run(&core, &request, wanted, &stop)
        };
        runtime::spawn_blocking(work).await.map_err(|_| closed())?
    }

    /// Makes the on-disk state hold what a query must see; returns the revision that it must cover.
    async fn flushed_for(&self, consistency: Consistency) -> Result<Revision, StateError> {
        if self.core.progress.borrow().closed {
            return Err(self.core.why_stopped());
        }
        let (on_disk, newest) = {
            let memtable = self.core.memtable.read();
            // Compaction moves no revision, but it is in force once it is applied.
            let all_on_disk = memtable.flushed == memtable.registers.applied;
            (all_on_disk.then_some(memtable.disk_revision), memtable.registers.revision)
        };
        match (consistency, on_disk) {
            (Consistency::Stale, _) => Ok(Revision::ZERO),
            (_, Some(revision)) => Ok(revision),
            (_, None) => self.ask_flush(FlushJob::Barrier).await.map(|_| newest),
        }
    }
}

#[async_trait]
impl ShardState for dyn StateMachine {
    fn newest(&self) -> Revision {
        self.revision()
    }

    async fn page(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, ReadError> {
        Ok(self.scan(request, at).await?)
    }

    async fn query_views(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.sql(request).await
    }
}
