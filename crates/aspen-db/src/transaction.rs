//! Transactions.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aspen_layers::PlainDeletion;
use bytes::Bytes;

use crate::bounds::{byte_range, prefix_range};
use crate::keys::{to_key, to_millis, to_value};
use crate::scan::Source;
use crate::{Aspen, KeyBounds, Result, Scan};

impl Aspen {
    /// Runs a closure in a strictly serializable transaction, and commits it if it returns `Ok`.
    ///
    /// The closure runs again if something that it read has changed in the meantime, so it must
    /// have no side effects outside the transaction. If it returns an error, nothing is written.
    ///
    /// On several shards, an attempt that is retried may have seen inconsistent data; see
    /// [`Transaction`]. Unless a request fails or times out, a closure that only reads runs at most
    /// three times, and no writer waits for it.
    ///
    /// Write it as `async |tx| { .. }`, which borrows what it uses. A closure that is `async move`,
    /// or that mutates a captured variable, does not compile; return results instead. To use `?` on
    /// an error of your own, map it with [`Error::custom`](crate::Error::custom).
    ///
    /// ```
    /// use aspen_db::Error;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let balances = db.table::<String, u64>("balances");
    /// balances.put("checking", &100).await?;
    ///
    /// db.transact(async |tx| {
    ///     let balances = tx.table(&balances);
    ///     let from = balances.get("checking").await?.unwrap_or(0);
    ///     let to = balances.get("savings").await?.unwrap_or(0);
    ///     let left = from.checked_sub(30).ok_or_else(|| Error::custom("insufficient funds"))?;
    ///     balances.put("checking", &left)?;
    ///     balances.put("savings", &(to + 30))
    /// })
    /// .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The closure's error, or that of the commit. An attempt that takes more than 5 seconds is
    /// retried like a conflict, and retries stop after 30 seconds. For other limits, use
    /// [`Aspen::with_timeouts`].
    #[doc(alias = "txn", alias = "transaction", alias = "batch")]
    pub async fn transact<T, F>(&self, mut body: impl FnMut(Transaction) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let run = |tx| {
            let attempt = Arc::<Attempt>::default();
            let result = body(Transaction { tx, db: self.clone(), attempt: attempt.clone() });
            async move {
                let value = result.await?;
                let deleted = std::mem::take(&mut *attempt.deleted());
                for deletion in deleted {
                    deletion.check(self.client()).await?;
                }
                Ok(value)
            }
        };
        self.if_open()?.database().run(run).await
    }
}

/// One attempt of a transaction; see [`Aspen::transact`].
///
/// Reads see the transaction's own writes. Writes are buffered until the commit, so they need no
/// `await`.
///
/// The attempt whose result or error is returned has read one consistent state. On several shards,
/// an earlier attempt can see each shard at a different time before it is retried. A panic is not
/// retried, so return an error if the data looks impossible. Reads from [`Aspen::snapshot`] always
/// see one state.
#[derive(Clone)]
pub struct Transaction {
    pub(crate) tx: aspen_txn::Transaction,
    pub(crate) db: Aspen,
    pub(crate) attempt: Arc<Attempt>,
}

/// The state that the clones of a [`Transaction`] share.
#[derive(Default)]
pub(crate) struct Attempt {
    /// Concurrent additions would read the same value, and one would be lost.
    pub(crate) adding: tokio::sync::Mutex<()>,
    /// The deleted prefixes, which are checked before the commit.
    deleted: Mutex<Vec<PlainDeletion>>,
}

impl Attempt {
    fn deleted(&self) -> MutexGuard<'_, Vec<PlainDeletion>> {
        self.deleted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transaction {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.tx.get(&to_key(key)?).await?.map(Bytes::from))
    }

    /// Sets the value of a key, and removes its TTL if it has one.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.tx.set(to_key(key)?, to_value(value)?)?)
    }

    /// Sets a key that is deleted after `ttl`; see [`Aspen::put_with_ttl`].
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        Ok(self.tx.set_with_ttl(to_key(key)?, to_value(value)?, to_millis(ttl))?)
    }

    /// Deletes a key if it exists.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.tx.delete(to_key(key)?)?)
    }

    /// Deletes every plain key that starts with a prefix. The commit fails where
    /// [`Aspen::delete_prefix`] would, and if the prefix spans a layer's prefix that has plain
    /// keys.
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<()> {
        let deletion = PlainDeletion::new(&self.db.layers.namespace, prefix_range(prefix))?;
        self.attempt.deleted().push(deletion.clone());
        Ok(deletion.ranges().iter().try_for_each(|range| self.tx.delete_range(range.clone()))?)
    }

    /// Reads the keys in a range, with their values.
    pub fn range(&self, range: impl KeyBounds<Key: AsRef<[u8]>>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), byte_range(range))
    }

    /// Reads the keys that start with a prefix, with their values.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), prefix_range(prefix))
    }

    /// Returns the underlying transaction, for atomic operations, versionstamps and other layers.
    pub fn raw(&self) -> &aspen_txn::Transaction {
        &self.tx
    }

    pub(crate) fn source(&self) -> Source {
        Source::Transaction(self.tx.clone())
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
