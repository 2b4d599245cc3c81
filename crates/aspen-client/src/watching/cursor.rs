//! Position of one reader in the log of its feed.

use aspen_core::{Revision, WatchBatch, WatchError, WatchUpdate};

/// A reader's position in the log of its feed.
#[derive(Clone, Debug)]
pub(super) struct FeedCursor {
    /// The number of the slot that it takes next.
    pub(super) next: u64,
    /// Everything up to here was taken; `None` until a node has answered which revision is current.
    pub(super) taken: Option<Revision>,
    /// For a reader that wants progress: the last revision that it was told is complete.
    progress: Option<Option<Revision>>,
}

/// The next result for a reader.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TakeResult {
    /// Updates.
    Batch(WatchBatch),
    /// The reader was too slow: from this revision on, its changes have to come from history.
    Lagging {
        /// The revision.
        resume: Revision,
    },
    /// The feed has ended, but the watch has not: it needs another feed.
    Resubscribe,
    /// The watch has ended.
    Ended(WatchError),
}

impl FeedCursor {
    /// A reader that wants everything after a revision, or with `None` from the present on.
    pub(super) fn new(after: Option<Revision>, wants_progress: bool) -> Self {
        Self { next: 0, taken: after, progress: wants_progress.then_some(after) }
    }

    /// The first revision that it has not taken.
    pub(super) fn resume(&self) -> Revision {
        self.taken.unwrap_or(Revision::ZERO).next()
    }

    /// The part of a batch that it has not taken.
    pub(super) fn untaken(&self, batch: &WatchBatch) -> WatchBatch {
        let is_taken = |update: &WatchUpdate| match update {
            WatchUpdate::Events { revision, .. } => Some(*revision) <= self.taken,
            WatchUpdate::Progress { .. } | WatchUpdate::Lagging { .. } => false,
        };
        batch.slice(batch.partition_point(is_taken)..batch.len())
    }

    /// Notes that it has taken everything up to a revision.
    pub(super) fn pass(&mut self, revision: Revision) {
        self.taken = self.taken.max(Some(revision));
        if let Some(known) = &mut self.progress {
            *known = (*known).max(Some(revision));
        }
    }

    /// The progress update for a reader that wants it, when there was progress.
    pub(super) fn progress(&mut self) -> Option<WatchUpdate> {
        let (known, revision) = (self.progress.as_mut()?, self.taken?);
        debug_assert!(*known <= Some(revision), "progress would go backwards");
        let is_news = *known < Some(revision);
        *known = Some(revision);
        is_news.then_some(WatchUpdate::Progress { revision })
    }

    /// Whether the error that ended its feed ends this reader too: a compaction of earlier changes
    /// does not affect one that has taken them, or never wanted them.
    pub(super) fn is_ended_by(&self, error: &WatchError) -> bool {
        !matches!(error, WatchError::Compacted { oldest, .. } if self.resume() >= *oldest)
    }
}
