//! The entry point for transactions and snapshots.

use std::sync::Arc;

use aspen_core::{GatherRequest, InvalidRequest, KeyRange, KeyValueStore, Pins, Position};

use crate::{Prefix, RunOptions, Snapshot, Transaction, TransactionError};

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
    prefix: Prefix,
    pub(crate) may_guess: bool,
}

impl Database {
    /// Creates a database that runs transactions on `store` with the default options.
    pub fn new(store: Arc<dyn KeyValueStore>) -> Self {
        Self { store, options: RunOptions::default(), prefix: Prefix::default(), may_guess: false }
    }

    /// Returns a handle to the same store with different options.
    ///
    /// # Errors
    /// Fails if an option is out of range. The error names the option.
    pub fn with_options(&self, options: RunOptions) -> Result<Self, InvalidRequest> {
        options.validate()?;
        Ok(Self { options, ..self.clone() })
    }

    /// Returns a handle whose transactions and snapshots refuse all keys that do not start with
    /// this handle's prefix followed by `more`. Keys are not changed.
    #[must_use]
    pub fn within(&self, more: &[u8]) -> Self {
        Self { prefix: Prefix::new([self.prefix.as_bytes(), more].concat().into()), ..self.clone() }
    }

    /// Returns the prefix from [`Database::within`].
    pub fn prefix(&self) -> &Prefix {
        &self.prefix
    }

    /// Returns the options.
    pub fn options(&self) -> &RunOptions {
        &self.options
    }

    /// Returns the underlying store.
    pub fn store(&self) -> &Arc<dyn KeyValueStore> {
        &self.store
    }

    /// Begins a transaction. The caller must commit it, and retry it if it conflicts.
    /// [`Database::run`] does both automatically.
    pub fn begin(&self) -> Transaction {
        Transaction::new(self.store.clone(), &self.options, None).confined_to(&self.prefix)
    }

    /// Takes a snapshot of all keys that the caller may read. It stays readable while history is
    /// retained, typically a few minutes. If the store has multiple shards, all of them must be
    /// available; to read only a range, see [`Database::snapshot_of`].
    ///
    /// # Errors
    /// See [`Database::snapshot_of`].
    pub async fn snapshot(&self) -> Result<Snapshot, TransactionError> {
        Ok(Snapshot::newest_of_keys(self.store.clone(), None).await?.confined_to(&self.prefix))
    }

    /// Takes a snapshot of a range. If the store has multiple shards, only those that may hold keys
    /// in the range must be available, and only writes to the range delay the snapshot. It is then
    /// consistent only for that range, and refuses to read other keys. With one shard, a snapshot
    /// covers all keys, but a program that relies on that fails once the store has grown.
    ///
    /// A cross-shard snapshot takes two requests per shard if the range is not being written. If
    /// writes keep interfering, it locks the range against writes for a few more requests.
    ///
    /// # Errors
    /// Fails if the latest revisions cannot be read.
    pub async fn snapshot_of(&self, range: &KeyRange) -> Result<Snapshot, TransactionError> {
        Ok(Snapshot::newest(self.store.clone(), range).await?.confined_to(&self.prefix))
    }

    /// Takes a snapshot of a request's range, and [reads ahead](Transaction::gather) in the same
    /// round trip.
    ///
    /// # Errors
    /// See [`Database::snapshot_of`].
    pub async fn snapshot_gathering(
        &self,
        request: GatherRequest,
    ) -> Result<Snapshot, TransactionError> {
        self.prefix.check_range(&request.within)?;
        let snapshot = Box::pin(Snapshot::gathering(self.store.clone(), request)).await?;
        Ok(snapshot.confined_to(&self.prefix))
    }

    /// Takes one snapshot of several ranges; see [`Database::snapshot_of`].
    ///
    /// # Errors
    /// See [`Database::snapshot_of`].
    pub async fn snapshot_of_ranges(
        &self,
        ranges: Vec<KeyRange>,
    ) -> Result<Snapshot, TransactionError> {
        Ok(Snapshot::newest_of_keys(self.store.clone(), Some(ranges.into_iter().collect()))
            .await?
            .confined_to(&self.prefix))
    }

    /// Takes a snapshot at the latest revision and pins it, so that it stays readable for the
    /// snapshot's lifetime. Pass the same store as `pins`; every store that supports leases also
    /// supports pins. Clients need write permission.
    ///
    /// # Errors
    /// Returns [`TransactionError::Pin`] if the revision cannot be pinned, for example because
    /// there are too many pins.
    pub async fn pinned_snapshot(&self, pins: Arc<dyn Pins>) -> Result<Snapshot, TransactionError> {
        self.pinned_snapshot_of(pins, &KeyRange::all()).await
    }

    /// Takes a pinned snapshot of a range; see [`Database::snapshot_of`].
    ///
    /// # Errors
    /// See [`Database::pinned_snapshot`].
    pub async fn pinned_snapshot_of(
        &self,
        pins: Arc<dyn Pins>,
        range: &KeyRange,
    ) -> Result<Snapshot, TransactionError> {
        Ok(Snapshot::pinned(self.store.clone(), pins, range).await?.confined_to(&self.prefix))
    }

    /// Takes a pinned snapshot at the revision of a transaction or of another snapshot. The
    /// revision must still be readable.
    ///
    /// # Errors
    /// Returns [`TransactionError::Compacted`] if the revision has been compacted or precedes a
    /// resize. For other errors, see [`Database::pinned_snapshot`].
    pub async fn pinned_snapshot_at(
        &self,
        pins: Arc<dyn Pins>,
        revision: impl Into<Position>,
    ) -> Result<Snapshot, TransactionError> {
        let all = KeyRange::all().into();
        Ok(Snapshot::pinned_at(self.store.clone(), pins, Some(revision.into()), all)
            .await?
            .confined_to(&self.prefix))
    }

    /// Returns a snapshot at the revision of a transaction or of another snapshot. Pass a single
    /// shard's revision, a [`Snapshot::position`], or the position of a watch.
    ///
    /// With several shards, only a snapshot's position is a state that existed, and only for that
    /// snapshot's keys. The others can lack an earlier commit, or part of one.
    pub fn snapshot_at(&self, revision: impl Into<Position>) -> Snapshot {
        self.resume_snapshot(revision.into(), KeyRange::all())
    }

    /// Returns a snapshot of `range` that was taken earlier, as for the next page of a cursor.
    #[doc(hidden)]
    pub fn resume_snapshot(&self, position: Position, range: KeyRange) -> Snapshot {
        Snapshot::at(self.store.clone(), position, range.into()).confined_to(&self.prefix)
    }
}
