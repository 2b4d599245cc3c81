//! Keys that are gathered into steps, one for each shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{LOAD_ENTRIES_MAX, LoadEntry, ShardId};

use super::Loader;
use crate::BackupError;

/// How many bytes of keys and values a step carries. A longer one is cheaper to replicate, and
/// delays the others of its shard.
const FULL_STEP_BYTES: usize = 1024 * 1024;

/// How many bytes wait in all steps together. More make longer steps where there are many shards.
const WAITING_BYTES: usize = 2 * 1024 * 1024;

#[derive(Default)]
struct WaitingStep {
    entries: Vec<LoadEntry>,
    bytes: usize,
}

/// Sends each key to the shard that owns it. The keys must come in ascending order.
pub(crate) struct Outbox {
    new: Arc<Loader>,
    steps: BTreeMap<ShardId, WaitingStep>,
    bytes: usize,
    /// Whether to leave out what is there already.
    is_sparing: bool,
}

impl Outbox {
    pub(super) fn new(new: &Arc<Loader>) -> Self {
        Self { new: new.clone(), steps: BTreeMap::new(), bytes: 0, is_sparing: false }
    }

    /// The same for keys that an earlier load may have copied.
    pub(crate) fn sparing(new: &Arc<Loader>) -> Self {
        Self { is_sparing: new.is_continued, ..Self::new(new) }
    }

    pub(crate) async fn add(&mut self, entry: LoadEntry) -> Result<(), BackupError> {
        let shard = self.new.store.router().shard_for_key(entry.key().as_bytes());
        let step = self.steps.entry(shard).or_default();
        let bytes = entry.len_bytes();
        step.entries.push(entry);
        step.bytes += bytes;
        self.bytes += bytes;
        let full_bytes = FULL_STEP_BYTES.min(self.new.throttle.step_bytes());
        if step.bytes >= full_bytes || step.entries.len() == LOAD_ENTRIES_MAX {
            self.send(shard).await?;
        }
        if self.bytes >= WAITING_BYTES {
            let longest = self.steps.iter().max_by_key(|(_, step)| step.bytes);
            if let Some(shard) = longest.map(|(shard, _)| *shard) {
                self.send(shard).await?;
            }
        }
        Ok(())
    }

    /// Sends what waits.
    pub(crate) async fn send_all(&mut self) -> Result<(), BackupError> {
        while let Some(shard) = self.steps.keys().next().copied() {
            self.send(shard).await?;
        }
        Ok(())
    }

    async fn send(&mut self, shard: ShardId) -> Result<(), BackupError> {
        let Some(step) = self.steps.remove(&shard) else { return Ok(()) };
        self.bytes -= step.bytes;
        let entries = match self.is_sparing {
            true => self.new.missing(shard, step.entries).await?,
            false => step.entries,
        };
        if entries.is_empty() {
            return Ok(());
        }
        self.new.throttle.wait(entries.iter().map(LoadEntry::len_bytes).sum()).await;
        self.new.add(shard, entries).await
    }
}
