//! Reads and writes of documents by their ids.

use std::collections::BTreeMap;

use aspen_core::runtime::boxed;
use aspen_txn::Transaction;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use serde_json::Value;

use super::codec::Body;
use super::metadata::Metadata;
use super::opened::{Condition, DocumentWrite, is_outdated};
use super::{Collection, Document, DocumentError, DocumentId, FieldPath, Patch, element, operand};
use crate::index::Reader;

/// The last write of [`Collection::modify`] for each id.
#[derive(Default)]
struct Modifications(Mutex<BTreeMap<String, Modification>>);

#[derive(Clone, Default)]
struct Modification {
    number: u64,
    /// Whoever waits for it polls it, because its caller may not be polled meanwhile.
    write: Option<WeakShared<BoxFuture<'static, Result<bool, DocumentError>>>>,
}

impl Collection {
    /// Inserts a document with a generated id, which sorts after older ones.
    ///
    /// # Errors
    /// As [`Collection::insert`].
    pub async fn add(
        &self,
        tx: &Transaction,
        document: &Value,
    ) -> Result<DocumentId, DocumentError> {
        let id = DocumentId::generate();
        self.insert(tx, &id, document).await?;
        Ok(id)
    }

    /// Inserts a document.
    ///
    /// # Errors
    /// [`DocumentError::Exists`] when there is a document with this id;
    /// [`DocumentError::NotUnique`]. [`DocumentError::Schema`], [`DocumentError::NotAnObject`],
    /// [`DocumentError::TooLarge`] and [`DocumentError::TooDeep`] when it cannot be stored. Nothing
    /// was written then.
    pub async fn insert(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        document: &Value,
    ) -> Result<(), DocumentError> {
        self.write(tx, vec![DocumentWrite::Insert(id, document)]).await?;
        Ok(())
    }

    /// Replaces a whole document.
    ///
    /// # Errors
    /// [`DocumentError::Missing`] when there is none; otherwise as [`Collection::insert`].
    pub async fn replace(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        document: &Value,
    ) -> Result<(), DocumentError> {
        let exists = |before: &[Option<Body>]| before.iter().all(Option::is_some);
        let before = self.write_if(tx, &[DocumentWrite::Put(id, document)], &exists).await?;
        exists(&before).ok_or_else(|| DocumentError::Missing { id: id.clone() })
    }

    /// Replaces a document unless this transaction has changed it since `old` was read. Returns
    /// whether it did.
    ///
    /// # Errors
    /// As [`Collection::insert`].
    #[doc(hidden)]
    pub async fn replace_unchanged(
        &self,
        tx: &Transaction,
        old: &Document,
        new: &Value,
    ) -> Result<bool, DocumentError> {
        let is_unchanged =
            |before: &[Option<Body>]| matches!(before, [Some(body)] if body.text() == old.text());
        let before = self.write_if(tx, &[DocumentWrite::Put(old.id(), new)], &is_unchanged).await?;
        Ok(is_unchanged(&before))
    }

    /// Inserts or replaces a document; returns whether it is new.
    ///
    /// # Errors
    /// As [`Collection::insert`], except that an existing document is not an error.
    pub async fn upsert(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        document: &Value,
    ) -> Result<bool, DocumentError> {
        let before = self.write(tx, vec![DocumentWrite::Put(id, document)]).await?;
        Ok(before.iter().all(Option::is_none))
    }

    /// Inserts several documents, using no more read requests than for one. If any of them cannot
    /// be inserted, none is.
    ///
    /// # Errors
    /// As [`Collection::insert`].
    pub async fn insert_many(
        &self,
        tx: &Transaction,
        documents: &[(DocumentId, Value)],
    ) -> Result<(), DocumentError> {
        let writes = documents.iter().map(|(id, document)| DocumentWrite::Insert(id, document));
        self.write(tx, writes.collect()).await?;
        Ok(())
    }

