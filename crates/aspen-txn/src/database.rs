//! The entry point for transactions and snapshots.

use std::sync::Arc;

use aspen_core::{InvalidRequest, KeyRange, KeyValueStore, Pins, Position};

use crate::{RunOptions, Snapshot, Transaction, TransactionError};

/// A store with transactions. Cheap to clone.
///
/// ```
/// use std::sync::Arc;
/// use aspen_core::{Key, MemoryStore, Value};
/// use aspen_txn::{Database, TransactionError};
///
/// /// Moves the value of a key to another one.
/// async fn rename(database: &Database, from: Key, to: Key) -> Result<bool, TransactionError> {
///     database
///         .run(|tx| {
///             let (from, to) = (from.clone(), to.clone());
///             async move {
///                 let Some(value) = tx.get(&from).await? else { return Ok(false) };
///                 tx.delete(from)?;
///                 tx.set(to, value)?;
///                 Ok(true)
///             }
///         })
///         .await
/// }
///
/// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
/// let database = Database::new(Arc::new(MemoryStore::new()));
/// let (a, b) = (Key::try_from("a")?, Key::try_from("b")?);
/// assert!(!rename(&database, a, b).await?);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Database {
    store: Arc<dyn KeyValueStore>,
    options: RunOptions,
}

impl Database {
    /// Transactions over a store, with the default options.
    pub fn new(store: Arc<dyn KeyValueStore>) -> Self {
        Self { store, options: RunOptions::default() }
    }

    /// The same store with other options.
    ///
    /// # Errors
    /// Names the option that is beyond its limit.
    pub fn with_options(&self, options: RunOptions) -> Result<Self, InvalidRequest> {
        options.validate()?;
        Ok(Self { store: self.store.clone(), options })
    }

    /// The options.
    pub fn options(&self) -> &RunOptions {
        &self.options
    }

    /// The store underneath.
    pub fn store(&self) -> &Arc<dyn KeyValueStore> {
        &self.store
    }

    /// Begins a transaction that the caller commits, and runs again when it conflicts.
    /// [`Database::run`] does both automatically.
    pub fn begin(&self) -> Transaction {
        Transaction::new(self.store.clone(), &self.options)
    }

    /// The store at its newest revision. It stays readable for as long as history is kept, some
    /// minutes. If the store has several shards, this needs all of them; to read only a range, see
    /// [`Database::snapshot_of`].
    ///
    /// # Errors
    /// As [`Database::snapshot_of`].
    pub async fn snapshot(&self) -> Result<Snapshot, TransactionError> {
        self.snapshot_of(&KeyRange::all()).await
    }

    /// A snapshot of a range. If the store has several shards, it needs only those that may hold
    /// keys of the range, and only their keys can be read. Only the keys of the range are sure to
    /// be of one consistent state, and only writes to the range delay the snapshot.
    ///
    /// A snapshot of several shards takes two requests to each while nothing is written to the
    /// range. If writes keep interfering, it locks the range against them for a few more requests,
    /// which needs the right to write.
    ///
    /// # Errors
    /// When the newest revisions cannot be read.
    pub async fn snapshot_of(&self, range: &KeyRange) -> Result<Snapshot, TransactionError> {
        Snapshot::newest(self.store.clone(), range).await
    }

    /// The store at its newest revision, which stays readable for as long as the snapshot lives.
    /// `pins` is the same store: every store with leases has pins. Clients need the right to write.
    ///
    /// # Errors
    /// [`TransactionError::Pin`] when the revision cannot be pinned, for example because there are
    /// too many pins.
    pub async fn pinned_snapshot(&self, pins: Arc<dyn Pins>) -> Result<Snapshot, TransactionError> {
        self.pinned_snapshot_of(pins, &KeyRange::all()).await
    }

    /// A pinned snapshot of a range; see [`Database::snapshot_of`].
    ///
    /// # Errors
    /// As [`Database::pinned_snapshot`].
    pub async fn pinned_snapshot_of(
        &self,
        pins: Arc<dyn Pins>,
        range: &KeyRange,
    ) -> Result<Snapshot, TransactionError> {
        Snapshot::pinned(self.store.clone(), pins, range).await
    }

    /// A pinned snapshot at a revision of a transaction or another snapshot, which must still be
    /// readable.
    ///
    /// # Errors
    /// [`TransactionError::Compacted`] when the revision is gone; otherwise as
    /// [`Database::pinned_snapshot`].
    pub async fn pinned_snapshot_at(
        &self,
        pins: Arc<dyn Pins>,
        revision: impl Into<Position>,
    ) -> Result<Snapshot, TransactionError> {
        Snapshot::pinned_at(self.store.clone(), pins, Some(revision.into())).await
    }

    /// The store at a revision of a transaction or another snapshot: that of one shard, or those of
    /// [`Snapshot::position`], or where a watch is.
    pub fn snapshot_at(&self, revision: impl Into<Position>) -> Snapshot {
        Snapshot::new(self.store.clone(), revision.into())
    }
}
