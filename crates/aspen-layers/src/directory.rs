//! Directories: paths, each mapped to a short key prefix of its own, as in FoundationDB.
//!
//! A [`DirectoryLayer`] gives every path a [`Directory`] with a [`crate::subspace::Subspace`] whose
//! prefix is a few bytes, however long the path. Directories can be moved and listed without
//! touching their contents. Every operation runs in the caller's transaction.
//!
//! ```
//! use std::sync::Arc;
//!
//! use aspen_core::{MemoryStore, Value};
//! use aspen_layers::directory::{DirectoryError, DirectoryLayer};
//! use aspen_txn::Database;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let database = Database::new(Arc::new(MemoryStore::new()));
//! let directories = DirectoryLayer::new();
//! let users = database
//!     .run(async |tx| {
//!         let users = directories.create_or_open(&tx, ["shop", "users"], b"").await?;
//!         tx.set(users.subspace().pack(&("alice",))?, Value::default())?;
//!         Ok::<_, DirectoryError>(users)
//!     })
//!     .await?;
//! assert!(users.subspace().prefix().len() <= 2);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! The stored format is that of FoundationDB's directory layer, version 1.0.0 (`docs/format.md`).
//! Directory partitions are not supported, and their layer id is rejected.

mod allocator;
mod error;
mod handle;
mod layer;
mod nodes;
mod prefixes;
mod version;

pub use error::DirectoryError;
pub use handle::Directory;
pub use layer::DirectoryLayer;
