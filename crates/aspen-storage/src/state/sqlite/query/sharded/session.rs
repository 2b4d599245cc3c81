//! State that the tables of one query share: the shards, their revisions, and the first failure.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::{Consistency, KeyRange, ReadError, Revision, ShardId, SqlError, runtime};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::super::stop::StopSignal;
use super::cache::RowCache;
use super::pushdown::Pushdown;
use super::{QueriedShards, shard_sql};

/// How long the shards may take to tell their newest state without that counting as the query's
/// time, as in a query of one shard: longer than they look for a leader, so that the error names
/// the shard that has none.
const SNAPSHOT_TIME_MAX: Duration = Duration::from_secs(12);

/// The keys of which a query fixes a consistent state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Those that it asks for first. Most queries need no others, and then no other shard is asked.
    FirstRange,
    /// All.
    AllKeys,
}

/// The reason why a run of the query has ended early.
#[derive(Debug)]
pub(super) enum Failure {
    /// It needs keys beyond its [`Scope`]: it has to begin again.
    BeyondScope,
    /// It has to begin again with these fewer optimizations.
    Replan(Pushdown),
    /// An error of the query.
    Error(SqlError),
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Error(error)
    }
}

/// One run of a query.
pub(super) struct QuerySession {
    pub(super) shards: Arc<dyn QueriedShards>,
    pub(super) consistency: Consistency,
    pub(super) stop: StopSignal,
    pub(super) pushdown: Pushdown,
    pub(super) cache: Mutex<RowCache>,
    scope: Scope,
    snapshot: OnceLock<Snapshot>,
    failure: Mutex<Option<Failure>>,
}

/// The state that the query sees.
struct Snapshot {
    range: KeyRange,
    revisions: BTreeMap<ShardId, Revision>,
}

impl Snapshot {
    /// The revisions at which a range is read; `None` when these shards, taken together, need not
    /// be consistent in it.
    fn of(&self, range: &KeyRange, owners: &[ShardId]) -> Option<Vec<(ShardId, Revision)>> {
        let ends_within = match (&self.range.end, &range.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(outer), Some(inner)) => inner <= outer,
        };
        let is_within = self.range.start <= range.start && ends_within;
        // One revision of one shard is a consistent state of all its keys.
        if !is_within && self.revisions.len() > 1 {
            return None;
        }
        owners.iter().map(|shard| Some((*shard, *self.revisions.get(shard)?))).collect()
    }
}

impl QuerySession {
    pub(super) fn new(
        shards: Arc<dyn QueriedShards>,
        consistency: Consistency,
        stop: StopSignal,
        pushdown: Pushdown,
        scope: Scope,
    ) -> Arc<Self> {
        let (cache, snapshot, failure) = (Mutex::default(), OnceLock::new(), Mutex::new(None));
        Arc::new(Self { shards, consistency, stop, pushdown, cache, scope, snapshot, failure })
    }

    /// The owners of a range, and the revision at which each is read.
    pub(super) fn revisions(&self, range: &KeyRange) -> Result<Vec<(ShardId, Revision)>, Failure> {
        let snapshot = match self.snapshot.get() {
            Some(snapshot) => snapshot,
            None => {
                let taken = self.take_snapshot(match self.scope {
                    Scope::FirstRange => range.clone(),
                    Scope::AllKeys => KeyRange::all(),
                })?;
                self.snapshot.get_or_init(|| taken)
            }
        };
        snapshot.of(range, &self.shards.owners(range)).ok_or(Failure::BeyondScope)
    }

    fn take_snapshot(&self, range: KeyRange) -> Result<Snapshot, Failure> {
        let (shards, consistency) = (self.shards.clone(), self.consistency);
        let (of, limit) = (range.clone(), self.stop.remaining());
        let taking = async move {
            match consistency {
                Consistency::Stale => shard_sql::held_revisions(&*shards, &of, limit).await,
                _ => Ok(shards.snapshot(&of).await?),
            }
        };
        let revisions = self.stop.uncounted(SNAPSHOT_TIME_MAX, || self.wait(taking))?;
        Ok(Snapshot { range, revisions })
    }

    /// Blocks this thread until a task has done the work, or the query must end.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, SqlError>> + Send + 'static,
    ) -> Result<T, Failure> {
        let (answer, answered) = oneshot::channel();
        let stop = self.stop.clone();
        runtime::spawn(async move {
            if let Some(result) = stop.unless_due(work).await {
                // The query may have ended meanwhile.
                let _ = answer.send(result);
            }
        });
        let result = answered.blocking_recv().map_err(|_| self.unanswered())?;
        result.map_err(Failure::Error)
    }

    /// The failure when a task has ended without an answer.
    pub(super) fn unanswered(&self) -> Failure {
        Failure::Error(match self.stop.is_due() {
            true => self.stop.error(),
            false => ReadError::Bug("a query task stopped unexpectedly".to_owned()).into(),
        })
    }

    /// Keeps the first failure, and gives SQLite an error to stop with.
    pub(super) fn fail(&self, failure: Failure) -> rusqlite::Error {
        self.failure.lock().get_or_insert(failure);
        rusqlite::Error::ModuleError("the shards have not responded".to_owned())
    }

    /// Like [`QuerySession::fail`], outside SQLite. The recorded failure replaces the returned
    /// error, or restarts the query.
    pub(super) fn abort(&self, failure: Failure) -> SqlError {
        ReadError::Unavailable(self.fail(failure).to_string()).into()
    }

    /// Returns the revision of every shard, which fixes a snapshot of all keys.
    pub(super) fn all_revisions(&self) -> Result<Vec<Revision>, SqlError> {
        let owners = self.revisions(&KeyRange::all()).map_err(|failure| self.abort(failure))?;
        Ok(owners.into_iter().map(|(_, revision)| revision).collect())
    }

    /// Returns the revision that a reply names.
    pub(super) fn reply_revision(&self) -> Result<Revision, SqlError> {
        if self.shards.owners(&KeyRange::all()).len() > 1 {
            return Ok(Revision::OF_SEVERAL_SHARDS);
        }
        Ok(self.all_revisions()?.pop().unwrap_or(Revision::OF_SEVERAL_SHARDS))
    }

    /// The first failure.
    pub(super) fn take_failure(&self) -> Option<Failure> {
        self.failure.lock().take()
    }
}
