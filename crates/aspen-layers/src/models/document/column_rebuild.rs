//! Rebuilds a collection's [`FieldList`] while writes continue.
//!
//! The first pass collects the fields. The list is then replaced under a new generation, which
//! makes every writer load it. The second pass adds the fields that they wrote before that.

use std::borrow::Cow;

use aspen_core::runtime::boxed;
use aspen_core::{Key, Value};
use aspen_txn::Transaction;
use futures_util::TryStreamExt;

use super::field_recorder::add_document;
use super::metadata::Metadata;
use super::opened::DocumentWrite;
use super::{Collection, Document, DocumentError};
use crate::models::document_layout::rebuild_key;
use crate::models::field_list::FieldList;
use crate::tuple;

impl Collection {
    /// Rebuilds the list of fields that SQL presents as columns from the current documents. Reads
    /// each of them twice, and calls `on_read` each time. Writers need not stop.
    ///
    /// # Errors
    /// If a read or write fails. Call it again then, because the list may lack the fields of
    /// concurrent writes. Until then, [`super::Collections::unfinished`] lists the rebuild.
    pub async fn rebuild_columns(&self, on_read: impl Fn()) -> Result<(), DocumentError> {
        let listed = self.begin_rebuild().await?;
        let mut list = Cow::Owned(FieldList::default());
        let mut records = self.opened().records.scan_across_revisions();
        while let Some(((id,), body)) = records.try_next().await? {
            let document = Document::read(id, body)?;
            add_document(&mut list, document.id().as_str(), &document.value()?);
            on_read();
        }
        let mark = self.replace_fields(&list, listed).await?;
        let opened = self.refresh().await?;
        let mut records = opened.records.scan_across_revisions();
        while let Some(((id,), body)) = records.try_next().await? {
            let document = Document::read(id, body)?;
            let writes = [DocumentWrite::Put(document.id(), &document.value()?)];
            opened.fields.record(self.database(), &writes).await?;
            on_read();
        }
        self.end_rebuild(&mark).await
    }

    pub(crate) async fn is_rebuilding_columns(&self) -> Result<bool, DocumentError> {
        let key = self.rebuild_key()?;
        Ok(self.database().run(async |tx| tx.get(&key).await).await?.is_some())
    }

    /// Sets the mark, and returns the number of listed fields.
    #[boxed]
    async fn begin_rebuild(&self) -> Result<usize, DocumentError> {
        let begin = async |tx: Transaction| {
            // A dropped collection must not get a key.
            Metadata::read(&tx, self.subspace()).await?;
            tx.set(self.rebuild_key()?, Value::default())?;
            Ok(self.stored_fields(&tx).await?.names().len())
        };
        self.database().run(begin).await
    }

    /// Replaces the first `listed` fields, and keeps those added since. Returns the new mark.
    #[boxed]
    async fn replace_fields(
        &self,
        list: &FieldList,
        listed: usize,
    ) -> Result<Value, DocumentError> {
        let replace = async |tx: Transaction| {
            let mut metadata = Metadata::read(&tx, self.subspace()).await?;
            metadata.generation += 1;
            let mut list = list.clone();
            for name in self.stored_fields(&tx).await?.names().iter().skip(listed) {
                list.add(name);
            }
            let mark = Value::new(tuple::pack(&(metadata.generation,))?)?;
            tx.set(FieldList::key(self.subspace())?, Value::new(list.encode()?)?)?;
            tx.set(Metadata::key(self.subspace())?, metadata.encode()?)?;
            tx.set(self.rebuild_key()?, mark.clone())?;
            Ok(mark)
        };
        self.database().run(replace).await
    }

    /// Deletes the mark, unless another rebuild has taken it over.
    #[boxed]
    async fn end_rebuild(&self, mark: &Value) -> Result<(), DocumentError> {
        let end = async |tx: Transaction| {
            // Fails if the collection was dropped meanwhile.
            Metadata::read(&tx, self.subspace()).await?;
            let key = self.rebuild_key()?;
            if tx.get(&key).await?.as_ref() == Some(mark) {
                tx.delete(key)?;
            }
            Ok(())
        };
        self.database().run(end).await
    }

    async fn stored_fields(&self, tx: &Transaction) -> Result<FieldList, DocumentError> {
        let stored = tx.get(&FieldList::key(self.subspace())?).await?;
        Ok(stored.and_then(FieldList::decode).unwrap_or_default())
    }

    fn rebuild_key(&self) -> Result<Key, DocumentError> {
        Ok(rebuild_key(self.subspace())?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use aspen_core::{
        KeyRange, KeyValueStore, MemoryStore, ReadError, ReadReply, ReadRequest, ScanPage,
        ScanRequest, ShardId, TransactionOutcome, WriteCommand, WriteError,
    };
    use aspen_txn::Database;

    use crate::document::{CollectionOptions, Collections, DocumentError};
    use crate::query::QueryError;

    #[derive(Default)]
    struct CompactingStore {
        store: MemoryStore,
        scans_to_fail: AtomicU32,
    }

    #[async_trait::async_trait]
    impl KeyValueStore for CompactingStore {
        async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
            self.store.read(request).await
        }

        async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
            if self.scans_to_fail.load(Ordering::Relaxed) == 0 {
                return self.store.scan(request).await;
            }
            self.scans_to_fail.fetch_sub(1, Ordering::Relaxed);
            let requested = self.store.revision();
            Err(ReadError::Compacted { requested, horizon: requested.next() })
        }

        async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
            self.store.write(command).await
        }

        fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
            self.store.sole_shard(range)
        }
    }

    #[tokio::test]
    async fn a_rebuild_fails_if_every_snapshot_is_compacted() {
        let store = Arc::<CompactingStore>::default();
        let (database, options) = (Database::new(store.clone()), CollectionOptions::default());
        let collection = Collections::default().create(&database, ["c"], options).await.unwrap();
        store.scans_to_fail.store(3, Ordering::Relaxed);
        collection.rebuild_columns(|| {}).await.unwrap();
        store.scans_to_fail.store(1_000, Ordering::Relaxed);
        let error = collection.rebuild_columns(|| {}).await.unwrap_err();
        assert!(matches!(error, DocumentError::Query(QueryError::Compacted { .. })), "{error}");
    }
}
