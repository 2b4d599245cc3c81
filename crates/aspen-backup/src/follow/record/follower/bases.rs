//! The schedule of a continuous backup's bases.

use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::{BoxFuture, FutureExt};

use super::Follower;
use crate::follow::BackupPlan;
use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::BaseFile;
use crate::follow::record::retry::clock_went_back;
use crate::{BackupError, Moment, StoreShards};

/// How long to wait before a base that has failed is begun again.
const BASE_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The least number of bytes of changes after which a new base is worth its time.
const BASE_AFTER_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// A base under way, with the number of its first segment.
pub(super) type NewBase<'a> = BoxFuture<'a, Result<(BaseFile, u64), BackupError>>;

impl Follower<'_> {
    pub(super) fn start_base_if_due(&mut self) {
        let (store, plan) = (self.store, self.plan);
        let changed = self.recorder.recorded_bytes - self.recorded_at_base + self.inherited_bytes;
        let is_outdated = |base: &BaseFile| {
            let by_default = base.len_bytes.max(BASE_AFTER_BYTES_MIN);
            let age_ms = self.status.time_ms.saturating_sub(base.header.taken_ms);
            let is_old = plan.base_every_ms.is_some_and(|every_ms| age_ms >= every_ms);
            changed >= plan.options.base_after_bytes.unwrap_or(by_default)
                || (is_old && base.header.revisions != self.status.revisions)
        };
        let may_start = self.base.is_none() && runtime::now() >= self.base_not_before;
        if may_start && self.last_base.as_ref().is_none_or(is_outdated) {
            (self.recorded_at_base, self.inherited_bytes) = (self.recorder.recorded_bytes, 0);
            let is_first = self.last_base.is_none();
            let (branch, time_ms) = (self.recorder.branch.clone(), self.recorder.time_ms);
            let first_segment = self.recorder.segments_end() - 1;
            let writing = async move {
                let moment = Moment::newest(store).await?;
                if moment.header.taken_ms < time_ms {
                    return Err(clock_went_back());
                }
                write_base(store, plan, moment, branch, first_segment, is_first).await
            };
            self.base = Some(writing.boxed());
        }
    }

    pub(super) fn base_written(
        &mut self,
        written: Result<(BaseFile, u64), BackupError>,
    ) -> Result<(), BackupError> {
        self.base = None;
        match written {
            Ok((base, first)) => {
                // In object storage, the first segment was complete before the base began.
                let first = first + u64::from(base.path.is_remote());
                (self.last_base, self.checked_segments) = (Some(base), first..first);
                *self.plan.state.read_problem.lock() = None;
                if self.flushes_seen > *self.plan.state.flushes_done.borrow() {
                    self.next_cut = runtime::now();
                }
                if self.plan.directory.is_remote() {
                    self.next_prune = runtime::now();
                }
            }
            Err(error @ (BackupError::Io { .. } | BackupError::Damaged(_))) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "failed to write the base; starting it again");
                self.base_not_before = runtime::now() + BASE_AGAIN_AFTER;
            }
        }
        Ok(())
    }
}

pub(super) async fn write_base(
    store: &StoreShards,
    plan: &BackupPlan,
    mut moment: Moment,
    branch: Branch,
    first_segment: u64,
    is_first: bool,
) -> Result<(BaseFile, u64), BackupError> {
    moment.is_awaited = is_first;
    moment.manifest.iter_mut().for_each(|manifest| manifest.is_followed = true);
    let base = plan.write_base(store, &moment, &branch, Some(first_segment)).await?;
    moment.release().await;
    Ok((base, first_segment))
}
