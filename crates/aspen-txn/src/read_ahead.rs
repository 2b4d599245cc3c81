//! Reads ahead of a transaction's own reads, which then need no request.

use aspen_core::runtime::boxed;
use aspen_core::{GatherRequest, Key};

use crate::write_set::PendingValue;
use crate::{Transaction, TransactionError};

impl Transaction {
    /// Fetches keys, the first pages of ranges and the keys that those point to, in one request if
    /// the store can. Later reads of these keys and ranges need no request, and only they are
    /// checked for conflicts. So this changes no result.
    ///
    /// # Errors
    /// See [`Transaction::get`].
    #[boxed]
    pub async fn gather(&self, request: GatherRequest) -> Result<(), TransactionError> {
        self.prefix.check_range(&request.within)?;
        drop(self.inner.open()?);
        self.inner.note_failed_read(self.inner.stored().gather(request).await).map(drop)
    }

    /// Like [`Transaction::gather`], for keys in any shards.
    ///
    /// # Errors
    /// See [`Transaction::get_many`].
    #[boxed]
    pub async fn prefetch(&self, mut keys: Vec<Key>) -> Result<(), TransactionError> {
        keys.iter().try_for_each(|key| self.prefix.check_key(key))?;
        let writes = self.visible_writes()?;
        keys.retain(|key| !matches!(writes.pending_value(key, None), PendingValue::Known(_)));
        drop(writes);
        self.inner.note_failed_read(self.inner.stored().prefetch(keys).await)
    }
}
