//! Collections shared by the document tests.

use aspen_core::{KeyRange, KeyValueStore, MemoryStore, Projection, ScanRequest};
use aspen_layers::document::{Collection, CollectionOptions, DocumentId};
use aspen_layers::subspace::Subspace;
use aspen_txn::Database;

/// A collection under the prefix `c/`.
pub(crate) async fn collection(database: &Database, options: CollectionOptions) -> Collection {
    Collection::create(database, &Subspace::new("c/"), options).await.unwrap()
}

pub(crate) fn id(text: &str) -> DocumentId {
    DocumentId::new(text).unwrap()
}

/// How many keys the store holds.
pub(crate) async fn key_count(store: &MemoryStore) -> u64 {
    count(store, KeyRange::all()).await
}

/// How many keys the documents of the collection under `c/` have.
pub(crate) async fn document_keys(store: &MemoryStore) -> u64 {
    count(store, KeyRange::half_open(&b"c/\0\x15\x01"[..], &b"c/\0\x15\x03"[..])).await
}

async fn count(store: &MemoryStore, range: KeyRange) -> u64 {
    let request = ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range) };
    store.scan(request).await.unwrap().count
}
