//! The expiry of table entries.

use std::borrow::Borrow;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Table, TransactionTable};
use crate::{AsKey, Expiry, Result, TableKey};

impl<K: TableKey, V: DeserializeOwned + 'static> Table<K, V> {
    /// Sets a key with an expiry; see [`crate::Aspen::put_with`].
    pub async fn put_with<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
        expiry: impl Into<Expiry>,
    ) -> Result<()>
    where
        V: Borrow<W>,
    {
        let (key, value) = (self.codec.encode_key(key)?, self.codec.encode_value(value)?);
        self.db.put_with(key, value, expiry).await
    }

    /// Sets a key with an expiry only if it does not exist. Returns whether it was set.
    pub async fn put_if_absent_with<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
        expiry: impl Into<Expiry>,
    ) -> Result<bool>
    where
        V: Borrow<W>,
    {
        let (key, value) = (self.codec.encode_key(key)?, self.codec.encode_value(value)?);
        self.db.put_if_absent_with(key, value, expiry).await
    }

    /// Returns the time until a key expires, or `None` if it is permanent or does not exist.
    pub async fn ttl(&self, key: impl AsKey<K>) -> Result<Option<Duration>> {
        self.db.ttl(self.codec.encode_key(key)?).await
    }

    /// Replaces a key's expiry; see [`crate::Aspen::expire`].
    pub async fn expire(&self, key: impl AsKey<K>, expiry: impl Into<Expiry>) -> Result<bool> {
        self.db.expire(self.codec.encode_key(key)?, expiry).await
    }
}

impl<K: TableKey, V: DeserializeOwned + 'static> TransactionTable<K, V> {
    /// Sets a key with an expiry; see [`crate::Aspen::put_with`].
    pub fn put_with<W: Serialize + ?Sized>(
        &self,
        key: impl AsKey<K>,
        value: &W,
        expiry: impl Into<Expiry>,
    ) -> Result<()>
    where
        V: Borrow<W>,
    {
        let (key, value) = (self.codec.encode_key(key)?, self.codec.encode_value(value)?);
        self.tx.put_with(key, value, expiry)
    }
}
