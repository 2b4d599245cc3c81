//! Reads of keys: the stored values, overlaid with the transaction's pending writes.

use aspen_core::{Conflict, Key, KeyRange, KeyValue, ReadRequest, Revision, Value};
use futures_util::future::BoxFuture;

use crate::inner::Isolation;
use crate::write_set::PendingValue;
use crate::{Transaction, TransactionError};

impl Transaction {
    pub(crate) async fn read_key(
        &self,
        key: &Key,
        isolation: Isolation,
    ) -> Result<Option<Value>, TransactionError> {
        let mut values = self.read_keys(std::slice::from_ref(key), isolation).await?;
        Ok(values.pop().flatten())
    }

    pub(crate) fn read_keys<'a>(
        &'a self,
        keys: &'a [Key],
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<Vec<Option<Value>>, TransactionError>> {
        Box::pin(async move { self.inner.note_failed_read(self.values(keys, isolation).await) })
    }

    /// Fails with a conflict if a key has changed since the state that this transaction reads, and
    /// makes [`crate::Database::run`] try again. A layer calls it when its handle may know newer
    /// metadata than the transaction does.
    ///
    /// # Errors
    /// [`TransactionError::Conflict`], or the error of a read.
    pub fn require_latest<'a>(
        &'a self,
        key: &'a Key,
    ) -> BoxFuture<'a, Result<(), TransactionError>> {
        let compared = async move {
            let (stored, isolation) = (self.inner.stored(), Isolation::Serializable);
            let read = stored.values(vec![key.clone()], isolation).await?;
            let latest = stored.fixed_store().read(ReadRequest::one(key.clone())).await;
            let latest = latest.map_err(TransactionError::of_read)?.values;
            let [expected, actual] =
                [read, latest].map(|found| found.first().map_or(Revision::ZERO, mod_revision));
            let conflict =
                Conflict { key: key.clone(), shard: None, range: None, expected, actual };
            (expected == actual).ok_or(TransactionError::Conflict(conflict))
        };
        Box::pin(async move { self.inner.note_failed_read(compared.await) })
    }

    /// Reads keys from the store, except those whose value follows from the transaction's writes.
    async fn values(
        &self,
        keys: &[Key],
        isolation: Isolation,
    ) -> Result<Vec<Option<Value>>, TransactionError> {
        keys.iter().try_for_each(|key| self.prefix.check_key(key))?;
        self.call.iter().for_each(|call| call.note_keys(keys));
        let pending = self.pending_values(keys).await?;
        let unknown = keys
            .iter()
            .zip(&pending)
            .filter(|(_, pending)| !matches!(pending, PendingValue::Known(_)));
        let found = self.stored_values(unknown.map(|(key, _)| key.clone()).collect(), isolation);
        let mut found = found.await?.into_iter().map(|found| found.map(|entry| entry.value));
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

    async fn stored_values(
        &self,
        keys: Vec<Key>,
        isolation: Isolation,
    ) -> Result<Vec<Option<KeyValue>>, TransactionError> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        if isolation == Isolation::Snapshot {
            return self.inner.stored().values(keys, isolation).await;
        }
        if let Some(found) = self.call.as_ref().and_then(|call| call.stored(&keys)) {
            return Ok(found);
        }
        let found = self.inner.stored().values(keys.clone(), isolation).await?;
        self.call.iter().for_each(|call| call.keep_stored(&keys, &found));
        self.inner.open()?.reads.add_keys(keys.into_iter().zip(found.iter().map(mod_revision)));
        Ok(found)
    }

    /// The values of keys as far as they follow from the transaction's writes.
    async fn pending_values(&self, keys: &[Key]) -> Result<Vec<PendingValue>, TransactionError> {
        let (stored, writes) = (self.inner.stored(), self.visible_writes()?);
        if let Some(first) = keys.first().filter(|_| writes.has_stamped_keys()) {
            stored.revision_of(&KeyRange::single(first)).await?;
        }
        let state = self.inner.open()?;
        let pending = keys.iter().map(|key| {
            let revision = writes.has_stamped_keys().then(|| KeyRange::single(key));
            match writes.pending_value(key, revision.and_then(|it| stored.revision_read_of(&it))) {
                PendingValue::Unreadable => {
                    Err(TransactionError::Unreadable { range: KeyRange::single(key) })
                }
                PendingValue::Stored if let Some(guess) = state.guesses.get(key) => {
                    Ok(PendingValue::Known(guess.clone()))
                }
                pending => Ok(pending),
            }
        });
        pending.collect()
    }
}

fn mod_revision(found: &Option<KeyValue>) -> Revision {
    found.as_ref().map_or(Revision::ZERO, |entry| entry.mod_revision)
}
