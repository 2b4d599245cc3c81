//! Arbitrary stored bytes in place of documents and metadata.

use aspen_core::{Key, Value as StoredValue};
use aspen_layers::document::{Collection, CollectionOptions, DocumentError, Patch};
use aspen_layers::subspace::Subspace;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

use super::generated::cases;
use super::support::{collection, id};
use crate::stores::store;

/// The prefix of the documents of the collection under `c/`.
const DOCUMENTS: &[u8] = b"c/\x00\x15\x01";

/// The prefix of the further parts of large documents.
const PARTS: &[u8] = b"c/\x00\x15\x02";

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let plausible = prop_oneof![
        Just(b"{\"a\":1}".to_vec()),
        Just(b"[1]".to_vec()),
        Just(vec![b'['; 500]),
        vec(any::<u8>(), 0..20),
    ];
    (0..4_u8, plausible).prop_map(|(tag, rest)| [&[tag][..], &rest].concat())
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        Just(b"\x02a\0".to_vec()),
        Just(b"\x02a\0\x15\x01".to_vec()),
        Just(b"\x02a\0\x15\x02".to_vec()),
        vec(any::<u8>(), 1..8),
    ]
}

proptest! {
    #![proptest_config(cases(1_000))]

    /// Arbitrary stored values are read as documents or as errors, without a panic.
    #[test]
    fn hostile_documents_are_errors(entries in vec((key(), bytes()), 0..6)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (_, database) = store();
            let documents = collection(&database, CollectionOptions::default()).await;
            let tx = database.begin();
            for (at, (key, value)) in entries.into_iter().enumerate() {
                let area = if at % 3 == 0 { PARTS } else { DOCUMENTS };
                let key = Key::new([area, &key].concat()).unwrap();
                tx.set(key, StoredValue::new(value).unwrap()).unwrap();
            }
            if let Ok(Some(found)) = documents.get(&tx, &id("a")).await {
                drop(found.value());
                drop(found.to::<Vec<u8>>());
            }
            drop(documents.patch(&tx, &id("a"), &Patch::merge(json!({}))).await);
            documents.upsert(&tx, &id("b"), &json!({})).await.unwrap();
        });
    }

    #[test]
    fn hostile_metadata_is_an_error(stored in bytes(), json in any::<bool>(), format in 0..4_u8) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (_, database) = store();
            let tx = database.begin();
            let text = format!(
                "{{\"format\":{format},\"generation\":1,\"partitions\":1,\"indexes\":[],\
                 \"schema\":{{\"type\":7}}}}"
            );
            let stored = if json { text.into_bytes() } else { stored };
            let key = Key::new(b"c/\x00\x14\x02documents\x00".to_vec()).unwrap();
            tx.set(key, StoredValue::new(stored).unwrap()).unwrap();
            tx.commit().await.unwrap();
            let opened = Collection::open(&database, &Subspace::new("c/")).await;
            if json && matches!(format, 1 | 2) {
                // Only the schema is invalid, which fails writes alone.
                let (documents, tx) = (opened.unwrap(), database.begin());
                let written = documents.insert(&tx, &id("a"), &json!({})).await;
                assert!(matches!(written, Err(DocumentError::InvalidSchema { .. })), "{written:?}");
            } else {
                assert!(matches!(opened, Err(DocumentError::Corrupt { .. })), "{opened:?}");
            }
        });
    }
}
