//! The snapshot files through which a state reaches other replicas.

use std::path::PathBuf;

use async_trait::async_trait;

use crate::state::{AppliedState, StateError};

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

/// The snapshot files through which a state reaches other replicas.
#[async_trait]
pub trait StateSnapshots: Send + Sync {
    /// Builds a snapshot file of the state, without stopping writers.
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError>;

    /// The newest complete snapshot file on disk.
    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError>;

    /// Removes the snapshot files, unless one is being built or installed. By default they stay.
    async fn remove_snapshots(&self) -> Result<(), StateError> {
        Ok(())
    }

    /// Returns a new file name, to which an incoming snapshot is written before it is installed.
    /// The files of interrupted transfers are removed when the state machine opens.
    fn incoming_path(&self) -> PathBuf;

    /// Verifies a snapshot file (every block's CRC32, the whole digest) and replaces the state by
    /// it, durably and atomically; a file that fails its checks changes nothing and is reported as
    /// corrupt.
    ///
    /// It takes the file over, so pass a copy at [`StateSnapshots::incoming_path`]. Afterwards,
    /// purge the log up to the snapshot's index.
    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError>;
}
