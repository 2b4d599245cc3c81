//! Reads of a transaction that are not checked when it commits.

use std::sync::Arc;

use aspen_core::{Key, Value};
use futures_util::stream::BoxStream;

use crate::TransactionError;
use crate::inner::{Inner, Isolation, stream_of};
use crate::range_query::{RangePage, RangeQuery};

/// Reads within a transaction that are not checked for conflicts. They weaken its isolation: make
/// sure that the writes are correct even if the values read are stale or, in a store with
/// several shards, inconsistent.
#[derive(Clone)]
pub struct SnapshotReads {
    pub(crate) inner: Arc<Inner>,
}

impl SnapshotReads {
    /// Reads a key, like [`crate::Transaction::get`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get`].
    pub async fn get(&self, key: &Key) -> Result<Option<Value>, TransactionError> {
        self.inner.get(key, Isolation::Snapshot).await
    }

    /// Reads multiple keys, like [`crate::Transaction::get_many`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get_many`].
    pub async fn get_many(&self, keys: &[Key]) -> Result<Vec<Option<Value>>, TransactionError> {
        self.inner.get_many(keys, Isolation::Snapshot).await
    }

    /// Reads the first page of a range, like [`crate::Transaction::get_range`].
    ///
    /// # Errors
    /// See [`crate::Transaction::get_range`].
    pub async fn get_range(
        &self,
        query: impl Into<RangeQuery>,
    ) -> Result<RangePage, TransactionError> {
        self.inner.get_range(query.into(), Isolation::Snapshot).await
    }

    /// Reads a range page by page, like [`crate::Transaction::stream`].
    pub fn stream(
        &self,
        query: impl Into<RangeQuery>,
    ) -> BoxStream<'static, Result<(Key, Value), TransactionError>> {
        stream_of(self.inner.clone(), query.into(), Isolation::Snapshot)
    }
}
