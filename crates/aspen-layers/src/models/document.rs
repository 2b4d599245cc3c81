//! Collections of JSON documents.
//!
//! A [`Collection`] stores JSON objects by their ids in a subspace; [`Collections`] manages
//! collections by their paths in directories. Documents are checked against a JSON Schema, changed
//! by JSON Patch and JSON Merge Patch, found by indexes of their fields ([`DocumentIndex`],
//! [`filter`](fn@filter)), and searched by JSONPath. They are stored as the records of a
//! [`crate::index::Collection`].
//!
//! ```
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::document::{CollectionOptions, Collections, DocumentError, Patch};
//! use aspen_txn::Database;
//! use serde_json::json;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let database = Database::new(Arc::new(MemoryStore::new()));
//! let collections = Collections::default();
//! let issues = collections.create(&database, ["issues"], CollectionOptions::default()).await?;
//! let close = Patch::merge(json!({"state": "closed"}));
//! let closed = database
//!     .run(async |tx| {
//!         let id = issues.add(&tx, &json!({"title": "It hurts", "state": "open"})).await?;
//!         issues.patch(&tx, &id, &close).await
//!     })
//!     .await?;
//! assert_eq!(closed, json!({"title": "It hurts", "state": "closed"}));
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Stored form
//!
//! A document is stored as compact JSON text, which preserves the order of its fields, strings
//! exactly, and integers from `i64::MIN` to `u64::MAX`. Other numbers are stored as an `f64`, and
//! [`parse`] refuses one that would lose digits.

mod build_failure;
mod bulk;
mod codec;
mod collection;
mod collections;
mod column_rebuild;
mod declare;
mod error;
mod feed;
mod field;
mod field_recorder;
mod filter;
mod find;
mod id;
mod index;
mod indexes;
mod key_names;
mod listing;
mod member;
mod merge;
mod metadata;
mod model;
mod opened;
mod operand;
mod operations;
mod patch;
mod path;
mod place;
mod query_hints;
mod reading;
mod resolved;
mod saved;
mod schema;
mod shape;
mod stored;
mod stored_samples;
pub mod tabular;
mod typed;
mod view;

#[doc(hidden)]
pub use bulk::BulkRun;
pub use bulk::{BulkChange, BulkError, BulkProgress, Edit};
pub use collection::Collection;
pub use collections::Collections;
pub use error::DocumentError;
pub use feed::{DocumentChange, DocumentEvent};
pub(crate) use field::ID_PATH;
pub use field::{FieldPath, element};
pub use filter::{filter, filter_with};
pub use find::{DocumentPage, Found};
pub use id::{DOCUMENT_ID_BYTES_MAX, DocumentId};
pub use index::DocumentIndex;
#[doc(hidden)]
pub use listing::ListedCollection;
#[doc(hidden)]
pub use merge::{as_meant, with_unknown_fields};
pub use metadata::CollectionOptions;
pub use model::Model;
pub use patch::{Operations, PATCH_OPERATIONS_MAX, Patch, PatchError};
pub use path::{JsonPath, Located};
pub use saved::SavedCollection;
pub use schema::{SCHEMA_BYTES_MAX, SCHEMA_PROBLEMS_MAX, SchemaProblem, SchemaViolation};
pub use shape::{DOCUMENT_BYTES_MAX, DOCUMENT_DEPTH_MAX, parse};
pub use stored::Document;
pub use typed::{DocumentType, TypedCollection};

/// Implements the trait [`DocumentType`] for a struct.
pub use aspen_layers_derive::DocumentType;

/// A JSON value.
pub use serde_json::Value as Json;
