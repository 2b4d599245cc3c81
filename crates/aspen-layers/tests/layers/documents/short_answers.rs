//! The keys that queries, listings and builds read, in small and large collections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_core::{
    KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage, ScanRequest,
    ShardId, TransactionOutcome, WriteCommand, WriteError,
};
use aspen_layers::document::{Collection, CollectionOptions, Collections, DocumentIndex, filter};
use aspen_layers::query::Query;
use async_trait::async_trait;
use futures_util::TryStreamExt;
use serde_json::json;

use super::support::id;
use crate::stores::{database_over, store};

/// Like a remote store, it never answers at once, so that queries do not read ahead for free.
#[derive(Default)]
struct CountingStore {
    store: MemoryStore,
    keys: AtomicUsize,
    requests: AtomicUsize,
}

impl CountingStore {
    async fn count(&self, keys: usize) {
        self.keys.fetch_add(keys, Ordering::Relaxed);
        self.requests.fetch_add(1, Ordering::Relaxed);
        tokio::task::yield_now().await;
    }
}

#[async_trait]
impl KeyValueStore for CountingStore {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.count(request.keys.len()).await;
        self.store.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let page = self.store.scan(request).await?;
        self.count(page.entries.len()).await;
        Ok(page)
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.store.write(command).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.store.sole_shard(range)
    }
}

async fn tickets(count: usize) -> (Arc<CountingStore>, Collection) {
    let store = Arc::new(CountingStore::default());
    let database = database_over(store.clone());
    let index = DocumentIndex::new("by_state").field("state").field("created");
    let options = CollectionOptions::default().index(index);
    let tickets = Collections::default().create(&database, ["tickets"], options).await.unwrap();
    let all = Vec::from_iter((0..count).map(|n| {
        let (name, state) = (format!("{n:06}"), ["open", "pending", "closed"][n % 3]);
        (id(&name), json!({"id": name, "state": state, "created": n / 6}))
    }));
    for batch in all.chunks(500) {
        database.run(async |tx| tickets.insert_many(&tx, batch).await).await.unwrap();
    }
    let id = json!({"name": "id", "shape": 1, "fallback": {"missing": "id"}});
    let model = json!({"name": "Ticket", "shapes": [{"members": [id]}]});
    (store, tickets.with_model(Arc::new(serde_json::from_value(model).unwrap())))
}

async fn find(tickets: &Collection, query: Query) -> Vec<String> {
    let found = tickets.find(&tickets.snapshot().await.unwrap(), query).await.unwrap();
    found.map_ok(|document| document.id().to_string()).try_collect().await.unwrap()
}

#[tokio::test]
async fn ten_times_the_documents_cost_the_same() {
    let sizes = [tickets(600).await, tickets(6_000).await];
    for (condition, order, results) in [
        (r#"@id = "000007""#, "", 1),
        (r#"state = "pending" and id = "000007""#, "", 1),
        (r#"@id in ["000007", "000300", "x"]"#, "created", 2),
        (r#"@id > "000100""#, "@id", 20),
        (r#"id starts with "00001""#, "", 10),
        ("created >= 0", "-@id", 20),
        ("created >= 0", "-id", 20),
        (r#"state = "open" and created >= 4 and created < 9"#, "-@id", 10),
        (r#"state = "open""#, "-created -@id", 20),
        (r#"state = "open""#, "-created @id", 20),
        (r#"state in ["open", "pending"]"#, "-created", 20),
        (r#"state = "open" or state = "closed""#, "created @id", 20),
        (r#"@id > "000100" or (@id = "000100" and created > 0)"#, "@id", 20),
        (r#"state = "open" and (created > 80 or (created = 80 and @id > "0"))"#, "created @id", 20),
        (
            r#"state > "open" or (state = "open" and (created > 80 or created = 80 and @id > "0"))"#,
            "state created @id",
            20,
        ),
        (
            r#"state in ["open", "closed"] and (created < 20 or (created = 20 and @id < "1"))"#,
            "-created -@id",
            20,
        ),
    ] {
        let query = Query::new(filter(condition).unwrap()).limit(20);
        let query = order.split_whitespace().fold(query, Query::order_by);
        for (store, tickets) in &sizes {
            store.keys.store(0, Ordering::Relaxed);
            assert_eq!(find(tickets, query.clone()).await.len(), results, "{query}");
            let keys = store.keys.load(Ordering::Relaxed);
            assert!(keys <= 10 + 8 * results, "{query} read {keys} keys");
        }
    }
}

#[tokio::test]
async fn a_field_named_id_stands_for_the_id_only_while_they_are_equal() {
    let (_, tickets) = tickets(3).await;
    let by_field = || Query::new(filter(r#"id = "000001""#).unwrap());
    let other = Collection::open(tickets.database(), tickets.subspace()).await.unwrap();
    let insert = async |tx| other.insert(&tx, &id("z"), &json!({"id": "000001"})).await;
    let tx = tickets.database().begin();
    assert_eq!(tickets.count(&tx, by_field()).await.unwrap(), 1);
    tickets.database().run(insert).await.unwrap();
    tickets.delete(&tx, &id("000002")).await.unwrap();
    assert!(tx.commit().await.unwrap_err().is_retryable());
    assert_eq!(find(&tickets, by_field()).await, ["000001", "z"]);
    assert_eq!(find(&tickets, Query::all().descending("id").limit(1)).await, ["000002"]);
}

#[tokio::test]
async fn an_integer_in_the_field_named_id_finds_its_document() {
    let (store, tickets) = tickets(0).await;
    let all = Vec::from_iter((0..100).map(|n| (id(&n.to_string()), json!({"id": n}))));
    tickets.database().run(async |tx| tickets.insert_many(&tx, &all).await).await.unwrap();
    store.keys.store(0, Ordering::Relaxed);
    assert_eq!(find(&tickets, filter(r#"id in [7.0, 8.5, "9"]"#).unwrap().into()).await, ["7"]);
    assert!(store.keys.load(Ordering::Relaxed) < 20);
    assert_eq!(find(&tickets, filter("id > 8").unwrap().into()).await.len(), 91);
}

#[tokio::test]
async fn a_listing_takes_a_few_requests() {
    let store = Arc::new(CountingStore::default());
    let (database, collections) = (database_over(store.clone()), Collections::default());
    let mut paths = Vec::from_iter((0..120).map(|n| vec![format!("t{}", n % 40), n.to_string()]));
    for path in &paths {
        collections.create(&database, path, CollectionOptions::default()).await.unwrap();
    }
    paths.sort();
    store.requests.store(0, Ordering::Relaxed);
    assert_eq!(collections.list(&database.begin(), [""; 0]).await.unwrap(), paths);
    assert_eq!(collections.list(&database.begin(), ["t0"]).await.unwrap(), paths[..3]);
    assert_eq!(collections.unfinished(&database).await.unwrap(), []);
    let requests = store.requests.load(Ordering::Relaxed);
    assert!(requests < 25, "{requests}");
}

#[tokio::test]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn a_listing_continues_over_several_pages() {
    let (database, directories) = (store().1, aspen_layers::directory::DirectoryLayer::new());
    let mut paths = Vec::from_iter((0..2_100).map(|n| vec![n.to_string()]));
    for path in &paths {
        database.run(async |tx| directories.create(&tx, path, b"").await).await.unwrap();
    }
    paths.sort();
    let found = directories.descendants(&database.begin(), Vec::new()).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.path().to_vec())), paths);
}
