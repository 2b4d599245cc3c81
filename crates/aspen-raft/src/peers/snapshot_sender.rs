//! Transfer of a snapshot file to a follower that the log no longer reaches, chunk by chunk.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use aspen_core::pacing::{Rate, Throttle};
use aspen_core::{Lane, LogIndex, runtime};
use aspen_storage::state::SnapshotReader;
use aspen_storage::{SnapshotFile, StateError, StateMachine};
use bytes::Bytes;
use openraft::errors::{RPCError, StreamingError, Unreachable};

use crate::adapter::peer_link::PeerLink;
use crate::adapter::snapshot_data::{SnapshotData, file_covering, meta_of};
use crate::adapter::types::{LogId, Snapshot, TypeConfig, Vote};
use crate::adapter::wire::WireVote;
use crate::options::RaftOptions;
use crate::peers::chunk_window::{CHUNK_BYTES_MAX, transfer_chunks};
use crate::peers::message::{MessageKind, SnapshotBegin, SnapshotChunk, SnapshotFinish};
use crate::peers::message_checks::check_answered_vote;
use crate::peers::snapshot_pacing::SnapshotPacing;
use crate::upkeep::retained_log::RetainedLog;

/// A simulation may cut even a small file into this many chunks.
const SIMULATED_CHUNKS: u64 = 12;

/// The size of the chunks is fixed at the start, and must allow for a higher rate later.
const PACED_CHUNK_BYTES_MIN: usize = 128 * 1024;

/// An installation reports no progress, so it gets one `install_timeout_ms` for this many bytes.
const BYTES_PER_INSTALL_TIMEOUT: u64 = 256 * 1024 * 1024;

type SendResult<T> = Result<T, StreamingError<TypeConfig>>;

/// One transfer. It ends with the follower's answer or with an error after which openraft starts a
/// new one; the follower forgets a transfer that is not finished.
pub(crate) struct SnapshotSender {
    link: PeerLink,
    options: Arc<RaftOptions>,
    retained_log: Arc<RetainedLog>,
    transfer: u64,
}

impl SnapshotSender {
    pub(crate) fn new(
        link: PeerLink,
        options: Arc<RaftOptions>,
        retained_log: Arc<RetainedLog>,
    ) -> Self {
        Self { link, options, retained_log, transfer: runtime::random_u64() }
    }

    /// Sends the file and waits until it is installed; returns the follower's vote.
    ///
    /// The file may be newer than the snapshot that openraft asked for. The follower is told what
    /// the file covers; openraft assumes only what it asked for, which is less.
    pub(crate) async fn send(
        self,
        vote: Vote,
        snapshot: Snapshot,
        pacing: &SnapshotPacing,
    ) -> SendResult<Vote> {
        let state = match snapshot.snapshot {
            SnapshotData::Local(state) => state,
            SnapshotData::Received(_) => {
                return Err(storage_error("cannot send a received snapshot file"));
            }
        };
        check_undisputed(&*state)?;
        let covered = snapshot.meta.last_log_id;
        // openraft continues after the snapshot it asked for, whatever else the file covers.
        let needed = covered.map(|id| LogIndex::new(id.index));
        self.retained_log.retain_after(self.link.target(), needed);
        let file = valid_file(&*state, covered).await.map_err(storage_error)?;
        self.begin(vote, &file).await?;
        let throttle = pacing.throttle(file.len_bytes).await;
        self.send_chunks(&file, needed, &throttle).await?;
        // A comparison may have ended during the transfer.
        check_undisputed(&*state)?;
        let answered = self.finish(&vote, file.len_bytes).await?;
        self.link.counters().count_snapshot_sent(file.len_bytes);
        Ok(answered)
    }

    async fn begin(&self, vote: Vote, file: &SnapshotFile) -> SendResult<()> {
        let meta = meta_of(&file.applied).map_err(storage_error)?;
        let question = SnapshotBegin {
            transfer: self.transfer,
            vote: vote.into(),
            meta: (&meta).into(),
            len_bytes: file.len_bytes,
        };
        self.ask(MessageKind::SnapshotBegin, &question).await
    }

