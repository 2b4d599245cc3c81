//! The list of fields that writers keep for SQL.

use aspen_core::{Key, Value};
use aspen_layers::document::{Collection, Collections};
use aspen_layers::tuple::{self, Tuple};
use aspen_txn::Database;
use serde_json::{Value as Json, json};

use super::support::{collection, id};
use crate::stores::store;

async fn named(database: &Database) -> Collection {
    Collections::default().create_or_open(database, ["c"], Default::default()).await.unwrap()
}

fn key(documents: &Collection) -> Key {
    documents.subspace().in_one_partition().pack(&(0, "fields")).unwrap()
}

async fn list(documents: &Collection) -> Option<Value> {
    documents.database().begin().get(&key(documents)).await.unwrap()
}

async fn insert(documents: &Collection, name: &str, document: Json) -> bool {
    let insert = async |tx| documents.insert(&tx, &id(name), &document).await;
    documents.database().run(insert).await.is_ok()
}

#[tokio::test]
async fn the_list_is_stored_as_documented() {
    let documents = named(&store().1).await;
    assert!(insert(&documents, "7", json!({"z": 1, "id": 7, "": 2})).await);
    assert!(!insert(&documents, "7", json!({"refused": 1, "id": 8})).await);
    assert_eq!(
        list(&documents).await.unwrap().as_bytes(),
        b"\x15\x01\x27\x27\x26\x05\x02z\0\x02id\0\0"
    );
}

#[tokio::test]
async fn writers_of_new_fields_do_not_conflict() {
    let (_, database) = store();
    let (one, other) = (named(&database).await, named(&database).await);
    let (first, second) = (database.begin(), database.begin());
    one.insert(&first, &id("1"), &json!({"a": 1})).await.unwrap();
    other.insert(&second, &id("2"), &json!({"b": 1})).await.unwrap();
    second.commit().await.unwrap();
    first.commit().await.unwrap();
    assert!(list(&one).await.unwrap().as_bytes().ends_with(b"\x02a\0\x02b\0\0"));
}

#[tokio::test]
async fn a_full_list_refuses_no_document() {
    let documents = named(&store().1).await;
    let wide = (0..5_000).map(|field| (format!("{field:0256}"), field)).collect();
    assert!(insert(&documents, "a", wide).await);
    let (.., names): (u8, bool, bool, bool, Tuple) =
        tuple::unpack(list(&documents).await.unwrap().as_bytes()).unwrap();
    assert_eq!(names.elements().len(), 1_001, "1,000 fields and `id`");
}

#[tokio::test]
async fn only_a_rebuild_gives_an_existing_collection_a_list() {
    let documents = collection(&store().1, Default::default()).await;
    assert!(insert(&documents, "a", json!({"n": 1})).await);
    assert!(list(&documents).await.is_none());
    documents.rebuild_columns(|| {}).await.unwrap();
    assert!(list(&documents).await.unwrap().as_bytes().ends_with(b"\x02n\0\0"));
}

#[tokio::test]
async fn open_handles_add_a_field_again_after_a_rebuild_has_removed_it() {
    let (_, database) = store();
    let writer = named(&database).await;
    assert!(insert(&writer, "1", json!({"a": 1})).await);
    let before = list(&writer).await;
    assert!(insert(&writer, "2", json!({"b": 1, "id": 5})).await);
    database.run(async |tx| writer.delete(&tx, &id("2")).await).await.unwrap();
    let overtaken = database.begin();
    writer.insert(&overtaken, &id("3"), &json!({"b": 1})).await.unwrap();

    named(&database).await.rebuild_columns(|| {}).await.unwrap();
    assert_eq!(list(&writer).await, before);
    overtaken.commit().await.unwrap_err();
    assert!(insert(&writer, "3", json!({"b": 1})).await);
    assert!(list(&writer).await.unwrap().as_bytes().ends_with(b"\x02a\0\x02b\0\0"));
}
