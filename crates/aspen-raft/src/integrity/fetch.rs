//! The download of a snapshot that replaces a closed replica's damaged state.
//!
//! The replica keeps its log and its vote, so it loses no promise that it has made to the group.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_core::request::transfers::RepairProgress;
use aspen_core::{GroupId, LogIndex, NodeId, Transport, runtime};
use aspen_storage::own_files::create_file;
use aspen_storage::state::SnapshotReader;
use aspen_storage::{GroupLog, start_writeback};
use futures_util::future::BoxFuture;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;

use super::dispute::is_disputed_on;
use super::snapshot_files::{RepairMessage, RepairReply};
use super::{POLL_INTERVAL, call};
use crate::adapter::log::LogAdapter;
use crate::adapter::types::{LogId, Vote};
use crate::adapter::wire;
use crate::host::RaftHost;
use crate::peers::chunk_window::{CHUNK_BYTES_MAX, transfer_chunks};
use crate::peers::message::MessageKind;
use crate::peers::snapshot_pacing::SnapshotPacing;

/// Fetches a snapshot for a replica that is closed. Nothing else may use its log meanwhile.
pub struct SnapshotFetch {
    transport: Arc<dyn Transport>,
    group: GroupId,
    log: Arc<dyn GroupLog>,
    path: PathBuf,
    pacing: SnapshotPacing,
    progress: Mutex<Option<RepairProgress>>,
}

impl SnapshotFetch {
    /// Creates a fetch that writes the snapshot to `path`.
    pub fn new(
        transport: Arc<dyn Transport>,
        group: GroupId,
        log: Arc<dyn GroupLog>,
        path: PathBuf,
    ) -> Self {
        let (pacing, progress) = Default::default();
        Self { transport, group, log, path, pacing, progress }
    }

    /// Returns the progress of the latest download, once a peer has built the snapshot.
    pub fn progress(&self) -> Option<RepairProgress> {
        *self.progress.lock()
    }

    /// Makes the download [yield to clients](RaftHost::yield_to) as the host's transfers do.
    #[must_use]
    pub fn paced_like(self, host: &RaftHost) -> Self {
        Self { pacing: host.pacing.clone(), ..self }
    }

    /// Returns whether a node's replica is disputed.
    ///
    /// # Errors
    /// If the node is unreachable, or has no sound replica.
    pub async fn is_disputed_on(&self, node: NodeId) -> io::Result<bool> {
        is_disputed_on(&*self.transport, node, self.group).await
    }

    /// Downloads and verifies a node's snapshot, and prepares the log to continue from it. The
    /// caller then installs the file and opens the replica. An interrupted call can be repeated.
    ///
    /// # Errors
    /// If the transfer fails, or the node has no sound replica that reaches the start of the log.
    pub fn from_node(&self, node: NodeId) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let least = self.log.state().purged.map_or(LogIndex::new(0), |(index, _)| index);
            self.download(node, least).await?;
            let path = self.path.clone();
            let header =
                match runtime::spawn_background(move || SnapshotReader::verify(&path)).await? {
                    Ok(header) => header,
                    Err(error) => {
                        let discarded = self.ask(node, RepairMessage::Discard).await;
                        return Err(discarded.err().unwrap_or(error.into()));
                    }
                };
            let position = header.applied.position.filter(|position| position.index >= least);
            let position =
                position.filter(|_| header.group == self.group).ok_or_else(unexpected)?;
            continue_after(self.log.clone(), wire::from_position(&position)?).await
        })
    }

    async fn download(&self, node: NodeId, least: LogIndex) -> io::Result<()> {
        let (index, len_bytes) = loop {
            match self.ask(node, RepairMessage::Prepare { least }).await? {
                RepairReply::Building => runtime::sleep(POLL_INTERVAL).await,
                RepairReply::Ready { index, len_bytes } => break (index, len_bytes),
                RepairReply::Chunk(_) | RepairReply::Disputed(_) => return Err(unexpected()),
            }
        };
        *self.progress.lock() =
            Some(RepairProgress { group: self.group, received_bytes: 0, total_bytes: len_bytes });
        let path = self.path.clone();
        let file = &Arc::new(runtime::spawn_blocking(move || create(&path)).await??);
        let throttle = &self.pacing.throttle(len_bytes).await;
        let fetch = |Range { start: offset, end }| async move {
            throttle.wait(CHUNK_BYTES_MAX).await;
            let chunk = match self.ask(node, RepairMessage::Read { index, offset }).await? {
                RepairReply::Chunk(chunk) if chunk.len() as u64 == end - offset => chunk,
                _ => return Err(unexpected()),
            };
            if let Some(progress) = self.progress.lock().as_mut() {
                progress.received_bytes += end - offset;
            }
            let file = file.clone();
            let write = move || {
                file.write_all_at(&chunk, offset).map(|()| start_writeback(&file, offset..end))
            };
            runtime::spawn_blocking(write).await?
        };
        transfer_chunks(len_bytes, CHUNK_BYTES_MAX, fetch).await
    }

    async fn ask(&self, node: NodeId, message: RepairMessage) -> io::Result<RepairReply> {
        let reply = call(&*self.transport, (node, self.group), MessageKind::Repair, &message).await;
        reply.map_err(io::Error::other)
    }
}

