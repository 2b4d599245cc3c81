//! The keys of all old shards in one order.
//!
//! Two old shards may have had neighbours that one new shard gets. When they come in order, each
//! step lies behind all earlier ones, and the new shard need not look its keys up.

use std::collections::VecDeque;
use std::sync::Arc;

use aspen_core::{KeyRange, LoadEntry, ShardId};
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::old_shards::OldShards;
use crate::BackupError;
use crate::parts::midpoint;

/// How many bytes of keys and values are read ahead, of all shards together.
const READ_BYTES: usize = 2 * 1024 * 1024;

/// The least and the most that a shard is asked for at a time.
const PAGE_BYTES_MIN: usize = 32 * 1024;
const PAGE_BYTES_LONG: usize = 1024 * 1024;

/// What was read of a shard.
struct ShardKeys {
    shard: ShardId,
    entries: VecDeque<LoadEntry>,
    /// Where the shard has more, if it does.
    rest: Option<Bytes>,
}

/// Reads a range of all old shards in the order of keys.
pub(super) struct MergedKeys {
    old: Arc<OldShards>,
    shards: Vec<ShardKeys>,
    end: Option<Bytes>,
    page_bytes: usize,
}

/// What was split off a range.
pub(super) struct UpperHalf {
    pub(super) range: KeyRange,
    /// The shards that may have keys there.
    pub(super) shards: Vec<ShardId>,
    /// The last key there.
    pub(super) last: Bytes,
}

impl MergedKeys {
    /// Reads a range of these shards; the others have no key there.
    pub(super) fn new(old: &Arc<OldShards>, range: KeyRange, shards: &[ShardId]) -> Self {
        let KeyRange { start, end } = range;
        let page_bytes = READ_BYTES / shards.len().max(1);
        let unread = |shard: &ShardId| {
            let (entries, rest) = (VecDeque::new(), Some(start.clone()));
            ShardKeys { shard: *shard, entries, rest }
        };
        Self {
            old: old.clone(),
            shards: shards.iter().map(unread).collect(),
            end,
            page_bytes: page_bytes.clamp(PAGE_BYTES_MIN, PAGE_BYTES_LONG),
        }
    }

    /// The next keys in ascending order; none when all are read.
    pub(super) async fn next(&mut self, step_bytes: usize) -> Result<Vec<LoadEntry>, BackupError> {
        let page_bytes = self.page_bytes.min(step_bytes).max(PAGE_BYTES_MIN);
        let (old, end) = (&*self.old, &self.end);
        let drained = self.shards.iter_mut().filter(|it| it.entries.is_empty());
        try_join_all(drained.map(|it| it.fill(old, end, page_bytes))).await?;
        Ok(self.take())
    }

    fn take(&mut self) -> Vec<LoadEntry> {
        // A shard that has more may have the key that follows its last.
        let unfinished = self.shards.iter().filter(|it| it.rest.is_some());
        let last = unfinished.filter_map(|it| it.entries.back()).map(LoadEntry::key).min().cloned();
        let mut taken = Vec::new();
        for ShardKeys { entries, .. } in &mut self.shards {
            let count = match &last {
                Some(last) => entries.partition_point(|entry| entry.key() <= last),
                None => entries.len(),
            };
            taken.extend(entries.drain(..count));
        }
        taken.sort_by(|a, b| a.key().cmp(b.key()));
        taken
    }

    /// Leaves the upper half of what is not read yet to somebody else, if there is enough.
    pub(super) async fn split(&mut self) -> Result<Option<UpperHalf>, BackupError> {
        let unfinished = self.shards.iter().filter(|it| it.rest.is_some());
        let shards: Vec<ShardId> = unfinished.map(|it| it.shard).collect();
        let Some(start) = self.shards.iter().filter_map(|it| it.rest.clone()).max() else {
            return Ok(None);
        };
        let range = KeyRange { start: start.clone(), end: self.end.clone() };
        let lasts = shards.iter().map(|shard| self.old.last_key(*shard, range.clone()));
        let Some(last) = try_join_all(lasts).await?.into_iter().flatten().max() else {
            return Ok(None);
        };
        let Some(middle) = midpoint(&start, last.as_bytes()) else { return Ok(None) };
        let range = KeyRange { start: middle.clone(), end: self.end.replace(middle) };
        Ok(Some(UpperHalf { range, shards, last: last.into_bytes() }))
    }
}

impl ShardKeys {
    async fn fill(
        &mut self,
        old: &OldShards,
        end: &Option<Bytes>,
        page_bytes: usize,
    ) -> Result<(), BackupError> {
        if let Some(start) = self.rest.clone() {
            let range = KeyRange { start, end: end.clone() };
            let (entries, rest) = old.page(self.shard, range, page_bytes).await?;
            (self.entries, self.rest) = (entries.into(), rest);
        }
        Ok(())
    }
}
