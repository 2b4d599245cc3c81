//! Reads of several keys at once.

use aspen_core::{Consistency, Key, KeyValueStore, ReadRequest};
use bytes::Bytes;

use crate::scan::Source;
use crate::{Aspen, Result, Snapshot, Transaction};

impl Aspen {
    /// Returns the values of up to 10,000 keys, in the same order and from one consistent state.
    #[doc(alias = "mget")]
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = to_keys(self, keys)?;
        Source::Latest(self.clone()).get_many(keys).await
    }
}

impl Transaction {
    /// Returns the values of several keys, in the same order, with fewer round trips than `get`.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = to_keys(&self.db, keys)?;
        self.source().get_many(keys).await
    }
}

impl Snapshot {
    /// Returns the values of several keys, in the same order.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys = to_keys(&self.db, keys)?;
        self.source().get_many(keys).await
    }
}

impl Source {
    pub(crate) async fn get_many(&self, keys: Vec<Key>) -> Result<Vec<Option<Bytes>>> {
        let entries = match self {
            _ if keys.is_empty() => Vec::new(),
            Self::Transaction(tx) => {
                let values = tx.get_many(&keys).await?;
                return Ok(values.into_iter().map(|value| value.map(Bytes::from)).collect());
            }
            Self::Snapshot(snapshot) => snapshot.if_open()?.get_many(&keys).await?,
            Self::Latest(db) => {
                let request = ReadRequest { keys, consistency: Consistency::Linearizable };
                db.if_open()?.client().read(request).await?.values
            }
        };
        Ok(entries.into_iter().map(|entry| Some(entry?.value.into_bytes())).collect())
    }
}

fn to_keys(db: &Aspen, keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Vec<Key>> {
    keys.into_iter().map(|key| db.key(key)).collect()
}
