//! Changes of many documents.

use std::fmt;

use aspen_layers::document::{BulkChange, Document, Edit};

use super::{
    BulkProgress, Collection, DocumentType, Json, Patch, Predicate, patched, require_same_id,
    updated,
};
use crate::{Error, Result};

impl<T: DocumentType + 'static> Collection<T> {
    /// Prepares a change of all documents that match a filter, however many they are.
    ///
    /// It goes through them in the order of their ids, up to the highest id at its start, in short
    /// transactions that give way to other clients. A document that matches all along is changed
    /// exactly once, and no concurrent write is lost. Readers see the change take effect gradually.
    pub fn bulk(&self, filter: Predicate) -> Bulk<'_, T> {
        let change = self.documents.modelled().bulk(filter);
        Bulk { change, observe: Box::new(|_| {}), collection: self }
    }
}

/// A change of many documents; see [`Collection::bulk`].
///
/// A function may run more than once for a document. The change stops at the first document that is
/// refused, and its error names it. The earlier ones stay changed.
#[must_use = "nothing changes until it is run"]
pub struct Bulk<'a, T> {
    change: BulkChange,
    observe: Box<dyn FnMut(BulkProgress) + Send + 'a>,
    collection: &'a Collection<T>,
}

impl<'a, T: DocumentType> Bulk<'a, T> {
    /// Stores the progress in the collection under a name. Any process that runs a change with that
    /// name continues there, and does nothing once it is finished. It must have the same filter
    /// and patch.
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { change: self.change.named(name), ..self }
    }

    /// Calls `observe` after each transaction.
    pub fn on_progress(self, observe: impl FnMut(BulkProgress) + Send + 'a) -> Self {
        Self { observe: Box::new(observe), ..self }
    }

    /// Changes each document as [`Collection::update`] does.
    pub async fn update(self, change: impl Fn(&mut T)) -> Result<BulkProgress> {
        self.run(|stored| Ok(Edit::Replace(updated(stored, &change)?.0))).await
    }

    /// Patches each document as [`Collection::patch`] does.
    pub async fn patch(self, patch: &Patch) -> Result<BulkProgress> {
        let documents = &self.collection.documents;
        let bulk = Self { change: self.change.patching(patch), ..self };
        bulk.run(|stored| Ok(Edit::Replace(patched(documents, stored, patch)?.0))).await
    }

    /// Changes the stored JSON of each document, which must be a `T` with the same id afterwards.
    pub async fn rewrite(self, change: impl Fn(&mut Json) -> Result<()>) -> Result<BulkProgress> {
        let edit = |stored: &Document| {
            let mut json = stored.value()?;
            change(&mut json)?;
            let unreadable = |error| Error::invalid(format!("cannot read the rewrite: {error}"));
            require_same_id(&T::deserialize(&json).map_err(unreadable)?, stored.id(), "a rewrite")?;
            Ok(Edit::Replace(json))
        };
        self.run(edit).await
    }

    /// Deletes the documents.
    pub async fn delete(self) -> Result<BulkProgress> {
        Self { change: self.change.deleting(), ..self }.run(|_| Ok(Edit::Delete)).await
    }

    async fn run(self, edit: impl Fn(&Document) -> Result<Edit>) -> Result<BulkProgress> {
        self.collection.db.if_open()?;
        let result = self.change.rewrite(edit, self.observe).await;
        result.map_err(|error| {
            let place = error.place();
            let has_applied = error.progress.changed > 0 || error.cause.may_have_applied();
            error.cause.at(place).applied_if(has_applied)
        })
    }
}

impl<T> fmt::Debug for Bulk<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bulk").field(&self.change).finish()
    }
}
