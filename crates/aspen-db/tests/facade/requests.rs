//! The number of requests that a call takes, and the caches that save them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_db::document::{DocumentIndex, DocumentType, Patch, Query, field};
use aspen_db::raw::client::{CallError, Channel, Client, ClientOptions, PeerAddress};
use aspen_db::raw::core::request::access::IssueTicket;
use aspen_db::raw::core::{
    ClientRequest, ClientResponse, GatherRequest, GatherScan, Key, KeyRange, KeyValueStore,
    Pointer, Targets,
};
use aspen_db::testing::TestCluster;
use aspen_db::{Aspen, Conflict, Result, Rights};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct User {
    #[document(id)]
    id: u32,
    #[document(unique)]
    email: String,
    #[document(index)]
    team: u32,
    score: u32,
}

fn user(id: u32) -> User {
    User { id, email: format!("{id}@example.com"), team: id % 10, score: id }
}

struct Recording {
    channel: Arc<dyn Channel>,
    requests: Mutex<Vec<ClientRequest>>,
}

#[async_trait]
impl Channel for Recording {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        self.requests.lock().unwrap().push(request.clone());
        self.channel.call(peer, request, timeout).await
    }
}

impl Recording {
    /// Checks the median, since the first calls fill caches and a client has requests of its own.
    async fn expect<T>(&self, name: &str, most: usize, call: impl AsyncFn(u32) -> Result<T>) {
        let mut calls = Vec::new();
        for number in 0..9 {
            self.requests.lock().unwrap().clear();
            call(number).await.unwrap();
            calls.push(std::mem::take(&mut *self.requests.lock().unwrap()));
        }
        calls.sort_by_key(Vec::len);
        assert!(calls[4].len() <= most, "{name}: {:#?}", calls[4]);
    }
}

