//! A group's state machine whose every step the oracle sees.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::runtime::watch;
use aspen_core::{Key, ReadReply, Reply, Revision, ScanPage, ScanRequest, codec, runtime};
use aspen_storage::state::{
    CopyId, DigestScan, StateFiles, StateIntegrity, StateLeases, StateLocks, StateSize,
    StateSnapshots,
};
use aspen_storage::{
    AppliedState, Changes, ChangesRequest, Entry, EntryPayload, SnapshotFile, StateError,
    StateMachine,
};
use async_trait::async_trait;

use super::oracle::coordinators::ObeyedCoordinator;
use super::oracle::{Applied, LogId, Oracle, Replica};
use super::replicas::content;
use super::trace;

/// The state machine of one replica.
pub(crate) struct ObservedState {
    inner: Arc<dyn StateMachine>,
    replica: Replica,
    oracle: Arc<Oracle>,
    /// The last revision at which the whole state was shown.
    shown: AtomicU64,
    coordinator: ObeyedCoordinator,
}

/// How many revisions lie between two looks at the whole state.
const SHOWN_EVERY_REVISIONS: u64 = 128;

impl ObservedState {
    /// Shows the oracle all that a state machine does from now on.
    pub(crate) fn new(
        inner: Arc<dyn StateMachine>,
        replica: Replica,
        oracle: Arc<Oracle>,
    ) -> Arc<Self> {
        Arc::new(Self {
            inner,
            replica,
            oracle,
            shown: AtomicU64::new(0),
            coordinator: ObeyedCoordinator::default(),
        })
    }

    fn record(&self, entry: &Applied) {
        let Replica { node, group } = self.replica;
        let place = node.get() << 32 | u64::from(group.get());
        trace::record("applied", [place, entry.id.index, entry.digest, entry.answers]);
    }

    /// Shows the oracle the whole state now and then, at revisions that every replica comes to.
    fn show(&self) {
        let revision = self.inner.revision().get() / SHOWN_EVERY_REVISIONS * SHOWN_EVERY_REVISIONS;
        if self.shown.swap(revision, Ordering::Relaxed) >= revision {
            return;
        }
        let (state, replica, oracle) = (self.inner.clone(), self.replica, self.oracle.clone());
        runtime::spawn(async move {
            // A revision that is already compacted tells nothing.
            if let Ok(content) = content(&*state, Some(Revision::new(revision))).await {
                oracle.held(replica, revision, content.digest);
                trace::record("held", [replica.node.get(), revision, content.digest, 0]);
            }
        });
    }
}

/// Where a state stands.
pub(crate) fn place(state: &AppliedState) -> Option<LogId> {
    state.position.as_ref().map(|position| LogId::read(&position.marker))
}

/// What an entry is, before it is applied.
fn digest(entry: &Entry) -> (LogId, u64) {
    let digest = match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Batch(bytes) | EntryPayload::Membership(bytes) => trace::hash_bytes(bytes),
    };
    (LogId::read(&entry.position.marker), digest)
}

#[async_trait]
impl StateMachine for ObservedState {
    fn applied(&self) -> AppliedState {
        self.inner.applied()
    }

    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    fn horizon(&self) -> Revision {
        self.inner.horizon()
    }

    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError> {
        let digests: Vec<(LogId, u64)> = entries.iter().map(digest).collect();
        let replies = self.inner.apply(entries.clone()).await?;
        for (entry, replies) in entries.iter().zip(&replies) {
            if let EntryPayload::Batch(batch) = &entry.payload
                && let Err(violation) = self.coordinator.applied(batch, replies)
            {
                self.oracle.report(violation);
            }
        }
        let applied = |((id, digest), replies): ((LogId, u64), &Vec<Reply>)| {
            let bytes = codec::encode(replies).expect("replies can be encoded");
            Applied { id, digest, answers: trace::hash_bytes(&bytes) }
        };
        let applied: Vec<Applied> = digests.into_iter().zip(&replies).map(applied).collect();
        self.oracle.applied(self.replica, &applied);
        applied.iter().for_each(|entry| self.record(entry));
        self.oracle.flushed(self.replica, place(&self.inner.flushed()));
        self.show();
        Ok(replies)
    }

