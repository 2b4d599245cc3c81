//! Queries that pause between the pages of their result.
//!
//! A paused query keeps its thread, but no permit and no read transaction. It only saves time:
//! without it, the next page runs the query again at the same revisions and skips the earlier rows.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::runtime::{self, watch};
use aspen_core::{Consistency, SqlError};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::super::permits::{QueryPermit, closed};
use super::super::stop::StopSignal;
use super::session::{QuerySession, Scope};
use super::statement::StatementRun;
use super::{NamedTable, QueriedShards, ReadSnapshot, ShardedSql, require_threads};

/// The most paused queries on a node. One more ends the one that has waited longest.
const SQL_PAUSED_MAX: usize = 32;

/// A node with less memory keeps one paused query for this much of its budget.
const BUDGET_BYTES_PER_PAUSED: usize = 32 << 20;

/// How long a paused query waits for the request for its next page.
const PAUSE_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct PausedQueries(Mutex<VecDeque<PausedQuery>>);

impl std::fmt::Debug for PausedQueries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PausedQueries").finish_non_exhaustive()
    }
}

/// Dropping this ends the query.
struct PausedQuery {
    /// The request for the next page.
    next: SqlStatement,
    signal: (StopSignal, watch::Sender<()>),
    resume: Resume,
}

type Resume = oneshot::Sender<PageCaller>;

/// A request that waits for a page.
pub(super) struct PageCaller {
    pub(super) rows_max: u32,
    reply: oneshot::Sender<(Result<SqlPage, SqlError>, Option<Resume>)>,
    _permit: QueryPermit,
}

impl PageCaller {
    /// Sends a page, and blocks until the next one is requested.
    pub(super) fn pause(self, page: SqlPage, session: &QuerySession) -> Option<Self> {
        let (resume, resumed) = oneshot::channel();
        self.send(Ok(page), session.stop.renew(PAUSE_TIME).then_some(resume));
        session.wait(async move { resumed.await.map_err(|_| closed()) }).ok()
    }

    fn send(self, page: Result<SqlPage, SqlError>, resume: Option<Resume>) {
        // The caller may have gone.
        let _ = self.reply.send((page, resume));
    }
}

impl ShardedSql {
    /// Runs a statement up to the end of its page. `open` finds the tables that are not views. If
    /// the statement has a position, the snapshot of `shards` must be its revisions.
    ///
    /// # Errors
    /// See [`SqlError`].
    #[doc(hidden)]
    pub async fn start(
        &self,
        shards: Arc<dyn QueriedShards>,
        statement: &SqlStatement,
        open: impl Fn(&str, ReadSnapshot<'_>) -> Result<Option<Box<dyn NamedTable>>, SqlError>
        + Send
        + 'static,
    ) -> Result<SqlPage, SqlError> {
        statement.validate()?;
        require_threads()?;
        let mut snapshot = self.snapshot_if_short(&*shards, statement).await?;
        if let Some(page) =
            snapshot.clone().and_then(|it| self.run_inline(&shards, statement, it, &open))
        {
            return Ok(page);
        }
        let (home, mut confirmed) = self.snapshot_of_home(&*shards, statement).await.unzip();
        snapshot = snapshot.or(home);
        let kept = self.kept.0.clone();
        let signal = StopSignal::after(Duration::from_millis(statement.request.timeout_ms));
        let (stop, mut owned) = (signal.0.clone(), statement.clone());
        if owned.position.is_some() {
            // A stale query would choose its own revisions.
            owned.request.consistency = Consistency::Linearizable;
        }
        let mut work = move |caller: PageCaller| {
            let mut run = StatementRun::new(&owned, &kept, Some(caller));
            let attempt = |session: &Arc<QuerySession>, has_shard_column| {
                snapshot.take().into_iter().for_each(|snapshot| session.read_at(snapshot));
                run.confirmed = confirmed.take();
                run.attempt(session, has_shard_column, &open)
            };
            let last = super::run(&shards, &owned.request, &stop, Scope::FirstRange, attempt);
            if let Some(caller) = run.caller {
                caller.send(last, None);
            }
        };
        let spawn = move |caller: PageCaller| {
            runtime::spawn(runtime::spawn_blocking(move || work(caller)));
        };
        self.next_page(statement, signal, spawn).await?.ok_or_else(closed)
    }

    /// Continues a query that is paused at the statement's position. Returns `None` if there is no
    /// such query, or if it has to start again.
    ///
    /// # Errors
    /// See [`SqlError`].
    #[doc(hidden)]
    pub async fn resume(&self, statement: &SqlStatement) -> Result<Option<SqlPage>, SqlError> {
        statement.validate()?;
        let limit = Duration::from_millis(statement.request.timeout_ms);
        let paused = self.paused.take(statement).filter(|paused| paused.signal.0.renew(limit));
        let Some(PausedQuery { signal, resume, .. }) = paused else { return Ok(None) };
        self.next_page(statement, signal, move |caller| drop(resume.send(caller))).await
    }

    /// Ends all paused queries.
    #[doc(hidden)]
    pub fn end_paused(&self) {
        self.paused.clear();
    }

    async fn next_page(
        &self,
        statement: &SqlStatement,
        signal: (StopSignal, watch::Sender<()>),
        wake: impl FnOnce(PageCaller),
    ) -> Result<Option<SqlPage>, SqlError> {
        let rows_max = statement.request.rows_max;
        let ask = |permit: QueryPermit, _: StopSignal| async move {
            let (reply, replied) = oneshot::channel();
            wake(PageCaller { rows_max, reply, _permit: permit });
            Ok(replied.await.ok())
        };
        let replied = self.permits.run_until(signal.0.clone(), ask).await?;
        let Some((page, resume)) = replied else { return Ok(None) };
        let page = page?;
        if let Some(resume) = resume {
            let next = SqlStatement { position: page.next.clone(), ..statement.clone() };
            self.paused.insert(PausedQuery { next, signal, resume });
        }
        Ok(Some(page))
    }
}

impl PausedQueries {
    fn insert(&self, query: PausedQuery) {
        let mut queries = self.0.lock();
        queries.retain(|paused| !paused.resume.is_closed());
        let fitting = query.signal.0.account().map(|it| it.budget_bytes / BUDGET_BYTES_PER_PAUSED);
        if queries.len() >= fitting.unwrap_or(SQL_PAUSED_MAX).clamp(2, SQL_PAUSED_MAX) {
            queries.pop_front();
        }
        queries.push_back(query);
    }

    fn take(&self, statement: &SqlStatement) -> Option<PausedQuery> {
        let mut queries = self.0.lock();
        let place = queries.iter_mut().position(|PausedQuery { next, .. }| {
            // Pages may differ in size.
            next.request.rows_max = statement.request.rows_max;
            *next == *statement
        })?;
        queries.remove(place)
    }

    fn clear(&self) {
        self.0.lock().clear();
    }
}
