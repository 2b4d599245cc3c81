//! Counters in plain keys.

use aspen_layers::number::{add_to_key, integer_in};
use bytes::Bytes;

use crate::keys::to_key;
use crate::{Aspen, Result, Snapshot, Transaction};

impl Aspen {
    /// Adds to the integer in a key atomically, and returns the sum. The key keeps its TTL.
    ///
    /// A missing key counts as 0, and gets decimal text. A number of 64 little-endian bits stays
    /// binary. [`Aspen::get_number`] reads both forms.
    ///
    /// # Errors
    /// If the value or the sum is not a 64-bit integer.
    #[doc(alias = "incr", alias = "increment")]
    pub async fn add(&self, key: impl AsRef<[u8]>, delta: i64) -> Result<i64> {
        let key = key.as_ref().to_vec();
        self.transact(async |tx| tx.add(key.clone(), delta).await).await
    }

    /// Returns the integer in a key, or `None` if it does not exist; see [`Aspen::add`].
    pub async fn get_number(&self, key: impl AsRef<[u8]>) -> Result<Option<i64>> {
        let value = self.get(key.as_ref()).await?;
        to_number(key.as_ref(), value)
    }
}

impl Transaction {
    /// Adds to the integer in a key, and returns the sum; see [`Aspen::add`].
    pub async fn add(&self, key: impl AsRef<[u8]>, delta: i64) -> Result<i64> {
        let key = self.key_to_write(key)?;
        Ok(add_to_key(self.raw(), &key, delta).await?)
    }

    /// Returns the integer in a key, or `None` if it does not exist; see [`Aspen::add`].
    pub async fn get_number(&self, key: impl AsRef<[u8]>) -> Result<Option<i64>> {
        let value = self.get(key.as_ref()).await?;
        to_number(key.as_ref(), value)
    }
}

impl Snapshot {
    /// Returns the integer in a key, or `None` if it does not exist; see [`Aspen::add`].
    pub async fn get_number(&self, key: impl AsRef<[u8]>) -> Result<Option<i64>> {
        let value = self.get(key.as_ref()).await?;
        to_number(key.as_ref(), value)
    }
}

fn to_number(key: &[u8], value: Option<Bytes>) -> Result<Option<i64>> {
    value.map(|value| Ok(integer_in(&to_key(key)?, &value)?)).transpose()
}
