//! Writes that set or change the expiry of a key.

use aspen_core::expiry::Expiry;
use aspen_core::{AtomicOperation, Key, Value};

use crate::{Database, Transaction, TransactionError};

impl Transaction {
    /// Sets a key with an expiry.
    ///
    /// # Errors
    /// See [`Transaction::set_with_ttl`].
    pub fn set_with_expiry(
        &self,
        key: Key,
        value: Value,
        expiry: Expiry,
    ) -> Result<(), TransactionError> {
        match expiry.ttl_ms()? {
            Some(ttl_ms) => self.set_with_ttl(key, value, ttl_ms),
            None if expiry == Expiry::Keep => AtomicOperation::overwrite(value)
                .into_iter()
                .try_for_each(|operation| self.atomic(key.clone(), operation)),
            None => self.set(key, value),
        }
    }
}

impl Database {
    /// Replaces a key's expiry or lease by writing its value again. Returns whether it exists.
    ///
    /// # Errors
    /// See [`Database::run`]. Also fails if the expiry is out of range.
    pub async fn expire(&self, key: &Key, expiry: Expiry) -> Result<bool, TransactionError> {
        expiry.ttl_ms()?;
        let rewrite = |tx: Transaction| async move {
            let Some(value) = tx.get(key).await? else { return Ok(false) };
            tx.set_with_expiry(key.clone(), value, expiry).map(|()| true)
        };
        self.run(rewrite).await
    }
}
