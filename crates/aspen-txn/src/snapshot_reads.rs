//! Reads of a transaction that are not checked when it commits.

use aspen_core::{Key, Value};
use futures_util::stream::BoxStream;

use crate::inner::Isolation;
use crate::range_query::{RangePage, RangeQuery};
use crate::{Transaction, TransactionError};

/// Reads within a transaction that are not checked for conflicts. They weaken its isolation: make
/// sure that the writes are correct even if the values read are stale or, in a store with
/// several shards, inconsistent.
#[derive(Clone)]
pub struct SnapshotReads {
    pub(crate) tx: Transaction,
}

impl SnapshotReads {
    /// Reads a key, like [`crate::Transaction::get`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get`].
    pub async fn get(&self, key: &Key) -> Result<Option<Value>, TransactionError> {
        self.tx.read_key(key, Isolation::Snapshot).await
    }

    /// Reads multiple keys, like [`crate::Transaction::get_many`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get_many`].
    pub async fn get_many(&self, keys: &[Key]) -> Result<Vec<Option<Value>>, TransactionError> {
        self.tx.read_keys(keys, Isolation::Snapshot).await
    }

    /// Reads the first page of a range, like [`crate::Transaction::get_range`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get_range`].
    pub async fn get_range(
        &self,
        query: impl Into<RangeQuery>,
    ) -> Result<RangePage, TransactionError> {
        self.tx.read_page(query.into(), Isolation::Snapshot).await
    }

    /// See [`Transaction::frozen`].
    pub async fn frozen(&self) -> Self {
        self.tx.frozen().await.snapshot()
    }

    /// Reads a range page by page, like [`crate::Transaction::stream`].
    pub fn stream(
        &self,
        query: impl Into<RangeQuery>,
    ) -> BoxStream<'static, Result<(Key, Value), TransactionError>> {
        self.tx.read_pages(query.into(), Isolation::Snapshot)
    }
}
