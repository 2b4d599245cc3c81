//! The limits on running and waiting queries.

use std::pin::pin;
use std::time::Duration;

use aspen_core::runtime::memory::{Budget, Exhausted, MemoryAccount, Permit, RequestMemory};
use aspen_core::{ReadError, SqlError, runtime};
use futures_util::future::{Either, OptionFuture, select};

use crate::heap::PERMIT_BYTES;
use crate::stop::StopSignal;

/// How many queries of a group, or over all shards, run at once, each on a thread of its own. More
/// serve more people; fewer leave the cores and the disk to everyone else.
const SQL_RUNNING_MAX: usize = 2;

/// How many more may wait for others to end. Those beyond are refused.
const SQL_WAITING_MAX: usize = 32;

/// How long past its time limit a query that is inside one long function is still awaited. Then the
/// caller gets a timeout; the thread stays occupied until the function returns.
const SQL_GRACE: Duration = Duration::from_millis(500);

/// A query over several shards also reads ahead.
const OUTER_QUERY_BYTES: usize = PERMIT_BYTES + (24 << 20);

/// The limits on running and waiting queries.
#[derive(Debug)]
pub struct QueryPermits {
    running: Budget,
    waiting: Budget,
    is_outer: bool,
}

/// The turn and the memory of a running query.
pub struct QueryPermit {
    _turn: Permit,
    _memory: Option<Permit>,
}

impl Default for QueryPermits {
    fn default() -> Self {
        let waiting = Budget::new(SQL_RUNNING_MAX + SQL_WAITING_MAX);
        Self { running: Budget::new(SQL_RUNNING_MAX), waiting, is_outer: false }
    }
}

impl QueryPermits {
    /// Returns the permits of queries that read shards through other queries.
    pub(crate) fn outer() -> Self {
        Self { is_outer: true, ..Self::default() }
    }

    async fn reserve(&self, account: &MemoryAccount) -> Permit {
        match self.is_outer {
            true => account.outer_queries.take(OUTER_QUERY_BYTES).await,
            false => account.inner_queries.take(PERMIT_BYTES).await,
        }
    }

    /// Runs a query in its turn and within its time limit. Its thread keeps the permit for as long
    /// as it is busy.
    pub async fn run<T, F: Future<Output = Result<T, SqlError>>>(
        &self,
        limit_ms: u64,
        query: impl FnOnce(QueryPermit, StopSignal) -> F,
    ) -> Result<T, SqlError> {
        // However this future ends, the query does not outlive it for long.
        let (stop, _caller) = StopSignal::after(Duration::from_millis(limit_ms));
        self.run_until(stop, query).await
    }

    /// Like [`QueryPermits::run`], with a signal that may outlive the call.
    pub(crate) async fn run_until<T, F: Future<Output = Result<T, SqlError>>>(
        &self,
        stop: StopSignal,
        query: impl FnOnce(QueryPermit, StopSignal) -> F,
    ) -> Result<T, SqlError> {
        let _waiting = self.waiting.try_take(1).map_err(|Exhausted { max, .. }| {
            ReadError::Overloaded(format!("{max} SQL queries are already running or waiting"))
        })?;
        let late = stop.clone();
        let answer = async {
            let _turn = self.running.take(1).await;
            let _memory = OptionFuture::from(stop.account().map(|it| self.reserve(it))).await;
            // Its subqueries and reads are part of this reservation.
            RequestMemory::scope(None, query(QueryPermit { _turn, _memory }, stop)).await
        };
        match select(pin!(answer), pin!(late.passed_for(SQL_GRACE))).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(late.error()),
        }
    }

    /// Runs a query on a thread of its own.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        limit_ms: u64,
        query: impl FnOnce(&StopSignal) -> Result<T, SqlError> + Send + 'static,
    ) -> Result<T, SqlError> {
        let run = |permit: QueryPermit, stop: StopSignal| async move {
            let work = move || {
                let _permit = permit;
                query(&stop)
            };
            runtime::spawn_blocking(work).await.map_err(|_| closed())?
        };
        self.run(limit_ms, run).await
    }
}

/// The error of a query whose thread or queue is gone.
pub fn closed() -> SqlError {
    ReadError::Unavailable("closed".to_owned()).into()
}