    /// Inserts or replaces documents, as [`Collection::insert_many`] does; if an id occurs more
    /// than once, the last document is kept.
    ///
    /// # Errors
    /// As [`Collection::upsert`].
    pub async fn upsert_many(
        &self,
        tx: &Transaction,
        documents: &[(DocumentId, Value)],
    ) -> Result<(), DocumentError> {
        let writes = documents.iter().map(|(id, document)| DocumentWrite::Put(id, document));
        self.write(tx, writes.collect()).await?;
        Ok(())
    }

    /// Changes a document; returns the new version.
    ///
    /// # Errors
    /// [`DocumentError::Missing`] when there is none; [`DocumentError::Patch`] when the patch does
    /// not apply; otherwise as [`Collection::insert`].
    pub async fn patch(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        patch: &Patch,
    ) -> Result<Value, DocumentError> {
        let patched = self.modify(tx, id, |old| {
            let patched = self.patched(old.value()?, patch)?;
            Ok::<_, DocumentError>((patched.clone(), patched))
        });
        patched.await?.ok_or_else(|| DocumentError::Missing { id: id.clone() })
    }

    /// Applies a patch to a value, by the kinds of the collection and the names of its model.
    ///
    /// # Errors
    /// If the patch does not apply, or writes a field that the model lacks.
    #[doc(hidden)]
    pub fn patched(&self, document: Value, patch: &Patch) -> Result<Value, DocumentError> {
        let opened = self.opened();
        let is_same = |pointer: &str, found: &Value, wanted: &Value| {
            let place = self.vocabulary(&opened.declared).locate(&FieldPath::of_pointer(pointer));
            let Some(holds) = place.ok().map(|it| it.holds) else { return false };
            let form = |value: &Value| match holds.kind() {
                Some(kind) => kind.form(value),
                None if value.is_array() || value.is_object() => None,
                None => operand::converted(holds, &element(value), false),
            };
            form(found).is_some_and(|found| Some(found) == form(wanted))
        };
        let renamed = self.model().map(|model| model.stored_patch(patch)).transpose()?;
        Ok(renamed.as_ref().unwrap_or(patch).apply_with(document, &is_same)?)
    }

    /// Replaces a document with the first result of `change`, and returns the second. Changes of
    /// one document in one transaction take turns, because `change` cannot run twice.
    ///
    /// # Errors
    /// As [`Collection::insert`], and those of `change`.
    #[doc(hidden)]
    pub async fn modify<T, E: From<DocumentError>>(
        &self,
        tx: &Transaction,
        id: &DocumentId,
        change: impl FnOnce(Document) -> Result<(Value, T), E>,
    ) -> Result<Option<T>, E> {
        let (modifications, name) = (tx.attachment::<Modifications>(), id.to_string());
        let (write, result) = loop {
            let before = modifications.0.lock().get(&name).cloned().unwrap_or_default();
            if let Some(write) = before.write.and_then(|write| write.upgrade()) {
                let _ = write.await;
            }
            let Some(old) = self.get(tx, id).await? else { return Ok(None) };
            let mut all = modifications.0.lock();
            let last = all.entry(name.clone()).or_default();
            if last.number == before.number {
                let ((new, result), this, tx) = (change(old.clone())?, self.clone(), tx.clone());
                // An overlapping put or delete does not depend on the document, so it counts as the
                // later.
                let write = async move { this.replace_unchanged(&tx, &old, &new).await };
                let write = write.boxed().shared();
                *last = Modification { number: before.number + 1, write: write.downgrade() };
                break (write, result);
            }
        };
        write.await?;
        Ok(Some(result))
    }

    /// Deletes a document; returns whether it existed.
    ///
    /// # Errors
    /// When the transaction fails.
    pub async fn delete(&self, tx: &Transaction, id: &DocumentId) -> Result<bool, DocumentError> {
        let before = self.write(tx, vec![DocumentWrite::Delete(id)]).await?;
        Ok(before.iter().any(Option::is_some))
    }

