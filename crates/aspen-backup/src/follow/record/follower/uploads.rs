//! The schedule of a continuous backup's uploads and reports.

use std::time::Duration;

use aspen_core::runtime;

use super::{Follower, REMOTE_UPKEEP_EVERY};
use crate::follow::in_background;
use crate::follow::record::feed::Point;
use crate::follow::record::metrics;
use crate::{BackupError, StorageFailure};

/// The length at which a segment is followed by the next, in bytes.
const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

/// How often changes go to object storage. More often risks fewer writes, and costs more requests.
const UPLOAD_EVERY: Duration = Duration::from_secs(10);

/// The length of a segment in object storage. Only an upload of one request is atomically
/// exclusive.
const REMOTE_SEGMENT_BYTES: u64 = 4 * 1024 * 1024;

impl Follower<'_> {
    /// Ends the segment after a cut if that is due. Returns whether the state can be restored.
    pub(super) async fn save(&mut self, point: Point) -> Result<bool, BackupError> {
        let (is_remote, has_base) = (self.plan.directory.is_remote(), self.last_base.is_some());
        let by_default = if is_remote { REMOTE_SEGMENT_BYTES } else { SEGMENT_BYTES };
        let is_full =
            self.recorder.len_bytes >= self.plan.options.segment_bytes.unwrap_or(by_default);
        let is_flush = self.flushes_seen > *self.plan.state.flushes_done.borrow();
        if is_remote {
            if !has_base {
                return Ok(false);
            }
            if let Some((last, at)) = self.uploaded.as_ref().filter(|_| !is_full && !is_flush) {
                let is_idle = point.has_state_of(last);
                if runtime::now() < *at + if is_idle { REMOTE_UPKEEP_EVERY } else { UPLOAD_EVERY } {
                    return Ok(is_idle);
                }
            }
            self.uploaded = Some((point, runtime::now()));
        }
        if is_remote || is_full {
            self.recorder.next_segment().await?;
        }
        if has_base {
            self.write_report().await?;
            self.plan.state.flushes_done.send_replace(self.flushes_seen);
        }
        Ok(has_base)
    }

    /// The report is the only file that is ever replaced, which some buckets forbid.
    async fn write_report(&mut self) -> Result<(), BackupError> {
        if runtime::now() < self.report_not_before {
            return Ok(());
        }
        let (path, text) =
            (self.recorder.branch.path.clone(), self.plan.to_prometheus(self.status));
        match in_background(move || metrics::write(&path, &text)).await {
            Err(error) if self.plan.directory.is_remote() => {
                tracing::info!(%error, "continuing without an up-to-date report file");
                if error.storage_failure() != Some(StorageFailure::Transient) {
                    self.report_not_before = runtime::now() + REMOTE_UPKEEP_EVERY;
                }
                Ok(())
            }
            written => written,
        }
    }

    /// Asks for a cut at once. Earlier cuts are saved first, because the store may have no quorum.
    pub(super) async fn begin_flush(&mut self) -> Result<(), BackupError> {
        self.flushes_seen = *self.flushes.borrow_and_update();
        (self.expected, self.is_asked_outdated) = (None, self.asked.is_some());
        self.next_cut = runtime::now();
        self.upload_last_cuts().await
    }

    /// Saves the restore points since the last upload, which would be lost with this recorder.
    pub(super) async fn upload_last_cuts(&mut self) -> Result<(), BackupError> {
        let is_uploading = self.plan.directory.is_remote() && self.last_base.is_some();
        if is_uploading && self.recorder.ends_with_cut {
            self.recorder.next_segment().await?;
        }
        Ok(())
    }
}
