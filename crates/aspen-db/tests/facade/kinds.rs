//! Queries agree with the values that a Rust type reads.

mod enums;
mod generated;
mod rust_types;
mod validated;

use aspen_db::document::{
    DocumentId, DocumentIndex, DocumentType, FieldKind, Json, Patch, Predicate, Query, field,
    filter,
};
use aspen_db::raw::layers::document::{Collection as Untyped, CollectionOptions, parse};
use aspen_db::{Aspen, Error, ErrorKind, FeedOptions, Result};
use futures_util::TryStreamExt;
use jiff::Timestamp;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_json::json;

async fn put(documents: &Untyped, id: impl ToString, document: Json) -> Result<()> {
    let id = DocumentId::new(id.to_string())?;
    documents.database().run(async |tx| documents.upsert(&tx, &id, &document).await).await?;
    Ok(())
}

async fn ids(documents: &Untyped, query: impl Into<Query>) -> Result<String> {
    let found = documents.find(&documents.snapshot().await?, query).await?;
    Ok(found.map_ok(|document| document.id().to_string()).try_collect().await?)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, impl Into<Error>>, part: &str) {
    let error: Error = result.err().expect(part).into();
    assert!(error.to_string().contains(part), "{error}");
    assert!(matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Conflict), "{error}");
}

