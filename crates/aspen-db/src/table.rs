//! Typed tables.

mod codec;
mod expiry;

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{KeyValueStore, Projection, ScanRequest, WriteCommand};
use aspen_layers::number;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::keys::{to_key, to_value};
use crate::scan::Source;
use crate::tuple::{PackElement, PackTuple};
use crate::{
    AsKey, Aspen, CompositeKey, FeedOptions, FeedPosition, KeyBounds, Result, Scan, Snapshot,
    TableKey, Transaction, Watch,
};
use codec::TableCodec;

impl Aspen {
    /// Returns the names of the tables that have entries, in order. This is not a snapshot: a table
    /// that is filled or emptied during the call may or may not be listed.
    pub async fn table_names(&self) -> Result<Vec<String>> {
        Ok(aspen_layers::table::table_names(self.if_open()?.client(), &self.layers.namespace)
            .await?)
    }

    /// Returns the table with this name. Tables need not be created.
    pub fn table<K: TableKey, V>(&self, name: &str) -> Table<K, V> {
        Table { db: self.clone(), codec: Arc::new(TableCodec::new(&self.layers.namespace, name)) }
    }
}

impl Transaction {
    /// Returns a view of a table whose reads and writes are part of this transaction.
    pub fn table<K, V>(&self, table: &Table<K, V>) -> TransactionTable<K, V> {
        TransactionTable { tx: self.clone(), codec: table.codec.clone() }
    }
}

impl Snapshot {
    /// Returns a view of a table in this snapshot.
    pub fn table<K, V>(&self, table: &Table<K, V>) -> SnapshotTable<K, V> {
        SnapshotTable { snapshot: self.clone(), codec: table.codec.clone() }
    }
}

/// Defines the reads of several entries that every kind of table has.
macro_rules! scans {
    () => {
        /// Reads all entries.
        #[doc(alias = "iter")]
        pub fn scan(&self) -> Scan<K, V> {
            Scan::new(self.source(), Ok(self.codec.all()), self.codec.clone())
        }

        /// Reads the entries in a range of keys, such as `10..20`.
        pub fn range(&self, range: impl KeyBounds<Key: AsKey<K>>) -> Scan<K, V> {
            let (range, others) = match self.codec.range(range) {
                Ok((range, others)) => (Ok(range), others),
                Err(error) => (Err(error), Vec::new()),
            };
            Scan::new(self.source(), range, self.codec.clone()).unless_numbers_in(others)
        }

        /// Reads the entries whose tuple key has this first element.
        pub fn prefix(&self, first: impl AsKey<K::First>) -> Scan<K, V>
        where
            K: CompositeKey,
        {
            self.leading((first,))
        }

        /// Reads the entries whose tuple key has these leading elements, such as `("chess", 2)`.
        pub fn leading(&self, elements: impl PackTuple + PackElement) -> Scan<K, V>
        where
            K: CompositeKey,
        {
            Scan::new(self.source(), self.codec.leading(elements), self.codec.clone())
        }

        /// Reads the entries whose string or byte key starts with a prefix, such as `"user:"`.
        pub fn starts_with(&self, prefix: impl AsKey<K>) -> Scan<K, V> {
            Scan::new(self.source(), self.codec.starts_with(prefix), self.codec.clone())
        }

        /// Returns the values of several keys, in the same order; see [`Aspen::get_many`].
        pub async fn get_many(
            &self,
            keys: impl IntoIterator<Item: AsKey<K>>,
        ) -> Result<Vec<Option<V>>> {
            let keys = self.codec.encode_keys(keys)?;
            let found = self.source().get_many(keys.clone()).await?;
            let values = keys.iter().zip(found).map(|(key, json)| {
                json.map(|json| self.codec.decode_value(key.as_bytes(), &json)).transpose()
            });
            values.collect()
        }
    };
}

/// An ordered map from keys of type `K` to values of type `V`. Cheap to clone.
///
/// Keys are [strings, bytes, numbers or tuples](TableKey). Values are any serde type and are stored
/// as JSON, so fields can be added with `#[serde(default)]`. JSON has no NaN or infinity, so a put
/// refuses them.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> aspen_db::Result<()> {
/// # let db = aspen_db::Aspen::memory().await?;
/// let scores = db.table::<(String, u32), u64>("scores");
/// scores.put(("chess", 2), &1_400).await?;
/// scores.put(("chess", 10), &1_550).await?;
/// scores.put(("go", 1), &900).await?;
///
/// assert_eq!(scores.get(("go", 1)).await?, Some(900));
/// let latest = scores.prefix("chess").reverse().limit(1).all().await?;
/// assert_eq!(latest, [(("chess".to_owned(), 10), 1_550)]);
/// # Ok(())
/// # }
/// ```
pub struct Table<K, V> {
    db: Aspen,
    codec: Arc<TableCodec<K, V>>,
}

