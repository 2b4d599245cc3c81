//! Changes of many documents, and collections whose model or existence changes.

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_db::document::{DocumentType, Json, Patch, Placement, Predicate, Query, field};
use aspen_db::{Aspen, Conflict, Error, ErrorKind, Result};
use futures_util::future::{join_all, try_join};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Item {
    #[document(id)]
    id: String,
    #[document(index)]
    price: u64,
    views: u64,
    text: String,
}

fn items(count: u64) -> Vec<Item> {
    let item = |n| Item { id: format!("{n:04}"), price: n, views: 0, text: String::new() };
    (0..count).map(item).collect()
}

pub(crate) async fn beside_a_writer(db: Aspen) -> Result<()> {
    let shop =
        db.collection_with_placement::<Item>("bulk", Placement::Local { partitions: 3 }).await?;
    shop.insert_many(&items(400)).await?;
    let is_done = AtomicBool::new(false);
    let viewing = async {
        let mut views = 0;
        while !is_done.load(Ordering::Relaxed) {
            shop.update(format!("{:04}", views * 37 % 400), |item| item.views += 1).await?;
            views += 1;
        }
        Ok(views)
    };
    // Each document moves ahead in the index that the filter reads, and still matches.
    let raise = || shop.bulk(field("price").ge(100)).named("raise").update(|it| it.price += 1_000);
    let raising = async {
        let both = try_join(raise(), raise()).await;
        is_done.store(true, Ordering::Relaxed);
        both
    };
    let (views, (first, second)) = try_join(viewing, raising).await?;
    assert_eq!((first.changed + second.changed, raise().await?.matched), (300, 0));
    let all = shop.find(Query::all().ascending("@id")).all().await?;
    assert!(all.iter().map(|item| item.price).eq((0..100).chain(1_100..1_400)));
    assert_eq!(all.iter().map(|item| item.views).sum::<u64>(), views);
    assert_eq!(shop.bulk(field("price").lt(1_200)).delete().await?.changed, 200);
    assert_eq!(shop.count(Query::all()).await?, 200);
    assert!(shop.raw().check_index("by_price").await?.findings.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_change_stops_at_a_refused_document_and_resumes_there() -> Result<()> {
    let db = Aspen::memory().await?;
    let shop = db.collection::<Item>("shop").await?;
    shop.insert_many(&items(700)).await?;
    let cents = |refused: u64| {
        shop.bulk(Predicate::Everything).named("cents").rewrite(move |json| {
            let price = json["price"].as_u64().filter(|price| *price != refused);
            json["price"] = (100 * price.ok_or_else(|| Error::custom("no price"))?).into();
            Ok(())
        })
    };
    let error = cents(333).await.unwrap_err();
    assert_eq!(error.to_string(), "no price (stopped at document 0333 after changing 332)");
    let done = cents(u64::MAX).await?;
    assert_eq!((done.matched, done.changed), (367, 367));
    let all = shop.find(Query::all().ascending("@id")).all().await?;
    assert!(all.iter().map(|item| item.price).eq((0..700).map(|price| 100 * price)));
    Ok(())
}

#[tokio::test]
async fn a_change_ends_beside_inserts_and_fits_the_limits_of_transactions() -> Result<()> {
    let db = Aspen::memory().await?;
    let shop = db.collection::<Item>("shop").await?;
    shop.insert_many(&items(300)).await?;
    let (grow, mut steps) = (Patch::merge(json!({"text": "x".repeat(60_000)})), 0);
    let change = shop.bulk(Predicate::Everything).on_progress(|_| steps += 1).patch(&grow);
    let later = Item { id: "later".into(), ..items(1).remove(0) };
    let insert = async {
        while shop.get("0000").await?.unwrap().text.is_empty() {
            tokio::task::yield_now().await;
        }
        shop.insert(&later).await
    };
    assert_eq!(try_join(change, insert).await?.0.changed, 300);
    assert!(steps > 2);
    assert_eq!(shop.get("later").await?, Some(later));
    Ok(())
}

#[tokio::test]
async fn an_update_keeps_what_another_version_has_written() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    struct Line {
        count: u32,
    }
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Cart {
        #[serde(alias = "name")]
        title: String,
        #[serde(alias = "remark", default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
        lines: Vec<Line>,
        states: Vec<State>,
    }
    #[derive(Serialize, Deserialize)]
    enum State {
        Open,
        #[serde(other)]
        Unknown,
    }
    let db = Aspen::memory().await?;
    let carts = db.collection::<Cart>("carts").await?;
    let lines = json!([{"count": 1, "a/b": 1}, {"count": 2, "size": 2}]);
    let stored = json!({
        "name": "old", "remark": "old", "states": ["Late"], "lines": lines, "coupon": {"off": 5},
    });
    let id = db.transact(async |tx| Ok(carts.raw().add(tx.raw(), &stored).await?)).await?;
    carts
        .update(&id, |cart| (cart.title, cart.note, cart.lines[0].count) = ("new".into(), None, 7))
        .await?;
    carts.update(&id, |cart| cart.lines.insert(0, Line { count: 0 })).await?;
    carts.update(&id, |cart| cart.states.push(State::Open)).await?;
    let found = db.transact(async |tx| Ok(carts.raw().get(tx.raw(), &id).await?)).await?;
    let lines = json!([{"count": 0}, {"count": 7, "a/b": 1}, {"count": 2, "size": 2}]);
    assert_eq!(
        found.unwrap().value()?,
        json!({"title": "new", "states": ["Late", "Open"], "lines": lines, "coupon": {"off": 5}})
    );
    Ok(())
}

#[tokio::test]
async fn concurrent_patches_in_one_transaction_all_apply() -> Result<()> {
    let cluster = aspen_db::testing::TestCluster::start(1).await?;
    let db = cluster.connect().await?;
    let documents = db.raw_collection("d", Default::default()).await?;
    let id = db.transact(async |tx| Ok(documents.add(tx.raw(), &json!({})).await?)).await?;
    let [a, b] = [json!({"a": 1}), json!({"b": 2})].map(Patch::merge);
    let found: Json = db
        .transact(async |tx| {
            try_join(documents.patch(tx.raw(), &id, &a), documents.patch(tx.raw(), &id, &b))
                .await?;
            Ok(documents.get(tx.raw(), &id).await?.unwrap().value()?)
        })
        .await?;
    assert_eq!(found, json!({"a": 1, "b": 2}));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn a_handle_of_a_dropped_collection_fails_by_name() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    let before = db.snapshot().await?;
    let old = db.collection::<Item>("shop").await?;
    assert_eq!((old.get("0000").await?, before.collection(&old).get("0000").await?), (None, None));
    db.drop_collection("shop").await?;
    db.collection::<Item>("shop").await?.insert_many(&items(1)).await?;
    let errors = [
        old.get("0000").await.unwrap_err(),
        db.snapshot().await?.collection(&old).get("0000").await.unwrap_err(),
        old.update("0000", |_| {}).await.unwrap_err(),
        old.count(Query::all()).await.unwrap_err(),
        old.bulk(Predicate::Everything).delete().await.unwrap_err(),
        old.watch().await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.to_string().starts_with("no collection shop "), "{error}");
        assert_eq!(error.kind(), ErrorKind::Conflict);
    }
    Ok(())
}

#[tokio::test]
async fn all_that_build_a_unique_index_together_learn_of_the_duplicate() -> Result<()> {
    #[derive(Debug, Serialize, Deserialize, DocumentType)]
    struct Unique {
        #[document(unique)]
        price: u64,
    }
    let db = Aspen::memory().await?;
    let documents = db.raw_collection("shop", Default::default()).await?;
    let id = |n: u64| aspen_db::document::DocumentId::new(format!("{n:04}")).unwrap();
    let all = Vec::from_iter((0..1_500).map(|n| (id(n), json!({"price": n.min(1_498)}))));
    db.transact(async |tx| Ok(documents.insert_many(tx.raw(), &all).await?)).await?;
    for opened in join_all([(); 4].map(|()| db.collection::<Unique>("shop"))).await {
        let error = opened.unwrap_err();
        assert!(matches!(error.conflict(), Some(Conflict::Duplicate { .. })), "{error}");
    }
    assert!(documents.indexes().await?.is_empty());
    Ok(())
}
