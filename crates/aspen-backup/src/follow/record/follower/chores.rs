//! Checks and pruning of a continuous backup's files, which run while changes are recorded.

use std::time::Duration;

use aspen_core::runtime;

use super::{Follower, REMOTE_UPKEEP_EVERY};
use crate::BackupError;
use crate::follow::layout::directory::{BaseFile, is_archived, is_fatal};
use crate::follow::record::readable;
use crate::follow::{PastMoment, PastState, in_background};

/// How often old files are looked for.
const PRUNE_EVERY: Duration = Duration::from_secs(60);

/// How often object storage is checked for lost files, while segments are being added.
const REMOTE_CHECK_EVERY: Duration = Duration::from_secs(300);

/// What the files of a chain are good for.
pub(super) enum Chain {
    Intact,
    /// No base leads to its newest changes.
    Broken(BackupError),
    /// A file has disappeared, for example by a bucket's lifecycle rule, or is damaged.
    Lost(BackupError),
}

impl Follower<'_> {
    /// Verifies the files of a resumed chain as a restore would. That may take longer than the
    /// store keeps history, so it happens while changes are recorded.
    pub(super) fn adopt_base(&mut self, base: BaseFile, first_segment: u64) {
        (self.last_base, self.checked_segments) = (Some(base), first_segment..first_segment);
        let (path, state) = (self.recorder.branch.path.clone(), self.plan.state.clone());
        self.chore =
            Some(in_background(move || match PastState::search(&path, &PastMoment::Latest) {
                Ok(found) => {
                    for problem in found.warnings() {
                        tracing::warn!(problem, "a file is damaged");
                    }
                    *state.read_problem.lock() = None;
                    Ok(Chain::Intact)
                }
                Err(error) if !is_fatal(&path, &error) => Ok(Chain::Broken(error)),
                Err(error) => Err(error),
            }));
    }

    pub(super) fn chore_done(&mut self, chain: Chain) {
        self.chore = None;
        let error = match chain {
            Chain::Intact => return,
            Chain::Broken(error) => {
                tracing::warn!(%error, "writing a new base");
                error
            }
            Chain::Lost(error) => {
                self.lost = Some(error.detail());
                error
            }
        };
        self.last_base = None;
        *self.plan.state.read_problem.lock() = Some(error.to_string());
    }

    pub(super) fn check_files_if_due(&mut self) {
        let end = self.recorder.segments_end();
        let usual = if !self.plan.directory.is_remote() {
            PRUNE_EVERY
        } else if end == self.checked_segments.end {
            REMOTE_UPKEEP_EVERY
        } else {
            REMOTE_CHECK_EVERY
        };
        let every =
            self.plan.base_every_ms.map_or(usual, |ms| usual.min(Duration::from_millis(ms)));
        let is_due = self.chore.is_none() && runtime::elapsed(self.last_check) >= every;
        let Some(base) = self.last_base.as_ref().filter(|_| is_due) else { return };
        (self.checked_segments.end, self.last_check) = (end, runtime::now());
        let (base, segments) = (base.clone(), self.checked_segments.clone());
        let (plan, branch) = (self.plan.clone(), self.recorder.branch.clone());
        self.chore = Some(in_background(move || match readable::check(&branch, &base, segments) {
            Ok(()) => readable::require_found(&plan, &branch, &base.path).map(|()| Chain::Intact),
            Err(error) if is_archived(&error) => Ok(Chain::Broken(error)),
            Err(error) if !is_fatal(&base.path, &error) => Ok(Chain::Lost(error)),
            Err(error) => Err(error),
        }));
    }

    pub(super) fn prune_if_due(&mut self) {
        let (now, plan) = (runtime::now(), self.plan);
        if now < self.next_prune || self.chore.is_some() {
            return;
        }
        self.next_prune =
            now + if plan.directory.is_remote() { REMOTE_UPKEEP_EVERY } else { PRUNE_EVERY };
        self.chore = Some(Box::pin(async move {
            // A destination that forbids deletions must still get new changes.
            if let Err(error) = plan.prune().await {
                tracing::warn!(%error, "failed to remove old backups");
            }
            Ok(Chain::Intact)
        }));
    }
}
