//! A state machine whose disk fills up or slows down on command.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::runtime::{self, watch};
use aspen_core::{Key, ReadReply, Reply, Revision, ScanPage, ScanRequest};
use aspen_storage::state::{
    DigestScan, StateFiles, StateIntegrity, StateLeases, StateLocks, StateSize, StateSnapshots,
    WriteDelays,
};
use aspen_storage::{
    AppliedState, Changes, ChangesRequest, Entry, EntryPayload, MemoryStateMachine, SnapshotFile,
    StateError, StateMachine,
};
use async_trait::async_trait;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::cluster::GROUP;

/// It flushes when it is asked, and only then.
pub(crate) struct StateDouble {
    state: Arc<MemoryStateMachine>,
    pub(crate) full: AtomicBool,
    flushed: Mutex<AppliedState>,
    /// How often something needed the disk while it was full.
    pub(crate) refused: AtomicU64,
    /// Held during a long flush.
    pub(crate) flusher: tokio::sync::Mutex<()>,
    /// The speed to which flushes slow `apply`; 0 for no limit.
    pub(crate) bytes_per_ms: AtomicU64,
    delays: Mutex<WriteDelays>,
    pub(crate) size: Mutex<StateSize>,
    _dir: TempDir,
}

impl StateDouble {
    pub(crate) fn new() -> Arc<Self> {
        let dir = tempfile::tempdir().unwrap();
        let state = MemoryStateMachine::new(GROUP, dir.path());
        let (full, flushed, refused, flusher, bytes_per_ms, delays, size) = Default::default();
        Arc::new(Self {
            state,
            full,
            flushed,
            refused,
            flusher,
            bytes_per_ms,
            delays,
            size,
            _dir: dir,
        })
    }

    fn room(&self) -> Result<(), StateError> {
        if !self.full.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.refused.fetch_add(1, Ordering::Relaxed);
        Err(StateError::DiskFull("no space left".into()))
    }
}

#[async_trait]
impl StateMachine for StateDouble {
    fn applied(&self) -> AppliedState {
        self.state.applied()
    }

    fn revision(&self) -> Revision {
        self.state.revision()
    }

    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError> {
        let len_bytes = entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Batch(bytes) => bytes.len() as u64,
            _ => 0,
        });
        let speed = self.bytes_per_ms.load(Ordering::Relaxed);
        if let Some(ms) = len_bytes.sum::<u64>().checked_div(speed) {
            runtime::sleep(Duration::from_millis(ms)).await;
            self.delays.lock().flush += Duration::from_millis(ms);
        }
        self.state.apply(entries).await
    }

    fn size(&self) -> StateSize {
        *self.size.lock()
    }

    async fn read(
        &self,
        requests: Vec<(Vec<Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>> {
        self.state.read(requests).await
    }

    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError> {
        self.state.scan(request, at).await
    }

    async fn sql(
        &self,
        request: aspen_core::SqlRequest,
    ) -> Result<aspen_core::SqlReply, aspen_core::SqlError> {
        self.state.sql(request).await
    }

    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError> {
        self.state.changes(request).await
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        self.state.revisions()
    }

    async fn flush(&self) -> Result<AppliedState, StateError> {
        self.room()?;
        let _flusher = self.flusher.lock().await;
        let flushed = self.state.flush().await?;
        *self.flushed.lock() = flushed.clone();
        Ok(flushed)
    }

    fn flushed(&self) -> AppliedState {
        self.flushed.lock().clone()
    }

    async fn close(&self) -> Result<(), StateError> {
        self.state.close().await
    }

    fn locks(&self) -> &dyn StateLocks {
        self.state.locks()
    }

    fn leases(&self) -> &dyn StateLeases {
        self.state.leases()
    }

    fn snapshots(&self) -> &dyn StateSnapshots {
        self
    }

    fn integrity(&self) -> &dyn StateIntegrity {
        self
    }

    fn files(&self) -> &dyn StateFiles {
        self
    }
}

#[async_trait]
impl StateSnapshots for StateDouble {
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError> {
        self.flush().await?;
        self.state.snapshots().build_snapshot().await
    }

    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError> {
        self.state.snapshots().latest_snapshot().await
    }

    fn incoming_path(&self) -> PathBuf {
        self.state.snapshots().incoming_path()
    }

    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError> {
        self.room()?;
        self.state.snapshots().install_snapshot(path).await
    }
}

#[async_trait]
impl StateIntegrity for StateDouble {
    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        let _flusher = self.flusher.lock().await;
        self.state.integrity().begin_digest().await
    }

    async fn check_integrity(&self) -> Result<Vec<String>, StateError> {
        self.state.integrity().check_integrity().await
    }
}

impl StateFiles for StateDouble {
    fn write_delays(&self) -> WriteDelays {
        *self.delays.lock()
    }

    fn head_bytes(&self) -> usize {
        self.state.files().head_bytes()
    }
}
