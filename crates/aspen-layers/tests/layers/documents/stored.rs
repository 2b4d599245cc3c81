//! The stored format of documents, byte for byte as in `docs/format.md`.

use std::collections::BTreeMap;

use aspen_core::{Key, KeyRange, KeyValueStore, ScanRequest, Value, WriteCommand};
use aspen_layers::document::{Collection, CollectionOptions, DocumentError, DocumentIndex};
use aspen_layers::index::Placement;
use serde_json::json;

use super::support::{collection, id};
use crate::stores::store;

#[tokio::test]
async fn documents_are_stored_as_documented() {
    let (memory, database) = store();
    let options = CollectionOptions::default()
        .placement(Placement::Global)
        .schema(json!({"type": "object"}))
        .index(DocumentIndex::new("n").field("$.n").only("n > 0"));
    let documents = collection(&database, options).await;
    let document = json!({"z": "ü", "n": 9_007_199_254_740_993_i64});
    database.run(async |tx| documents.insert(&tx, &id("a"), &document).await).await.unwrap();
    let page = memory.scan(ScanRequest::new(KeyRange::all())).await.unwrap();
    let all: BTreeMap<Vec<u8>, Vec<u8>> = page
        .entries
        .into_iter()
        .map(|entry| (entry.key.as_bytes().to_vec(), entry.value.as_bytes().to_vec()))
        .collect();
    let metadata = r#"{"format":1,"generation":1,"partitions":0,"#.to_owned()
        + r#""indexes":[{"name":"n","fields":["$.n"],"only":"n > 0"}],"schema":{"type":"object"}}"#;
    assert_eq!(all[&b"c/\0\x14\x02documents\0"[..]], metadata.as_bytes());
    let text = "\0{\"z\":\"ü\",\"n\":9007199254740993}";
    assert_eq!(all[&b"c/\x15\x01\x02a\0"[..]], text.as_bytes());
    // 2^53 as a float, and the difference of 1; the id.
    let entry = b"c/\x15\x03\x15\x01\x05\x21\xc3\x40\0\0\0\0\0\0\x15\x01\0\x02a\0";
    assert!(all.contains_key(&entry[..]), "{:?}", all.keys());
}

/// Replaces the schema of the collection under `c/` without any check, and opens it again.
async fn with_stored_schema(documents: &Collection, schema: &str) -> Collection {
    let text =
        format!(r#"{{"format":1,"generation":1,"partitions":1,"indexes":[],"schema":{schema}}}"#);
    let key = Key::new(&b"c/\0\x14\x02documents\0"[..]).unwrap();
    let set = WriteCommand::Set { key, value: Value::new(text).unwrap() };
    documents.database().store().write(set).await.unwrap();
    Collection::open(documents.database(), documents.subspace()).await.unwrap()
}

async fn upsert(documents: &Collection, name: &str) -> Result<(), DocumentError> {
    let (id, document) = (id("a"), json!({"name": name}));
    documents.database().run(async |tx| documents.upsert(&tx, &id, &document).await).await.map(drop)
}

#[tokio::test]
async fn a_stored_schema_never_blocks_reads_or_its_replacement() {
    let too_deep = format!("{}true{}", r#"{"not":"#.repeat(200), "}".repeat(200));
    let endless = r##"{"not": {"$ref": "#", "unevaluatedProperties": false}}"##;
    for schema in [r#"{"type": 7}"#, endless, &too_deep] {
        let (_, database) = store();
        let documents = collection(&database, CollectionOptions::default()).await;
        upsert(&documents, "first").await.unwrap();
        let stale = with_stored_schema(&documents, schema).await;
        let snapshot = stale.snapshot().await.unwrap();
        assert_eq!(stale.count(&snapshot, aspen_layers::query::Query::all()).await.unwrap(), 1);
        let error = upsert(&stale, "second").await.unwrap_err();
        assert!(matches!(error, DocumentError::InvalidSchema { .. }), "{error}");
        documents.create_index(DocumentIndex::new("name").field("name"), |_| {}).await.unwrap();
        documents.set_schema(Some(json!({"required": ["name"]}))).await.unwrap();
        upsert(&stale, "second").await.unwrap();
    }
}

#[tokio::test]
async fn a_stored_schema_keeps_its_meaning_until_it_is_replaced() {
    let (_, database) = store();
    let documents = collection(&database, CollectionOptions::default()).await;
    let mut schema = json!({"properties": {"name": {"pattern": r"\bcafé\b"}}});
    let documents = with_stored_schema(&documents, &schema.to_string()).await;
    documents.create_index(DocumentIndex::new("name").field("name"), |_| {}).await.unwrap();
    documents.set_schema(Some(schema.clone())).await.unwrap();
    upsert(&documents, "café").await.unwrap();
    schema["title"] = "another".into();
    documents.set_schema(Some(schema.clone())).await.unwrap();
    assert!(matches!(upsert(&documents, "café").await, Err(DocumentError::Schema(_))));
    assert_eq!(documents.options().schema, Some(schema));
}
