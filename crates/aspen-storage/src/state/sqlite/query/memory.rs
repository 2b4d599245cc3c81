//! SQL over stores in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{
    GroupId, Key, KeyRange, MemoryStore, ReadError, Revision, ShardId, SqlEngine, SqlError,
    SqlReply, SqlRequest, WatchChange, WatchEvent,
};
use aspen_sql::ShardedSql;
use aspen_sql::local::{QueryPermits, StopSignal, answer, configure, store_error};
use async_trait::async_trait;
use rusqlite::Connection;

use super::views;
use crate::state::sqlite::disk::key_state::{RowWriter, StoredVersion};
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::disk::schema;
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::{StateError, Version};

/// SQL for a [`MemoryStore`], with the tables, functions and limits of a cluster's shard.
///
/// Each query copies the store into a database in memory: that suits tests, not large stores.
///
/// ```
/// use aspen_core::{Key, KeyValueStore, MemoryStore, SqlQuery, SqlRequest, Value};
/// use aspen_storage::MemorySql;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let store = MemoryStore::new().with_sql(MemorySql::default());
/// store.set(Key::try_from("colour")?, Value::try_from("green")?).await?;
/// let reply = store.sql(SqlRequest::new("SELECT value FROM kv WHERE key = 'colour'")).await?;
/// assert_eq!(reply.rows[0].0, ["green".into()]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Default)]
pub struct MemorySql {
    permits: QueryPermits,
    with_shard_column: ShardedSql,
}

#[async_trait]
impl SqlEngine for MemorySql {
    async fn answer(&self, store: MemoryStore, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let copied = store.clone();
        let result = self.answer_over(request.clone(), move || Versions::of_store(&copied)).await;
        // This copy of the store has no engine, and the history is read by SQL.
        let (shard, store) = (ShardId::new(0), Arc::new(store.with_sql(Self::default())));
        self.with_shard_column.retry_with_shard_column(result, shard, &store, request).await
    }
}

impl MemorySql {
    /// Answers a query over the versions that `copy` returns on a blocking thread.
    pub(crate) async fn answer_over(
        &self,
        request: SqlRequest,
        copy: impl FnOnce() -> Result<Versions, ReadError> + Send + 'static,
    ) -> Result<SqlReply, SqlError> {
        let limit_ms = request.timeout_ms;
        let run = move |stop: &StopSignal| {
            if stop.is_due() {
                return Err(stop.error());
            }
            let versions = copy()?;
            let revision = versions.revision;
            let connection = database_of(versions).map_err(ReadError::from)?;
            configure(&connection).map_err(store_error)?;
            let views = views::create(&connection, &KeyRuns::new()).map_err(store_error)?;
            answer(connection, views, &request, revision, stop)
        };
        self.permits.run_blocking(limit_ms, run).await
    }
}

/// The versions of all keys of a store, those of each key oldest first.
pub(crate) struct Versions {
    pub(crate) revision: Revision,
    pub(crate) horizon: Revision,
    pub(crate) versions: Vec<(Key, Version)>,
}

impl Versions {
    fn of_store(store: &MemoryStore) -> Result<Self, ReadError> {
        let (revision, horizon) = (store.revision(), store.horizon());
        let kept = store.entries_at(horizon)?;
        let changes = store.changes(&KeyRange::all(), horizon);
        let changes = changes.map_err(|error| ReadError::Bug(error.to_string()))?;
        let kept = kept.iter().map(|entry| (entry.key.clone(), Version::of(entry)));
        let changes = changes.iter().map(|event| (event.key().clone(), version_after(event)));
        Ok(Self { revision, horizon, versions: kept.chain(changes).collect() })
    }
}

/// Writes the versions as the on-disk state of a state machine holds them.
fn database_of(
    Versions { revision, horizon, versions }: Versions,
) -> Result<Connection, StateError> {
    let connection = Connection::open_in_memory().map_err(from_sql)?;
    schema::initialize(&connection, GroupId::shard(ShardId::new(0)))?;
    Registers { revision, horizon, ..Registers::default() }.store(&connection)?;
    let mut rows = RowWriter::new(&connection)?;
    let mut newest = BTreeMap::<Key, StoredVersion>::new();
    for (key, version) in versions {
        let stored = rows.store(key.as_bytes(), &version)?;
        let before = newest.insert(key.clone(), stored);
        if version.mod_revision > horizon {
            let is_delete = version.live.is_none();
            rows.undo(version.mod_revision, key.as_bytes(), is_delete, before.as_ref())?;
        }
    }
    let mut keys = KeyRuns::new().writer(&connection, 0)?;
    newest.iter().try_for_each(|(key, version)| keys.put(key.as_bytes(), version))?;
    keys.finish()?;
    drop(rows);
    connection.execute_batch("COMMIT").map_err(from_sql)?;
    Ok(connection)
}

fn version_after(event: &WatchEvent) -> Version {
    match &event.change {
        WatchChange::Put(entry) => Version::of(entry),
        WatchChange::Delete { revision, .. } => Version { mod_revision: *revision, live: None },
    }
}
