//! Setting, reading and changing the expiry of keys.

use std::time::Duration;

use aspen_core::{Compare, Revision, WriteCommand};

use crate::keys::to_value;
use crate::{Aspen, Expiry, Result, Transaction};

impl Aspen {
    /// Sets a key with an [`Expiry`]: a `Duration`, a `SystemTime` or [`Expiry::Keep`].
    #[doc(alias = "expires_at")]
    pub async fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        let success = expiry.into().put(self.key_to_write(key).await?, to_value(value)?)?;
        let transaction = aspen_core::Transaction { success, ..Default::default() };
        self.write(WriteCommand::Transaction(transaction)).await.map(drop)
    }

    /// Sets a key with an [`Expiry`] only if it does not exist. Returns whether it was set.
    pub async fn put_if_absent_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<bool> {
        let key = self.key_to_write(key).await?;
        let compares = vec![Compare::mod_revision(key.clone(), Revision::ZERO)];
        let success = expiry.into().put(key, to_value(value)?)?;
        let transaction = aspen_core::Transaction { compares, success, ..Default::default() };
        Ok(self.write(WriteCommand::Transaction(transaction)).await?.succeeded)
    }

    /// Returns the time until a key expires, or `None` if it is permanent or does not exist.
    pub async fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>> {
        Ok(self.if_open()?.client().key_ttl(&self.key(key)?).await?.flatten())
    }

    /// Replaces a key's expiry or lease, and returns whether the key exists. Watches see a put of
    /// the same value.
    #[doc(alias = "persist", alias = "touch")]
    pub async fn expire(&self, key: impl AsRef<[u8]>, expiry: impl Into<Expiry>) -> Result<bool> {
        let (key, expiry) = (self.key_to_write(key).await?, expiry.into());
        Ok(self.if_open()?.database().expire(&key, expiry).await?)
    }
}

impl Transaction {
    /// Sets a key with an [`Expiry`]; see [`Aspen::put_with`].
    pub fn put_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        Ok(self.tx.set_with_expiry(self.key_to_write(key)?, to_value(value)?, expiry.into())?)
    }
}
