//! Tests of SQL over the state: its results, its refusals and its limits. What holds for one shard
//! is checked for several and for a `MemoryStore` too.

mod answers;
mod concurrency;
mod differential;
mod functions;
mod generator;
mod limits;
mod refusals;
mod several_shards;
mod shards;

use std::path::Path;
use std::sync::Arc;

use aspen_core::{
    Consistency, MemoryStore, Operation, SqlError, SqlQuery, SqlReply, SqlRequest, SqlValue,
    Transaction,
};
use async_trait::async_trait;

use crate::state::StateMachine;
use crate::state::sqlite::tests::support::{entry, open, transaction};
use crate::state::sqlite::{MemorySql, SqliteStateMachine};

use shards::Shards;

/// What a query can be asked of.
#[async_trait]
pub(super) trait Queried: Send + Sync {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError>;
}

#[async_trait]
impl Queried for SqliteStateMachine {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.sql(request).await
    }
}

#[async_trait]
impl Queried for MemoryStore {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        self.sql(request).await
    }
}

#[async_trait]
impl<T: Queried + ?Sized> Queried for Arc<T> {
    async fn query(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        (**self).query(request).await
    }
}

/// The same writes in a store of one shard, in one of three, and in a `MemoryStore`.
pub(super) async fn every_store(dir: &Path, operations: Vec<Operation>) -> [Arc<dyn Queried>; 3] {
    let one = open(&dir.join("one"));
    one.apply(vec![entry(1, vec![transaction(operations.clone())])]).await.unwrap();
    let three = Shards::open(dir, 3);
    three.write(operations.clone()).await;
    [one, three, Arc::new(memory(vec![operations]))]
}

/// A `MemoryStore` after some transactions.
pub(super) fn memory(transactions: Vec<Vec<Operation>>) -> MemoryStore {
    let store = MemoryStore::new().with_sql(MemorySql::default());
    for success in transactions {
        store.execute(&Transaction { success, ..Transaction::default() });
    }
    store
}

pub(super) async fn ask(store: &dyn Queried, query: &str) -> Result<SqlReply, SqlError> {
    store.query(SqlRequest { rows_max: 10_000, timeout_ms: 30_000, ..SqlRequest::new(query) }).await
}

pub(super) async fn stale(store: &dyn Queried, query: &str) -> SqlReply {
    let request = SqlRequest { consistency: Consistency::Stale, ..SqlRequest::new(query) };
    store.query(request).await.unwrap()
}

/// The rows of a query, as lines: `|` between values.
pub(super) async fn lines(store: &dyn Queried, query: &str) -> Vec<String> {
    let reply = ask(store, query).await.unwrap();
    assert!(!reply.truncated);
    reply.rows.iter().map(|row| line(&row.0)).collect()
}

pub(super) fn line(values: &[SqlValue]) -> String {
    let shown = values.iter().map(|value| match value {
        SqlValue::Null => "-".to_owned(),
        SqlValue::Integer(number) => number.to_string(),
        SqlValue::Real(number) => format!("{number:?}"),
        SqlValue::Text(text) => text.clone(),
        SqlValue::Blob(bytes) => format!("x'{}'", bytes.escape_ascii()),
    });
    shown.collect::<Vec<_>>().join("|")
}