    /// Validates a document as a write would, using the options last seen by this handle.
    /// Uniqueness is not checked, because that requires a transaction.
    ///
    /// # Errors
    /// As [`Collection::insert`].
    pub fn check(&self, document: &Value) -> Result<(), DocumentError> {
        self.opened().body(document).map(drop)
    }

    /// Reads a document: a single key, unless the document is large or absent.
    ///
    /// # Errors
    /// When the read fails; [`DocumentError::Index`] when the stored value is not a document;
    /// [`DocumentError::NoCollection`] when the collection was dropped.
    pub async fn get(
        &self,
        reader: impl Into<Reader>,
        id: &DocumentId,
    ) -> Result<Option<Document>, DocumentError> {
        let mut found = self.get_many(reader, std::slice::from_ref(id)).await?;
        Ok(found.pop().flatten())
    }

    /// Reads documents with one request, and another one for each large document; one result for
    /// each id, in the same order.
    ///
    /// # Errors
    /// As [`Collection::get`].
    pub async fn get_many(
        &self,
        reader: impl Into<Reader>,
        ids: &[DocumentId],
    ) -> Result<Vec<Option<Document>>, DocumentError> {
        let keys: Vec<_> = ids.iter().map(DocumentId::key).collect();
        let reader = reader.into();
        let found = self.opened().records.get_many(&reader, &keys).await?;
        if let Some(absent) = found.iter().position(Option::is_none) {
            self.require_existing(&reader, &ids[absent]).await?;
        }
        let found = ids.iter().zip(found);
        Ok(found.map(|(id, body)| body.map(|body| Document::of(id.clone(), body))).collect())
    }

    /// Fails if the collection was dropped: another one with its name may have the document.
    #[boxed]
    async fn require_existing(
        &self,
        reader: &Reader,
        id: &DocumentId,
    ) -> Result<(), DocumentError> {
        let opened = self.opened();
        let records = &opened.records.inner;
        let catalog = [records.keys[records.partition_of(&id.key())?].catalog_key()?];
        if reader.without_conflicts().get_many(&catalog).await?.iter().all(Option::is_none) {
            // The reader's state may be older than the collection.
            self.database().run(async |tx| Metadata::read(&tx, self.subspace()).await).await?;
        }
        Ok(())
    }

    pub(super) async fn write(
        &self,
        tx: &Transaction,
        writes: Vec<DocumentWrite<'_>>,
    ) -> Result<Vec<Option<Body>>, DocumentError> {
        self.write_if(tx, &writes, &|_| true).await
    }

    /// Executes writes as one call, and returns the previous documents.
    #[boxed]
    async fn write_if(
        &self,
        tx: &Transaction,
        writes: &[DocumentWrite<'_>],
        condition: &Condition<'_>,
    ) -> Result<Vec<Option<Body>>, DocumentError> {
        tx.atomically(|tx| async move { self.write_newest(&tx, writes, condition).await }).await
    }

    /// The index layer rejects the writes of an outdated handle before anything is written, so they
    /// can be repeated with the newest options.
    async fn write_newest(
        &self,
        tx: &Transaction,
        writes: &[DocumentWrite<'_>],
        condition: &Condition<'_>,
    ) -> Result<Vec<Option<Body>>, DocumentError> {
        let opened = self.opened();
        let written = opened.write(tx, writes, condition).await;
        let must_repeat = match &written {
            Err(DocumentError::Index(error)) => is_outdated(error),
            // The schema is checked first, and another client may have replaced it.
            Err(
                DocumentError::Schema(_)
                | DocumentError::InvalidSchema { .. }
                | DocumentError::Invalid(_),
            ) => Metadata::read(tx, self.subspace()).await?.generation > opened.metadata.generation,
            _ => false,
        };
        if must_repeat { self.refresh().await?.write(tx, writes, condition).await } else { written }
    }
}