async fn count_requests(nodes: u64, shards: u16) -> Result<()> {
    let cluster = TestCluster::start_with_shards(nodes, shards).await?;
    let plain = cluster.connect().await?;
    let sent =
        Arc::new(Recording { channel: plain.client().channel(), requests: Mutex::default() });
    let ticket = cluster.ticket().parse().unwrap();
    let db = Aspen::from(Client::over(sent.clone(), ticket, ClientOptions::default()));
    let (users, jobs) = (db.collection::<User>("users").await?, db.queue("jobs")?);
    users.insert_many(&(0..300).map(user).collect::<Vec<_>>()).await?;

    let finds = async |query: Query, expected: Vec<User>| {
        let mut found = users.find(query).all().await?;
        found.sort_by_key(|user| user.id);
        assert_eq!(found, expected);
        Ok(())
    };
    let by_id = async |id| finds(field("id").eq(id).into(), vec![user(id)]).await;
    sent.expect("find by id", 1, by_id).await;
    let by_email = async |id| finds(field("email").eq(user(id).email).into(), vec![user(id)]).await;
    sent.expect("find by a unique index", 1, by_email).await;
    let team = |team: u32| (0..30).map(|it| user(it * 10 + team)).collect();
    let by_team = async |it| finds(field("team").eq(it).into(), team(it)).await;
    sent.expect("find by an index", 1, by_team).await;
    sent.expect("find_one", 1, async |it| users.find_one(field("team").eq(it)).await).await;
    let sql =
        async |id: u32| db.sql_with("SELECT email FROM users WHERE id = ?", [id.into()]).await;
    sent.expect("SQL", 1, sql).await;
    sent.expect("insert", 1, async |id| users.insert(&user(1_000 + id)).await).await;
    sent.expect("delete", 2, async |id| users.delete(1_000 + id).await).await;
    sent.expect("update", 2, async |id| users.update(id, |it| it.team += 1).await).await;
    let patch = |id| Patch::merge(json!({"email": format!("new{id}")}));
    sent.expect("patch", 2, async |id| users.patch(id, &patch(id)).await).await;

    let received = Mutex::new(Vec::new());
    sent.expect("send", 1, async |_| jobs.send("job").await).await;
    let receive = async |_| {
        let job = jobs.receive().await?;
        received.lock().unwrap().push(job);
        Ok(())
    };
    sent.expect("receive", 2, receive).await;
    let next = || received.lock().unwrap().pop().unwrap();
    sent.expect("ack", 1, async |_| next().ack().await).await;
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_takes_few_requests_with_one_shard() -> Result<()> {
    count_requests(1, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_takes_few_requests_with_four_shards() -> Result<()> {
    count_requests(3, 4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_finds_the_shards_that_another_client_has_resized() -> Result<()> {
    let cluster = TestCluster::start(1).await?;
    let (db, admin) = (cluster.connect().await?, cluster.connect().await?);
    let users = db.collection::<User>("users").await?;
    users.insert(&user(7)).await?;
    for shards in [2, 3] {
        assert_eq!(users.find_one(field("team").eq(7)).await?, Some(user(7)));
        crate::resize(&admin, shards).await?;
    }
    assert_eq!(users.count(field("team").eq(7)).await?, 1);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_cached_follows_the_changes_of_another_client() -> Result<()> {
    let cluster = TestCluster::start_with_shards(1, 2).await?;
    let (db, other) = (cluster.connect().await?, cluster.connect().await?);
    let (users, theirs) =
        (db.collection::<User>("users").await?, other.collection::<User>("users").await?);
    users.insert_many(&(0..20).map(user).collect::<Vec<_>>()).await?;
    let check = async |expected: u64| -> Result<()> {
        for _ in 0..3 {
            assert_eq!(users.count(field("team").eq(1)).await?, expected);
            let rows = db.sql("SELECT count(*) AS n FROM users WHERE team = 1").await?;
            assert_eq!(rows.deserialize::<(u64,)>()?, [(expected,)]);
        }
        Ok(())
    };
    check(2).await?;
    theirs.drop_index("by_team").await?;
    theirs.insert(&user(21)).await?;
    check(3).await?;

    users.insert(&user(30)).await?;
    theirs
        .raw()
        .create_index(DocumentIndex::new("by_score").field("score").unique(), |_| {})
        .await?;
    for taken in [user(30), User { score: 1, ..user(40) }, User { id: 41, score: 41, ..user(1) }] {
        let error = users.insert(&taken).await.unwrap_err();
        assert!(matches!(error.conflict(), Some(Conflict::Duplicate { .. })), "{error}");
    }

    let all = "SELECT * FROM users WHERE id = 1";
    assert_eq!(db.sql(all).await?.columns(), db.sql(all).await?.columns());
    let late = |document: &mut serde_json::Value| {
        document["late"] = true.into();
        Ok(())
    };
    theirs.bulk(field("id").eq(1)).rewrite(late).await?;
    assert!(db.sql(all).await?.columns().contains(&"late".to_owned()));
    other.drop_collection("users").await?;
    assert!(db.sql(all).await.unwrap_err().to_string().contains("no such table"));
    let dropped = users.count(field("team").eq(1)).await.unwrap_err();
    assert_eq!(users.insert(&user(50)).await.unwrap_err().kind(), dropped.kind());
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kept_statement_follows_its_namespace_and_its_tables_name() -> Result<()> {
    for shards in [1, 4] {
        let cluster = TestCluster::start_with_shards(1, shards).await?;
        let db = cluster.connect().await?;
        let (a, b) = (db.namespace("a/")?, db.namespace("b/")?);
        let ids =
            async |tenant: &Aspen| tenant.sql("SELECT id FROM users").await?.deserialize::<u32>();
        for (tenant, id) in [(&a, 1), (&b, 2)] {
            tenant.collection("users").await?.insert(&user(id)).await?;
        }
        for (tenant, id) in [(&a, 1), (&a, 1), (&b, 2), (&b, 2), (&a, 1), (&a, 1)] {
            assert_eq!(ids(tenant).await?, [id]);
        }
        a.collection("users").await?.insert(&user(3)).await?;
        assert_eq!(ids(&a).await?, [1, 3]);
        a.drop_collection("users").await?;
        a.collection("users").await?.insert(&user(4)).await?;
        assert_eq!((ids(&a).await?, ids(&a).await?), (vec![4], vec![4]));
        a.table::<u8, u8>("users").put(&1, &1).await?;
        assert!(ids(&a).await.unwrap_err().to_string().contains("ambiguous table name"));
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pointer_leads_to_no_key_outside_a_scope() -> Result<()> {
    let cluster = TestCluster::start(1).await?;
    let admin = cluster.connect().await?;
    for (key, value) in [("app/to/1", "app/own"), ("app/to/2", "secret"), ("app/own", "1")] {
        admin.put(key, value).await?;
    }
    admin.put("secret", "2").await?;
    let ticket = admin.client().request(&IssueTicket::new("app", Rights::Read, ["app/"])).await?;
    let scoped = Aspen::connect(ticket).await?;
    let targets = Some(Targets { prefix: "".into(), pointer: Pointer::Value, limit: 10 });
    let scans = vec![GatherScan { targets, ..GatherScan::new(KeyRange::prefix("app/to/"), 10) }];
    let request = |within| GatherRequest { within, keys: Vec::new(), scans: scans.clone() };
    let reply = scoped.client().gather(&request(KeyRange::prefix("app/")), None).await?.unwrap();
    let found: Vec<Key> = reply.found.into_iter().map(|entry| entry.key).collect();
    assert_eq!((found, reply.absent), (vec![Key::new("app/own")?], Vec::new()));
    assert_eq!(scoped.client().gather(&request(KeyRange::all()), None).await?, None);
    cluster.shutdown().await;
    Ok(())
}
