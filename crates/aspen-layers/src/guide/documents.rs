//! Documents: untyped JSON, patches, JSONPath and typed collections.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::document::{
//!     CollectionOptions, Collections, DocumentError, DocumentIndex, filter,
//! };
//! use aspen_layers::query::Query;
//! use aspen_txn::Database;
//! use futures_util::TryStreamExt;
//! use serde_json::json;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let database = Database::new(Arc::new(MemoryStore::new()));
//!     let options = CollectionOptions::default()
//!         .index(DocumentIndex::new("by_state").field("state").field("priority"))
//!         .index(DocumentIndex::new("by_label").field("labels[*]"));
//!     let issues =
//!         Collections::default().create_or_open(&database, ["tracker", "issues"], options).await?;
//!
//!     database
//!         .run(async |tx| {
//!             let crash = json!({
//!                 "title": "It crashes", "state": "open", "priority": 5, "labels": ["bug"]
//!             });
//!             issues.add(&tx, &crash).await?;
//!             issues
//!                 .add(&tx, &json!({"title": "Too blue", "state": "open", "priority": 1}))
//!                 .await?;
//!             Ok::<_, DocumentError>(())
//!         })
//!         .await?;
//!
//!     let urgent =
//!         Query::new(filter(r#"state = "open" and priority >= 3"#)?).descending("priority");
//!     let snapshot = database.snapshot().await?;
//!     let found: Vec<_> = issues.find(&snapshot, urgent.clone()).await?.try_collect().await?;
//!     assert_eq!(found[0].value()?["title"], "It crashes");
//!     assert_eq!(issues.explain(&snapshot, urgent).await?.indexes(), ["by_state"]);
//!     Ok(())
//! }
//! ```
//!
//! `crates/aspen-layers/examples/issue_tracker.rs` is a complete application.
//!
//! # Writing
//!
//! | Method | If the id exists | If it does not |
//! |---|---|---|
//! | `insert`, `add` (generates the id), `insert_many` | fails with `Exists` | inserts |
//! | `replace` | replaces | fails with `Missing` |
//! | `upsert`, `upsert_many` | replaces | inserts |
//! | `patch` | updates | fails with `Missing` |
//! | `delete` | deletes and returns `true` | returns `false` |
//!
//! Each method takes a transaction, so you can change a document atomically with other documents
//! and with any other keys. A call that fails writes nothing.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::document::{CollectionOptions, Collections, DocumentError, DocumentId, Patch};
//! use aspen_txn::Database;
//! use serde_json::json;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let database = Database::new(Arc::new(MemoryStore::new()));
//!     let schema = json!({"properties": {"balance": {"type": "integer", "minimum": 0}}});
//!     let options = CollectionOptions::default().schema(schema);
//!     let accounts = Collections::default().create(&database, ["accounts"], options).await?;
//!     let [alice, bob] = ["alice", "bob"].map(DocumentId::new);
//!     let (alice, bob) = (alice?, bob?);
//!
//!     // Insert both documents atomically.
//!     database
//!         .run(async |tx| {
//!             accounts.insert(&tx, &alice, &json!({"balance": 10})).await?;
//!             accounts.insert(&tx, &bob, &json!({"balance": 0, "tags": []})).await
//!         })
//!         .await?;
//!
//!     // JSON Merge Patch (RFC 7386): each field replaces the existing one, and null removes it.
//!     let merge = Patch::merge(json!({"balance": 7, "note": "moved 3"}));
//!     // JSON Patch (RFC 6902): operations apply atomically.
//!     // A failed test is a conflict; 0 equals 0.0.
//!     let operations = Patch::operations(json!([
//!         {"op": "test", "path": "/balance", "value": 0},
//!         {"op": "replace", "path": "/balance", "value": 3},
//!         {"op": "add", "path": "/tags/-", "value": "new"},
//!     ]))?;
//!     database
//!         .run(async |tx| {
//!             accounts.patch(&tx, &alice, &merge).await?;
//!             accounts.patch(&tx, &bob, &operations).await
//!         })
//!         .await?;
//!
//!     let broke = Patch::merge(json!({"balance": -1}));
//!     let refused = database.run(async |tx| accounts.patch(&tx, &bob, &broke).await).await;
//!     let Err(error @ DocumentError::Schema(_)) = refused else { panic!("{refused:?}") };
//!     assert!(error.to_string().contains("/balance: "));
//!     Ok(())
//! }
//! ```
//!
//! Reads return a `Document`: `text()` returns the JSON at no extra cost, while `value()` and
//! `to::<T>()` parse it. `document::parse` rejects an integer that would silently become a float.
//!
//! `change_options` replaces the schema. Existing documents are not validated until they are next
//! written. Open handles remain valid: an outdated handle uses the new options on its next write,
//! and transactions that validated against the old options conflict.
//!
//! # Building indexes
//!
//! * Calling `add_index` on a non-empty collection starts an index build. From then on every write
//!   updates the index, and `build_index` backfills the existing documents in steps while writes
//!   continue. It is safe to interrupt it and call it again. Queries use the index once the build
//!   is complete. `create_index` and `aspen index create` do both steps, and drop the index again
//!   if existing documents violate it.
//! * `drop_index` removes an index and `rebuild_index` rebuilds it. `check_index` compares it with
//!   the documents, and `repair_index` also fixes any differences.
//!
//! # Queries
//!
//! `filter` parses a predicate from a string. `query::field` builds one in Rust and accepts any
//! numeric type.
//!
//! ```rust
//! use aspen_layers::document::filter;
//! use aspen_layers::query::{Query, field};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let parsed = filter(r#"state = "open" and (labels[*] = "bug" or not priority < 3)"#)?;
//!     let made =
//!         field("state").eq("open") & (field("labels[*]").eq("bug") | !field("priority").lt(3));
//!     let page = Query::new(made).descending("priority").ascending("@id").limit(20);
//!     Ok(())
//! }
//! ```
//!
//! * `find` streams the results.
//! * `find_page` returns one page and a cursor, which can be stored as bytes. All pages are read at
//!   the revision of the first, so concurrent writes never cause missing or duplicate results.
//! * `select` returns only the given fields, and `count` returns the number of results.
//! * `explain` and `explain_select` return the query plan and the cost of the alternatives.
//!
//! In a transaction, a query's reads are checked for conflicts at commit.
//!
//! Use JSONPath (RFC 9535) to select values within a document:
//!
//! ```rust
//! use aspen_layers::document::JsonPath;
//! use serde_json::json;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cheap = JsonPath::new("$.lines[?@.price < 10].product")?;
//!     let order =
//!         json!({"lines": [{"product": "pen", "price": 2}, {"product": "desk", "price": 90}]});
//!     assert_eq!(cheap.select(&order), [&json!("pen")]);
//!     Ok(())
//! }
//! ```
//!
//! `find_paths` applies a JSONPath to every document that matches a query.
//!
//! # Rust types
//!
//! `TypedCollection<T>` stores values of one Rust type using serde; the collections of `aspen-db`
//! are built on it. The `DocumentType` trait supplies the id, the indexes and an optional JSON
//! Schema. Derive it, or implement it by hand if the derive macro is not flexible enough.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::document::{Collections, DocumentType, TypedCollection};
//! use aspen_txn::Database;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize, DocumentType)]
//! #[document(index(name = "by_city", fields("address.city", karma)))]
//! struct User {
//!     #[document(id)]
//!     login: String,
//!     #[document(index)]
//!     karma: u32,
//!     address: Option<Address>,
//! }
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! struct Address {
//!     city: String,
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let database = Database::new(Arc::new(MemoryStore::new()));
//!     let users =
//!         Collections::default().create_or_open(&database, ["users"], User::options()).await?;
//!     let users: TypedCollection<User> = TypedCollection::new(users);
//!     let alice = database
//!         .run(async |tx| {
//!             users.insert(&tx, &User { login: "alice".into(), karma: 1, address: None }).await
//!         })
//!         .await?;
//!     let changed = database
//!         .run(async |tx| users.update(&tx, &alice, |user| user.karma += 1).await)
//!         .await?;
//!     assert_eq!(changed, User { login: "alice".into(), karma: 2, address: None });
//!     Ok(())
//! }
//! ```
