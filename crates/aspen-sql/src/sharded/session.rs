//! State that the tables of one query share: the shards, their revisions, and the first failure.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::{
    Consistency, ConsistentCut, InvalidRequest, KeyRange, ReadError, Revision, ShardId, SqlError,
    runtime,
};
use futures_util::FutureExt;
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
    /// Those of one shard.
    Shard(ShardId),
    /// All.
    AllKeys,
}

/// The reason why a run of the query has ended early.
#[derive(Debug)]
pub(super) enum Failure {
    /// It needs keys beyond its snapshot, and has to begin again with this wider scope.
    BeyondScope(Scope),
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
    /// Whether a plan has used the key of `kv`.
    pub(super) searches_keys: AtomicBool,
    scope: Scope,
    snapshot: OnceLock<ConsistentCut>,
    failure: Mutex<Option<Failure>>,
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
        let searches_keys = AtomicBool::new(false);
        Arc::new(Self {
            shards,
            consistency,
            stop,
            pushdown,
            cache,
            searches_keys,
            scope,
            snapshot,
            failure,
        })
    }

    /// Makes the query read a snapshot that was taken for it.
    pub(super) fn read_at(&self, snapshot: ConsistentCut) {
        self.snapshot.get_or_init(|| snapshot);
    }

    /// The owners of a range, and the revision at which each is read.
    pub(super) fn revisions(&self, range: &KeyRange) -> Result<Vec<(ShardId, Revision)>, Failure> {
        let cut = match self.snapshot.get() {
            Some(cut) => cut,
            None => {
                let taken = self.take_snapshot(range)?;
                self.snapshot.get_or_init(|| taken)
            }
        };
        let owners = self.shards.owners(range);
        let revisions = owners.iter().map(|shard| Ok((*shard, cut.revision(*shard, range)?)));
        revisions.collect::<Result<_, InvalidRequest>>().map_err(|outside| {
            match (self.scope, &owners[..]) {
                (Scope::FirstRange, [only]) if cut.unchecked_revisions().keys().eq([only]) => {
                    Failure::BeyondScope(Scope::Shard(*only))
                }
                (Scope::FirstRange | Scope::Shard(_), _) => Failure::BeyondScope(Scope::AllKeys),
                (Scope::AllKeys, _) => SqlError::from(ReadError::Bug(outside.to_string())).into(),
            }
        })
    }

    fn take_snapshot(&self, first: &KeyRange) -> Result<ConsistentCut, Failure> {
        let (shards, scope, limit) = (self.shards.clone(), self.scope, self.stop.remaining());
        let range = if scope == Scope::FirstRange { first.clone() } else { KeyRange::all() };
        let is_stale = self.consistency == Consistency::Stale;
        let taking = async move {
            let revisions = match scope {
                _ if is_stale => shard_sql::held_revisions(&*shards, &range, limit).await?,
                Scope::Shard(shard) => shards.snapshot_of_shard(shard).await?,
                Scope::FirstRange | Scope::AllKeys => shards.snapshot(&range).await?,
            };
            // A stale query needs no state, and a source of one shard always gives a whole one.
            if is_stale || shards.owners(&KeyRange::all()).len() == 1 {
                return Ok(ConsistentCut::assume_all_keys(revisions));
            }
            Ok(ConsistentCut::assume(range.into(), revisions))
        };
        self.stop.uncounted(SNAPSHOT_TIME_MAX, || self.wait(taking))
    }

    /// Blocks this thread until the work is done, or the query must end.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, SqlError>> + Send + 'static,
    ) -> Result<T, Failure> {
        if self.stop.is_inline {
            return Ok(work.now_or_never().ok_or_else(|| self.unanswered())??);
        }
        let (answer, answered) = oneshot::channel();
        self.start(async move {
            // The query may have ended meanwhile.
            let _ = answer.send(work.await);
        });
        let result = answered.blocking_recv().map_err(|_| self.unanswered())?;
        result.map_err(Failure::Error)
    }

    /// Starts work that ends with the query. It becomes a task only if it has to wait, because a
    /// switch of threads takes longer than a read from a local cache.
    pub(super) fn start(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut work = work.boxed();
        if !self.stop.is_due() && (&mut work).now_or_never().is_none() && !self.stop.is_inline {
            let stop = self.stop.clone();
            runtime::spawn(async move { stop.unless_due(work).await });
        }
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

    /// Returns the revisions of the snapshot, if it has been taken.
    pub(super) fn snapshot_revisions(&self) -> BTreeMap<ShardId, Revision> {
        self.snapshot.get().map(|cut| cut.unchecked_revisions().clone()).unwrap_or_default()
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
