//! SQL over all shards, which this node reads through its own client.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_client::txn::CrossShardStore;
use aspen_client::{Client, ShardClient};
use aspen_core::{
    KeyRange, KeyValueStore, ReadError, Rejection, Revision, ScanPage, ScanRequest, ShardId,
    Shards, SqlError, SqlQuery, SqlReply, SqlRequest, WriteError, WriteFailure,
};
use aspen_sharding::ShardedStore;
use aspen_storage::{QueriedShards, ShardedSql};
use async_trait::async_trait;

/// How often a query runs at most.
const SQL_ATTEMPTS_MAX: usize = 5;

/// Answers SQL over all shards.
pub(crate) struct AllShardsSql {
    client: Client,
    sql: ShardedSql,
}

impl AllShardsSql {
    pub(crate) fn new(client: Client) -> Arc<Self> {
        Arc::new(Self { client, sql: ShardedSql::default() })
    }

    /// Runs a query, and again if the number of shards changes meanwhile.
    pub(super) async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        for _ in 1..SQL_ATTEMPTS_MAX {
            match self.run(request.clone()).await {
                Err(SqlError::Read(ReadError::Moved(moved))) => {
                    tracing::debug!(%moved, "retrying a query");
                }
                answer => return answer,
            }
        }
        self.run(request).await
    }

    async fn run(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let sharded = self.client.sharded().await?;
        match sharded.only() {
            Some(shard) => shard.sql(request).await,
            None => self.sql.run(Arc::new(ClientShards::new(sharded)), request).await,
        }
    }
}

/// The shards as a client knew them when a query began.
struct ClientShards {
    sharded: ShardedStore<ShardClient>,
    whole: CrossShardStore<ShardClient>,
}

impl ClientShards {
    fn new(sharded: &ShardedStore<ShardClient>) -> Self {
        Self { sharded: sharded.clone(), whole: CrossShardStore::over(sharded) }
    }

    fn shards(&self) -> Result<&dyn Shards, ReadError> {
        let unknown = || ReadError::Bug("a store of several shards names none".to_owned());
        self.whole.shards().ok_or_else(unknown)
    }

    fn shard(&self, shard: ShardId) -> Result<&ShardClient, ReadError> {
        let missing = || ReadError::Bug(format!("there is no shard {shard}"));
        self.sharded.shard(shard).map(|it| &**it).ok_or_else(missing)
    }
}

#[async_trait]
impl QueriedShards for ClientShards {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        self.shards().map(|shards| shards.owners(range)).unwrap_or_default()
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        self.shards()?.snapshot(range).await.map_err(read_error)
    }

    async fn scan(&self, shard: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.shard(shard)?.scan(request).await
    }

    async fn sql(&self, shard: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.shard(shard)?.sql(request).await
    }
}

/// The error of a snapshot, which may lock the shards for a moment and so fail as a write does.
fn read_error(error: WriteError) -> ReadError {
    let detail = error.to_string();
    match error.failure {
        WriteFailure::NotLeader(hint) => hint.into(),
        WriteFailure::NoSuchGroup(group) => ReadError::NoSuchGroup(group),
        WriteFailure::Overloaded(detail) => ReadError::Overloaded(detail),
        WriteFailure::Timeout(detail) => ReadError::Timeout(detail),
        WriteFailure::Invalid(invalid) => invalid.into(),
        WriteFailure::Denied(detail) => ReadError::Denied(detail),
        WriteFailure::Bug(detail) => ReadError::Bug(detail),
        WriteFailure::ShardUnavailable { shard, detail } => {
            ReadError::ShardUnavailable { shard, detail }
        }
        WriteFailure::Moved(moved) => moved.into(),
        WriteFailure::Rejected(Rejection::LockHeld(held)) => held.into(),
        WriteFailure::Rejected(_)
        | WriteFailure::Unavailable(_)
        | WriteFailure::DiskFull(_)
        | WriteFailure::TooManyShards { .. } => ReadError::Unavailable(detail),
    }
}
