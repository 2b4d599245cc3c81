//! The start of a continuous backup: it resumes its chain, or begins a new one.

use aspen_core::{WatchError, runtime};
use futures_util::future::FutureExt;

use super::bases::write_base;
use super::{COMPACTED, Follower, count_gap};
use crate::follow::layout::branch::Branch;
use crate::follow::layout::tip::ChainEnd;
use crate::follow::record::ancestry::Ancestry;
use crate::follow::record::feed::Feed;
use crate::follow::record::readable;
use crate::follow::record::recorder::Recorder;
use crate::follow::record::retry::clock_went_back;
use crate::follow::{BackupPlan, FollowStatus, in_background};
use crate::{BackupError, Moment, StoreShards};

impl<'a> Follower<'a> {
    pub(super) async fn begin(
        store: &'a StoreShards,
        plan: &'a BackupPlan,
        status: &'a mut FollowStatus,
        may_resume: bool,
    ) -> Result<Self, BackupError> {
        let Ancestry { branch, tip, is_confirmed, has_changed } =
            Ancestry::establish(store, plan, true).await?;
        let last_ms = tip.chain.as_ref().map_or(0, ChainEnd::time_ms);
        // Resuming removes the stubs, which frees their numbers.
        let intact = tip.chain.as_ref().filter(|end| end.damage.is_none());
        let number = intact.map_or(tip.last_number, |end| end.segment.number).saturating_add(1);
        let resumed = match tip.chain {
            Some(end) => Recorder::resume(&branch, store, end).await?,
            None => None,
        };
        if let Some(recorder) = resumed.filter(|_| may_resume && is_confirmed) {
            let base = tip.base.zip(tip.base_segment);
            if let Some((base, _)) = &base {
                let (plan, branch, path) = (plan.clone(), branch.clone(), base.path.clone());
                in_background(move || readable::require_found(&plan, &branch, &path)).await?;
            }
            match Feed::after(store, recorder.position.clone()).await {
                Ok(changes) => {
                    let mut follower = Self::new(store, plan, status, recorder, changes);
                    follower.last_cut = Some((last_ms, follower.recorder.position.clone()));
                    if let Some((base, first_segment)) = base {
                        let numbers = first_segment..follower.recorder.segments_end();
                        let branch = follower.recorder.branch.clone();
                        let measure = move || Ok(local_bytes(&branch, numbers));
                        follower.inherited_bytes = in_background(measure).await?;
                        follower.adopt_base(base, first_segment);
                    }
                    return Ok(follower);
                }
                Err(WatchError::Compacted { .. }) => count_gap(status, COMPACTED),
                Err(error) => return Err(error.into()),
            }
        } else if may_resume && has_changed && !is_confirmed {
            count_gap(status, "the changes since the last restore point cannot be recorded");
        }
        let moment = Moment::newest(store).await?;
        if moment.header.taken_ms <= tip.time_ms {
            return Err(clock_went_back());
        }
        let revisions = moment.header.revisions.clone();
        let changes = Feed::after(store, revisions.clone()).await?;
        let recorder =
            Recorder::begin(&branch, number, store, plan.options.origin, revisions).await?;
        let base = write_base(store, plan, moment, branch, number, true).boxed();
        Ok(Self { base: Some(base), ..Self::new(store, plan, status, recorder, changes) })
    }

    fn new(
        store: &'a StoreShards,
        plan: &'a BackupPlan,
        status: &'a mut FollowStatus,
        mut recorder: Recorder,
        changes: Feed,
    ) -> Self {
        let (now, mut flushes) = (runtime::now(), plan.state.flushes_wanted.subscribe());
        let flushes_seen = *flushes.borrow_and_update();
        recorder.recorded_bytes = status.recorded_bytes;
        Self {
            store,
            plan,
            recorder,
            changes,
            base: None,
            last_base: None,
            recorded_at_base: status.recorded_bytes,
            inherited_bytes: 0,
            base_not_before: now,
            chore: None,
            asked: None,
            expected: None,
            last_cut: None,
            uploaded: None,
            next_cut: now,
            next_prune: now,
            checked_segments: 0..0,
            last_check: now,
            last_comparison: now,
            last_save: now,
            report_not_before: now,
            flushes,
            flushes_seen,
            is_asked_outdated: false,
            lost: None,
            status,
        }
    }
}

/// Returns the size of some segments. In object storage, where bases follow the time, it is zero.
fn local_bytes(branch: &Branch, numbers: std::ops::Range<u64>) -> u64 {
    let local = numbers.map(|number| branch.segment_path(number)).take_while(|it| !it.is_remote());
    local.map(|file| file.path().metadata().map_or(0, |found| found.len())).sum()
}