impl std::fmt::Debug for SnapshotFetch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotFetch").field("group", &self.group).finish_non_exhaustive()
    }
}

fn create(path: &Path) -> io::Result<File> {
    // A write of a failed download may still be running, and must not reach the new file.
    let _ = std::fs::remove_file(path);
    create_file(path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

fn unexpected() -> io::Error {
    io::Error::other("the peer sent something other than the requested snapshot")
}

/// Makes a log consistent with a state at the committed entry `last`. Either it contains that
/// entry, or it ends before it, and openraft purges it when the replica opens.
async fn continue_after(log: Arc<dyn GroupLog>, last: LogId) -> io::Result<()> {
    let mut entries = LogAdapter::new(log.clone(), 0);
    // A replica must not have entries of a term in which it could still vote. The entry's leader
    // was elected, so this is the vote that its own snapshot would have brought.
    if entries.read_vote().await?.is_none_or(|vote| vote.leader_id < last.leader_id) {
        entries.save_vote(&Vote { leader_id: last.leader_id, committed: true }).await?;
    }
    let mut id_at = async |index: u64| {
        let found = entries.try_get_log_entries(index..=index).await;
        found.map(|found| found.first().map(|entry| entry.log_id))
    };
    let state = log.state();
    let is_purged = state.purged.is_some_and(|(index, _)| index.get() == last.index);
    let Some(end) = state.last.map(|index| index.get() + 1) else { return Ok(()) };
    if is_purged || id_at(last.index).await? == Some(last) {
        return Ok(());
    }
    // No committed entry is removed: up to `last`, those have no later leader than it has.
    let mut from = end.min(last.index);
    while from > 0 && id_at(from - 1).await?.is_some_and(|id| id.leader_id > last.leader_id) {
        from -= 1;
    }
    if from < end {
        log.truncate(LogIndex::new(from)).await?;
    }
    Ok(())
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_storage::MemoryLogStore;

    use super::*;
    use crate::adapter::types::{LeaderId, Payload, RaftEntry};

    fn id(term: u64, index: u64) -> LogId {
        LogId { leader_id: LeaderId { term, node_id: 1 }, index }
    }

    /// Returns the last index and the vote's term of a log with entries of these terms.
    async fn continued(terms: &[u64], last: LogId) -> (Option<u64>, u64) {
        let log = MemoryLogStore::new().group(GroupId::META);
        let record = |(index, term): (u64, &u64)| {
            wire::to_record(&RaftEntry { log_id: id(*term, index), payload: Payload::Blank })
                .unwrap()
        };
        log.append((0..).zip(terms).map(record).collect()).await.unwrap();
        let mut adapter = LogAdapter::new(log.clone(), 0);
        let leader_id = id(*terms.last().unwrap(), 0).leader_id;
        adapter.save_vote(&Vote { leader_id, committed: true }).await.unwrap();
        continue_after(log.clone(), last).await.unwrap();
        let vote = adapter.read_vote().await.unwrap().unwrap();
        (log.state().last.map(LogIndex::get), vote.leader_id.term)
    }

    #[tokio::test]
    async fn only_entries_that_contradict_the_snapshot_are_removed() {
        assert_eq!(continued(&[1, 1, 2, 3], id(2, 2)).await, (Some(3), 3), "the log has it");
        assert_eq!(continued(&[1, 1], id(4, 9)).await, (Some(1), 4), "the log is behind");
        assert_eq!(continued(&[1, 1, 1, 1], id(2, 2)).await, (Some(1), 2), "an older leader's");
        assert_eq!(continued(&[1, 3, 3], id(2, 5)).await, (Some(0), 3), "a later leader's");
    }
}
