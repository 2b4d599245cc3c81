//! SQL over all shards, which this node reads through its own client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use aspen_client::txn::CrossShardStore;
use aspen_client::{Client, ShardClient};
use aspen_core::access::KeySet;
use aspen_core::request::RequestError;
use aspen_core::request::sql::{SqlPage, SqlStatement};
use aspen_core::{
    Consistency, GroupId, InvalidRequest, KeyRange, KeyValue, KeyValueStore, Projection, ReadError,
    ReadRequest, Revision, ScanPage, ScanRequest, ShardId, SqlError, SqlParameters, SqlQuery,
    SqlReply, SqlRequest, WriteError, runtime,
};
use aspen_layers::Namespace;
use aspen_layers::sql::SqlCursor;
use aspen_sharding::ShardedStore;
use aspen_sql::{QueriedShards, QueryAccess, ShardedSql};
use async_trait::async_trait;
use bytes::Bytes;

use super::layer_tables;
use crate::service::Service;

/// How often a query runs at most.
const SQL_ATTEMPTS_MAX: usize = 5;

/// Handles a [`SqlStatement`].
pub(crate) async fn statement(
    service: &Service,
    statement: SqlStatement,
) -> Result<Result<Option<SqlPage>, SqlError>, RequestError> {
    let Some(all_shards) = service.all_shards.get().and_then(Weak::upgrade) else {
        return Err(ReadError::Unavailable("the node is starting or stopping".to_owned()).into());
    };
    // A simulation has no threads, and so only the views of one shard.
    if cfg!(madsim) {
        return Ok(Ok(None));
    }
    let (began, _timer) = (runtime::now(), service.slow_log.time_statement(statement.group));
    let route = all_shards.route(&statement).await;
    let is_counted_by_shard = matches!(route, Ok(SqlRoute::Shard(_)));
    let page = async { all_shards.run_statement(route?, &statement).await }.await;
    if !is_counted_by_shard {
        service.core.counters.requests.record_statement(began, page.as_ref().err());
    }
    if all_shards.is_stopping.load(Ordering::SeqCst) {
        all_shards.sql.end_paused();
    }
    Ok(page.map(Some).map_err(|error| {
        let error = if statement.position.is_some() { expire_cursor(error) } else { error };
        all_shards.retry_elsewhere_if_stopping(error)
    }))
}

fn expire_cursor(error: SqlError) -> SqlError {
    match error {
        SqlError::Read(ReadError::Compacted { .. } | ReadError::Moved(_)) => SqlCursor::expired(),
        other => other,
    }
}

