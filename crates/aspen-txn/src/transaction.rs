//! Transactions: reads at one revision, and writes that are kept until the commit.

use std::sync::Arc;

use aspen_core::{
    AtomicOperation, InvalidRequest, Key, KeyRange, KeyValueStore, LeaseId, Revision, Span,
    StampPosition, Value,
};
use futures_util::stream::BoxStream;

use crate::calls::Call;
use crate::inner::{Inner, Isolation};
use crate::range_query::{RangePage, RangeQuery};
use crate::retry_snapshot::RetrySnapshot;
use crate::stored_reads::{Prefetched, StoredReads};
use crate::write_set::{Lifetime, WriteSet};
use crate::{Prefix, RunOptions, SnapshotReads, TransactionError};

/// A transaction that reads at one revision, sees its own writes, and buffers them until it
/// commits.
///
/// The first read is linearizable and sets the revision for all later reads. With multiple shards,
/// each has its own revision, and reads may be stale or inconsistent, even within one shard, until
/// the commit has validated them. Code that must never see two states should read a
/// [`crate::Snapshot`].
///
/// All reads are validated at commit, except those served from the transaction's own writes. Clones
/// refer to the same transaction, and operations may run concurrently; see
/// [`Transaction::atomically`].
#[derive(Clone)]
pub struct Transaction {
    pub(crate) inner: Arc<Inner>,
    pub(crate) prefix: Prefix,
    /// The call that this handle belongs to.
    pub(crate) call: Option<Arc<Call>>,
    /// The writes that its reads see, if not the latest.
    pub(crate) frozen: Option<Arc<WriteSet>>,
}

impl Transaction {
    /// Begins a transaction, at the revision of `prefetched` if there is one.
    pub(crate) fn new(
        store: Arc<dyn KeyValueStore>,
        options: &RunOptions,
        prefetched: Option<Prefetched>,
    ) -> Self {
        let stored = StoredReads::new(store, Some(options.age_ms_max)).starting_from(prefetched);
        Self::reading(stored)
    }

    /// Begins a transaction whose caller validates its reads, however it ends.
    pub(crate) fn with_lease_reads(store: Arc<dyn KeyValueStore>, options: &RunOptions) -> Self {
        let stored = StoredReads::new(store, Some(options.age_ms_max)).with_lease_reads();
        Self::reading(stored)
    }

    /// Begins a transaction that reads a snapshot.
    pub(crate) fn on(snapshot: RetrySnapshot, options: &RunOptions) -> Self {
        Self::reading(StoredReads::on(snapshot, options.age_ms_max))
    }

    fn reading(stored: StoredReads) -> Self {
        let inner = Arc::new(Inner::new(stored));
        Self { inner, prefix: Prefix::default(), call: None, frozen: None }
    }

    pub(crate) fn confined_to(self, prefix: &Prefix) -> Self {
        Self { prefix: prefix.clone(), ..self }
    }

    /// Returns the pending writes that a read sees if it begins now.
    pub(crate) fn visible_writes(&self) -> Result<Arc<WriteSet>, TransactionError> {
        let state = self.inner.open()?;
        Ok(self.frozen.as_ref().unwrap_or(&state.writes).clone())
    }

    /// Like [`Transaction::frozen`], without waiting for a call that is writing.
    pub(crate) fn freeze(&self) -> Self {
        Self { frozen: self.visible_writes().ok(), ..self.clone() }
    }

    /// Reads a key.
    ///
    /// # Errors
    /// Like every read, returns a [`TransactionError`] that indicates whether a retry can help.
    pub async fn get(&self, key: &Key) -> Result<Option<Value>, TransactionError> {
        self.read_key(key, Isolation::Serializable).await
    }

    /// Reads multiple keys in one request. Returns one result per key, in the same order.
    ///
    /// # Errors
    /// See [`Transaction::get`]. Also fails if the request exceeds `READ_KEYS_MAX` or
    /// `READ_BYTES_MAX`; the error names the limit.
    pub async fn get_many(&self, keys: &[Key]) -> Result<Vec<Option<Value>>, TransactionError> {
        self.read_keys(keys, Isolation::Serializable).await
    }

