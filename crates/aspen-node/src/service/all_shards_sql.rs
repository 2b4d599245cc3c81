//! SQL over all shards, which this node reads through its own client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_client::txn::CrossShardStore;
use aspen_client::{Client, ShardClient};
use aspen_core::{
    Consistency, GroupId, KeyRange, KeyValueStore, ReadError, Revision, ScanPage, ScanRequest,
    ShardId, SqlError, SqlQuery, SqlReply, SqlRequest, WriteError,
};
use aspen_layers::Namespace;
use aspen_layers::sql::{SqlCursor, take_namespace, take_revisions};
use aspen_sharding::ShardedStore;
use aspen_storage::{QueriedShards, ShardedSql};
use async_trait::async_trait;

use super::layer_tables;

/// How often a query runs at most.
const SQL_ATTEMPTS_MAX: usize = 5;

/// Answers SQL over all shards.
pub(crate) struct AllShardsSql {
    client: Client,
    sql: ShardedSql,
    is_stopping: AtomicBool,
}

impl AllShardsSql {
    pub(crate) fn new(client: Client) -> Arc<Self> {
        Arc::new(Self { client, sql: ShardedSql::default(), is_stopping: AtomicBool::new(false) })
    }

    /// Must be called before the node closes its client.
    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Replaces the final error of this node's closed client by one that the caller retries.
    pub(super) fn retry_elsewhere_if_stopping(&self, error: SqlError) -> SqlError {
        if self.is_stopping.load(Ordering::SeqCst) {
            return ReadError::Unavailable("the node is stopping".to_owned()).into();
        }
        error
    }

    /// Runs a query, and again if the number of shards changes meanwhile.
    pub(super) async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        for _ in 1..SQL_ATTEMPTS_MAX {
            match self.run(request.clone()).await {
                Err(SqlError::Read(ReadError::Moved(moved))) => {
                    tracing::debug!(%moved, "retrying a query");
                }
                answer => return answer.map_err(|error| self.retry_elsewhere_if_stopping(error)),
            }
        }
        self.run(request).await.map_err(|error| self.retry_elsewhere_if_stopping(error))
    }

    async fn run(&self, mut request: SqlRequest) -> Result<SqlReply, SqlError> {
        let sharded = self.client.sharded().await?;
        if let Some(shard) = sharded.only() {
            return shard.sql(request).await;
        }
        let namespace = take_namespace(&mut request)?;
        let result = self.sql.run(Arc::new(ClientShards::new(sharded)), request.clone()).await;
        self.retry_with_layers(None, namespace, request, result).await
    }

    /// Runs a query again if it may have failed because it names a collection or a typed table.
    /// Those span shards, so a query of one `group` sees them only if that is the only shard.
    /// A request for a page always fails at first, and is answered here.
    pub(super) async fn retry_with_layers(
        &self,
        group: Option<GroupId>,
        namespace: Namespace,
        mut request: SqlRequest,
        result: Result<SqlReply, SqlError>,
    ) -> Result<SqlReply, SqlError> {
        // `NotAllowed` is the error for a collection that has the name of an internal table.
        let Err(error @ (SqlError::InvalidSql(_) | SqlError::NotAllowed(_))) = result else {
            return result;
        };
        if let Some(group) = group
            && !self.is_only_shard(group).await
        {
            return Err(error);
        }
        let Some(revisions) = take_revisions(&mut request) else {
            let shards = Arc::new(ClientShards::new(self.client.sharded().await?));
            return self.run_on_layers(shards, namespace, request, error).await;
        };
        self.run_at(revisions, namespace, request).await.map_err(|error| match error {
            SqlError::Read(ReadError::Compacted { .. } | ReadError::Moved(_)) => {
                SqlCursor::expired()
            }
            other => other,
        })
    }

    /// Runs a query at a revision of each shard.
    async fn run_at(
        &self,
        revisions: Vec<Revision>,
        namespace: Namespace,
        request: SqlRequest,
    ) -> Result<SqlReply, SqlError> {
        // The revisions may be from after a resize that the client has not seen yet.
        self.client.scan(probe()).await?;
        let mut shards = ClientShards::new(self.client.sharded().await?);
        let owners = shards.owners(&KeyRange::all());
        if owners.len() != revisions.len() {
            return Err(SqlCursor::expired());
        }
        shards.revisions = Some(owners.into_iter().zip(revisions).collect());
        let shards = Arc::new(shards);
        match self.sql.run(shards.clone(), request.clone()).await {
            Err(error @ (SqlError::InvalidSql(_) | SqlError::NotAllowed(_))) => {
                self.run_on_layers(shards, namespace, request, error).await
            }
            result => result,
        }
    }

    async fn run_on_layers(
        &self,
        shards: Arc<ClientShards>,
        namespace: Namespace,
        request: SqlRequest,
        error: SqlError,
    ) -> Result<SqlReply, SqlError> {
        self.sql
            .retry_with_tables(shards, request, error, move |name, read| {
                layer_tables::open(&namespace, name, read)
            })
            .await
    }

    async fn is_only_known_shard(&self, group: GroupId) -> bool {
        let only = self.client.sharded().await.ok().and_then(ShardedStore::only);
        only.is_some_and(|shard| shard.group() == group)
    }

    async fn is_only_shard(&self, group: GroupId) -> bool {
        if self.is_only_known_shard(group).await {
            return true;
        }
        // The client learns of a resize only when a request is redirected.
        let stale = ScanRequest { consistency: Consistency::Stale, ..probe() };
        self.client.scan(stale).await.is_ok() && self.is_only_known_shard(group).await
    }
}

/// Returns a cheap read.
fn probe() -> ScanRequest {
    ScanRequest::new(KeyRange::half_open("\0", "\0\0"))
}

/// The shards as a client knew them when a query began.
struct ClientShards {
    sharded: ShardedStore<ShardClient>,
    whole: CrossShardStore<ShardClient>,
    /// The state to read, if not the newest.
    revisions: Option<BTreeMap<ShardId, Revision>>,
}

impl ClientShards {
    fn new(sharded: &ShardedStore<ShardClient>) -> Self {
        Self { sharded: sharded.clone(), whole: CrossShardStore::over(sharded), revisions: None }
    }

    fn shard(&self, shard: ShardId) -> Result<&ShardClient, ReadError> {
        let missing = || ReadError::Bug(format!("there is no shard {shard}"));
        self.sharded.shard(shard).map(|it| &**it).ok_or_else(missing)
    }
}

#[async_trait]
impl QueriedShards for ClientShards {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        self.whole.shards().map_or_else(|| vec![ShardId::new(0)], |shards| shards.owners(range))
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        if let Some(revisions) = &self.revisions {
            return Ok(revisions.clone());
        }
        if let Some(shards) = self.whole.shards() {
            return shards.snapshot(range).await.map_err(WriteError::into_read_error);
        }
        // Any linearizable read returns the revision of the only shard.
        let only = ShardId::new(0);
        Ok([(only, self.scan(only, probe()).await?.revision)].into())
    }

    async fn scan(&self, shard: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.shard(shard)?.scan(request).await
    }

    async fn sql(&self, shard: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.shard(shard)?.sql(request).await
    }
}
