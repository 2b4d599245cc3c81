//! Read-only SQL over the body.
//!
//! A query sees the body in one read transaction, and only through temporary views of a connection
//! of its own (`views`), so that nothing of it is in the file or in a snapshot. What only the head
//! holds is flushed first; a stale query takes the body as it is, and so costs no sync and works
//! while the disk is full.
//!
//! An authorizer refuses everything but `SELECT` over the views (`allowed`), and a progress handler
//! ends what takes too long or whose caller is gone (`stop`).
//!
//! A query over several shards has tables of its own (`sharded`), and all the rest in common. One
//! over a `MemoryStore` has the same tables, which are filled for it (`memory`).

mod allowed;
mod errors;
mod math;
mod memory;
mod percentile;
mod run;
mod sharded;
mod stop;
mod views;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Consistency, ReadError, Revision, SqlError, SqlReply, SqlRequest, runtime};
use futures_util::future::{Either, select};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use self::memory::MemorySql;
pub(crate) use self::memory::Versions;
pub use self::sharded::{NamedTable, QueriedShards, ReadSnapshot, ShardedSql};

use self::stop::StopSignal;
use super::checksums::page::PAGE_BYTES;
use super::flush::checkpoint::CHECKPOINT_PAGES;
use super::{FlushJob, SqliteStateMachine, stopped};
use crate::state::StateError;

/// How many queries of a group, or over all shards, run at once, each on a thread of its own. More
/// serve more people; fewer leave the cores and the disk to everyone else.
const SQL_RUNNING_MAX: usize = 2;

/// How many more may wait for others to end. Those beyond are refused.
const SQL_WAITING_MAX: usize = 32;

/// How long past its time limit a query that is inside one long function is still awaited. Then the
/// caller gets a timeout; the thread stays occupied until the function returns.
const SQL_GRACE: Duration = Duration::from_millis(500);

/// Queries that overlap would keep the write-ahead log from ever restarting. From this length on,
/// a new one waits for the running ones and for a checkpoint.
const OVERDUE_WAL_BYTES: u64 = (2 * CHECKPOINT_PAGES * PAGE_BYTES) as u64;

/// The limits on running and waiting queries.
#[derive(Debug)]
pub(super) struct QueryPermits {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Default for QueryPermits {
    fn default() -> Self {
        let running = Arc::new(Semaphore::new(SQL_RUNNING_MAX));
        Self { running, waiting: Semaphore::new(SQL_RUNNING_MAX + SQL_WAITING_MAX) }
    }
}

impl QueryPermits {
    /// Runs a query in its turn and within its time limit. Its thread keeps the permit for as long
    /// as it is busy.
    async fn run<T, F: Future<Output = Result<T, SqlError>>>(
        &self,
        limit_ms: u64,
        query: impl FnOnce(OwnedSemaphorePermit, StopSignal) -> F,
    ) -> Result<T, SqlError> {
        // However this future ends, the query does not outlive it for long.
        let (stop, _caller) = StopSignal::after(Duration::from_millis(limit_ms));
        self.run_until(stop, query).await
    }

    /// Like [`QueryPermits::run`], with a signal that may outlive the call.
    async fn run_until<T, F: Future<Output = Result<T, SqlError>>>(
        &self,
        stop: StopSignal,
        query: impl FnOnce(OwnedSemaphorePermit, StopSignal) -> F,
    ) -> Result<T, SqlError> {
        let _waiting = self.waiting.try_acquire().map_err(|_| {
            let limit = SQL_RUNNING_MAX + SQL_WAITING_MAX;
            ReadError::Overloaded(format!("{limit} SQL queries are already running or waiting"))
        })?;
        let late = stop.clone();
        let answer = async {
            let permit = self.running.clone().acquire_owned().await.map_err(|_| closed())?;
            query(permit, stop).await
        };
        match select(pin!(answer), pin!(late.passed_for(SQL_GRACE))).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(late.error()),
        }
    }

    /// Runs a query on a thread of its own.
    async fn run_blocking<T: Send + 'static>(
        &self,
        limit_ms: u64,
        query: impl FnOnce(&StopSignal) -> Result<T, SqlError> + Send + 'static,
    ) -> Result<T, SqlError> {
        let run = |permit: OwnedSemaphorePermit, stop: StopSignal| async move {
            let work = move || {
                let _permit = permit;
                query(&stop)
            };
            runtime::spawn_blocking(work).await.map_err(|_| closed())?
        };
        self.run(limit_ms, run).await
    }
}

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
        permit: OwnedSemaphorePermit,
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

    /// Makes the body hold what a query must see; returns the revision that it must cover.
    async fn flushed_for(&self, consistency: Consistency) -> Result<Revision, StateError> {
        if self.core.progress.borrow().closed {
            return Err(self.core.why_stopped());
        }
        let (in_body, newest) = {
            let head = self.core.head.read();
            // Compaction moves no revision, but it is in force once it is applied.
            let all_in_body = head.flushed == head.registers.applied;
            (all_in_body.then_some(head.body_revision), head.registers.revision)
        };
        match (consistency, in_body) {
            (Consistency::Stale, _) => Ok(Revision::ZERO),
            (_, Some(revision)) => Ok(revision),
            (_, None) => self.ask_flush(FlushJob::Barrier).await.map(|_| newest),
        }
    }
}

fn closed() -> SqlError {
    ReadError::from(stopped()).into()
}
