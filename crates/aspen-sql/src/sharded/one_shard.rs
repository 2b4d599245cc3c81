//! Queries of one shard that name the `shard` column, or read a given revision.
//!
//! A view cannot hide a column from `SELECT *`, so a shard's own views have no such column. A query
//! that fails for that reason runs again on the virtual tables, which do.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, MemoryStore, ReadError, Revision, ScanPage, ScanRequest,
    ShardId, SqlError, SqlQuery, SqlReply, SqlRequest,
};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::shard_name::names_shard;
use super::{QueriedShards, ShardedSql};

/// The state machine of a shard. `aspen-storage` implements it for `dyn StateMachine`.
#[async_trait]
pub trait ShardState: Send + Sync + 'static {
    /// Returns the newest revision.
    fn newest(&self) -> Revision;

    /// Reads a page, at the newest revision unless one is given.
    async fn page(&self, request: ScanRequest, at: Option<Revision>)
    -> Result<ScanPage, ReadError>;

    /// Runs a query on the shard's own views.
    async fn query_views(&self, request: SqlRequest) -> Result<SqlReply, SqlError>;
}

#[async_trait]
impl ShardState for MemoryStore {
    fn newest(&self) -> Revision {
        self.revision()
    }

    /// The request names the revision too.
    async fn page(&self, request: ScanRequest, _: Option<Revision>) -> Result<ScanPage, ReadError> {
        self.scan(request).await
    }

    async fn query_views(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.sql(request).await
    }
}

impl ShardedSql {
    /// Runs a query on one shard's `StateMachine` from `aspen-storage`, with the `shard` column.
    ///
    /// # Errors
    /// See [`SqlError`].
    pub async fn run_on_shard<S: ShardState + ?Sized>(
        &self,
        shard: ShardId,
        state: &Arc<S>,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        let result = state.query_views(request.clone()).await;
        self.retry_with_shard_column(result, shard, state, request).await
    }

    /// Runs a query on one shard as it was at a revision.
    ///
    /// # Errors
    /// See [`SqlError`].
    #[doc(hidden)]
    pub async fn run_on_shard_at<S: ShardState + ?Sized>(
        &self,
        shard: ShardId,
        state: &Arc<S>,
        revision: Revision,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        self.run_on_one(OneShard::new(shard, state.clone(), Some(revision)), request).await
    }

    /// Runs a query again if its result says that it needs the `shard` column.
    #[doc(hidden)]
    pub async fn retry_with_shard_column<S: ShardState + ?Sized>(
        &self,
        result: Result<SqlReply, SqlError>,
        shard: ShardId,
        state: &Arc<S>,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        if !matches!(result, Err(SqlError::InvalidSql(_))) || !names_shard(&request.query) {
            return result;
        }
        self.run_on_one(OneShard::new(shard, state.clone(), None), request).await
    }

    async fn run_on_one<S: ShardState + ?Sized>(
        &self,
        one: Arc<OneShard<S>>,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        // Makes the query take its revision from `snapshot`, which only reads local state.
        let request = SqlRequest { consistency: Consistency::Linearizable, ..request };
        let reply = self.run(one.clone(), request).await?;
        Ok(SqlReply { revision: *one.revision.lock(), ..reply })
    }
}

/// Returns an empty shard, for a query that is only compiled.
pub(super) fn empty() -> Arc<dyn QueriedShards> {
    OneShard::new(ShardId::new(0), Arc::new(MemoryStore::new()), None)
}

struct OneShard<S: ?Sized> {
    shard: ShardId,
    state: Arc<S>,
    /// The revision to read, if not the newest.
    at: Option<Revision>,
    /// The revision of the latest snapshot.
    revision: Mutex<Revision>,
}

impl<S: ShardState + ?Sized> OneShard<S> {
    fn new(shard: ShardId, state: Arc<S>, at: Option<Revision>) -> Arc<Self> {
        let revision = Mutex::new(at.unwrap_or_else(|| state.newest()));
        Arc::new(Self { shard, state, at, revision })
    }
}

#[async_trait]
impl<S: ShardState + ?Sized> QueriedShards for OneShard<S> {
    fn owners(&self, _: &KeyRange) -> Vec<ShardId> {
        vec![self.shard]
    }

    async fn snapshot(&self, _: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        let revision = self.at.unwrap_or_else(|| self.state.newest());
        *self.revision.lock() = revision;
        Ok([(self.shard, revision)].into())
    }

    async fn scan(&self, _: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let at = match request.effective_consistency() {
            Consistency::AtRevision(at) => Some(at),
            _ => None,
        };
        self.state.page(request, at).await
    }

    async fn sql(&self, _: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.state.query_views(request).await
    }
}
