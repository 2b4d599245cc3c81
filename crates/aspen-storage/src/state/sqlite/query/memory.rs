//! SQL over a `MemoryStore`, for programs that test themselves with one.

use std::collections::BTreeMap;
use std::path::Path;

use aspen_core::{
    GroupId, Key, KeyRange, KeyValue, MemoryStore, ReadError, ShardId, SqlEngine, SqlError,
    SqlReply, SqlRequest, WatchChange, WatchEvent,
};
use async_trait::async_trait;
use rusqlite::Connection;

use super::QueryPermits;
use super::errors::store_error;
use super::run::{answer, configure};
use super::stop::StopSignal;
use super::views::{self, Views};
use crate::state::sqlite::body::key_state::{RowWriter, StoredVersion};
use crate::state::sqlite::body::registers::Registers;
use crate::state::sqlite::body::schema;
use crate::state::sqlite::body::sql::from_sql;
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
}

#[async_trait]
impl SqlEngine for MemorySql {
    async fn answer(&self, store: MemoryStore, request: SqlRequest) -> Result<SqlReply, SqlError> {
        let limit_ms = request.timeout_ms;
        self.permits.run_blocking(limit_ms, move |stop| run(&store, &request, stop)).await
    }
}

fn run(store: &MemoryStore, request: &SqlRequest, stop: &StopSignal) -> Result<SqlReply, SqlError> {
    if stop.is_due() {
        return Err(stop.error());
    }
    let horizon = store.horizon();
    let kept = store.entries_at(horizon)?;
    let changes = store.changes(&KeyRange::all(), horizon);
    let changes = changes.map_err(|error| ReadError::Bug(error.to_string()))?;
    let connection = body_of(store, kept, changes).map_err(ReadError::from)?;
    let views = restrict(&connection).map_err(store_error)?;
    answer(connection, views, request, store.revision(), stop)
}

/// The store as the body of a state machine holds it: the entries at the horizon, and the changes
/// since.
fn body_of(
    store: &MemoryStore,
    kept: Vec<KeyValue>,
    changes: Vec<WatchEvent>,
) -> Result<Connection, StateError> {
    let connection = schema::create(Path::new(":memory:"), GroupId::shard(ShardId::new(0)))?;
    let (revision, horizon) = (store.revision(), store.horizon());
    Registers { revision, horizon, ..Registers::default() }.store(&connection)?;
    let mut rows = RowWriter::new(&connection)?;
    let mut newest = BTreeMap::<Key, StoredVersion>::new();
    for entry in kept {
        let stored = rows.store(entry.key.as_bytes(), &Version::of(&entry))?;
        newest.insert(entry.key, stored);
    }
    for event in changes {
        let (key, version) = (event.key().clone(), version_after(&event));
        let stored = rows.store(key.as_bytes(), &version)?;
        let before = newest.insert(key.clone(), stored);
        rows.undo(event.revision(), key.as_bytes(), event.is_delete(), before.as_ref())?;
    }
    for (key, version) in &newest {
        rows.current(key.as_bytes(), version)?;
    }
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

/// Adds the views, and refuses writes.
fn restrict(connection: &Connection) -> rusqlite::Result<Views> {
    configure(connection)?;
    let views = views::create(connection)?;
    connection.pragma_update(None, "query_only", true)?;
    Ok(views)
}
