//! Placing, listing, changing and dropping collections.

use aspen_layers::document::Collections;

use super::{Collection, DocumentError, DocumentType, FieldKind, Json, Placement};
use crate::{Aspen, Error, Result};

impl Aspen {
    /// Like [`Aspen::collection`], with a placement. By default, a collection lives in one shard.
    ///
    /// # Errors
    /// Also if the collection exists with another placement.
    pub async fn collection_with_placement<T: DocumentType>(
        &self,
        name: &str,
        placement: Placement,
    ) -> Result<Collection<T>> {
        let collection = self.typed_collection(name, T::options().placement(placement)).await?;
        let found = collection.documents.collection().options().placement;
        if found != placement {
            return Err(Error::invalid(format!(
                "collection {name:?} already exists with a different placement ({found})"
            )));
        }
        Ok(collection)
    }

    /// Returns the names of the collections, in order.
    pub async fn collection_names(&self) -> Result<Vec<String>> {
        let collections = Collections::in_namespace(&self.layers.namespace);
        let paths = self
            .transact(async |tx| Ok(collections.list(tx.raw(), Vec::<String>::new()).await?))
            .await?;
        let mut names: Vec<_> = paths.iter().map(|path| path.join("/")).collect();
        names.sort();
        Ok(names)
    }

    /// Drops a collection with its documents and indexes, in batches. Returns whether it existed.
    /// If this is interrupted, call it again: the name cannot be used until then.
    pub async fn drop_collection(&self, name: &str) -> Result<bool> {
        let collections = Collections::in_namespace(&self.layers.namespace);
        let database = self.if_open()?.database();
        let path = collections.resolve(database, [name]).await?;
        match collections.drop(database, path).await {
            Err(DocumentError::NoCollection { .. }) => Ok(false),
            dropped => Ok(dropped.map(|()| true)?),
        }
    }
}

impl<T: DocumentType + 'static> Collection<T> {
    /// Sets or removes the JSON Schema. Existing documents are checked only when they are written
    /// again.
    pub async fn set_schema(&self, schema: Option<Json>) -> Result<()> {
        self.db.if_open()?;
        Ok(self.raw().set_schema(schema).await?)
    }

    /// Declares kinds that `T` does not show, as within an untagged enum, or forgets those that are
    /// `None`. The indexes on those fields are rebuilt before this returns.
    pub async fn set_kinds(&self, kinds: &[(&str, Option<FieldKind>)]) -> Result<()> {
        self.db.if_open()?;
        Ok(self.raw().set_kinds(kinds).await?)
    }

    /// Removes an index.
    pub async fn drop_index(&self, name: &str) -> Result<()> {
        self.db.if_open()?;
        Ok(self.raw().drop_index(name).await?)
    }
}
