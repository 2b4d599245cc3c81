//! Collections in directories: creation, listing and drops.

use aspen_core::Value;
use aspen_layers::directory::{DirectoryError, DirectoryLayer};
use aspen_layers::document::{CollectionOptions, Collections, DocumentError, DocumentIndex};
use aspen_layers::index::Placement;
use aspen_layers::query::field;
use aspen_txn::Transaction;
use serde_json::json;

use super::support::id;
use crate::stores::store;

#[tokio::test]
async fn paths_are_created_listed_and_opened() {
    let (_, database) = store();
    let collections = Collections::default();
    collections.create(&database, ["shop", "orders"], default_options()).await.unwrap();
    collections.create(&database, ["users"], default_options()).await.unwrap();
    let tx = database.begin();
    DirectoryLayer::new().create(&tx, ["other"], b"something").await.unwrap();
    tx.commit().await.unwrap();
    let tx = database.begin();
    let all = collections.list(&tx, [""; 0]).await.unwrap();
    assert_eq!(all, [vec!["shop", "orders"], vec!["users"]]);
    assert_eq!(collections.list(&tx, ["shop"]).await.unwrap(), [["shop", "orders"]]);
    let error = collections.create(&database, ["users"], default_options()).await.unwrap_err();
    assert_eq!(error.to_string(), "collection users already exists");
    let error = collections.open(&database, ["shop", "carts"]).await.unwrap_err();
    assert_eq!(error.to_string(), "no collection shop/carts");
    let error = collections.open(&database, ["other"]).await.unwrap_err();
    assert!(
        matches!(error, DocumentError::Directory(DirectoryError::OtherLayer { .. })),
        "{error}"
    );
    let opened = collections.create_or_open(&database, ["users"], default_options()).await.unwrap();
    opened.insert(&tx, &id("a"), &json!({})).await.unwrap();
}

#[tokio::test]
async fn a_drop_takes_steps_and_stops_writers_at_once() {
    let (store, database) = store();
    let collections = Collections::default();
    let things = collections.create(&database, ["things"], default_options()).await.unwrap();
    for batch in 0..3 {
        database
            .run(async |tx| {
                let named = (0..2_000).map(|n| (id(&format!("{batch}-{n}")), json!({"n": n})));
                things.insert_many(&tx, &named.collect::<Vec<_>>()).await
            })
            .await
            .unwrap();
    }
    collections.drop(&database, ["things"]).await.unwrap();
    let late = database.run(async |tx| things.insert(&tx, &id("late"), &json!({})).await).await;
    assert!(matches!(late, Err(DocumentError::NoCollection { .. })), "{late:?}");
    let error = collections.open(&database, ["things"]).await.unwrap_err();
    assert_eq!(error.to_string(), "no collection things");
    assert!(collections.drop(&database, ["things"]).await.is_err());
    let left = super::support::key_count(&store).await;
    assert!(left < 6, "{left} keys: the directory layer's own");
}

/// Regression test: dropping `shop` also dropped `shop/orders`, since its directory is below.
#[tokio::test]
async fn a_drop_leaves_what_is_below_alone() {
    let (_, database) = store();
    let collections = Collections::default();
    for path in [&["shop"][..], &["shop", "eu", "orders"], &["shop", "users"]] {
        collections.create(&database, path, default_options()).await.unwrap();
    }
    let error = collections.drop(&database, ["shop"]).await.unwrap_err();
    let expected = "collection shop cannot be dropped alone: shop/eu/orders is below it and not \
                    empty";
    assert_eq!(error.to_string(), expected);
    let shop = collections.open(&database, ["shop"]).await.unwrap();
    database.run(async |tx| shop.add(&tx, &json!({})).await).await.unwrap();
    collections.drop(&database, ["shop", "eu", "orders"]).await.unwrap();

    let cache = async |tx: Transaction| {
        let directories = DirectoryLayer::new();
        let cache = directories.create_or_open(&tx, ["shop", "cache"], b"").await?;
        Ok::<_, DirectoryError>(tx.set(cache.subspace().pack(&(1,))?, Value::default())?)
    };
    database.run(cache).await.unwrap();
    let error = collections.drop_recursive(&database, ["shop"]).await.unwrap_err();
    assert!(error.to_string().contains("shop/cache"), "{error}");
    let tx = database.begin();
    assert_eq!(collections.list(&tx, [""; 0]).await.unwrap(), [["shop"]]);
    DirectoryLayer::new().remove(&tx, ["shop", "cache"]).await.unwrap();
    tx.commit().await.unwrap();
    // Only empty directories are left.
    collections.drop(&database, ["shop"]).await.unwrap();
    assert!(!DirectoryLayer::new().exists(&database.begin(), ["shop"]).await.unwrap());
}

/// A handle that was opened before the drop queries by indexes that do not exist.
#[tokio::test]
async fn a_dropped_collection_rejects_queries() {
    let (_, database) = store();
    let collections = Collections::default();
    for placement in [Placement::default(), Placement::Local { partitions: 3 }, Placement::Global] {
        let options =
            default_options().placement(placement).index(DocumentIndex::new("by_n").field("n"));
        let things = collections.create(&database, ["things"], options).await.unwrap();
        collections.drop(&database, ["things"]).await.unwrap();
        let snapshot = database.snapshot().await.unwrap();
        let one = || field("n").eq(1);
        for error in [
            things.find(&snapshot, one()).await.err().unwrap(),
            things.count(&database.begin(), one()).await.unwrap_err(),
            things.find_page(one(), 10, None).await.unwrap_err(),
            things.explain(&snapshot, one()).await.unwrap_err(),
        ] {
            assert!(matches!(error, DocumentError::NoCollection { .. }), "{error}");
        }
    }
}

fn default_options() -> CollectionOptions {
    CollectionOptions::default()
}
