//! Transactions.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aspen_core::Key;
use aspen_layers::{PlainDeletion, PlainWrites};
use bytes::Bytes;

use crate::bounds::{byte_range, prefix_range};
use crate::keys::{to_millis, to_value};
use crate::scan::Source;
use crate::{Aspen, Error, KeyBounds, Result, Scan};

impl Aspen {
    /// Runs a closure in a strictly serializable transaction, and commits it if it returns `Ok`.
    ///
    /// The closure runs again if something that it read has changed in the meantime, so it must
    /// have no side effects outside the transaction. If it returns an error, nothing is written.
    /// Its calls through other handles of this database fail; see [`Transaction::outside`].
    ///
    /// On several shards, an attempt that is retried may have seen inconsistent data; see
    /// [`Transaction`]. Unless a request fails or times out, a closure that only reads runs at most
    /// three times, and no writer waits for it.
    ///
    /// Write it as `async |tx| { .. }`, which borrows what it uses. A closure that is `async move`,
    /// or that mutates a captured variable, does not compile; return results instead. To return an
    /// error of your own, use [`Aspen::try_transact`].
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
    pub async fn transact<T, F>(&self, body: impl FnMut(Transaction) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        self.try_transact(body).await
    }

    /// Like [`Aspen::transact`], for a closure with an error type of its own.
    ///
    /// ```
    /// #[derive(Debug)]
    /// enum OrderError {
    ///     SoldOut,
    ///     Database(aspen_db::Error),
    /// }
    ///
    /// impl From<aspen_db::Error> for OrderError {
    ///     fn from(error: aspen_db::Error) -> Self {
    ///         Self::Database(error)
    ///     }
    /// }
    ///
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let order = db.try_transact(async |tx| match tx.add("lamps", -1).await? {
    ///     ..0 => Err(OrderError::SoldOut),
    ///     left => Ok(left),
    /// });
    /// assert!(matches!(order.await, Err(OrderError::SoldOut)));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn try_transact<T, E, F>(&self, body: impl FnMut(Transaction) -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        self.transact_on(self.database(), body).await
    }

    /// Runs a single write of a layer, which may guess what it would otherwise read first.
    #[cfg(feature = "documents")]
    #[doc(hidden)]
    pub async fn write_alone<T, F>(&self, body: impl FnMut(Transaction) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        self.transact_on(&self.database().guessing(), body).await
    }

    async fn transact_on<T, E, F>(
        &self,
        database: &aspen_txn::Database,
        mut body: impl FnMut(Transaction) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        let run = |tx| {
            let attempt = Arc::<Attempt>::default();
            let tx = Transaction { tx, db: self.clone(), attempt: attempt.clone() };
            let result = self.enclose(|| body(tx));
            async move {
                let value = result.await.map_err(RunError)?;
                let PlainChanges { deleted, written } = std::mem::take(&mut *attempt.changes());
                written.check(self.client()).await?;
                for deletion in deleted {
                    deletion.check(self.client()).await?;
                }
                Ok(value)
            }
        };
        self.if_open()?;
        database.run(run).await.map_err(|RunError(error)| error)
    }
}

/// Lets the errors of the retry loop become the closure's error type.
struct RunError<E>(E);

impl<E: From<Error>, Cause: Into<Error>> From<Cause> for RunError<E> {
    fn from(cause: Cause) -> Self {
        Self(cause.into().into())
    }
}

/// One attempt of a transaction; see [`Aspen::transact`].
///
/// Reads see the transaction's own writes. Writes are buffered until the commit, so they need no
/// `await`. Calls that overlap behave as if they ran in some order, and a scan or query does not
/// see the writes that follow its first result.
///
/// The attempt whose result or error is returned has read one consistent state. On several shards,
/// an earlier attempt can see each shard at a different time before it is retried, even if it
/// panics. Reads from [`Aspen::snapshot`] always see one state.
#[derive(Clone)]
pub struct Transaction {
    pub(crate) tx: aspen_txn::Transaction,
    pub(crate) db: Aspen,
    pub(crate) attempt: Arc<Attempt>,
}

/// The state that the clones of a [`Transaction`] share.
#[derive(Default)]
pub(crate) struct Attempt {
    changes: Mutex<PlainChanges>,
}

/// The deleted prefixes and the written keys, which are checked before the commit.
#[derive(Default)]
struct PlainChanges {
    deleted: Vec<PlainDeletion>,
    written: PlainWrites,
}

impl Attempt {
    fn changes(&self) -> MutexGuard<'_, PlainChanges> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transaction {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.tx.get(&self.db.key(key)?).await?.map(Bytes::from))
    }

    /// Sets the value of a key, and removes its TTL if it has one.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.tx.set(self.key_to_write(key)?, to_value(value)?)?)
    }

    /// Sets a key that is deleted after `ttl`; see [`Aspen::put_with_ttl`].
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        Ok(self.tx.set_with_ttl(self.key_to_write(key)?, to_value(value)?, to_millis(ttl))?)
    }

    /// Deletes a key if it exists.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.tx.delete(self.key_to_write(key)?)?)
    }

    /// Deletes every plain key that starts with a prefix. The commit fails where
    /// [`Aspen::delete_prefix`] would, and if the prefix spans a layer's prefix that has plain
    /// keys.
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<()> {
        let deletion = self.db.plain_deletion(prefix.as_ref())?;
        self.attempt.changes().deleted.push(deletion.clone());
        Ok(deletion.ranges().iter().try_for_each(|range| self.tx.delete_range(range.clone()))?)
    }

    /// Reads the keys in a range, with their values.
    pub fn range(&self, range: impl KeyBounds<Key: AsRef<[u8]>>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), self.db.clamp(byte_range(range)))
    }

    /// Reads the keys that start with a prefix, with their values.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), self.db.clamp(prefix_range(prefix)))
    }

    /// Returns the underlying transaction, for atomic operations, versionstamps and other layers.
    pub fn raw(&self) -> &aspen_txn::Transaction {
        &self.tx
    }

    /// Converts a key that is to be written or deleted.
    pub(crate) fn key_to_write(&self, key: impl AsRef<[u8]>) -> Result<Key> {
        let key = self.db.key(key)?;
        self.attempt.changes().written.add(&key)?;
        Ok(key)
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