/// Where a statement runs.
enum SqlRoute {
    /// On the views of the only shard that it reads.
    Shard(Arc<ClientShards>),
    /// On the virtual tables of the keys of several shards.
    Keys,
    /// On virtual tables that also offer parameters, pages, collections and typed tables.
    Tables,
}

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
        self.sql.end_paused();
    }

    /// Replaces the final error of this node's closed client by one that the caller retries.
    pub(crate) fn retry_elsewhere_if_stopping(&self, error: SqlError) -> SqlError {
        if self.is_stopping.load(Ordering::SeqCst) {
            return ReadError::Unavailable("the node is stopping".to_owned()).into();
        }
        error
    }

    async fn route(&self, statement: &SqlStatement) -> Result<SqlRoute, SqlError> {
        // A shard's own views show all keys.
        let is_root = statement.namespace.is_empty();
        if !(is_root && statement.is_plain() && self.suits_views(statement).await?) {
            return Ok(SqlRoute::Tables);
        }
        let shards = self.shards(statement, None).await?;
        let is_one = shards.owners(&KeyRange::all()).len() == 1;
        Ok(if is_one { SqlRoute::Shard(shards) } else { SqlRoute::Keys })
    }

    async fn run_statement(
        &self,
        route: SqlRoute,
        statement: &SqlStatement,
    ) -> Result<SqlPage, SqlError> {
        let request = || statement.request.clone();
        let reply = match route {
            SqlRoute::Tables => return self.run_on_tables(statement).await,
            SqlRoute::Shard(shards) if let Some(only) = shards.only => {
                shards.shard(only)?.sql(request()).await?
            }
            _ => retry_moved(|| self.run_on_keys(request())).await?,
        };
        Ok(SqlPage { reply, warnings: Vec::new(), next: None })
    }

    async fn run_on_tables(&self, statement: &SqlStatement) -> Result<SqlPage, SqlError> {
        if let Some(page) = self.sql.resume(statement).await? {
            return Ok(page);
        }
        let revisions = statement.position.as_ref().map(|position| position.revisions.clone());
        let shards = self.shards(statement, revisions).await?;
        let namespace = shards.namespace.clone();
        let (names, is_whole) =
            (ShardedSql::names_in(&statement.request.query), shards.only.is_none());
        let page = self.sql.start(shards, statement, move |name, read| {
            // Collections and typed tables span shards.
            if is_whole { layer_tables::open(&namespace, name, &names, read) } else { Ok(None) }
        });
        page.await
    }

    /// Returns whether a query without parameters runs on the views of keys.
    /// One shard's views aggregate all keys faster, but cannot search `kv` by key.
    async fn suits_views(&self, statement: &SqlStatement) -> Result<bool, SqlError> {
        Ok(match self.sql.access_of(statement.request.clone()).await? {
            QueryAccess::Tables => false,
            QueryAccess::KeySearch
                if statement.request.consistency == Consistency::Linearizable =>
            {
                let shards = self.shards(statement, None).await;
                !shards.is_ok_and(|shards| shards.owners(&KeyRange::all()).len() == 1)
            }
            QueryAccess::KeySearch | QueryAccess::Views => true,
        })
    }

    /// Returns the shards that a statement reads, at their newest state or at `revisions`.
    async fn shards(
        &self,
        statement: &SqlStatement,
        revisions: Option<Vec<Revision>>,
    ) -> Result<Arc<ClientShards>, SqlError> {
        if revisions.is_some() {
            // The revisions may be from after a resize that the client has not seen yet.
            self.client.scan(probe()).await?;
        }
        let one_of_several = match statement.group {
            Some(group) if !self.is_only_shard(group).await => Some(group),
            _ => None,
        };
        let mut shards = ClientShards::new(self.client.sharded().await?);
        shards.namespace = Namespace::new(statement.namespace.clone())?;
        if let Some(group) = one_of_several {
            let has_group =
                |id: &ShardId| shards.shard(*id).is_ok_and(|shard| shard.group() == group);
            let found = shards.owners(&KeyRange::all()).into_iter().find(has_group);
            let missing = || InvalidRequest::new(format!("group {group} is not a current shard"));
            shards.only = Some(found.ok_or_else(missing)?);
        }
        if let Some(revisions) = revisions {
            let owners = shards.owners(&KeyRange::all());
            if owners.len() != revisions.len() {
                return Err(SqlCursor::expired());
            }
            shards.revisions = Some(owners.into_iter().zip(revisions).collect());
        }
        Ok(Arc::new(shards))
    }

    /// Runs a query without parameters over all shards.
    pub(crate) async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let run = || async {
            match self.run_if_of_tables(None, &request).await? {
                Some(reply) => Ok(reply),
                None => self.run_on_keys(request.clone()).await,
            }
        };
        retry_moved(run).await.map_err(|error| self.retry_elsewhere_if_stopping(error))
    }

    async fn run_on_keys(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let sharded = self.client.sharded().await?;
        match sharded.only() {
            Some(shard) => shard.sql(request).await,
            None => self.sql.run(Arc::new(ClientShards::new(sharded)), request).await,
        }
    }

    /// Runs a query if it names a collection or a typed table of the root namespace. Those span
    /// shards, so a query of one `group` sees them only if that is the only shard.
    pub(crate) async fn run_if_of_tables(
        &self,
        group: Option<GroupId>,
        request: &SqlRequest,
    ) -> Result<Option<SqlReply>, SqlError> {
        if cfg!(madsim)
            || ShardedSql::is_subquery(request)
            || self.sql.access_of(request.clone()).await? != QueryAccess::Tables
        {
            return Ok(None);
        }
        if let Some(group) = group
            && !self.is_only_shard(group).await
        {
            return Ok(None);
        }
        let statement = SqlStatement::new(request.clone(), Bytes::new(), SqlParameters::default());
        Ok(Some(self.run_on_tables(&statement).await?.reply))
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

/// Runs a query, and again if the number of shards changes meanwhile.
async fn retry_moved<F>(run: impl Fn() -> F) -> Result<SqlReply, SqlError>
where
    F: Future<Output = Result<SqlReply, SqlError>>,
{
    for _ in 1..SQL_ATTEMPTS_MAX {
        match run().await {
            Err(SqlError::Read(ReadError::Moved(moved))) => {
                tracing::debug!(%moved, "retrying a query")
            }
            answer => return answer,
        }
    }
    run().await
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
    /// The shard to read, if not all.
    only: Option<ShardId>,
    namespace: Namespace,
}

impl ClientShards {
    fn new(sharded: &ShardedStore<ShardClient>) -> Self {
        Self {
            sharded: sharded.clone(),
            whole: CrossShardStore::over(sharded),
            revisions: None,
            only: None,
            namespace: Namespace::default(),
        }
    }

    fn shard(&self, shard: ShardId) -> Result<&ShardClient, ReadError> {
        let missing = || ReadError::Bug(format!("there is no shard {shard}"));
        self.sharded.shard(shard).map(|it| &**it).ok_or_else(missing)
    }
}

#[async_trait]
impl QueriedShards for ClientShards {
    fn owners(&self, range: &KeyRange) -> Vec<ShardId> {
        if let Some(only) = self.only {
            return vec![only];
        }
        self.whole.shards().map_or_else(|| vec![ShardId::new(0)], |shards| shards.owners(range))
    }

    fn visible(&self, range: &KeyRange) -> Result<KeyRange, SqlError> {
        let range = range.intersection(&KeyRange::prefix(self.namespace.join("")));
        self.namespace.refuse_neighbors(&range)?;
        Ok(range)
    }

    async fn snapshot(&self, range: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        if let Some(revisions) = &self.revisions {
            return Ok(revisions.clone());
        }
        if let Some(only) = self.only {
            // Like every query of a shard, this waits for the transactions that hold locks in it.
            return match self.shard(only)?.sql(SqlRequest::new("SELECT 1")).await {
                Ok(reply) => Ok([(only, reply.revision)].into()),
                Err(SqlError::Read(error)) => Err(error),
                Err(error) => Err(ReadError::Unavailable(error.to_string())),
            };
        }
        if let Some(shards) = self.whole.shards() {
            return shards.snapshot(range).await.map_err(WriteError::into_read_error);
        }
        // Any linearizable read returns the revision of the only shard.
        let only = ShardId::new(0);
        Ok([(only, self.scan(only, probe()).await?.revision)].into())
    }

    async fn snapshot_of_shard(
        &self,
        shard: ShardId,
    ) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        match &self.revisions {
            Some(revisions) => Ok(revisions.clone()),
            None => self.whole.snapshot_of_shard(shard).await,
        }
    }

    async fn snapshot_if_unchanged(
        &self,
        shard: ShardId,
        keys: &KeySet,
        since: &BTreeMap<ShardId, Revision>,
    ) -> Result<Option<BTreeMap<ShardId, Revision>>, ReadError> {
        self.whole.snapshot_if_unchanged(shard, keys, since).await
    }

    async fn scan(&self, shard: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let owners = self.sharded.router().shards_for_range(&request.range);
        match request.effective_consistency() {
            // A query of one shard can name the keys of another, which that shard would refuse.
            Consistency::AtRevision(revision) if !owners.contains(shard) => {
                Ok(ScanPage { revision, entries: Vec::new(), count: 0, cursor: None })
            }
            // A read of a key is cheaper, and this node's replica answers it.
            consistency @ Consistency::AtRevision(revision)
                if let Some(key) = request.range.single_key()
                    && (request.projection, &request.cursor) == (Projection::Full, &None) =>
            {
                let entries =
                    self.read(shard, ReadRequest { keys: vec![key], consistency }).await?;
                Ok(ScanPage { revision, count: entries.len() as u64, entries, cursor: None })
            }
            _ => self.shard(shard)?.scan(request).await,
        }
    }

    async fn read(&self, shard: ShardId, request: ReadRequest) -> Result<Vec<KeyValue>, ReadError> {
        Ok(self.shard(shard)?.read(request).await?.values.into_iter().flatten().collect())
    }

    async fn sql(&self, shard: ShardId, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.shard(shard)?.sql(request).await
    }
}
