//! Loading of keys into the shards of a store, several steps at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::{
    Key, KeyRange, LOAD_ENTRIES_MAX, LOAD_LEASES_MAX, LeaseGrant, LeaseId, LoadEntry, LoadId,
    LoadStep, Revision, ShardId, runtime,
};
use futures_util::future::try_join_all;
use tokio::sync::mpsc;

use crate::{BackupError, Progress, StoreShard, StoreShards, closing};

/// How many steps are under way at the same time, over all shards; each shard has at least one.
const LANES: usize = 8;

/// How many bytes of keys and values a step carries, if there is one shard. A longer one is cheaper
/// to replicate, and makes readers wait longer.
const STEP_BYTES: usize = 1024 * 1024;

/// The least such number, however many shards there are: together they bound the memory.
const STEP_BYTES_MIN: usize = 64 * 1024;

/// Steps of one shard that are carried out one after the other.
struct Lane {
    steps: mpsc::Sender<LoadStep>,
    task: runtime::JoinHandle<Result<(), BackupError>>,
}

/// Changed keys that wait for a step.
#[derive(Default)]
struct ChangedKeys {
    entries: BTreeMap<Key, LoadEntry>,
    bytes: usize,
}

/// Loads keys into a store that it has closed to others.
pub(crate) struct Loader {
    store: StoreShards,
    load: LoadId,
    progress: Arc<Progress>,
    lanes: BTreeMap<ShardId, Vec<Lane>>,
    /// Where the next step goes that may go anywhere.
    next_lane: usize,
    /// Leases that their home has, or is about to get.
    homed: BTreeSet<LeaseId>,
    /// Those that it is about to get.
    homeless: BTreeMap<ShardId, Vec<LeaseGrant>>,
    /// The newest changes of keys, by the shard and the lane that they will go to.
    changed: BTreeMap<(ShardId, usize), ChangedKeys>,
    /// Whether an earlier attempt had begun.
    is_continued: bool,
}

impl Loader {
    /// Closes all shards, none of which may hold a key of the range.
    pub(crate) async fn begin(
        store: &StoreShards,
        load: LoadId,
        range: &KeyRange,
        revision: Revision,
        progress: &Arc<Progress>,
    ) -> Result<Self, BackupError> {
        let is_continued = closing::close(store, load, range, revision).await?;
        let mut loader = Self {
            store: store.clone(),
            load,
            progress: progress.clone(),
            lanes: BTreeMap::new(),
            next_lane: 0,
            homed: BTreeSet::new(),
            homeless: BTreeMap::new(),
            changed: BTreeMap::new(),
            is_continued,
        };
        loader.open_lanes();
        Ok(loader)
    }

    fn open_lanes(&mut self) {
        let lanes = (LANES / usize::from(self.store.router().count().get())).max(1);
        let open = |(id, shard): (ShardId, &Arc<dyn StoreShard>)| {
            let lane = |_| Lane::open(shard.clone(), self.progress.clone());
            (id, (0..lanes).map(lane).collect())
        };
        self.lanes = self.store.iter().map(open).collect();
    }

    /// How many bytes a step is to carry.
    fn step_bytes(&self) -> usize {
        let lanes: usize = self.lanes.values().map(Vec::len).sum();
        (STEP_BYTES * LANES / lanes.max(1)).clamp(STEP_BYTES_MIN, STEP_BYTES)
    }

    /// Loads leases into their homes.
    pub(crate) async fn leases(
        &mut self,
        leases: impl IntoIterator<Item = LeaseGrant>,
    ) -> Result<(), BackupError> {
        for grant in leases {
            if self.homed.insert(grant.lease) {
                let home = self.store.router().shard_for_lease(grant.lease);
                self.homeless.entry(home).or_default().push(grant);
            }
        }
        let full = self.homeless.extract_if(.., |_, leases| leases.len() >= LOAD_LEASES_MAX / 2);
        let full: Vec<_> = full.collect();
        self.send_leases(full).await
    }

    async fn send_leases(
        &mut self,
        leases: impl IntoIterator<Item = (ShardId, Vec<LeaseGrant>)>,
    ) -> Result<(), BackupError> {
        for (home, leases) in leases {
            for leases in leases.chunks(LOAD_LEASES_MAX) {
                let (load, leases) = (self.load, leases.to_vec());
                self.send(home, None, LoadStep::Add { load, leases, entries: Vec::new() }).await?;
            }
        }
        Ok(())
    }

    /// Loads keys, each of which comes once, in ascending order.
    pub(crate) async fn keys(&mut self, entries: Vec<LoadEntry>) -> Result<(), BackupError> {
        self.leases(entries.iter().filter_map(shared_lease)).await?;
        let mut shards = BTreeMap::<ShardId, Vec<LoadEntry>>::new();
        for entry in entries {
            let shard = self.store.router().shard_for_key(entry.key().as_bytes());
            shards.entry(shard).or_default().push(entry);
        }
        for (shard, entries) in shards {
            self.add(shard, None, entries).await?;
        }
        Ok(())
    }

