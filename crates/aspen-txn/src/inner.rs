//! The shared state of a transaction's clones: its reads, overlaid with its pending writes.

use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, Revision, Value};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::TransactionError;
use crate::attachments::Attachments;
use crate::range_query::{RangePage, RangeQuery};
use crate::read_set::ReadSet;
use crate::stored_reads::StoredReads;
use crate::write_set::{PendingValue, WriteSet};

/// The state that all clones of a transaction share.
pub(crate) struct Inner {
    stored: StoredReads,
    /// `None` once the transaction is over.
    state: Mutex<Option<State>>,
    /// The last read that failed.
    failed_read: Mutex<Option<TransactionError>>,
    pub(crate) attachments: Attachments,
}

/// The reads and writes that the commit needs.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) reads: ReadSet,
    pub(crate) writes: WriteSet,
    pub(crate) avoids_read_locks: bool,
}

/// Whether reads are checked at the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// They are checked.
    Serializable,
    /// They are not.
    Snapshot,
}

impl Inner {
    /// The state of a transaction that has read and written nothing.
    pub(crate) fn new(stored: StoredReads) -> Self {
        Self {
            stored,
            state: Mutex::new(Some(State::default())),
            failed_read: Mutex::new(None),
            attachments: Attachments::default(),
        }
    }

    /// Ends the transaction; returns what it read and wrote.
    ///
    /// # Errors
    /// When it was already over.
    pub(crate) fn close(&self) -> Result<State, TransactionError> {
        self.state.lock().take().ok_or(TransactionError::Finished)
    }

    /// The last read that failed.
    pub(crate) fn failed_read(&self) -> Option<TransactionError> {
        self.failed_read.lock().clone()
    }

    /// The reads of the store.
    pub(crate) fn stored(&self) -> &StoredReads {
        &self.stored
    }

    /// The state, unless the transaction is over.
    pub(crate) fn open(&self) -> Result<MappedMutexGuard<'_, State>, TransactionError> {
        MutexGuard::try_map(self.state.lock(), Option::as_mut)
            .map_err(|_| TransactionError::Finished)
    }

    /// Keeps the error of a read that failed.
    pub(crate) fn note_failed_read<T>(
        &self,
        result: Result<T, TransactionError>,
    ) -> Result<T, TransactionError> {
        if let Err(error) = &result {
            *self.failed_read.lock() = Some(error.clone());
        }
        result
    }

    pub(crate) async fn get(
        &self,
        key: &Key,
        isolation: Isolation,
    ) -> Result<Option<Value>, TransactionError> {
        let mut values = self.get_many(std::slice::from_ref(key), isolation).await?;
        Ok(values.pop().flatten())
    }

    pub(crate) fn get_many<'a>(
        &'a self,
        keys: &'a [Key],
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<Vec<Option<Value>>, TransactionError>> {
        Box::pin(async move { self.note_failed_read(self.read_keys(keys, isolation).await) })
    }

    pub(crate) fn get_range(
        &self,
        query: RangeQuery,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<RangePage, TransactionError>> {
        Box::pin(async move { self.note_failed_read(self.range_page(query, isolation).await) })
    }

    /// Reads keys from the store, except those whose value follows from the transaction's writes.
    async fn read_keys(
        &self,
        keys: &[Key],
        isolation: Isolation,
    ) -> Result<Vec<Option<Value>>, TransactionError> {
        let has_stamped_keys = self.open()?.writes.has_stamped_keys();
        if let Some(first) = keys.first().filter(|_| has_stamped_keys) {
            self.stored.revision_of(&KeyRange::single(first)).await?;
        }
        let pending = self.pending_values(keys)?;
        let unknown = keys
            .iter()
            .zip(&pending)
            .filter(|(_, pending)| !matches!(pending, PendingValue::Known(_)));
        let unknown: Vec<Key> = unknown.map(|(key, _)| key.clone()).collect();
        let found = match unknown.is_empty() {
            true => Vec::new(),
            false => self.stored.values(unknown.clone(), isolation).await?,
        };
        if isolation == Isolation::Serializable {
            self.add_conflicts(unknown, &found)?;
        }
        let mut found = found.into_iter().map(|found| found.map(|entry| entry.value));
        let values = pending.into_iter().map(|pending| match pending {
            PendingValue::Known(value) => value,
            PendingValue::Atomic(operations) => {
                let stored = found.next().flatten();
                operations.iter().fold(stored, |value, operation| operation.apply(value))
            }
            PendingValue::Stored | PendingValue::Unreadable => found.next().flatten(),
        });
        Ok(values.collect())
    }

    /// The values of keys as far as they follow from the transaction's writes.
    fn pending_values(&self, keys: &[Key]) -> Result<Vec<PendingValue>, TransactionError> {
        let state = self.open()?;
        let pending = keys.iter().map(|key| {
            let revision = match state.writes.has_stamped_keys() {
                true => self.stored.revision_read_of(&KeyRange::single(key)),
                false => None,
            };
            match state.writes.pending_value(key, revision) {
                PendingValue::Unreadable => {
                    Err(TransactionError::Unreadable { range: KeyRange::single(key) })
                }
                pending => Ok(pending),
            }
        });
        pending.collect()
    }

    fn add_conflicts(
        &self,
        keys: Vec<Key>,
        found: &[Option<KeyValue>],
    ) -> Result<(), TransactionError> {
        let revisions =
            found.iter().map(|it| it.as_ref().map_or(Revision::ZERO, |it| it.mod_revision));
        self.open()?.reads.add_keys(keys.into_iter().zip(revisions));
        Ok(())
    }
}

/// The results of a query as a stream that reads page by page.
pub(crate) fn stream_of(
    inner: Arc<Inner>,
    query: RangeQuery,
    isolation: Isolation,
) -> BoxStream<'static, Result<(Key, Value), TransactionError>> {
    let pages = stream::try_unfold(Some(query), move |query| {
        let inner = inner.clone();
        async move {
            let Some(query) = query else { return Ok::<_, TransactionError>(None) };
            let page = inner.get_range(query, isolation).await?;
            Ok(Some((
                stream::iter(page.entries.into_iter().map(Ok::<_, TransactionError>)),
                page.next,
            )))
        }
    });
    Box::pin(futures_util::TryStreamExt::try_flatten(pages))
}
