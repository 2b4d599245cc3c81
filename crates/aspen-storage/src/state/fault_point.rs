//! Fault points: the steps after which a test kills the process or copies its files.
//!
//! Outside unit tests they do nothing.

/// A step that has just ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FaultPoint {
    /// A new database is complete, and not renamed yet.
    CreateSynced,
    /// The new database is renamed, perhaps not durably.
    CreateNamed,
    /// A leftover of an interrupted step was removed.
    LeftoverRemoved,
    /// A flush has written its rows, and not committed them.
    FlushWritten,
    /// A flush is on stable storage, and readers do not see it yet.
    FlushCommitted,
    /// Readers and waiting callers have learned of a flush.
    FlushShown,
    /// A chunk of history is removed, and the removal not committed.
    CompactWritten,
    /// The removal is committed, and not synced.
    CompactCommitted,
    /// Sorted runs are merged, and the merge is not committed.
    MergeWritten,
    /// The merge is committed, and perhaps not synced.
    MergeCommitted,
    /// The write-ahead log is about to be copied into the database.
    CheckpointBegun,
    /// The log was copied, as far as readers allowed.
    CheckpointDone,
    /// A row was added to a snapshot.
    SnapshotRow,
    /// A snapshot is complete, and not synced.
    SnapshotWritten,
    /// A snapshot is synced, and not renamed yet.
    SnapshotSynced,
    /// A snapshot is renamed, perhaps not durably.
    SnapshotNamed,
    /// A snapshot is durable, and older ones still exist.
    SnapshotShown,
    /// An installation has loaded a row.
    InstallRow,
    /// All rows are loaded, and not committed.
    InstallLoaded,
    /// The next database is complete, and not renamed yet.
    InstallSynced,
    /// The next database is renamed, perhaps not durably.
    InstallNamed,
    /// The state machine uses the next database.
    InstallSwitched,
    /// The installed file is kept as the newest snapshot.
    InstallKept,
    /// A file of the replaced database was removed.
    ReplacedRemoved,
}

impl FaultPoint {
    /// Reports that the step has ended.
    #[cfg(not(test))]
    pub(super) fn reach(self) {}

    /// Reports that the step has ended.
    #[cfg(test)]
    pub(super) fn reach(self) {
        if let Some(hook) = HOOK.get() {
            hook(self);
        }
    }

    /// Installs `hook`, which is called at every further point of this process. Only for processes
    /// that a test has started for this.
    #[cfg(test)]
    pub(super) fn arm(hook: impl Fn(Self) + Send + Sync + 'static) {
        assert!(HOOK.set(Box::new(hook)).is_ok(), "one hook a process");
    }
}

#[cfg(test)]
type Hook = Box<dyn Fn(FaultPoint) + Send + Sync>;

#[cfg(test)]
static HOOK: std::sync::OnceLock<Hook> = std::sync::OnceLock::new();
