//! The copy of all keys as they were at one revision of each old shard.

use std::sync::Arc;

use aspen_core::{KeyRange, ShardId};
use bytes::Bytes;

use super::merged_keys::{MergedKeys, UpperHalf};
use super::old_shards::OldShards;
use super::tracker::Tracker;
use crate::BackupError;
use crate::loader::Loader;
use crate::loader::outbox::Outbox;
use crate::parts::{PartQueue, portion};

/// How many readers work at the same time. More hide the time that a node takes for a page; fewer
/// leave more of the nodes to others, and need less memory.
pub(super) const KEY_READERS: usize = 4;

/// Keys that nobody has read yet.
struct KeyPart {
    range: KeyRange,
    shards: Vec<ShardId>,
    share: KeyShare,
}

/// Copies keys with several readers, each of which calls [`KeyCopy::run`].
pub(super) struct KeyCopy {
    old: Arc<OldShards>,
    new: Arc<Loader>,
    tracker: Arc<Tracker>,
    parts: PartQueue<KeyPart>,
}

impl KeyCopy {
    pub(super) fn new(old: &Arc<OldShards>, new: &Arc<Loader>, tracker: &Arc<Tracker>) -> Self {
        let shards = old.store.iter().map(|(shard, _)| shard).collect();
        let all = KeyPart { range: KeyRange::all(), shards, share: KeyShare::all() };
        let (old, new, tracker) = (old.clone(), new.clone(), tracker.clone());
        Self { old, new, tracker, parts: PartQueue::new([all]) }
    }

    /// Reads parts until all are given to the new shards.
    pub(super) async fn run(self: Arc<Self>) -> Result<(), BackupError> {
        while let Some(part) = self.parts.next().await {
            self.copy(part).await?;
            self.parts.done();
        }
        Ok(())
    }

    async fn copy(&self, part: KeyPart) -> Result<(), BackupError> {
        let KeyPart { range, shards, mut share } = part;
        let mut keys = MergedKeys::new(&self.old, range, &shards);
        let mut outbox = Outbox::sparing(&self.new);
        loop {
            let entries = keys.next(self.new.throttle.step_bytes()).await?;
            let Some(last) = entries.last().map(|entry| entry.key().clone().into_bytes()) else {
                break;
            };
            for entry in entries {
                outbox.add(entry).await?;
            }
            self.tracker.add_keys(share.advance(last));
            if self.parts.is_wanted()
                && let Some(UpperHalf { range, shards, last }) = keys.split().await?
            {
                let share = share.split(range.start.clone(), last);
                self.parts.add(KeyPart { range, shards, share });
            }
        }
        self.tracker.add_keys(share.millionths);
        outbox.send_all().await
    }
}

/// The share of all keys that lies in a range, by the distance between keys.
struct KeyShare {
    millionths: u64,
    /// The last key that was copied; empty at the beginning.
    copied: Bytes,
    /// A key at the end of the range; empty when none is known.
    last: Bytes,
}

impl KeyShare {
    fn all() -> Self {
        Self { millionths: 1_000_000, copied: Bytes::new(), last: Bytes::new() }
    }

    /// Goes on to a key; answers the share that lies before it.
    fn advance(&mut self, copied: Bytes) -> u64 {
        let before = std::mem::replace(&mut self.copied, copied);
        if before.is_empty() || self.last.is_empty() {
            return 0;
        }
        let done = self.millionths * portion(&before, &self.last, &self.copied) / 1_000_000;
        self.millionths -= done;
        done
    }

    /// Gives half of what is left away.
    fn split(&mut self, middle: Bytes, last: Bytes) -> Self {
        let millionths = self.millionths / 2;
        self.millionths -= millionths;
        self.last = middle.clone();
        Self { millionths, copied: middle, last }
    }
}