    async fn send_chunks(
        &self,
        file: &SnapshotFile,
        needed: Option<LogIndex>,
        throttle: &Throttle,
    ) -> SendResult<()> {
        let path = file.path.clone();
        let opened = runtime::spawn_blocking(move || File::open(path)).await;
        let source = &Arc::new(opened.flatten().map_err(storage_error)?);
        let mut chunk_bytes = throttle.step_bytes().clamp(PACED_CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        if runtime::buggify("raft-snapshot-small-chunk") {
            chunk_bytes = chunk_bytes.min((file.len_bytes / SIMULATED_CHUNKS) as usize + 1);
        }
        if file.len_bytes > chunk_bytes as u64 {
            self.ask::<_, ()>(MessageKind::SnapshotAnyOrder, &self.transfer).await?;
        }
        let send = |chunk: Range<u64>| async move {
            let offset = chunk.start;
            if chunk.end == file.len_bytes && runtime::buggify("raft-snapshot-interrupted") {
                return Err(storage_error("interrupted"));
            }
            if self.retained_log.is_half_full.load(Relaxed) {
                throttle.set(Rate::Unlimited);
            }
            throttle.wait(chunk_bytes).await;
            let bytes = read_chunk(source.clone(), chunk).await.map_err(storage_error)?;
            let question = SnapshotChunk { transfer: self.transfer, offset, bytes };
            self.ask::<_, ()>(MessageKind::SnapshotChunk, &question).await?;
            self.retained_log.retain_after(self.link.target(), needed);
            Ok(())
        };
        transfer_chunks(file.len_bytes, chunk_bytes, send).await
    }

    async fn finish(&self, sent: &Vote, len_bytes: u64) -> SendResult<Vote> {
        let (lane, kind) = (Lane::Bulk, MessageKind::SnapshotFinish);
        let question = SnapshotFinish { transfer: self.transfer };
        let timeouts = u32::try_from(1 + len_bytes / BYTES_PER_INSTALL_TIMEOUT).unwrap_or(u32::MAX);
        let timeout = self.options.install_timeout().saturating_mul(timeouts);
        let vote: WireVote =
            self.link.ask(lane, kind, &question, timeout).await.map_err(streaming_error)?;
        let vote = vote.into();
        check_answered_vote(&vote, sent).map_err(storage_error)?;
        Ok(vote)
    }

    async fn ask<Q, A>(&self, kind: MessageKind, question: &Q) -> SendResult<A>
    where
        Q: serde::Serialize,
        A: serde::de::DeserializeOwned,
    {
        let timeout = self.options.append_timeout();
        self.link.ask(Lane::Bulk, kind, question, timeout).await.map_err(streaming_error)
    }
}

fn check_undisputed(state: &dyn StateMachine) -> SendResult<()> {
    if state.integrity().is_disputed() {
        return Err(storage_error("the group is disputed, and the receiver may be correct"));
    }
    Ok(())
}

/// A snapshot file that covers at least `least` and passes its checks. One that has been damaged on
/// the disk is built again: the follower would refuse it each time.
async fn valid_file(
    state: &dyn StateMachine,
    least: Option<LogId>,
) -> Result<SnapshotFile, StateError> {
    let file = file_covering(state, least).await?;
    let path = file.path.clone();
    let verified = runtime::spawn_background(move || SnapshotReader::verify(&path)).await;
    match verified.map_err(|error| StateError::Io(error.to_string()))? {
        Ok(_) => Ok(file),
        Err(error) => {
            tracing::warn!(%error, "rebuilding a snapshot file");
            state.snapshots().build_snapshot().await
        }
    }
}

async fn read_chunk(file: Arc<File>, chunk: Range<u64>) -> std::io::Result<Bytes> {
    runtime::spawn_blocking(move || {
        let mut bytes = vec![0; (chunk.end - chunk.start) as usize];
        file.read_exact_at(&mut bytes, chunk.start)?;
        Ok(Bytes::from(bytes))
    })
    .await?
}

fn streaming_error(error: RPCError<TypeConfig>) -> StreamingError<TypeConfig> {
    error.into()
}

/// A file that cannot be built or read is no reason to stop leading: openraft tries the follower
/// again after a pause.
fn storage_error(error: impl ToString) -> StreamingError<TypeConfig> {
    let error = error.to_string();
    tracing::warn!(%error, "failed to send a snapshot");
    StreamingError::Unreachable(Unreachable::from_string(error))
}