    /// Loads changes, of which a later one of the same key replaces an earlier one. All changes of
    /// a key go the same way, so that they stay in order.
    pub(crate) async fn changes(&mut self, entries: Vec<LoadEntry>) -> Result<(), BackupError> {
        self.leases(entries.iter().filter_map(shared_lease)).await?;
        for entry in entries {
            let key = entry.key().as_bytes();
            let shard = self.store.router().shard_for_key(key);
            let lanes = self.lanes.get(&shard).map_or(1, Vec::len).max(1);
            let lane = crc32fast::hash(key) as usize % lanes;
            let changed = self.changed.entry((shard, lane)).or_default();
            changed.bytes += entry.len_bytes();
            changed.entries.insert(entry.key().clone(), entry);
            let is_full = changed.entries.len() == LOAD_ENTRIES_MAX;
            let bytes = changed.bytes;
            if is_full || bytes >= self.step_bytes() {
                self.send_changed(shard, lane).await?;
            }
        }
        Ok(())
    }

    async fn send_changed(&mut self, shard: ShardId, lane: usize) -> Result<(), BackupError> {
        let changed = self.changed.remove(&(shard, lane)).unwrap_or_default();
        self.add(shard, Some(lane), changed.entries.into_values().collect()).await
    }

    /// Loads keys of one shard in ascending order, after all that went the same way before.
    async fn add(
        &mut self,
        shard: ShardId,
        lane: Option<usize>,
        entries: Vec<LoadEntry>,
    ) -> Result<(), BackupError> {
        let (load, step_bytes) = (self.load, self.step_bytes());
        let (mut step, mut bytes) = (Vec::new(), 0);
        for entry in entries {
            bytes += entry.len_bytes();
            step.push(entry);
            if bytes >= step_bytes || step.len() == LOAD_ENTRIES_MAX {
                let entries = std::mem::take(&mut step);
                let step = LoadStep::Add { load, leases: Vec::new(), entries };
                self.send(shard, lane, step).await?;
                bytes = 0;
            }
        }
        if step.is_empty() {
            return Ok(());
        }
        self.send(shard, lane, LoadStep::Add { load, leases: Vec::new(), entries: step }).await
    }

    async fn send(
        &mut self,
        shard: ShardId,
        lane: Option<usize>,
        step: LoadStep,
    ) -> Result<(), BackupError> {
        self.next_lane += 1;
        let lane = lane.unwrap_or(self.next_lane);
        let sent = match self.lanes.get(&shard) {
            Some(lanes) => lanes[lane % lanes.len()].steps.send(step).await.is_ok(),
            None => false,
        };
        match sent {
            true => Ok(()),
            // A lane has failed, and says why.
            false => self.settle().await,
        }
    }

    /// Waits until everything that was given to it is loaded.
    pub(crate) async fn settle(&mut self) -> Result<(), BackupError> {
        for Lane { steps, task } in std::mem::take(&mut self.lanes).into_values().flatten() {
            drop(steps);
            let ended = task.await.map_err(|error| BackupError::Bug(error.to_string()))?;
            ended?;
        }
        self.open_lanes();
        Ok(())
    }

    /// Sends the changes and leases that wait for a full step, and waits for everything.
    pub(crate) async fn flush(&mut self) -> Result<(), BackupError> {
        let changed: Vec<(ShardId, usize)> = self.changed.keys().copied().collect();
        for (shard, lane) in changed {
            self.send_changed(shard, lane).await?;
        }
        let homeless = std::mem::take(&mut self.homeless);
        self.send_leases(homeless).await?;
        self.settle().await
    }

    /// Waits for everything, and opens the shards; answers whether this has continued an earlier
    /// attempt.
    pub(crate) async fn end(mut self) -> Result<bool, BackupError> {
        self.flush().await?;
        let end = || LoadStep::End { load: Some(self.load) };
        try_join_all(self.store.iter().map(|(_, shard)| shard.load(end()))).await?;
        Ok(self.is_continued)
    }
}

impl Lane {
    fn open(shard: Arc<dyn StoreShard>, progress: Arc<Progress>) -> Self {
        let (steps, mut waiting) = mpsc::channel::<LoadStep>(1);
        let task = runtime::spawn(async move {
            while let Some(step) = waiting.recv().await {
                let keys = match &step {
                    LoadStep::Add { entries, .. } => entries.len(),
                    _ => 0,
                };
                shard.load(step).await?;
                progress.add_keys(keys);
            }
            Ok(())
        });
        Self { steps, task }
    }
}

/// The lease of a key, if other keys may have it too.
pub(crate) fn shared_lease(entry: &LoadEntry) -> Option<LeaseGrant> {
    let LoadEntry::Put { entry, ttl_ms: Some(ttl_ms) } = entry else { return None };
    entry.lease.map(|lease| LeaseGrant { lease, ttl_ms: *ttl_ms })
}