impl<K: TableKey, V: DeserializeOwned + 'static> Table<K, V> {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let key = self.codec.encode_key(key)?;
        let json = self.db.get(&key).await?;
        json.map(|json| self.codec.decode_value(&key, &json)).transpose()
    }

    /// Sets the value of a key, and removes its TTL if it has one.
    pub async fn put<W: Serialize + ?Sized>(&self, key: impl AsKey<K>, value: &W) -> Result<()>
    where
        V: Borrow<W>,
    {
        self.db.put(self.codec.encode_key(key)?, self.codec.encode_value(value)?).await
    }

    /// Sets a key that is deleted after `ttl`; see [`Aspen::put_with_ttl`].
    pub async fn put_with_ttl<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
        ttl: Duration,
    ) -> Result<()>
    where
        V: Borrow<W>,
    {
        let (key, value) = (self.codec.encode_key(key)?, self.codec.encode_value(value)?);
        self.db.put_with_ttl(key, value, ttl).await
    }

    /// Sets a key only if it does not exist. Returns whether it was set.
    pub async fn put_if_absent<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
    ) -> Result<bool>
    where
        V: Borrow<W>,
    {
        self.db.put_if_absent(self.codec.encode_key(key)?, self.codec.encode_value(value)?).await
    }

    /// Deletes a key. Returns whether it existed.
    pub async fn delete(&self, key: impl AsKey<K>) -> Result<bool> {
        self.db.delete(self.codec.encode_key(key)?).await
    }

    /// Adds to the integer in an entry atomically, and returns the sum. A missing entry counts as
    /// 0, and an existing one keeps its TTL.
    ///
    /// # Errors
    /// If the value or the sum is not a 64-bit integer, or the sum does not fit `V`.
    #[doc(alias = "incr", alias = "increment")]
    pub async fn add(&self, key: impl AsKey<K>, delta: i64) -> Result<i64> {
        let key = self.codec.encode_key(key)?;
        self.db.transact(async |tx| tx.table(self).add_stored(&key, delta).await).await
    }

    /// Deletes all entries. This is atomic up to 100,000 entries in each shard. A larger table is
    /// deleted in batches, so readers may see a part of it, and concurrent writes may survive.
    pub async fn clear(&self) -> Result<()> {
        self.db.delete_in_batches(WriteCommand::DeleteRange { range: self.codec.all() }).await
    }

    /// Counts the entries, in one consistent state. This visits every key, but transfers none.
    #[doc(alias = "len")]
    pub async fn count(&self) -> Result<u64> {
        let request =
            ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(self.codec.all()) };
        Ok(self.db.if_open()?.client().scan(request).await?.count)
    }

    scans!();

    /// Watches the table. It delivers every change after this call returns.
    pub async fn watch(&self) -> Result<Watch<K, V>> {
        self.watch_with(&FeedOptions::new()).await
    }

    /// Watches the table with options; see [`Aspen::watch_with`].
    pub async fn watch_with(&self, options: &FeedOptions) -> Result<Watch<K, V>> {
        Watch::start(&self.db, self.codec.all(), options, self.codec.clone()).await
    }

    /// Resumes a watch of this table; see [`Aspen::watch_after`].
    pub async fn watch_after(&self, position: &FeedPosition) -> Result<Watch<K, V>> {
        self.watch_with(&crate::watch::resuming(position)).await
    }

    /// Returns the current entries, and every change after that state; see
    /// [`Aspen::snapshot_and_watch`].
    pub async fn snapshot_and_watch(&self) -> Result<(Scan<K, V>, Watch<K, V>)> {
        Watch::after_snapshot(&self.db, self.codec.all(), self.codec.clone()).await
    }

    fn source(&self) -> Source {
        Source::Latest(self.db.clone())
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self { db: self.db.clone(), codec: self.codec.clone() }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.codec.name).finish()
    }
}

/// A [`Table`] within a transaction; see [`Transaction::table`].
pub struct TransactionTable<K, V> {
    tx: Transaction,
    codec: Arc<TableCodec<K, V>>,
}