    /// Reads the first page of a range. The commit checks the part of the range that the page
    /// covers, including keys that do not exist there: up to the page's last result, or up to the
    /// end of the range if this is the last page.
    ///
    /// # Errors
    /// See [`Transaction::get`].
    pub async fn get_range(
        &self,
        query: impl Into<RangeQuery>,
    ) -> Result<RangePage, TransactionError> {
        self.read_page(query.into(), Isolation::Serializable).await
    }

    /// Reads a range page by page, as the stream is polled. It sees the transaction's writes so
    /// far, and no later ones.
    pub fn stream(
        &self,
        query: impl Into<RangeQuery>,
    ) -> BoxStream<'static, Result<(Key, Value), TransactionError>> {
        self.read_pages(query.into(), Isolation::Serializable)
    }

    /// Returns a handle for reads that are not checked for conflicts. They see the same revision
    /// and the transaction's own writes, but their results may be stale by the time it commits.
    /// Once the transaction has read several shards, they may see a later revision instead.
    pub fn snapshot(&self) -> SnapshotReads {
        SnapshotReads { tx: self.clone() }
    }

    /// Returns the revision at which the transaction reads. If nothing has been read yet, this sets
    /// it to the latest revision.
    ///
    /// # Errors
    /// See [`Transaction::get`].
    pub async fn read_revision(&self) -> Result<Revision, TransactionError> {
        self.inner.note_failed_read(self.inner.stored().revision().await)
    }

    /// Makes the transaction conflict with any change to `key` after its read revision, as if it
    /// had read the key.
    ///
    /// # Errors
    /// See [`Transaction::read_revision`].
    pub async fn add_read_conflict_key(&self, key: &Key) -> Result<(), TransactionError> {
        self.add_read_conflict_range(KeyRange::single(key)).await
    }

    /// Makes the transaction conflict with every change in a range after its read revision, as if
    /// it had read the range.
    ///
    /// # Errors
    /// See [`Transaction::read_revision`].
    pub async fn add_read_conflict_range(&self, range: KeyRange) -> Result<(), TransactionError> {
        self.prefix.check_range(&range)?;
        self.inner.note_failed_read(self.inner.stored().revision_of(&range).await)?;
        self.inner.open()?.reads.add_range(range);
        Ok(())
    }

    /// Asks the commit to write no log entry in shards that were only read, which takes one more
    /// round. Use it if many transactions read the same rarely changed key. Isolation is
    /// unaffected. A commit with two or more such shards does this by default.
    pub fn avoid_read_locks(&self) {
        if let Ok(mut state) = self.inner.open() {
            state.avoids_read_locks = true;
        }
    }

    /// Sets a key and detaches it from its lease, if it has one.
    ///
    /// # Errors
    /// Like every write, fails if the transaction has finished or exceeds a limit. The error names
    /// the limit.
    pub fn set(&self, key: Key, value: Value) -> Result<(), TransactionError> {
        self.write(key.clone(), |writes| writes.put(key, value, Lifetime::Unbounded))
    }

    /// Sets a key and attaches it to a lease, so that it is deleted when the lease ends.
    ///
    /// # Errors
    /// See [`Transaction::set`].
    pub fn set_leased(
        &self,
        key: Key,
        value: Value,
        lease: LeaseId,
    ) -> Result<(), TransactionError> {
        self.write(key.clone(), |writes| writes.put(key, value, Lifetime::Lease(lease)))
    }

    /// Sets a key that expires no earlier than `ttl_ms` milliseconds after the commit, unless it is
    /// overwritten or deleted first.
    ///
    /// # Errors
    /// See [`Transaction::set`]. Also fails if the TTL is out of range; the error names the limits.
    pub fn set_with_ttl(
        &self,
        key: Key,
        value: Value,
        ttl_ms: u64,
    ) -> Result<(), TransactionError> {
        self.try_write(Span::Key(key.clone()), |writes| {
            aspen_core::expiry::KeyTtl::validate(ttl_ms)?;
            writes.put(key, value, Lifetime::TtlMs(ttl_ms));
            Ok(())
        })
    }

    /// Removes a key, if it exists.
    ///
    /// # Errors
    /// See [`Transaction::set`].
    pub fn delete(&self, key: Key) -> Result<(), TransactionError> {
        self.write(key.clone(), |writes| writes.delete(key))
    }

    /// Removes every key in a range, including keys that other clients add before the commit.
    ///
    /// # Errors
    /// See [`Transaction::set`]. Also fails if the range covers only some of the possible final
    /// keys of a versionstamped key in this transaction.
    pub fn delete_range(&self, range: KeyRange) -> Result<(), TransactionError> {
        self.try_write(Span::Range(range.clone()), |writes| writes.delete_range(range))
    }

    /// Applies an atomic operation to the key's value at commit time. This reads nothing, so it
    /// never conflicts, no matter how many clients do the same. Reading the key afterwards can
    /// cause a conflict.
    ///
    /// # Errors
    /// See [`Transaction::set`].
    pub fn atomic(&self, key: Key, operation: AtomicOperation) -> Result<(), TransactionError> {
        self.write(key.clone(), |writes| writes.atomic(key, operation))
    }

    /// Sets a key, replacing the 10 zero bytes at `position` in the key or the value with the
    /// transaction's [`aspen_core::Versionstamp`]. The stamp is unknown until the commit, so
    /// reading the value, or any key that the stamped key may become, fails with
    /// [`TransactionError::Unreadable`]. Stamped keys are written after all other writes.
    ///
    /// # Errors
    /// See [`Transaction::set`]. Also fails if the placeholder is missing.
    pub fn set_versionstamped(
        &self,
        key: Key,
        value: Value,
        position: StampPosition,
    ) -> Result<(), TransactionError> {
        self.try_write(Span::Key(key.clone()), |writes| {
            writes.put_versionstamped(key, value, position, None)
        })
    }

    /// Like [`Transaction::set_versionstamped`], but attaches the key to a lease.
    ///
    /// # Errors
    /// See [`Transaction::set_versionstamped`].
    pub fn set_versionstamped_leased(
        &self,
        key: Key,
        value: Value,
        position: StampPosition,
        lease: LeaseId,
    ) -> Result<(), TransactionError> {
        self.try_write(Span::Key(key.clone()), |writes| {
            writes.put_versionstamped(key, value, position, Some(lease))
        })
    }

    /// Checks that all reads so far are consistent, without ending the transaction or writing
    /// anything. In a store with one shard they always are. With several they may not be, so
    /// validate them before you report an error that is based on them; [`crate::Database::run`]
    /// does this automatically.
    ///
    /// # Errors
    /// Returns [`TransactionError::Conflict`], which identifies the change, if the reads are
    /// inconsistent. In that case, begin a new transaction.
    pub async fn validate(&self) -> Result<(), TransactionError> {
        self.inner.validate().await
    }

    /// Commits the writes if none of the data that was read has changed. This finishes the
    /// transaction, whether or not it succeeds. Returns the commit revision, which is
    /// [`Revision::OF_SEVERAL_SHARDS`] for a cross-shard transaction.
    ///
    /// A read-only transaction returns `None`. It only checks that its reads are consistent, and
    /// sends no request if they are already known to be.
    ///
    /// [`crate::Database::run`] commits automatically and retries on conflicts.
    ///
    /// # Errors
    /// [`TransactionError::Conflict`] identifies the data that has changed. After
    /// [`TransactionError::CommitUnknown`], the transaction may have committed.
    pub async fn commit(&self) -> Result<Option<Revision>, TransactionError> {
        self.inner.commit().await
    }

    /// The last read that failed.
    pub(crate) fn failed_read(&self) -> Option<TransactionError> {
        self.inner.failed_read()
    }

    /// Ends the transaction without a commit. Later calls fail with [`TransactionError::Finished`].
    #[doc(alias = "abort", alias = "rollback")]
    pub fn end(&self) {
        drop(self.inner.close());
    }

    fn write(&self, key: Key, change: impl FnOnce(&mut WriteSet)) -> Result<(), TransactionError> {
        self.try_write(Span::Key(key), |writes| {
            change(writes);
            Ok(())
        })
    }

    fn try_write(
        &self,
        span: Span,
        change: impl FnOnce(&mut WriteSet) -> Result<(), InvalidRequest>,
    ) -> Result<(), TransactionError> {
        match &span {
            Span::Key(key) => self.prefix.check_key(key)?,
            Span::Range(range) => self.prefix.check_range(range)?,
        }
        let mut state = self.inner.open()?;
        self.call.iter().try_for_each(|call| call.admit_write(self, &state.recent))?;
        state.recent.add(span, self.call.as_deref());
        change(Arc::make_mut(&mut state.writes))?;
        Ok(state.writes.check_limits()?)
    }
}
