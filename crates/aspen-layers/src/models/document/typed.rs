//! Typed collections: documents as values of a Rust type.

use std::marker::PhantomData;
use std::sync::Arc;

use aspen_txn::Transaction;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::merge::with_unknown_fields;
use super::{
    Collection, CollectionOptions, Document, DocumentError, DocumentId, DocumentIndex, Model,
};
use crate::index::Reader;

/// A Rust type whose values are stored as documents. Serde defines its JSON form, and this trait
/// the id, the schema and the indexes. It can be derived.
///
/// ```
/// use aspen_layers::document::{DocumentIndex, DocumentType};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize, DocumentType)]
/// #[serde(rename_all = "camelCase")]
/// #[document(index(name = "recent", fields(is_open, "lastEdit.at"), covering(title)))]
/// struct Issue {
///     #[document(id)]
///     number: u64,
///     title: String,
///     is_open: bool,
///     last_edit: Edit,
///     #[document(each)]
///     labels: Vec<String>,
/// }
///
/// #[derive(Serialize, Deserialize)]
/// struct Edit {
///     at: u64,
/// }
///
/// let recent = DocumentIndex::new("recent");
/// let recent = recent.field("isOpen").field("lastEdit.at").covering("title");
/// assert_eq!(Issue::indexes(), [DocumentIndex::new("by_labels").field("labels[*]"), recent]);
/// ```
pub trait DocumentType: Serialize + DeserializeOwned + Send + Sync {
    /// The id of the document; `None` to generate one.
    ///
    /// # Errors
    /// When the value's id is not a valid document id.
    fn id(&self) -> Result<Option<DocumentId>, DocumentError> {
        Ok(None)
    }

    /// The JSON Schema of its documents, checked in addition to the type.
    fn schema() -> Option<Value> {
        None
    }

    /// The indexes of its collection.
    fn indexes() -> Vec<DocumentIndex> {
        Vec::new()
    }

    /// The names, kinds and defaults of its fields.
    fn model() -> Model {
        Model::of::<Self>()
    }

    /// The options with which a collection of such documents is created.
    fn options() -> CollectionOptions {
        let (schema, indexes) = (Self::schema(), Self::indexes());
        CollectionOptions { schema, indexes, ..CollectionOptions::default() }
    }
}

/// A collection whose documents are values of one Rust type.
#[derive(Debug)]
pub struct TypedCollection<T> {
    collection: Collection,
    modelled: Collection,
    of: PhantomData<fn() -> T>,
}

impl<T> Clone for TypedCollection<T> {
    fn clone(&self) -> Self {
        Self {
            collection: self.collection.clone(),
            modelled: self.modelled.clone(),
            of: PhantomData,
        }
    }
}

impl<T: DocumentType> TypedCollection<T> {
    /// A typed view of a collection.
    pub fn new(collection: Collection) -> Self {
        Self::with_model(collection, Arc::new(T::model()))
    }

    /// Like [`TypedCollection::new`], for a caller that has the type's model already.
    #[doc(hidden)]
    pub fn with_model(collection: Collection, model: Arc<Model>) -> Self {
        Self { modelled: collection.with_model(model), collection, of: PhantomData }
    }

    /// Returns a handle whose queries use this index; see [`Collection::using_index`].
    #[must_use]
    pub fn using_index(&self, name: &str) -> Self {
        let (collection, modelled) =
            (self.collection.using_index(name), self.modelled.using_index(name));
        Self { collection, modelled, of: PhantomData }
    }

    /// The underlying collection, whose queries see documents as the type does.
    pub fn modelled(&self) -> &Collection {
        &self.modelled
    }

    /// The underlying collection, whose queries see what is stored.
    pub fn collection(&self) -> &Collection {
        &self.collection
    }

    /// Inserts a value under its id, or a generated one; returns the id.
    ///
    /// # Errors
    /// As [`DocumentType::id`] and [`Collection::insert`]; [`DocumentError::OtherType`] when it
    /// cannot be converted to JSON.
    pub async fn insert(&self, tx: &Transaction, value: &T) -> Result<DocumentId, DocumentError> {
        let id = value.id()?.unwrap_or_else(DocumentId::generate);
        self.collection.insert(tx, &id, &json(value)?).await?;
        Ok(id)
    }

    /// Replaces the value with the given id.
    ///
    /// # Errors
    /// As [`Collection::replace`].
    pub async fn replace(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        value: &T,
    ) -> Result<(), DocumentError> {
        self.collection.replace(tx, id, &json(value)?).await
    }

    /// Inserts or replaces the value with the given id; returns whether it is new.
    ///
    /// # Errors
    /// As [`Collection::upsert`].
    pub async fn upsert(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        value: &T,
    ) -> Result<bool, DocumentError> {
        self.collection.upsert(tx, id, &json(value)?).await
    }

    /// Reads the value with the given id.
    ///
    /// # Errors
    /// As [`Collection::get`]; [`DocumentError::OtherType`] when the document does not have this
    /// type.
    pub async fn get(
        &self,
        reader: impl Into<Reader>,
        id: &DocumentId,
    ) -> Result<Option<T>, DocumentError> {
        let found = self.collection.get(reader, id).await?;
        found.map(|document: Document| document.to()).transpose()
    }

    /// Reads the value with the given id, modifies it and writes it back; returns the new value.
    /// This all happens in the transaction, so no concurrent change is lost. Stored fields that the
    /// type does not know are kept, at any depth.
    ///
    /// # Errors
    /// [`DocumentError::Missing`] when there is none; otherwise as [`Collection::replace`].
    pub async fn update(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        change: impl FnOnce(&mut T),
    ) -> Result<T, DocumentError> {
        let change = |value: &mut T| {
            change(value);
            Ok::<_, DocumentError>(())
        };
        let updated = self.collection.modify(tx, id, |old| Self::changed(&old, change)).await?;
        updated.ok_or_else(|| DocumentError::Missing { id: id.clone() })
    }

    /// Changes a document as a `T`. Returns the JSON to store, and the value.
    ///
    /// # Errors
    /// [`DocumentError::OtherType`], and those of `change`.
    #[doc(hidden)]
    pub fn changed<E: From<DocumentError>>(
        stored: &Document,
        change: impl FnOnce(&mut T) -> Result<(), E>,
    ) -> Result<(Value, T), E> {
        let mut value = stored.to()?;
        let before = json(&value)?;
        change(&mut value)?;
        let reread = |stored: &Value| json(&T::deserialize(stored).ok()?).ok();
        Ok((with_unknown_fields(&stored.value()?, &before, json(&value)?, &reread), value))
    }

    /// Deletes the value with the given id; returns whether it existed.
    ///
    /// # Errors
    /// When the transaction fails.
    pub async fn delete(&self, tx: &Transaction, id: &DocumentId) -> Result<bool, DocumentError> {
        self.collection.delete(tx, id).await
    }
}

fn json<T: Serialize>(value: &T) -> Result<Value, DocumentError> {
    crate::check_finite(value).and_then(|()| serde_json::to_value(value)).map_err(|error| {
        DocumentError::OtherType {
            id: None,
            type_name: std::any::type_name::<T>(),
            problem: error.to_string(),
        }
    })
}
