//! The stored format of documents, byte for byte as in `docs/format.md`.

use std::collections::BTreeMap;

use aspen_core::{KeyRange, KeyValueStore, ScanRequest};
use aspen_layers::document::{CollectionOptions, DocumentIndex};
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
