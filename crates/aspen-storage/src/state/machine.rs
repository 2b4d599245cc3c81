//! The [`StateMachine`] interface, by which consensus and readers use a group's state.

use std::collections::BTreeMap;
use std::path::PathBuf;

use aspen_core::access::{KeySet, LeaseOwner};
use aspen_core::runtime::watch;
use aspen_core::{
    Access, Key, LeaseId, LockHeld, LogIndex, PartsReply, PartsRequest, ReadConflict, ReadReply,
    Reply, Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest, Validation,
};
use async_trait::async_trait;
use bytes::Bytes;

use super::changes::{Changes, ChangesRequest};
use super::write_delays::WriteDelays;
use super::{DigestScan, LeaseFeed, LeaseTerms, StateError};

/// A place in the log, with consensus' own encoding of it (term and leader inside).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The index.
    pub index: LogIndex,
    /// The encoded log id.
    pub marker: Bytes,
}

/// One committed entry.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its position in the log.
    pub position: Position,
    /// What it does.
    pub payload: EntryPayload,
}

/// What a committed entry does.
#[derive(Clone, Debug)]
pub enum EntryPayload {
    /// Nothing: a new leader's first entry.
    Blank,
    /// An [`aspen_core::ProposalBatch`], encoded as by [`super::apply::log_batch`].
    Batch(Bytes),
    /// The group's membership from here on, encoded by consensus.
    Membership(Bytes),
}

/// How far the state has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedState {
    /// The last entry applied.
    pub position: Option<Position>,
    /// The last membership applied: where, and what.
    pub membership: Option<(Position, Bytes)>,
}

/// The size of a state with its history, as of its last flush. Logs and snapshots do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateSize {
    /// All pages of the database.
    pub total_bytes: u64,
    /// The pages that are not free.
    pub used_bytes: u64,
}

/// A finished snapshot in a file, verified when it was built or received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The file.
    pub path: PathBuf,
    /// Its length in bytes.
    pub len_bytes: u64,
    /// What it covers.
    pub applied: AppliedState,
}

/// The keys of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedKeys {
    /// How many there are.
    pub count: usize,
    /// The first of them, in order.
    pub keys: Vec<Key>,
}

/// Tells one installed snapshot of a state from the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyId(pub(crate) u64);

