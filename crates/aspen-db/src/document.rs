//! Collections of typed documents, with secondary indexes and queries.
//!
//! ```
//! use aspen_db::document::{DocumentType, Query, field};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize, DocumentType)]
//! struct User {
//!     #[document(id)]
//!     name: String,
//!     #[document(unique)]
//!     email: String,
//!     #[document(index)]
//!     karma: i64,
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> aspen_db::Result<()> {
//! # let db = aspen_db::Aspen::memory().await?;
//! let users = db.collection::<User>("users").await?;
//! users.insert(&User { name: "u1".into(), email: "u1@example.com".into(), karma: 12 }).await?;
//! users.update("u1", |user| user.karma += 1).await?;
//!
//! let trusted = users.find(field("karma").ge(10)).all().await?;
//! assert_eq!(trusted[0].karma, 13);
//! let top_ten = users.find(Query::all().descending("karma").limit(10)).all().await?;
//! # assert_eq!(top_ten.len(), 1);
//! # Ok(())
//! # }
//! ```

mod batches;
mod bulk;
mod feed;
mod management;
mod queries;

use std::fmt;
use std::sync::Arc;

use aspen_layers::document::{self as layer, CollectionOptions, Collections, TypedCollection};
use aspen_layers::index::Reader;
use futures_util::{Stream, TryStreamExt, future, stream};

pub use aspen_layers::FieldKind;
pub use aspen_layers::document::{
    BulkProgress, DocumentError, DocumentId, DocumentIndex, Json, Model, Patch, filter,
};
pub use aspen_layers::index::Placement;
pub use aspen_layers::query::{Cursor, Explanation, Field, Predicate, Query, field};
pub use aspen_layers_derive::DbDocumentType as DocumentType;
pub use bulk::Bulk;
pub use document_type::*;
pub use queries::Page;

/// This name is both a trait and a macro. As a glob import, the macro yields to the one above.
mod document_type {
    pub use aspen_layers::document::DocumentType;
}

use crate::{Aspen, Error, Items, Result, Snapshot, Transaction};

impl Aspen {
    /// Opens a collection of documents, creating it if needed. It learns the kinds of `T`'s fields.
    /// Indexes that `T` declares, or whose meaning those kinds change, are built or replaced before
    /// this returns; other indexes are kept.
    ///
    /// # Errors
    /// If a field has another kind in the collection, an index names a field that `T` lacks, or
    /// existing documents violate a unique index.
    pub async fn collection<T: DocumentType>(&self, name: &str) -> Result<Collection<T>> {
        self.typed_collection(name, T::options()).await
    }

    async fn typed_collection<T: DocumentType>(
        &self,
        name: &str,
        options: CollectionOptions,
    ) -> Result<Collection<T>> {
        let model = Arc::new(T::model());
        let options = CollectionOptions { indexes: T::indexes(), ..options };
        let stored = self.collection_for_model(name, options, Some(model.clone())).await?;
        Ok(Collection { documents: TypedCollection::with_model(stored, model), db: self.clone() })
    }

    /// Like [`Aspen::collection`], for documents without a Rust type. Keep a handle alive while you
    /// use the result.
    pub async fn raw_collection(
        &self,
        name: &str,
        options: CollectionOptions,
    ) -> Result<layer::Collection> {
        self.collection_for_model(name, options, None).await
    }

    /// Opens a collection and declares a model to it. The result does not have that model.
    #[doc(hidden)]
    pub async fn collection_for_model(
        &self,
        name: &str,
        options: CollectionOptions,
        model: Option<Arc<Model>>,
    ) -> Result<layer::Collection> {
        let collections =
            Collections::in_namespace(&self.layers.namespace).with_model(model.clone());
        let (database, indexes) = (self.unless_closed()?.database(), options.indexes.clone());
        let path = collections.resolve(database, [name]).await?;
        let stored = collections.create_or_open(database, path, options).await?;
        model
            .map_or_else(|| stored.clone(), |model| stored.with_model(model))
            .declare(&indexes)
            .await?;
        Ok(stored)
    }
}

impl Transaction {
    /// Returns a view of a collection whose reads and writes are part of this transaction.
    pub fn collection<T>(&self, collection: &Collection<T>) -> TransactionCollection<T> {
        TransactionCollection { documents: collection.documents.clone(), tx: self.clone() }
    }
}

impl Snapshot {
    /// Returns a view of a collection in this snapshot. Queries fail if it did not exist yet.
    pub fn collection<T>(&self, collection: &Collection<T>) -> SnapshotCollection<T> {
        SnapshotCollection { documents: collection.documents.clone(), snapshot: self.clone() }
    }
}

/// A collection of documents of type `T`. Each method is a transaction of its own. Cheap to clone.
///
/// A document's id is the text of its `#[document(id)]` field, or is generated. JSON has no NaN or
/// infinity, so a write refuses them.
pub struct Collection<T> {
    documents: TypedCollection<T>,
    db: Aspen,
}

impl<T: DocumentType + 'static> Collection<T> {
    /// Returns the document with an id, or `None`.
    pub async fn get(&self, id: impl fmt::Display) -> Result<Option<T>> {
        let id = to_id(id)?;
        self.db.transact(async |tx| Ok(self.documents.get(tx.raw(), &id).await?)).await
    }

    /// Inserts a document and returns its id.
    ///
    /// # Errors
    /// [`ErrorKind::Conflict`](crate::ErrorKind) if its id or a unique value is taken.
    pub async fn insert(&self, document: &T) -> Result<DocumentId> {
        self.db.write_alone(async |tx| tx.collection(self).insert(document).await).await
    }

    /// Inserts or replaces a document, which must have an id field.
    #[doc(alias = "upsert")]
    pub async fn put(&self, document: &T) -> Result<()> {
        self.db.write_alone(async |tx| tx.collection(self).put(document).await).await
    }

    /// Changes a document atomically and returns the result, or `None` if it does not exist.
    /// `change` runs again after a conflict, and must not change the id. Stored fields that `T`
    /// does not know are kept, at any depth.
    pub async fn update(
        &self,
        id: impl fmt::Display,
        change: impl Fn(&mut T),
    ) -> Result<Option<T>> {
        let id = to_id(id)?;
        self.db.write_alone(async |tx| tx.collection(self).update(id.clone(), &change).await).await
    }

    /// Applies a JSON Patch or Merge Patch atomically. Returns the result, or `None` if the
    /// document does not exist. The result must still be a `T` with the same id.
    pub async fn patch(&self, id: impl fmt::Display, patch: &Patch) -> Result<Option<T>> {
        let id = to_id(id)?;
        self.db.write_alone(async |tx| tx.collection(self).patch(id.clone(), patch).await).await
    }

    /// Deletes a document. Returns whether it existed.
    pub async fn delete(&self, id: impl fmt::Display) -> Result<bool> {
        let id = to_id(id)?;
        self.db.write_alone(async |tx| Ok(self.documents.delete(tx.raw(), &id).await?)).await
    }

    /// Finds the documents that match a [`Predicate`] or [`Query`], in one consistent state.
    pub fn find(&self, query: impl Into<Query>) -> Items<T> {
        Items::latest(&self.db, find(self.documents.clone(), None, query.into()))
    }

    /// Counts the documents that match.
    pub async fn count(&self, query: impl Into<Query>) -> Result<u64> {
        self.db.if_open()?;
        Ok(self.documents.modelled().count(self.raw().latest(), query).await?)
    }

    /// Returns the untyped collection, for other fields than `T`'s, selected fields, JSONPath and
    /// index maintenance.
    pub fn raw(&self) -> &aspen_layers::document::Collection {
        self.documents.collection()
    }
}

