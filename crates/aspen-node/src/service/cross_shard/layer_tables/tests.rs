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
use aspen_layers::table::TableKeys;
use aspen_sql::{QueriedShards, ShardedSql};
use aspen_txn::Database;
use async_trait::async_trait;
use serde_json::{Value as Json, json};

use super::*;

/// Each query, and the rows of its answer.
const QUERIES: [(&str, usize); 27] = [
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
    ("SELECT * FROM t WHERE id IS '00007'", 1),
    ("SELECT * FROM t WHERE id GLOB '0001?'", 10),
    ("SELECT * FROM t WHERE id IN ('00007', '00009') ORDER BY tenant COLLATE NOCASE", 2),
    ("SELECT * FROM t WHERE tenant = 1 AND created % 2 = 0 LIMIT 10", 10),
    ("SELECT * FROM e WHERE key = 1 AND EXISTS (SELECT 1 FROM t WHERE tenant = e.key)", 1),
    ("SELECT (SELECT id FROM t WHERE tenant = e.key) FROM e WHERE key = 1", 1),
    ("SELECT count(*) FROM s JOIN t ON t.tenant = s.id WHERE s.name = 'n4'", 1),
    ("SELECT max(id) FROM n", 1),
    ("SELECT * FROM n WHERE id > 98 ORDER BY id LIMIT 20", 20),
    ("SELECT CAST(id AS REAL) FROM n WHERE id = 7", 1),
    ("SELECT * FROM n WHERE id = CAST('7' AS INT)", 1),
    ("SELECT min(key) FROM e", 1),
    ("SELECT * FROM e ORDER BY key DESC LIMIT 20", 20),
    ("SELECT * FROM e WHERE key BETWEEN 95 AND 104.5", 10),
    ("SELECT * FROM e WHERE key = CAST('7' AS INT)", 1),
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

/// Creates a collection whose ids repeat the field `id`.
async fn collection(database: &Database, name: &str, index: &[&str], documents: Vec<Json>) {
    let index = index.iter().fold(DocumentIndex::new("i"), |index, path| index.field(*path));
    let options = CollectionOptions::default().index(index);
    let created = Collections::default().create(database, [name], options).await.unwrap();
    let id = |fields: &Json| DocumentId::new(fields["id"].to_string().trim_matches('"')).unwrap();
    let all = Vec::from_iter(documents.into_iter().map(|fields| (id(&fields), fields)));
    for batch in all.chunks(1_000) {
        database.run(async |tx| created.insert_many(&tx, batch).await).await.unwrap();
    }
}

async fn fill(database: &Database, count: i64) {
    let ticket = |n| json!({"id": format!("{n:05}"), "tenant": n % 3, "created": n});
    collection(database, "t", &["tenant", "created"], (0..count).map(ticket).collect()).await;
    collection(database, "n", &["id"], (0..count).map(|n| json!({"id": n})).collect()).await;
    let named = (0..5).map(|n| json!({"id": n, "name": format!("n{n}")}));
    collection(database, "s", &["unused"], named.collect()).await;
    let table = TableKeys::new(&Namespace::default(), "e");
    let keys = Vec::from_iter((0..count).map(|n| table.subspace().pack(&(n,)).unwrap()));
    for batch in keys.chunks(1_000) {
        let tx = database.begin();
        batch.iter().for_each(|key| tx.set(key.clone(), "0".try_into().unwrap()).unwrap());
        tx.commit().await.unwrap();
    }
}

async fn keys_read(rows: i64) -> Vec<usize> {
    let shard = Arc::new(CountedShard::default());
    fill(&Database::new(shard.store.clone()), rows).await;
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
    for (((query, _), small), large) in QUERIES.iter().zip(small).zip(large) {
        assert!(small == large && (1..500).contains(&large), "{query}: {small} and {large} keys");
    }
}