/// One group's replicated state. Shared behind an `Arc`; reads run beside everything.
#[async_trait]
pub trait StateMachine: Send + Sync + 'static {
    /// How far the state has come, from memory. After a restart: how far the durable state has.
    fn applied(&self) -> AppliedState;

    /// The state's revision, from memory.
    fn revision(&self) -> Revision;

    /// Returns the oldest revision from which on all can be read, from memory.
    fn horizon(&self) -> Revision {
        Revision::ZERO
    }

    /// Applies committed entries in order; answers the replies of each entry's proposals (none for
    /// blank and membership entries). Once it returns, reads see them.
    ///
    /// The caller must continue directly after the last applied entry, also after a restart. This
    /// is not checked: an entry that is passed twice takes effect twice.
    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError>;

    /// Reads several requests' keys at the current revision, or each at its own past revision. One
    /// call for many waiting readers: the hop to a reader thread is paid once. A request whose
    /// answer would exceed [`aspen_core::READ_BYTES_MAX`] fails alone, while it is collected.
    async fn read(
        &self,
        requests: Vec<(Vec<aspen_core::Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>>;

    /// Reads keys at once, if that needs no I/O and succeeds; otherwise [`StateMachine::read`]
    /// does.
    fn read_in_memory(
        &self,
        _keys: &[aspen_core::Key],
        _at: Option<Revision>,
    ) -> Option<ReadReply> {
        None
    }

    /// Reads a page at the current revision, or at `at`. The request's consistency and the revision
    /// of its cursor are ignored, so pass the latter as `at` for later pages.
    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError>;

    /// The transaction over several shards whose lock is in the way of the first access that meets
    /// one, from memory, among the first `prepares`. A reader that must see every write
    /// acknowledged so far calls this *before* it reads: the writes of a lock that is released in
    /// between are then visible to it. `accesses` is not iterated while there are no locks.
    fn lock_on(
        &self,
        accesses: &mut dyn Iterator<Item = Access>,
        prepares: u64,
    ) -> Option<LockHeld>;

    /// Returns the current revision if no lock is in the way of `accesses` at that revision.
    ///
    /// # Errors
    /// Names the holder of such a lock.
    fn clean_revision(&self, accesses: &[Access]) -> Result<Revision, LockHeld> {
        loop {
            let revision = self.revision();
            self.lock_on(&mut accesses.iter().cloned(), u64::MAX).map_or(Ok(()), Err)?;
            if self.revision() == revision {
                return Ok(revision);
            }
        }
    }

    /// How many prepares this replica has seen, from memory: a validation that begins now may
    /// ignore locks that are taken later.
    fn prepares(&self) -> u64;

    /// How many transactions over several shards hold locks, from memory.
    fn prepared_transactions(&self) -> usize;

    /// The transactions over several shards that are prepared here, or committed and not known to
    /// be finished everywhere, from memory; oldest first.
    fn held_transactions(&self) -> Vec<LockHeld>;

    /// Counts the kept outcomes of transactions that began after both `after_ms` and the group's
    /// clock. It returns zero if `id` is only as late as that clock or the floor makes it.
    #[doc(hidden)]
    fn future_outcomes(&self, _after_ms: u64, _id: aspen_core::TransactionId) -> usize {
        0
    }

    /// Returns how many leases this replica keeps in memory.
    #[doc(hidden)]
    fn leases_in_memory(&self) -> usize {
        0
    }

    /// Returns the lease of each pin, for quotas. The default reports none.
    fn pinning_leases(&self) -> Vec<LeaseId> {
        Vec::new()
    }

    /// Counts a scope's leases: those of `owner`, and the TTLs of `keys`. A result below
    /// `exact_from` may be an upper bound. The default omits the TTLs of prepared transactions.
    async fn count_leases(
        &self,
        owner: LeaseOwner,
        keys: KeySet,
        exact_from: usize,
    ) -> Result<usize, StateError> {
        let (leases, mut count) = (self.leases().await?, 0);
        if leases.len() < exact_from {
            return Ok(leases.len());
        }
        for (lease, _) in leases {
            if !lease.is_private() {
                count += usize::from(LeaseOwner::of(lease) == Some(owner));
            } else if let Some(leased) = self.leased(lease, 1).await? {
                count += leased.keys.iter().filter(|key| keys.contains(key.as_bytes())).count();
            }
        }
        Ok(count)
    }

    /// The number of the resize that has closed the shard, from memory; `None` while it is open.
    /// What a caller has read before it looks here was read before the shard was closed.
    fn resize_number(&self) -> Option<u64> {
        None
    }

    /// Returns, from memory, whether a restore of the whole store has loaded only a part so far.
    fn is_restoring_whole(&self) -> bool {
        false
    }

    /// Checks that nothing of what was read has changed, or was locked to be changed by one of the
    /// first `prepares`.
    async fn validate(
        &self,
        reads: Vec<ReadConflict>,
        prepares: u64,
    ) -> Result<Validation, StateError>;

    /// Lists the parts that were applied of transactions over several shards. Their range is not
    /// looked at: the answer names the revision of every part with changes. A state machine that
    /// keeps no list answers that there was nothing.
    ///
    /// # Errors
    /// [`StateError::Compacted`] when the list does not reach back far enough.
    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, StateError> {
        Ok(PartsReply::without_list(&request))
    }

    /// Answers read-only SQL: everything applied before the call is seen, or, of a stale request,
    /// what the durable state holds. The caller has waited for whatever else its consistency needs.
    ///
    /// # Errors
    /// [`SqlError::Unsupported`] when this state machine has no SQL.
    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError>;

    /// The changes after a position, recent ones from memory, older ones from history. A result may
    /// be cut at any change: ask again from where it ends.
    ///
    /// # Errors
    /// [`StateError::Compacted`] when some of them are gone.
    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError>;

    /// Like [`StateMachine::changes`], for changes that a compaction has passed. Returns `None`
    /// unless they all happen to be still in memory, which differs between replicas.
    fn compacted_changes(&self, _request: &ChangesRequest) -> Option<Changes> {
        None
    }

    /// The state's revision, as it advances. Ends with the state machine.
    fn revisions(&self) -> watch::Receiver<Revision>;

    /// The leases that entries have granted and ended, for the component that keeps their
    /// deadlines.
    fn lease_feed(&self) -> &LeaseFeed;

    /// Every lease in force, by id.
    async fn leases(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError>;

    /// The keys of a lease, at most `keys_max` of them by name; `None` when it is not in force.
    async fn leased(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError>;

    /// Returns the TTLs of leases in milliseconds, also of ended ones that a readable revision may
    /// name. `None` means unknown: a snapshot does not contain ended leases.
    async fn granted_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, StateError> {
        let in_force: BTreeMap<_, _> = self.leases().await?.into_iter().collect();
        Ok(leases.iter().map(|lease| Some(in_force.get(lease)?.ttl_ms)).collect())
    }

    /// Makes everything applied durable in the state machine's own files, and returns how far that
    /// is. The log may be purged up to there.
    async fn flush(&self) -> Result<AppliedState, StateError>;

    /// How far the durable state has come: what [`StateMachine::flush`] or a background flush last
    /// reached, from memory.
    fn flushed(&self) -> AppliedState;

    /// Like [`StateMachine::read`], but may stop after any request once it has read a few MiB.
    #[doc(hidden)]
    async fn read_first(
        &self,
        requests: &[(Vec<Key>, Option<Revision>)],
    ) -> Vec<Result<ReadReply, StateError>> {
        self.read(requests.to_vec()).await
    }

    /// Returns, from memory, at most how much more disk space the applied entries will take.
    #[doc(hidden)]
    fn owed_bytes(&self) -> u64 {
        0
    }

    /// Makes merges and other upkeep take their disk space from an account that states share.
    #[doc(hidden)]
    fn join_account(&self, _account: &std::sync::Arc<super::DiskAccount>) {}

    /// Returns, from memory, why flushes or checkpoints are failing.
    #[doc(hidden)]
    fn flush_failure(&self) -> Option<StateError> {
        None
    }

    /// Writes what is [owed](StateMachine::owed_bytes) to its final place, as far as it can.
    #[doc(hidden)]
    async fn settle(&self) {}

    /// Returns the record of periodic jobs, if it outlasts the process.
    #[doc(hidden)]
    fn upkeep(&self) -> Option<&aspen_core::upkeep::UpkeepRecord> {
        None
    }

    /// Stores [`StateMachine::upkeep`] for the next process, as closing does.
    #[doc(hidden)]
    fn save_upkeep(&self) {}

    /// Builds a snapshot file of the state, without stopping writers.
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError>;

    /// The newest complete snapshot file on disk.
    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError>;

    /// Removes the snapshot files, unless one is being built or installed. By default they stay.
    async fn remove_snapshots(&self) -> Result<(), StateError> {
        Ok(())
    }

    /// Checks that the state's open files are still the ones that a restart would find. The log
    /// must not be purged otherwise. Blocks on the file system.
    ///
    /// # Errors
    /// Names a file that was moved, removed or replaced.
    fn check_files(&self) -> std::io::Result<()> {
        Ok(())
    }

    /// Returns the damage that was found, from memory. A damaged state fails every request with
    /// [`StateError::Corrupt`], and once it is closed it must be rebuilt.
    fn damage(&self) -> Option<String> {
        None
    }

    /// Reports damage that was found elsewhere, such as a digest that differs from the others.
    fn mark_damaged(&self, _reason: &str) {}

    /// Returns an id if the state was installed from a snapshot and not confirmed since. Until then
    /// it may share a fault with its source.
    fn unconfirmed_copy(&self) -> Option<CopyId> {
        None
    }

    /// Records that all replicas agree with this copy, unless another has replaced it.
    async fn confirm_copy(&self, _copy: CopyId) -> Result<(), StateError> {
        Ok(())
    }

    /// Returns whether a comparison found that the replicas differ and none could be overruled.
    /// This state may then be wrong, or the only correct one.
    fn is_disputed(&self) -> bool {
        false
    }

    /// Durably records the start or the end of a dispute.
    async fn set_disputed(&self, _is_disputed: bool) -> Result<(), StateError> {
        Ok(())
    }

    /// Returns the size of the state, without reading the disk. It is 0 if the state has no files.
    fn size(&self) -> StateSize {
        StateSize::default()
    }

    /// Returns whether [`StateMachine::begin_digest`] can work.
    fn has_digest(&self) -> bool {
        false
    }

    /// Starts a digest of everything applied so far. Nothing may be applied until it returns.
    ///
    /// # Errors
    /// `Incompatible` if this state machine has no digest.
    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        Err(StateError::Incompatible("this state machine has no digest".to_owned()))
    }

    /// Returns a new file name, to which an incoming snapshot is written before it is installed.
    /// The files of interrupted transfers are removed when the state machine opens.
    fn incoming_path(&self) -> PathBuf;

    /// Verifies a snapshot file (every block's CRC32, the whole digest) and replaces the state by
    /// it, durably and atomically; a file that fails its checks changes nothing and is reported as
    /// corrupt.
    ///
    /// It takes the file over, so pass a copy at [`StateMachine::incoming_path`]. Afterwards, purge
    /// the log up to the snapshot's index.
    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError>;

    /// Checks the durable state: the database's own integrity check and our invariants. Returns the
    /// faults found.
    async fn check_integrity(&self) -> Result<Vec<String>, StateError>;

    /// Bytes of recent changes that only memory and the log hold.
    fn head_bytes(&self) -> usize;

    /// Returns how long [`StateMachine::apply`] has been delayed since the state was opened.
    #[doc(hidden)]
    fn write_delays(&self) -> WriteDelays {
        WriteDelays::default()
    }

    /// Flushes and stops the background work; further calls fail with `Stopped`.
    async fn close(&self) -> Result<(), StateError>;
}