impl<T> Clone for Collection<T> {
    fn clone(&self) -> Self {
        Self { documents: self.documents.clone(), db: self.db.clone() }
    }
}

impl<T> fmt::Debug for Collection<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collection").finish_non_exhaustive()
    }
}

/// A [`Collection`] within a transaction; see [`Transaction::collection`].
pub struct TransactionCollection<T> {
    documents: TypedCollection<T>,
    tx: Transaction,
}

impl<T: DocumentType + 'static> TransactionCollection<T> {
    /// Returns the document with an id, or `None`.
    pub async fn get(&self, id: impl fmt::Display) -> Result<Option<T>> {
        Ok(self.documents.get(self.tx.raw(), &to_id(id)?).await?)
    }

    /// Inserts a document and returns its id; see [`Collection::insert`].
    pub async fn insert(&self, document: &T) -> Result<DocumentId> {
        Ok(self.documents.insert(self.tx.raw(), readable(document)?).await?)
    }

    /// Inserts or replaces a document, which must have an id field.
    pub async fn put(&self, document: &T) -> Result<()> {
        let message = "`put` needs a field with `#[document(id)]`; use `insert` or `update`";
        let id = document.id()?.ok_or_else(|| Error::invalid(message))?;
        Ok(self.documents.upsert(self.tx.raw(), &id, readable(document)?).await.map(drop)?)
    }

    /// Changes a document and returns the result, or `None` if it does not exist.
    pub async fn update(
        &self,
        id: impl fmt::Display,
        change: impl FnOnce(&mut T),
    ) -> Result<Option<T>> {
        let (id, untyped) = (to_id(id)?, self.documents.collection());
        untyped.modify(self.tx.raw(), &id, |stored| updated(&stored, change)).await
    }

    /// Applies a JSON Patch or Merge Patch; see [`Collection::patch`].
    pub async fn patch(&self, id: impl fmt::Display, patch: &Patch) -> Result<Option<T>> {
        let (id, untyped) = (to_id(id)?, self.documents.collection());
        untyped.modify(self.tx.raw(), &id, |stored| patched(&self.documents, &stored, patch)).await
    }

    /// Deletes a document. Returns whether it existed.
    pub async fn delete(&self, id: impl fmt::Display) -> Result<bool> {
        Ok(self.documents.delete(self.tx.raw(), &to_id(id)?).await?)
    }

    /// Finds the documents that match a [`Predicate`] or [`Query`].
    pub fn find(&self, query: impl Into<Query>) -> Items<T> {
        let reader = Some(self.tx.raw().into());
        Items::new(&self.tx.db, find(self.documents.clone(), reader, query.into()))
    }
}

