//! Sources of consistent reads: transactions and snapshots.

use aspen_core::runtime::boxed;
use aspen_core::{GatherRequest, Key, Position, Value};
use aspen_txn::{RangePage, RangeQuery, Snapshot, SnapshotReads, Transaction, TransactionError};

use super::{GuessingReads, LatestState};

/// The source of a collection's reads: a [`Transaction`], whose reads conflict with concurrent
/// writes; its [`SnapshotReads`], which do not; or a [`Snapshot`].
#[derive(Clone)]
#[non_exhaustive]
pub enum Reader {
    /// Reads of a transaction, checked for conflicts at its commit.
    Transaction(Transaction),
    /// Reads of a transaction that are not checked. With several shards, they can mix states, so
    /// that an index disagrees with the records.
    SnapshotReads(SnapshotReads),
    /// Reads of one state. The snapshot's range must include the collection.
    Snapshot(Snapshot),
    /// Reads of the state at the first of them.
    Latest(LatestState),
    /// The reads of a query that has not checked its handle's metadata yet.
    #[doc(hidden)]
    Guessing(GuessingReads),
}

/// A page of a range, and the query of the next one.
pub(crate) struct Page {
    pub(crate) entries: Vec<(Key, Value)>,
    pub(crate) next: Option<RangeQuery>,
}

impl Reader {
    /// The same reads without read conflicts.
    pub(crate) fn without_conflicts(&self) -> Self {
        match self {
            Self::Transaction(tx) => Self::SnapshotReads(tx.snapshot()),
            Self::Guessing(reads) => Self::Guessing(reads.without_conflicts()),
            other => other.clone(),
        }
    }

    /// Returns the reader that a query was given.
    pub(crate) fn source(&self) -> &Self {
        if let Self::Guessing(reads) = self { &reads.reader } else { self }
    }

    /// Returns the state that it reads, unless it is a transaction's.
    pub(crate) async fn position(&self) -> Result<Option<&Position>, TransactionError> {
        Ok(match self.source() {
            Self::Snapshot(snapshot) => Some(snapshot.position()),
            Self::Latest(state) => Some(state.snapshot().await?.position()),
            _ => None,
        })
    }

    /// Reads ahead.
    #[boxed]
    pub(crate) async fn gather(&self, request: GatherRequest) -> Result<(), TransactionError> {
        match self {
            Self::Transaction(tx) => tx.gather(request).await,
            Self::SnapshotReads(_) => Ok(()),
            Self::Snapshot(snapshot) => snapshot.gather(request).await,
            Self::Latest(state) => state.gather(request).await,
            Self::Guessing(reads) => {
                let mut ahead = Some((request.keys, request.scans));
                let reader = reads.checked(&mut ahead).await?;
                let Some((keys, scans)) = ahead else { return Ok(()) };
                reader.gather(GatherRequest { within: request.within, keys, scans }).await
            }
        }
    }

    /// The same reads, which see no later write of their transaction.
    pub(crate) async fn frozen(self) -> Self {
        match self {
            Self::Transaction(tx) => Self::Transaction(tx.frozen().await),
            Self::SnapshotReads(reads) => Self::SnapshotReads(reads.frozen().await),
            other => other,
        }
    }

    /// Reads keys; one result for each, in the same order.
    #[boxed]
    pub(crate) async fn get_many(
        &self,
        keys: &[Key],
    ) -> Result<Vec<Option<Value>>, TransactionError> {
        let snapshot = match self {
            _ if keys.is_empty() => return Ok(Vec::new()),
            Self::Transaction(tx) => return tx.get_many(keys).await,
            Self::SnapshotReads(reads) => return reads.get_many(keys).await,
            Self::Guessing(reads) => {
                return reads.checked(&mut reads.ahead(keys)).await?.get_many(keys).await;
            }
            Self::Snapshot(snapshot) => snapshot,
            Self::Latest(state) => state.snapshot().await?,
        };
        let found = snapshot.get_many(keys).await?;
        Ok(found.into_iter().map(|found| found.map(|entry| entry.value)).collect())
    }

    /// Reads keys whose values may exceed the limits of one reply, in as many requests as
    /// necessary.
    #[boxed]
    pub(crate) async fn get_in_batches(
        &self,
        keys: &[Key],
    ) -> Result<Vec<Option<Value>>, TransactionError> {
        let (mut found, mut at, mut count) = (Vec::new(), 0, keys.len());
        while at < keys.len() {
            let end = keys.len().min(at + count);
            match self.get_many(&keys[at..end]).await {
                Ok(values) => {
                    found.extend(values);
                    at = end;
                }
                // Only the limits of one reply can be exceeded, and a single key never does.
                Err(TransactionError::Invalid(_)) if end - at > 1 => count = (end - at) / 2,
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// Reads a page of a range.
    #[boxed]
    pub(crate) async fn page(&self, query: RangeQuery) -> Result<Page, TransactionError> {
        let of_transaction = |page: RangePage| Page { entries: page.entries, next: page.next };
        let snapshot = match self {
            Self::Transaction(tx) => return tx.get_range(query).await.map(of_transaction),
            Self::SnapshotReads(reads) => return reads.get_range(query).await.map(of_transaction),
            Self::Guessing(reads) => return reads.checked(&mut None).await?.page(query).await,
            Self::Snapshot(snapshot) => snapshot,
            Self::Latest(state) => state.snapshot().await?,
        };
        let page = snapshot.get_range(query).await?;
        let entries = page.entries.into_iter().map(|entry| (entry.key, entry.value));
        Ok(Page { entries: entries.collect(), next: page.next })
    }
}

impl From<&Transaction> for Reader {
    fn from(tx: &Transaction) -> Self {
        Self::Transaction(tx.clone())
    }
}

impl From<&SnapshotReads> for Reader {
    fn from(reads: &SnapshotReads) -> Self {
        Self::SnapshotReads(reads.clone())
    }
}

impl From<&Snapshot> for Reader {
    fn from(snapshot: &Snapshot) -> Self {
        Self::Snapshot(snapshot.clone())
    }
}

impl From<&Self> for Reader {
    fn from(reader: &Self) -> Self {
        reader.clone()
    }
}