#[derive(Serialize, Deserialize, DocumentType)]
struct Offer {
    #[document(unique)]
    price: Decimal,
    ends: Option<Timestamp>,
    #[serde(default)]
    tags: Vec<String>,
    seller: Option<Seller>,
    #[serde(default = "Timestamp::now")]
    seen: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct Seller {
    name: String,
    state: State,
}

#[derive(Serialize, Deserialize)]
enum State {
    Open,
    Closed,
}

#[tokio::test]
async fn what_has_no_single_meaning_is_refused() -> Result<()> {
    let db = Aspen::memory().await?;
    let offers = db.collection::<Offer>("offers").await?;
    put(offers.raw(), "a", json!({"price": "1"})).await?;
    for (text, part) in [
        ("prize != 1", "has no field `prize`"),
        ("seller.nam is null", "has no field `seller.nam`"),
        ("seller.name > 1", "it holds text"),
        (r#"seller.state != "open""#, r#"one of ["Open","Closed"]"#),
        (r#"price > "many""#, "kind decimal"),
        (r#"ends < "2030-01-01T00:00:00""#, "with a zone"),
        (r#"ends = "2030-01-01""#, "kind timestamp"),
        (r#"seen < "2030-01-01T00:00:00Z""#, "document a lacks `seen`"),
        ("@id > 1", "ids are text"),
    ] {
        assert_refused(offers.bulk(filter(text)?).delete().await, part);
    }
    for path in ["seller", "tags"] {
        assert_refused(offers.find(Query::all().ascending(path)).all().await, "cannot order");
    }
    assert_refused(offers.patch("a", &Patch::merge(json!({"prize": 2}))).await, "no field `prize`");
    assert_eq!(ids(offers.raw(), filter("prize is null and tags is null")?).await?, "a");
    assert_eq!(offers.count(filter("tags is null")?).await?, 0);
    Ok(())
}

#[tokio::test]
async fn an_index_that_finds_duplicates_under_a_kind_names_them_and_stays() -> Result<()> {
    let db = Aspen::memory().await?;
    let index = DocumentIndex::new("by_price").field("price").unique();
    let options = CollectionOptions::default().index(index);
    let old = db.raw_collection("offers", options.clone()).await?;
    put(&old, "a", json!({"price": "9.5"})).await?;
    put(&old, "b", json!({"price": "9.50"})).await?;
    let message = "of document b in unique index `by_price` (used by document a)";
    assert_refused(db.collection::<Offer>("offers").await, message);
    assert_refused(put(&old, "c", json!({"price": "9.5"})).await, "duplicate");
    assert!(db.raw_collection("offers", options).await?.kinds().is_empty());

    put(&old, "b", json!({"price": "10"})).await?;
    let offers = db.collection::<Offer>("offers").await?;
    assert_refused(put(&old, "c", json!({"price": 9.5})).await, "duplicate");
    assert_eq!(ids(&old.using_index("by_price"), Query::all().descending("price")).await?, "ba");
    assert_eq!(offers.raw().indexes().await?.len(), 1);
    assert_eq!(old.check_index("by_price").await?.differences, 0);
    Ok(())
}

#[tokio::test]
async fn kinds_that_contradict_each_other_are_refused_until_one_is_forgotten() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Retyped {
        ends: u64,
    }

    let db = Aspen::memory().await?;
    let offers = db.collection::<Offer>("offers").await?;
    assert_refused(db.collection::<Retyped>("offers").await, "`ends` has the kind timestamp");
    assert_refused(offers.set_kinds(&[("ends", Some(FieldKind::Date))]).await, "`ends`");
    offers.set_kinds(&[("ends", None)]).await?;
    db.collection::<Retyped>("offers").await.map(drop)
}

#[tokio::test]
async fn paths_and_indexes_look_into_arrays() -> Result<()> {
    let db = Aspen::memory().await?;
    let pairs = DocumentIndex::new("pairs").field("v[*].colour").field("v[*].size").unique();
    let items = db.raw_collection("items", CollectionOptions::default().index(pairs)).await?;
    let variant = |colour: &str, size: &str| json!({"colour": colour, "size": size});
    put(&items, "a", json!({"tags": ["keep"], "v": [variant("red", "S"), variant("blue", "M")]}))
        .await?;
    put(&items, "b", json!({"tags": ["old"], "v": [variant("red", "M")]})).await?;
    assert_refused(put(&items, "c", json!({"v": [variant("blue", "M")]})).await, "duplicate");
    assert_eq!(items.check_index("pairs").await?.entries, 3);
    let both = filter(r#"v[*].colour = "blue" and v[*].size = "S""#)?;
    assert_eq!(ids(&items.using_index("pairs"), both).await?, "a");
    assert_eq!(ids(&items, filter(r#"tags != "keep" and v.size is not null"#)?).await?, "b");

    let by_tag = DocumentIndex::new("by_tag").field("tags");
    assert_refused(
        items.create_index(by_tag.clone(), drop).await,
        "has an array on the path `tags`",
    );
    items.set_kinds(&[("tags", Some(FieldKind::List))]).await?;
    items.create_index(by_tag, drop).await?;
    assert_eq!(ids(&items.using_index("by_tag"), field("tags").eq("old")).await?, "b");
    Ok(())
}

#[test]
fn a_text_that_parsing_would_change_is_refused() {
    for (text, part) in [
        (r#"{"a": 1234567890.123456789}"#, "would be rounded"),
        (r#"{"a": 1e-400}"#, "would be rounded"),
        (r#"{"a": [{"b": 1, "\u0062": 2}]}"#, "occurs twice"),
        (r#"{"a": {"\u0024serde_json::private::RawValue": "1"}}"#, "is reserved"),
    ] {
        assert_refused(parse(text.as_bytes()), part);
    }
    let kept = parse(br#"{"a:": [0.10000000000000001, 1.50, 0e5], "b": "$serde_json::private::"}"#);
    assert_eq!(kept.unwrap()["a:"], json!([0.1, 1.5, 0.0]));
}

#[tokio::test]
async fn a_named_change_keeps_its_filter_and_patch() -> Result<()> {
    let db = Aspen::memory().await?;
    let offers = db.collection::<Offer>("offers").await?;
    let cleanup = async |limit: u8| offers.bulk(field("price").lt(limit)).named("x").delete().await;
    put(offers.raw(), "a", json!({"price": "5"})).await?;
    assert_eq!((cleanup(1).await?.changed, cleanup(1).await?.changed), (0, 0));
    assert_refused(cleanup(9).await, "another filter");
    let change = || offers.bulk(field("price").gt(0)).named("y");
    let price = |price: &str| Patch::merge(json!({"price": price}));
    assert_eq!(change().patch(&price("6")).await?.changed, 1);
    assert_eq!(change().patch(&price("6")).await?.changed, 0);
    assert_refused(change().patch(&price("7")).await, "another filter or patch");
    assert_refused(change().delete().await, "another filter or patch");
    Ok(())
}

#[tokio::test]
async fn a_feed_delivers_the_writes_of_a_migration() -> Result<()> {
    let db = Aspen::memory().await?;
    let offers = db.collection::<Offer>("offers").await?;
    put(offers.raw(), "a", json!({"cents": 150})).await?;
    let mut changes = offers.watch_with(&FeedOptions::new().previous(true)).await?;
    let migration = offers.bulk(Predicate::Everything);
    migration.patch(&Patch::merge(json!({"price": "1.50"}))).await?;
    assert_refused(changes.next_batch().await, "lacks its previous value");
    let change = changes.next_batch().await?.changes.remove(0);
    assert_eq!(change.value().map(|offer| offer.price), Some(Decimal::new(15, 1)));
    assert!(change.previous_error().unwrap().contains("price"));
    Ok(())
}

#[tokio::test]
async fn a_limit_hides_no_time_that_does_not_compare() -> Result<()> {
    let db = Aspen::memory().await?;
    let events = db.raw_collection("events", Default::default()).await?;
    events.set_kinds(&[("at", Some(FieldKind::Datetime))]).await?;
    events.create_index(DocumentIndex::new("by_at").field("at"), |_| {}).await?;
    for day in 10..30 {
        put(&events, day, json!({"at": format!("2030-01-{day}T00:00:00")})).await?;
    }
    let newest = || Query::all().descending("at").limit(1);
    assert_eq!(ids(&events, newest()).await? + &ids(&events, newest()).await?, "2929");
    put(&events, "new", json!({"at": "2031-01-01T00:00:00Z"})).await?;
    for _ in 0..2 {
        assert_refused(ids(&events, newest()).await, "all or none have a zone");
    }
    Ok(())
}
