//! The last recorded changes of a shard, which its history must repeat at the same revisions.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use aspen_core::{KeyRange, Revision, WatchChange, WatchError, WatchRequest, WatchUpdate, runtime};

use super::{LastChange, Lineage, digest};
use crate::StoreShard;

pub(super) const COMPARED_CHANGES: usize = 4_096;

/// A watch waits forever for a change that the store never had.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);

/// The length of each change in bytes, by its revision and digest.
#[derive(Clone, Default)]
pub(super) struct RecentChanges(BTreeMap<(Revision, u64), usize>);

impl RecentChanges {
    pub(super) fn add(&mut self, key: &[u8], change: LastChange) {
        let digest = change.digest.unwrap_or_else(|| digest_of_deletion(key));
        self.0.insert((change.revision, digest), change.len_bytes);
    }

    /// Adds later changes, and forgets the oldest.
    pub(super) fn append(&mut self, later: Self) {
        self.0.extend(later.0);
        while self.0.len() > COMPARED_CHANGES {
            self.0.pop_first();
        }
    }

    /// Returns `None` if the store has compacted all of them.
    pub(super) async fn compare(
        &self,
        group: &dyn StoreShard,
        changes_max: usize,
        bytes_max: usize,
    ) -> Result<Option<Lineage>, WatchError> {
        let (mut first, mut bytes) = (None, 0);
        for ((revision, _), len_bytes) in self.0.iter().rev().take(changes_max) {
            (first, bytes) = (Some(*revision), bytes + len_bytes);
            if bytes >= bytes_max {
                break;
            }
        }
        while let Some(from) = first {
            match runtime::timeout(REPLAY_TIMEOUT, self.replay(group, from)).await {
                Ok(Err(WatchError::Compacted { oldest, .. })) => {
                    first = self.first_from(oldest.max(from.next()));
                }
                Ok(compared) => return compared.map(Some),
                Err(_) => return Ok(Some(Lineage::Unknown)),
            }
        }
        Ok(None)
    }

    async fn replay(&self, group: &dyn StoreShard, from: Revision) -> Result<Lineage, WatchError> {
        let mut history = group.watch(WatchRequest::new(KeyRange::all()).from(from)).await?;
        let mut next = Some(from);
        while let Some(expected) = next {
            let WatchUpdate::Events { revision, events } = history.next().await? else { continue };
            if revision < expected {
                continue;
            }
            let found = events.into_iter().map(|event| digest_of_change(&event.change)).collect();
            if revision > expected || !self.matches(revision, &found) {
                return Ok(Lineage::Forked);
            }
            next = self.first_from(revision.next());
        }
        Ok(Lineage::Same)
    }

    fn matches(&self, revision: Revision, found: &BTreeSet<u64>) -> bool {
        let recorded = self.0.range((revision, 0)..=(revision, u64::MAX));
        let recorded: BTreeSet<u64> = recorded.map(|((_, digest), _)| *digest).collect();
        let may_be_partial =
            self.0.len() == COMPARED_CHANGES && self.first_from(Revision::ZERO) == Some(revision);
        if may_be_partial { recorded.is_subset(found) } else { recorded == *found }
    }

    fn first_from(&self, revision: Revision) -> Option<Revision> {
        self.0.range((revision, 0)..).next().map(|((first, _), _)| *first)
    }
}

fn digest_of_change(change: &WatchChange) -> u64 {
    match change {
        WatchChange::Put(entry) => digest(entry),
        WatchChange::Delete { key, .. } => digest_of_deletion(key.as_bytes()),
    }
}

fn digest_of_deletion(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}
