//! The schedule of a continuous backup's bases.

use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::{BoxFuture, FutureExt};

use super::Follower;
use crate::follow::BackupPlan;
use crate::follow::directory::BaseFile;
use crate::{BackupError, Moment, StoreShards};

/// How long to wait before a base that has failed is begun again.
const BASE_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The least number of bytes of changes after which a new base is worth its time.
const BASE_AFTER_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// A base under way.
pub(super) type NewBase<'a> = BoxFuture<'a, Result<BaseFile, BackupError>>;

impl Follower<'_> {
    pub(super) fn start_base_if_due(&mut self) {
        let (store, plan) = (self.store, self.plan);
        let changed = self.recorder.recorded_bytes - self.recorded_at_base;
        let is_outdated = |base: &BaseFile| {
            let by_default = base.len_bytes.max(BASE_AFTER_BYTES_MIN);
            let age_ms = self.status.time_ms.saturating_sub(base.header.taken_ms);
            let is_old = plan.base_every_ms.is_some_and(|every_ms| age_ms >= every_ms);
            changed >= plan.options.base_after_bytes.unwrap_or(by_default)
                || (is_old && base.header.revisions != self.status.revisions)
        };
        let may_start = self.base.is_none() && runtime::now() >= self.base_not_before;
        if may_start && self.last_base.as_ref().is_none_or(is_outdated) {
            self.recorded_at_base = self.recorder.recorded_bytes;
            let is_first = self.last_base.is_none();
            let writing = async move {
                write_base(store, plan, Moment::newest(store).await?, is_first).await
            };
            self.base = Some(writing.boxed());
        }
    }

    pub(super) fn base_written(
        &mut self,
        written: Result<BaseFile, BackupError>,
    ) -> Result<(), BackupError> {
        self.base = None;
        match written {
            Ok(base) => {
                let first = self.recorder.segments_end() - u64::from(!base.path.is_remote());
                (self.last_base, self.checked_segments) = (Some(base), first..first);
                if self.plan.directory.is_remote() {
                    self.next_prune = runtime::now();
                }
            }
            Err(error @ BackupError::Io { .. }) => return Err(error),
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
    is_first: bool,
) -> Result<BaseFile, BackupError> {
    moment.is_awaited = is_first;
    moment.manifest.iter_mut().for_each(|manifest| manifest.is_followed = true);
    let (header, manifest) = (moment.header.clone(), moment.manifest.clone());
    let path = plan.files().base_path(&header);
    let _reported = plan.progress.begin_base();
    let len_bytes = path.write_backup(store, &moment, &plan.progress).await?.len_bytes;
    moment.release().await;
    Ok(BaseFile { path, header, manifest, len_bytes })
}
