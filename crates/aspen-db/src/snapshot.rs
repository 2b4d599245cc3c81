//! Snapshots: several reads of one state, without a transaction.

use std::fmt;

use bytes::Bytes;

use crate::bounds::{byte_range, prefix_range};
use crate::scan::Source;
use crate::{Aspen, KeyBounds, Result, Scan};

impl Aspen {
    /// Takes a snapshot of everything that this handle may read. It includes every write that
    /// was acknowledged before the call.
    ///
    /// On several shards, taking it may briefly delay writers. Reading from it never does.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let stock = db.table::<String, u32>("stock");
    /// stock.put("lamp", &10).await?;
    ///
    /// let snapshot = db.snapshot().await?;
    /// stock.put("lamp", &7).await?;
    /// assert_eq!(snapshot.table(&stock).get("lamp").await?, Some(10));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If a shard is unavailable.
    pub async fn snapshot(&self) -> Result<Snapshot> {
        Ok(Snapshot { state: self.if_open()?.database().snapshot().await?, db: self.clone() })
    }
}

/// A read-only view of one state, on any number of shards; see [`Aspen::snapshot`]. Cheap to clone.
///
/// It holds no locks, and stays readable for as long as history is kept, five minutes by default.
/// Once it has expired, reads fail with [`ErrorKind::Conflict`](crate::ErrorKind).
#[derive(Clone)]
pub struct Snapshot {
    pub(crate) state: aspen_txn::Snapshot,
    pub(crate) db: Aspen,
}

impl Snapshot {
    /// Returns the value of a key, or `None` if it does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        let entry = self.if_open()?.get(&self.db.key(key)?).await?;
        Ok(entry.map(|entry| entry.value.into_bytes()))
    }

    /// Reads the keys in a range, with their values.
    pub fn range(&self, range: impl KeyBounds<Key: AsRef<[u8]>>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), self.db.clamp(byte_range(range)))
    }

    /// Reads the keys that start with a prefix, with their values.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Scan<Bytes, Bytes> {
        Scan::bytes(self.source(), self.db.clamp(prefix_range(prefix)))
    }

    /// Returns the underlying snapshot, for its position and for other layers.
    pub fn raw(&self) -> &aspen_txn::Snapshot {
        &self.state
    }

    pub(crate) fn if_open(&self) -> Result<&aspen_txn::Snapshot> {
        self.db.unless_closed().map(|_| &self.state)
    }

    pub(crate) fn source(&self) -> Source {
        Source::Snapshot(self.clone())
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Snapshot").field(self.state.position()).finish()
    }
}
