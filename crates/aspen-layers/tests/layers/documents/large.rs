//! Documents that exceed a single value.

use aspen_layers::document::{CollectionOptions, DOCUMENT_BYTES_MAX, DocumentError};
use serde_json::{Value, json};

use super::support::{collection, document_keys, id};
use crate::stores::store;

fn of_bytes(bytes: usize) -> Value {
    json!({"a": "x".repeat(bytes - r#"{"a":""}"#.len())})
}

#[tokio::test]
async fn the_largest_document_is_stored_and_one_byte_more_is_not() {
    let (store, database) = store();
    let documents = collection(&database, CollectionOptions::default()).await;
    let largest = of_bytes(DOCUMENT_BYTES_MAX);
    let put = |value: &Value| {
        let (value, documents) = (value.clone(), &documents);
        database.run(move |tx| {
            let value = value.clone();
            async move { documents.upsert(&tx, &id("a"), &value).await }
        })
    };
    assert!(put(&largest).await.unwrap());
    assert!(!put(&largest).await.unwrap(), "it is replaced by its like in one transaction");
    let error = put(&of_bytes(DOCUMENT_BYTES_MAX + 1)).await.unwrap_err();
    assert_eq!(error, DocumentError::TooLarge { bytes: DOCUMENT_BYTES_MAX + 1 });
    let found = documents.get(&database.begin(), &id("a")).await.unwrap().unwrap();
    assert_eq!(found.value().unwrap(), largest);
    assert_eq!(document_keys(&store).await, 5);
    put(&json!({})).await.unwrap();
    assert_eq!(document_keys(&store).await, 1, "a smaller one leaves no part behind");
}

#[tokio::test]
async fn many_large_ones_are_read_at_once() {
    let (_, database) = store();
    let documents = collection(&database, CollectionOptions::default()).await;
    for name in ["a", "b", "c", "d"] {
        let value = of_bytes(3_000_000);
        database.run(async |tx| documents.insert(&tx, &id(name), &value).await).await.unwrap();
    }
    let tx = database.begin();
    let ids = ["d", "x", "a", "b", "c"].map(id);
    let many = documents.get_many(&tx, &ids).await.unwrap();
    let found: Vec<_> = many.iter().map(|found| found.as_ref().map(|at| at.id())).collect();
    assert_eq!(found, [Some(&ids[0]), None, Some(&ids[2]), Some(&ids[3]), Some(&ids[4])]);
}
