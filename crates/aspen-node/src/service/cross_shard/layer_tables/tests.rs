//! Counts the keys that SQL reads for short answers, at two sizes.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_core::request::sql::SqlStatement;
use aspen_core::{
    KeyValueStore, MemoryStore, ReadError, Revision, ScanPage, ScanRequest, ShardId, SqlReply,
    SqlRequest,
};
use aspen_layers::document::{CollectionOptions, Collections, DocumentId, DocumentIndex};
use aspen_storage::{QueriedShards, ShardedSql};
use aspen_txn::Database;
use async_trait::async_trait;
use serde_json::json;

use super::*;

/// Each query, and the rows of its answer.
const QUERIES: [(&str, usize); 12] = [
    ("SELECT * FROM t WHERE tenant = 1 AND id = '00007'", 1),
    ("SELECT * FROM t WHERE id IN ('00007', '00009')", 2),
    ("SELECT * FROM t WHERE id >= '00100' AND id < '00120'", 20),
    ("SELECT * FROM t ORDER BY id DESC LIMIT 20", 20),
    ("SELECT * FROM t WHERE tenant = 1 ORDER BY created DESC, id DESC LIMIT 20", 20),
    ("SELECT * FROM t WHERE tenant IN (0, 1) ORDER BY created DESC LIMIT 20", 20),
    ("SELECT * FROM t WHERE tenant = 0 OR tenant = 1 ORDER BY created DESC LIMIT 20", 20),
    ("SELECT * FROM t WHERE tenant = 1 AND created < 60 AND lower(id) IN ('00007')", 1),
    ("SELECT max(created) FROM t WHERE tenant = 1", 1),
    ("SELECT min(created) FROM t WHERE tenant = 1", 1),
    ("SELECT b.id FROM t a JOIN t b ON b.id = a.id WHERE a.tenant = 1 AND a.created < 60", 20),
    (
        "SELECT b.id FROM t a JOIN t b ON b.tenant = 2 AND b.created = a.created + 1 \
         WHERE a.tenant = 1 AND a.created < 60",
        20,
    ),
];

#[derive(Default)]
struct CountedShard {
    store: Arc<MemoryStore>,
    keys: AtomicUsize,
}

#[async_trait]
impl QueriedShards for CountedShard {
    fn owners(&self, _: &KeyRange) -> Vec<ShardId> {
        vec![ShardId::new(0)]
    }

    async fn snapshot(&self, _: &KeyRange) -> Result<BTreeMap<ShardId, Revision>, ReadError> {
        let first = ScanRequest { limit: 1, ..ScanRequest::new(KeyRange::all()) };
        Ok([(ShardId::new(0), self.store.scan(first).await?.revision)].into())
    }

    async fn scan(&self, _: ShardId, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let page = self.store.scan(request).await?;
        self.keys.fetch_add(page.entries.len().max(page.count as usize), Ordering::Relaxed);
        Ok(page)
    }

    async fn sql(&self, _: ShardId, _: SqlRequest) -> Result<SqlReply, SqlError> {
        Err(SqlError::Unsupported("collections need only scans".to_owned()))
    }
}

async fn keys_read(documents: usize) -> Vec<usize> {
    let shard = Arc::new(CountedShard::default());
    let database = Database::new(shard.store.clone());
    let indexes = vec![DocumentIndex::new("by_tenant").field("tenant").field("created")];
    let options = CollectionOptions { indexes, ..CollectionOptions::default() };
    let tickets = Collections::default().create(&database, ["t"], options).await.unwrap();
    let all = Vec::from_iter((0..documents).map(|n| {
        let id = format!("{n:05}");
        (DocumentId::new(&id).unwrap(), json!({"id": id, "tenant": n % 3, "created": n}))
    }));
    for batch in all.chunks(1_000) {
        database.run(async |tx| tickets.insert_many(&tx, batch).await).await.unwrap();
    }
    let mut counts = Vec::new();
    for (query, rows) in QUERIES {
        let (sql, names) = (ShardedSql::default(), ShardedSql::names_in(query));
        let tables = move |name: &str, read: ReadSnapshot<'_>| {
            open(&Namespace::default(), name, &names, read)
        };
        let request = SqlRequest { timeout_ms: 30_000, ..SqlRequest::new(query) };
        let statement = SqlStatement::new(request, Default::default(), Default::default());
        let page = sql.start(shard.clone(), &statement, tables).await;
        assert_eq!(page.expect(query).reply.rows.len(), rows, "{query}");
        counts.push(shard.keys.swap(0, Ordering::Relaxed));
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_answer_reads_as_many_keys_in_a_collection_of_ten_times_the_size() {
    let (small, large) = (keys_read(900).await, keys_read(9_000).await);
    assert_eq!(small, large);
    assert!(large.iter().all(|keys| (1..500).contains(keys)), "{large:?}");
}
