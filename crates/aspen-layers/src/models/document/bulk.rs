//! Changes of many documents, in bounded transactions.

mod run;

use aspen_txn::{Transaction, TransactionError};
use serde_json::Value;

pub use self::run::BulkRun;
use super::{Collection, Document, DocumentError, DocumentId, Patch};
use crate::query::Predicate;

/// What a [`BulkChange`] does with one document.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Edit {
    /// Leaves it as it is.
    Keep,
    /// Replaces it, unless it is equal.
    Replace(Value),
    /// Deletes it.
    Delete,
}

/// What one run of a [`BulkChange`] has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BulkProgress {
    /// The documents that matched the filter.
    pub matched: u64,
    /// Those of them that were replaced or deleted.
    pub changed: u64,
}

/// Why a [`BulkChange`] has stopped. Its earlier transactions stay committed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{cause} ({})", self.place())]
#[non_exhaustive]
pub struct BulkError<E> {
    /// The error of the last attempt.
    pub cause: E,
    /// The document that could not be changed, if the attempt had come to one.
    pub document: Option<DocumentId>,
    /// What was committed before.
    pub progress: BulkProgress,
}

impl<E> BulkError<E> {
    /// Says where the change has stopped.
    pub fn place(&self) -> String {
        let at = self.document.as_ref().map(|id| format!(" at document {id}"));
        format!("stopped{} after changing {}", at.unwrap_or_default(), self.progress.changed)
    }
}

/// A change of all documents that match a filter; see [`Collection::bulk`].
#[derive(Clone, Debug)]
#[must_use = "nothing changes until it is run"]
pub struct BulkChange {
    documents: Collection,
    filter: Predicate,
    name: Option<String>,
    /// Tells the change from another of the same name. It is empty for a function.
    action: String,
}

impl Collection {
    /// Prepares a change of the documents that match a filter.
    ///
    /// It goes through them in the order of their ids, up to the highest id at its start, in short
    /// transactions that give way to other clients. A document that matches all along is changed
    /// exactly once, and no concurrent write is lost. Readers see the change take effect gradually.
    pub fn bulk(&self, filter: Predicate) -> BulkChange {
        BulkChange { documents: self.clone(), filter, name: None, action: String::new() }
    }
}

impl BulkChange {
    /// Stores the progress in the collection under a name. Any process that runs a change with that
    /// name continues there, and does nothing once it is finished. It must have the same filter
    /// and patch.
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Declares that the caller's edits apply this patch.
    #[doc(hidden)]
    pub fn patching(self, patch: &Patch) -> Self {
        Self { action: patch.text(), ..self }
    }

    /// Declares that the caller's edits delete the documents.
    #[doc(hidden)]
    pub fn deleting(self) -> Self {
        Self { action: "delete".to_owned(), ..self }
    }

    /// Patches the documents. `observe` gets the progress after each transaction.
    ///
    /// # Errors
    /// As [`BulkChange::rewrite`].
    pub async fn patch(
        &self,
        patch: &Patch,
        observe: impl FnMut(BulkProgress),
    ) -> Result<BulkProgress, BulkError<DocumentError>> {
        let edit = |old: &Document| Ok(Edit::Replace(self.documents.patched(old.value()?, patch)?));
        self.clone().patching(patch).rewrite(edit, observe).await
    }

    /// Deletes the documents. `observe` gets the progress after each transaction.
    ///
    /// # Errors
    /// As [`BulkChange::rewrite`].
    pub async fn delete(
        &self,
        observe: impl FnMut(BulkProgress),
    ) -> Result<BulkProgress, BulkError<DocumentError>> {
        self.clone().deleting().rewrite(|_| Ok(Edit::Delete), observe).await
    }

    /// Changes the documents with a function, which may run more than once for each. `observe` gets
    /// the progress after each transaction.
    ///
    /// # Errors
    /// It stops at the first document that `edit` or the collection refuses.
    pub async fn rewrite<E>(
        &self,
        edit: impl Fn(&Document) -> Result<Edit, E>,
        mut observe: impl FnMut(BulkProgress),
    ) -> Result<BulkProgress, BulkError<E>>
    where
        E: From<DocumentError> + From<TransactionError> + aspen_core::ClassifiedError,
    {
        let mut run = BulkRun::new(self.clone());
        while run.next_step().await.map_err(|error| run.stopped_by(error.into()))? {
            let (step, edit) = (&run, &edit);
            let attempt = move |tx: Transaction| async move {
                let edits = step.read(&tx).await?.iter().map(edit).collect::<Result<_, E>>()?;
                Ok::<_, E>(step.write(&tx, edits).await?)
            };
            match self.documents.database().run(attempt).await {
                Ok(()) => observe(run.committed()),
                Err(error) if run.retries_smaller(error.may_have_applied()) => {}
                Err(error) => return Err(run.stopped_by(error)),
            }
        }
        Ok(run.progress())
    }
}
