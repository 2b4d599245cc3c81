//! Typed tables of the blocking API.

use std::borrow::Borrow;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Aspen, Iter, Snapshot, Transaction, blocking, wait};
use crate::tuple::{PackElement, PackTuple};
use crate::{
    AsKey, CompositeKey, Expiry, FeedOptions, FeedPosition, KeyBounds, Result, Scan, TableKey,
    Watch,
};

impl Aspen {
    /// Returns the table with this name.
    pub fn table<K: TableKey, V>(&self, name: &str) -> Table<K, V> {
        Table(self.0.table(name))
    }
}

impl Transaction {
    /// Returns a view of a table whose reads and writes are part of this transaction.
    pub fn table<K, V>(&self, table: &Table<K, V>) -> TransactionTable<K, V> {
        TransactionTable(self.0.table(&table.0))
    }
}

impl Snapshot {
    /// Returns a view of a table in this snapshot.
    pub fn table<K, V>(&self, table: &Table<K, V>) -> SnapshotTable<K, V> {
        SnapshotTable(self.0.table(&table.0))
    }
}

/// Defines the scans that every kind of table has.
macro_rules! scans {
    () => {
        /// Reads all entries.
        pub fn scan(&self) -> Iter<Scan<K, V>> {
            Iter(self.0.scan())
        }

        /// Reads the entries in a range of keys.
        pub fn range(&self, range: impl KeyBounds<Key: AsKey<K>>) -> Iter<Scan<K, V>> {
            Iter(self.0.range(range))
        }

        /// Reads the entries whose tuple key has this first element.
        pub fn prefix(&self, first: impl AsKey<K::First>) -> Iter<Scan<K, V>>
        where
            K: CompositeKey,
        {
            Iter(self.0.prefix(first))
        }

        /// Reads the entries whose tuple key has these leading elements.
        pub fn leading(&self, elements: impl PackTuple + PackElement) -> Iter<Scan<K, V>>
        where
            K: CompositeKey,
        {
            Iter(self.0.leading(elements))
        }

        /// Reads the entries whose string or byte key starts with a prefix.
        pub fn starts_with(&self, prefix: impl AsKey<K>) -> Iter<Scan<K, V>> {
            Iter(self.0.starts_with(prefix))
        }
    };
}

/// An ordered map of typed keys and values; see [`crate::Table`].
#[derive(Clone, Debug)]
pub struct Table<K, V>(crate::Table<K, V>);

impl<K: TableKey, V: DeserializeOwned + 'static> Table<K, V> {
    blocking! { "Table":
        fn get(key: impl AsKey<K>) -> Option<V>;
        fn get_many(keys: impl IntoIterator<Item: AsKey<K>>) -> Vec<Option<V>>;
        fn add(key: impl AsKey<K>, delta: i64) -> i64;
        fn put<W>(key: impl AsKey<K>, value: &W) -> ();
        fn put_with_ttl<W>(key: impl AsKey<K>, value: &W, ttl: Duration) -> ();
        fn put_if_absent<W>(key: impl AsKey<K>, value: &W) -> bool;
        fn put_with<W>(key: impl AsKey<K>, value: &W, expiry: impl Into<Expiry>) -> ();
        fn put_if_absent_with<W>(key: impl AsKey<K>, value: &W, expiry: impl Into<Expiry>) -> bool;
        fn ttl(key: impl AsKey<K>) -> Option<Duration>;
        fn expire(key: impl AsKey<K>, expiry: impl Into<Expiry>) -> bool;
        fn delete(key: impl AsKey<K>) -> bool;
        fn clear() -> ();
    }

    scans!();

    /// Watches the table. The iterator blocks until the next change.
    pub fn watch(&self) -> Result<Iter<Watch<K, V>>> {
        wait(self.0.watch()).map(Iter)
    }

    /// See [`crate::Table::watch_with`].
    pub fn watch_with(&self, options: &FeedOptions) -> Result<Iter<Watch<K, V>>> {
        wait(self.0.watch_with(options)).map(Iter)
    }

    /// See [`crate::Table::watch_after`].
    pub fn watch_after(&self, position: &FeedPosition) -> Result<Iter<Watch<K, V>>> {
        wait(self.0.watch_after(position)).map(Iter)
    }

    /// Returns the async table, for its other operations.
    pub fn as_async(&self) -> &crate::Table<K, V> {
        &self.0
    }
}

/// A [`Table`] within a transaction.
#[derive(Debug)]
pub struct TransactionTable<K, V>(crate::TransactionTable<K, V>);

impl<K: TableKey, V: DeserializeOwned + 'static> TransactionTable<K, V> {
    blocking! { "TransactionTable":
        fn get(key: impl AsKey<K>) -> Option<V>;
        fn get_many(keys: impl IntoIterator<Item: AsKey<K>>) -> Vec<Option<V>>;
        fn add(key: impl AsKey<K>, delta: i64) -> i64;
    }

    scans!();

    /// Sets the value of a key.
    pub fn put<W: Serialize + ?Sized>(&self, key: impl AsKey<K>, value: &W) -> Result<()>
    where
        V: Borrow<W>,
    {
        self.0.put(key, value)
    }

    /// Deletes a key if it exists.
    pub fn delete(&self, key: impl AsKey<K>) -> Result<()> {
        self.0.delete(key)
    }

    /// Returns the async view, for its other operations.
    pub fn as_async(&self) -> &crate::TransactionTable<K, V> {
        &self.0
    }
}

/// A [`Table`] within a snapshot.
#[derive(Debug)]
pub struct SnapshotTable<K, V>(crate::SnapshotTable<K, V>);

impl<K: TableKey, V: DeserializeOwned + 'static> SnapshotTable<K, V> {
    blocking! { "SnapshotTable":
        fn get(key: impl AsKey<K>) -> Option<V>;
        fn get_many(keys: impl IntoIterator<Item: AsKey<K>>) -> Vec<Option<V>>;
        fn count() -> u64;
    }

    scans!();
}