impl<K: TableKey, V: DeserializeOwned + 'static> TransactionTable<K, V> {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let key = self.codec.encode_key(key)?;
        let json = self.tx.get(&key).await?;
        json.map(|json| self.codec.decode_value(&key, &json)).transpose()
    }

    /// Sets the value of a key, and removes its TTL if it has one.
    pub fn put<W: Serialize + ?Sized>(&self, key: impl AsKey<K>, value: &W) -> Result<()>
    where
        V: Borrow<W>,
    {
        self.tx.put(self.codec.encode_key(key)?, self.codec.encode_value(value)?)
    }

    /// Sets a key that is deleted after `ttl`; see [`Aspen::put_with_ttl`].
    pub fn put_with_ttl<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
        ttl: Duration,
    ) -> Result<()>
    where
        V: Borrow<W>,
    {
        self.tx.put_with_ttl(self.codec.encode_key(key)?, self.codec.encode_value(value)?, ttl)
    }

    /// Deletes a key if it exists.
    pub fn delete(&self, key: impl AsKey<K>) -> Result<()> {
        self.tx.delete(self.codec.encode_key(key)?)
    }

    /// Adds to the integer in an entry, and returns the sum; see [`Table::add`].
    pub async fn add(&self, key: impl AsKey<K>, delta: i64) -> Result<i64> {
        let key = self.codec.encode_key(key)?;
        self.add_stored(&key, delta).await
    }

    async fn add_stored(&self, key: &[u8], delta: i64) -> Result<i64> {
        let key = &to_key(key)?;
        let add = |tx: aspen_txn::Transaction| async move {
            let sum = number::sum(key, tx.get(key).await?.as_ref(), delta)?;
            let json = sum.to_string();
            self.codec.decode_value(key.as_bytes(), json.as_bytes())?;
            number::overwrite(&tx, key.clone(), to_value(json)?)?;
            Ok(sum)
        };
        self.tx.raw().atomically(add).await
    }

    /// Deletes a key, and returns the value that it had.
    #[doc(alias = "pop", alias = "remove")]
    pub async fn take(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let key = &to_key(self.codec.encode_key(key)?)?;
        let take = |tx: aspen_txn::Transaction| async move {
            let found = tx.get(key).await?;
            found.iter().try_for_each(|_| tx.delete(key.clone())).map(|()| found)
        };
        let json = self.tx.raw().atomically(take).await?;
        json.map(|json| self.codec.decode_value(key.as_bytes(), json.as_bytes())).transpose()
    }

    /// Sets a key only if it does not exist. Returns whether it was set.
    pub async fn put_if_absent<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
    ) -> Result<bool>
    where
        V: Borrow<W>,
    {
        let key = &to_key(self.codec.encode_key(key)?)?;
        let value = &to_value(self.codec.encode_value(value)?)?;
        let put = |tx: aspen_txn::Transaction| async move {
            if tx.get(key).await?.is_some() {
                return Ok(false);
            }
            tx.set(key.clone(), value.clone()).map(|()| true)
        };
        Ok(self.tx.raw().atomically(put).await?)
    }

    /// Deletes all entries. One transaction can delete at most 100,000 keys of a shard.
    pub fn clear(&self) -> Result<()> {
        Ok(self.tx.raw().delete_range(self.codec.all())?)
    }

    scans!();

    fn source(&self) -> Source {
        self.tx.source()
    }
}

impl<K, V> fmt::Debug for TransactionTable<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TransactionTable").field(&self.codec.name).finish()
    }
}

/// A [`Table`] within a snapshot; see [`Snapshot::table`].
pub struct SnapshotTable<K, V> {
    snapshot: Snapshot,
    codec: Arc<TableCodec<K, V>>,
}

impl<K: TableKey, V: DeserializeOwned + 'static> SnapshotTable<K, V> {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let key = self.codec.encode_key(key)?;
        let json = self.snapshot.get(&key).await?;
        json.map(|json| self.codec.decode_value(&key, &json)).transpose()
    }

    /// Counts the entries. This visits every key, but transfers none.
    #[doc(alias = "len")]
    pub async fn count(&self) -> Result<u64> {
        Ok(self.snapshot.if_open()?.count(self.codec.all()).await?)
    }

    scans!();

    fn source(&self) -> Source {
        self.snapshot.source()
    }
}

impl<K, V> fmt::Debug for SnapshotTable<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SnapshotTable").field(&self.codec.name).finish()
    }
}
