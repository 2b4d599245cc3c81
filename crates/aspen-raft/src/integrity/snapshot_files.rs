//! A replica's snapshot file: served to a peer that rebuilds its state, and removed when unused.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::LogIndex;
use aspen_core::runtime::{self, Instant};
use aspen_storage::SnapshotFile;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::peers::chunk_window::CHUNK_BYTES_MAX;
use crate::replica::Replica;

/// How long a file is kept for further transfers. It may hold data that has been deleted since.
const UNUSED_KEPT: Duration = Duration::from_secs(30);

/// A request from a peer whose state is damaged. Any replica responds, with or without a leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RepairMessage {
    /// Asks for a snapshot that includes this index.
    Prepare { least: LogIndex },
    /// Asks for a part of the snapshot that ends with this index.
    Read { index: LogIndex, offset: u64 },
    /// Reports that the download has failed its verification.
    Discard,
    /// Asks whether the replica is disputed.
    IsDisputed,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RepairReply {
    Building,
    Ready { index: LogIndex, len_bytes: u64 },
    Chunk(Bytes),
    Disputed(bool),
}

#[derive(Default)]
pub(crate) struct SnapshotFiles(Mutex<FileUse>);

#[derive(Default)]
struct FileUse {
    is_building: bool,
    /// Why the last build failed, until a peer has been told.
    failure: Option<String>,
    /// The index of the file, and since when it has not been needed.
    unused: Option<(Option<LogIndex>, Instant)>,
}

fn index_of(file: &SnapshotFile) -> Option<LogIndex> {
    file.applied.position.as_ref().map(|position| position.index)
}

pub(crate) async fn serve(
    replica: &Arc<Replica>,
    message: RepairMessage,
) -> Result<RepairReply, String> {
    if !matches!(message, RepairMessage::IsDisputed) {
        replica.snapshot_files.0.lock().unused = None;
    }
    let file =
        replica.state.snapshots().latest_snapshot().await.map_err(|error| error.to_string())?;
    let file = file.and_then(|file| Some((index_of(&file)?, file)));
    match (message, file) {
        (RepairMessage::Prepare { least }, Some((index, file))) if index >= least => {
            Ok(RepairReply::Ready { index, len_bytes: file.len_bytes })
        }
        (RepairMessage::Prepare { least }, _) => {
            build(replica, least).map(|()| RepairReply::Building)
        }
        (RepairMessage::Read { index, offset }, Some((latest, file))) if index == latest => {
            let state = replica.state.clone();
            let read = move || {
                let mut chunk = vec![
                    0;
                    file.len_bytes.saturating_sub(offset).min(CHUNK_BYTES_MAX as u64)
                        as usize
                ];
                File::open(file.path)?.read_exact_at(&mut chunk, offset)?;
                state.integrity().check_files()?;
                Ok(RepairReply::Chunk(chunk.into()))
            };
            match runtime::spawn_blocking(read).await.flatten() {
                Ok(chunk) => Ok(chunk),
                Err(error) => discard(replica, &error.to_string()).await,
            }
        }
        (RepairMessage::IsDisputed, _) => {
            Ok(RepairReply::Disputed(replica.state.integrity().is_disputed()))
        }
        (RepairMessage::Discard, _) => discard(replica, "its checksums do not match").await,
        (RepairMessage::Read { .. }, _) => Err("its snapshot was replaced".to_owned()),
    }
}

/// Removes a damaged file, so that the next request builds another.
async fn discard(replica: &Replica, reason: &str) -> Result<RepairReply, String> {
    tracing::warn!(group = %replica.group, reason, "discarding a snapshot file");
    replica.state.snapshots().remove_snapshots().await.map_err(|error| error.to_string())?;
    Err(format!("its snapshot file was damaged: {reason}"))
}

/// Builds on a task of its own, because that can take longer than any call.
fn build(replica: &Arc<Replica>, least: LogIndex) -> Result<(), String> {
    if replica.state.applied().position.is_none_or(|position| position.index < least) {
        return Err(format!("it has not applied index {least}"));
    }
    let mut file_use = replica.snapshot_files.0.lock();
    file_use.failure.take().map_or(Ok(()), Err)?;
    if !std::mem::replace(&mut file_use.is_building, true) {
        let replica = replica.clone();
        runtime::spawn(async move {
            let failure = replica
                .state
                .snapshots()
                .build_snapshot()
                .await
                .err()
                .map(|error| error.to_string());
            *replica.snapshot_files.0.lock() = FileUse { failure, ..FileUse::default() };
        });
    }
    Ok(())
}

/// Removes the snapshot file once nobody has needed it for a while. To be called periodically.
/// The first call removes what an earlier process has left, since this one may be as short.
pub(crate) async fn remove_unused(replica: &Replica, is_first: bool) {
    let Ok(Some(file)) = replica.state.snapshots().latest_snapshot().await else { return };
    let is_sent = replica.retained_log.covered_by_all(&replica.metrics()).is_some();
    let (now, index) = (runtime::now(), index_of(&file));
    let since = {
        let unused = &mut replica.snapshot_files.0.lock().unused;
        unused.take_if(|(known, _)| is_sent || *known != index);
        unused.get_or_insert((index, now)).1
    };
    if ((is_first && !is_sent) || now.saturating_duration_since(since) >= UNUSED_KEPT)
        && let Err(error) = replica.state.snapshots().remove_snapshots().await
    {
        tracing::warn!(group = %replica.group, %error, "failed to remove an unused snapshot");
    }
}