    async fn read(
        &self,
        requests: Vec<(Vec<Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>> {
        self.inner.read(requests).await
    }

    fn read_in_memory(&self, keys: &[Key], at: Option<Revision>) -> Option<ReadReply> {
        self.inner.read_in_memory(keys, at)
    }

    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError> {
        self.inner.scan(request, at).await
    }

    fn is_restoring_whole(&self) -> bool {
        self.inner.is_restoring_whole()
    }

    fn resize_number(&self) -> Option<u64> {
        self.inner.resize_number()
    }

    async fn sql(
        &self,
        request: aspen_core::SqlRequest,
    ) -> Result<aspen_core::SqlReply, aspen_core::SqlError> {
        self.inner.sql(request).await
    }

    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError> {
        self.inner.changes(request).await
    }

    fn compacted_changes(&self, request: &ChangesRequest) -> Option<Changes> {
        self.inner.compacted_changes(request)
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        self.inner.revisions()
    }

    async fn flush(&self) -> Result<AppliedState, StateError> {
        let flushed = self.inner.flush().await?;
        self.oracle.flushed(self.replica, place(&flushed));
        Ok(flushed)
    }

    fn flushed(&self) -> AppliedState {
        let flushed = self.inner.flushed();
        self.oracle.flushed(self.replica, place(&flushed));
        flushed
    }

    fn size(&self) -> StateSize {
        self.inner.size()
    }

    async fn close(&self) -> Result<(), StateError> {
        self.inner.close().await
    }

    fn locks(&self) -> &dyn StateLocks {
        self.inner.locks()
    }

    fn leases(&self) -> &dyn StateLeases {
        self.inner.leases()
    }

    fn snapshots(&self) -> &dyn StateSnapshots {
        self
    }

    fn integrity(&self) -> &dyn StateIntegrity {
        self
    }

    fn files(&self) -> &dyn StateFiles {
        self.inner.files()
    }
}

#[async_trait]
impl StateSnapshots for ObservedState {
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError> {
        self.inner.snapshots().build_snapshot().await
    }

    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError> {
        self.inner.snapshots().latest_snapshot().await
    }

    async fn remove_snapshots(&self) -> Result<(), StateError> {
        self.inner.snapshots().remove_snapshots().await
    }

    fn incoming_path(&self) -> PathBuf {
        self.inner.snapshots().incoming_path()
    }

    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError> {
        let installed = self.inner.snapshots().install_snapshot(path).await?;
        self.oracle.installed(self.replica, place(&installed));
        Ok(installed)
    }
}

#[async_trait]
impl StateIntegrity for ObservedState {
    fn damage(&self) -> Option<String> {
        self.inner
            .integrity()
            .damage()
            .inspect(|reason| self.oracle.found_damage(self.replica, reason))
    }

    fn mark_damaged(&self, reason: &str) {
        self.inner.integrity().mark_damaged(reason);
    }

    fn unconfirmed_copy(&self) -> Option<CopyId> {
        self.inner.integrity().unconfirmed_copy()
    }

    async fn confirm_copy(&self, copy: CopyId) -> Result<(), StateError> {
        self.inner.integrity().confirm_copy(copy).await
    }

    fn check_files(&self) -> std::io::Result<()> {
        self.inner.integrity().check_files()
    }

    fn is_disputed(&self) -> bool {
        self.inner.integrity().is_disputed()
    }

    async fn set_disputed(&self, is_disputed: bool) -> Result<(), StateError> {
        self.inner.integrity().set_disputed(is_disputed).await
    }

    fn has_digest(&self) -> bool {
        self.inner.integrity().has_digest()
    }

    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        self.inner.integrity().begin_digest().await
    }

    async fn check_integrity(&self) -> Result<Vec<String>, StateError> {
        self.inner.integrity().check_integrity().await
    }
}
