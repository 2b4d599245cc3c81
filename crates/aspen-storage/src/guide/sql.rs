//! SQL: request options, and tests without a node.
//!
//! `Client` implements the `SqlQuery` trait, which takes a `SqlRequest` with the query and its
//! options. `Node::store()` does not, so use `Node::client()` on an embedded node.
//! `aspen_layers::sql::execute` takes a `SqlStatement`, which adds a namespace, parameters and
//! pages.
//!
//! You can test code that uses `SqlQuery` against a `MemoryStore`, without a node. `aspen-core`
//! does not include SQLite, so attach `MemorySql` from `aspen-storage`. The store then behaves like
//! a single-shard cluster, and copies all its data for each query. It has only the views of keys;
//! for collections, typed tables, parameters and pages, use `Aspen::memory`.
//!
//! ```rust
//! use aspen_core::{Key, KeyValueStore, MemoryStore, Value};
//! use aspen_core::{SqlError, SqlQuery, SqlRequest, SqlRow, SqlValue};
//! use aspen_storage::MemorySql;
//!
//! async fn customers_by_country(store: &dyn SqlQuery) -> Result<Vec<SqlRow>, SqlError> {
//!     let query =
//!         "SELECT value ->> 'country', count(*) FROM kv WHERE key GLOB 'customer/*' GROUP BY 1";
//!     Ok(store.sql(SqlRequest::new(query)).await?.rows)
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let store = MemoryStore::new().with_sql(MemorySql::default()); // or a `Client`
//!     store.set(Key::try_from("customer/1")?, Value::try_from(r#"{"country": "NL"}"#)?).await?;
//!     let expected = [SqlValue::Text("NL".to_owned()), SqlValue::Integer(1)];
//!     assert_eq!(customers_by_country(&store).await?[0].0, expected);
//!     Ok(())
//! }
//! ```
//!
//! The response includes the revision that the query saw. For a cross-shard query this is
//! `Revision::OF_SEVERAL_SHARDS`.