impl<T> fmt::Debug for TransactionCollection<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionCollection").finish_non_exhaustive()
    }
}

/// A [`Collection`] within a snapshot; see [`Snapshot::collection`].
pub struct SnapshotCollection<T> {
    documents: TypedCollection<T>,
    snapshot: Snapshot,
}

impl<T: DocumentType + 'static> SnapshotCollection<T> {
    /// Returns the document with an id, or `None`.
    pub async fn get(&self, id: impl fmt::Display) -> Result<Option<T>> {
        Ok(self.documents.get(self.snapshot.if_open()?, &to_id(id)?).await?)
    }

    /// Finds the documents that match a [`Predicate`] or [`Query`].
    pub fn find(&self, query: impl Into<Query>) -> Items<T> {
        let reader = Some(self.snapshot.raw().into());
        Items::new(&self.snapshot.db, find(self.documents.clone(), reader, query.into()))
    }

    /// Counts the documents that match.
    pub async fn count(&self, query: impl Into<Query>) -> Result<u64> {
        Ok(self.documents.modelled().count(self.snapshot.if_open()?, query).await?)
    }
}

impl<T> fmt::Debug for SnapshotCollection<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotCollection").finish_non_exhaustive()
    }
}

/// Returns the JSON to store, and the document.
fn updated<T: DocumentType>(
    stored: &layer::Document,
    change: impl FnOnce(&mut T),
) -> Result<(Json, T)> {
    TypedCollection::changed(stored, |document: &mut T| {
        change(document);
        require_same_id(readable(document)?, stored.id(), "an update")
    })
}

fn patched<T: DocumentType>(
    documents: &TypedCollection<T>,
    stored: &layer::Document,
    patch: &Patch,
) -> Result<(Json, T)> {
    let (id, json) = (stored.id(), documents.modelled().patched(stored.value()?, patch)?);
    let document = T::deserialize(&json)
        .map_err(|error| Error::invalid(format!("cannot patch document {id}: {error}")))?;
    require_same_id(&document, id, "a patch")?;
    Ok((json, document))
}

fn require_same_id<T: DocumentType>(document: &T, id: &DocumentId, change: &str) -> Result<()> {
    if document.id()?.is_some_and(|changed| changed != *id) {
        return Err(Error::invalid(format!("{change} cannot change the id of document {id}")));
    }
    Ok(())
}

/// Refuses a document that could not be read back.
fn readable<T: DocumentType>(document: &T) -> Result<&T> {
    match crate::json::encode::<T>(document) {
        Ok(_) => Ok(document),
        Err(error) => Err(Error::invalid(format!("cannot store the document as JSON: {error}"))),
    }
}

fn to_id(id: impl fmt::Display) -> Result<DocumentId> {
    Ok(DocumentId::new(id.to_string())?)
}

/// Reads a new snapshot unless there is a reader.
fn find<T: DocumentType + 'static>(
    documents: TypedCollection<T>,
    reader: Option<Reader>,
    query: Query,
) -> impl Stream<Item = Result<T>> + Send + 'static {
    let found = async move {
        let reader = reader.unwrap_or_else(|| documents.collection().latest());
        documents.modelled().find(reader, query).await
    };
    stream::once(found).try_flatten().and_then(|document| future::ready(document.to())).err_into()
}
