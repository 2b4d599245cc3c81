//! Checks and pruning of a continuous backup's files, which run while changes are recorded.

use std::time::Duration;

use aspen_core::runtime;

use super::{Follower, REMOTE_UPKEEP_EVERY};
use crate::follow::catalog::first_segment;
use crate::follow::{PastMoment, PastState, in_background};
use crate::{BackupError, Location};

/// How often old files are looked for.
const PRUNE_EVERY: Duration = Duration::from_secs(60);

/// How often object storage is checked for lost files, while segments are being added.
const REMOTE_CHECK_EVERY: Duration = Duration::from_secs(300);

/// What the files of a chain are good for.
pub(super) enum Chain {
    Intact,
    /// No base leads to its newest changes.
    Broken,
    /// A file has disappeared, for example by a bucket's lifecycle rule.
    Lost(Location),
}

impl Follower<'_> {
    /// Looks for the base of a chain that goes on. Reading its files may take longer than the store
    /// keeps history, so that happens while changes are recorded.
    pub(super) async fn find_base(&mut self) -> Result<(), BackupError> {
        let directory = self.plan.files();
        let found = in_background(move || {
            let chain = directory
                .within(u64::MAX..=u64::MAX)
                .segments()?
                .usable
                .pop()
                .map(|segment| segment.header.chain);
            for base in directory.near(u64::MAX)?.bases()?.usable.into_iter().rev() {
                let taken_ms = base.header.taken_ms;
                let segments = directory.within(taken_ms..=taken_ms).segments()?.usable;
                let first = first_segment(&segments, &base).map(|first| &segments[first]);
                if let Some(first) = first.filter(|first| Some(first.header.chain) == chain) {
                    return Ok(Some((base, first.number)));
                }
            }
            Ok(None)
        });
        let Some((base, first)) = found.await? else { return Ok(()) };
        (self.last_base, self.checked_segments) = (Some(base), first..first);
        let path = self.plan.directory.clone();
        self.chore =
            Some(in_background(move || match PastState::search(&path, &PastMoment::Latest) {
                Ok(state) => {
                    state
                        .warnings()
                        .iter()
                        .for_each(|problem| tracing::warn!(problem, "a file is damaged"));
                    Ok(Chain::Intact)
                }
                Err(error) => {
                    tracing::warn!(%error, "writing a new base");
                    Ok(Chain::Broken)
                }
            }));
        Ok(())
    }

    pub(super) fn check_files_if_due(&mut self) {
        let (files, end) = (self.plan.files(), self.recorder.segments_end());
        let usual = if !files.path().is_remote() {
            PRUNE_EVERY
        } else if end == self.checked_segments.end {
            REMOTE_UPKEEP_EVERY
        } else {
            REMOTE_CHECK_EVERY
        };
        let every =
            self.plan.base_every_ms.map_or(usual, |ms| usual.min(Duration::from_millis(ms)));
        let is_due = self.chore.is_none() && self.last_check.elapsed() >= every;
        let Some(base) = self.last_base.as_ref().filter(|_| is_due) else { return };
        (self.checked_segments.end, self.last_check) = (end, runtime::now());
        let (base, segments) = (base.path.clone(), self.checked_segments.clone());
        let check =
            move || Ok(files.find_missing(base, segments)?.map_or(Chain::Intact, Chain::Lost));
        self.chore = Some(in_background(check));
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
