//! The [`StateMachine`] interface, by which consensus and readers use a group's state.

mod files;
mod integrity;
mod leases;
mod locks;
mod snapshots;

use aspen_core::runtime::watch;
use aspen_core::{
    Key, LogIndex, ReadReply, Reply, Revision, ScanPage, ScanRequest, SqlError, SqlReply,
    SqlRequest,
};
use async_trait::async_trait;
use bytes::Bytes;

pub use self::files::StateFiles;
pub use self::integrity::{CopyId, StateIntegrity};
pub use self::leases::{LeasedKeys, StateLeases};
pub use self::locks::StateLocks;
pub use self::snapshots::{SnapshotFile, StateSnapshots};
use super::StateError;
use super::changes::{Changes, ChangesRequest};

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

    /// The number of the resize that has closed the shard, from memory; `None` while it is open.
    /// What a caller has read before it looks here was read before the shard was closed.
    fn resize_number(&self) -> Option<u64> {
        None
    }

    /// Returns, from memory, whether a restore of the whole store has loaded only a part so far.
    fn is_restoring_whole(&self) -> bool {
        false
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

    /// Returns the size of the state, without reading the disk. It is 0 if the state has no files.
    fn size(&self) -> StateSize {
        StateSize::default()
    }

    /// Flushes and stops the background work; further calls fail with `Stopped`.
    async fn close(&self) -> Result<(), StateError>;

    /// Returns the part for transactions over several shards.
    fn locks(&self) -> &dyn StateLocks;

    /// Returns the part for leases and pins.
    fn leases(&self) -> &dyn StateLeases;

    /// Returns the part for snapshot files.
    fn snapshots(&self) -> &dyn StateSnapshots;

    /// Returns the part for damage and digests.
    fn integrity(&self) -> &dyn StateIntegrity;

    /// Returns the part for disk space and upkeep.
    fn files(&self) -> &dyn StateFiles;
}
