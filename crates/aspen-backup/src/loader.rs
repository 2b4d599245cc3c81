//! Loading of keys into closed shards, for restores and resizes.

pub(crate) mod outbox;
pub(crate) mod patience;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use aspen_core::pacing::Throttle;
use aspen_core::{
    Consistency, Key, KeyRange, LOAD_LEASES_MAX, LeaseGrant, LoadEntry, LoadId, LoadStep,
    Projection, ReadRequest, Revision, SCAN_RESULTS_MAX, ScanRequest, ShardId, WriteError, runtime,
};
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{BackupError, Progress, StoreShard, StoreShards, closing};
use outbox::Outbox;
use patience::patiently;

/// How far the new shards are moved beyond the revisions that they need. More lets revisions jump
/// further when the new shards take over; less costs each of them a step more often.
const REVISIONS_AHEAD: u64 = 50_000;

/// How many KiB of keys and values are on their way to the shards.
const ROOM_KIB: u32 = 16 * 1024;

/// What an entry counts beside its bytes. Small ones would otherwise take far more memory.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// What a step takes of that at least, so that small ones are not too many.
const STEP_KIB_MIN: u32 = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Fails when a shard cannot be reached, so that its user hears of it.
    Restore,
    /// Waits for such a shard.
    Resize,
}

/// Loads keys into shards that nobody else writes to, several steps at a time.
pub(crate) struct Loader {
    pub(crate) store: StoreShards,
    pub(crate) load: LoadId,
    purpose: Purpose,
    progress: Arc<Progress>,
    pub(crate) throttle: Arc<Throttle>,
    /// Whether an earlier load has begun, so that keys may be there.
    pub(crate) is_continued: bool,
    /// All new shards are at this revision, or beyond.
    reached: Mutex<Revision>,
    room: Arc<Semaphore>,
    /// How many steps have begun and not succeeded.
    unfinished: AtomicUsize,
    /// Why a step was refused.
    refused: OnceLock<WriteError>,
}

impl Loader {
    fn new(store: &StoreShards, load: LoadId, purpose: Purpose, progress: &Arc<Progress>) -> Self {
        Self {
            store: store.clone(),
            load,
            purpose,
            progress: progress.clone(),
            throttle: Throttle::unlimited(),
            is_continued: false,
            reached: Mutex::default(),
            room: Arc::new(Semaphore::new(ROOM_KIB as usize)),
            unfinished: AtomicUsize::new(0),
            refused: OnceLock::new(),
        }
    }

    /// Closes all shards at a revision. None may hold a key of the range.
    pub(crate) async fn begin_restore(
        store: &StoreShards,
        load: LoadId,
        range: &KeyRange,
        revision: Revision,
        progress: &Arc<Progress>,
    ) -> Result<Arc<Self>, BackupError> {
        let is_continued = closing::close(store, load, range, revision).await?;
        let loader = Self::new(store, load, Purpose::Restore, progress);
        Ok(Arc::new(Self { is_continued, reached: Mutex::new(revision), ..loader }))
    }

    /// Returns a loader for the store's etcd keyspace, which was closed with the shards.
    pub(crate) fn for_etcd(&self) -> Option<Arc<Self>> {
        let loader = Self::new(self.store.etcd.as_ref()?, self.load, self.purpose, &self.progress);
        Some(Arc::new(Self { is_continued: self.is_continued, ..loader }))
    }

    /// Takes all shards over from loads with lower numbers.
    pub(crate) async fn begin_resize(
        store: &StoreShards,
        number: u64,
        above: Revision,
        throttle: Arc<Throttle>,
        progress: &Arc<Progress>,
    ) -> Result<Arc<Self>, BackupError> {
        let mut new = Self::new(store, LoadId::of_resize(number), Purpose::Resize, progress);
        new.throttle = throttle;
        let revision = ahead_of(above);
        let begin = || LoadStep::Begin { load: new.load, range: KeyRange::all(), revision };
        let begun = store.iter().map(|(shard, _)| new.step(shard, begin()));
        new.is_continued = try_join_all(begun).await?.contains(&true);
        // A shard that was begun before stays where it is.
        if !new.is_continued {
            *new.reached.lock() = revision;
        }
        Ok(Arc::new(new))
    }

    /// Carries out a step in a shard. Answers whether that was done before.
    pub(crate) async fn step(&self, shard: ShardId, step: LoadStep) -> Result<bool, BackupError> {
        let store = self.shard(shard)?;
        match self.purpose {
            Purpose::Restore => Ok(store.load(step).await?),
            Purpose::Resize => {
                patiently(&self.progress, || async { Ok(store.load(step.clone()).await?) }).await
            }
        }
    }

    /// Those of these keys, which are in ascending order, that an earlier load has not copied.
    pub(crate) async fn missing(
        &self,
        shard: ShardId,
        mut entries: Vec<LoadEntry>,
    ) -> Result<Vec<LoadEntry>, BackupError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(entries);
        };
        let range = KeyRange::half_open(first.key().clone().into_bytes(), last.key().successor());
        let request = ScanRequest {
            limit: SCAN_RESULTS_MAX,
            projection: Projection::KeysOnly,
            // What a replica has is there for good.
            consistency: Consistency::Stale,
            ..ScanRequest::new(range)
        };
        let store = self.shard(shard)?;
        let scan = || async { Ok(store.scan(request.clone()).await?) };
        let found = patiently(&self.progress, scan).await?.entries.into_iter();
        let copied: BTreeMap<Key, Revision> = found.map(|it| (it.key, it.mod_revision)).collect();
        entries.retain(|it| copied.get(it.key()).is_none_or(|copied| *copied < it.revision()));
        Ok(entries)
    }

    /// Loads keys into a shard, in ascending order. Returns when there is room for more;
    /// [`Loader::settle`] waits until they are there.
    pub(crate) async fn add(
        self: &Arc<Self>,
        shard: ShardId,
        entries: Vec<LoadEntry>,
    ) -> Result<(), BackupError> {
        self.reach(entries.iter().map(LoadEntry::revision).max().unwrap_or_default()).await?;
        let store = self.shard(shard)?.clone();
        let step = LoadStep::Add { load: self.load, leases: Vec::new(), entries };
        let kib = u32::try_from((step.len_bytes() + step.len() * ENTRY_OVERHEAD_BYTES) / 1024)
            .unwrap_or(ROOM_KIB);
        let room = self.room.clone().acquire_many_owned(kib.clamp(STEP_KIB_MIN, ROOM_KIB)).await;
        let room = room.map_err(|error| BackupError::Bug(error.to_string()))?;
        self.check()?;
        self.unfinished.fetch_add(1, Ordering::Relaxed);
        let (loader, purpose) = (Arc::downgrade(self), self.purpose);
        let progress = self.progress.clone();
        // As a task of its own it ends however the caller does, so that no later step can overtake
        // it.
        let _loading = runtime::spawn(async move {
            run_add(loader, purpose, &*store, step, &progress).await;
            drop(room);
        });
        Ok(())
    }

    /// Loads keys in ascending order into the shards that own them, as [`Loader::add`] does.
    pub(crate) async fn add_all(
        self: &Arc<Self>,
        entries: impl IntoIterator<Item = LoadEntry>,
    ) -> Result<(), BackupError> {
        let mut outbox = Outbox::new(self);
        for entry in entries {
            outbox.add(entry).await?;
        }
        outbox.send_all().await
    }

    /// Grants leases in a shard.
    pub(crate) async fn grant(
        &self,
        shard: ShardId,
        leases: &[LeaseGrant],
    ) -> Result<(), BackupError> {
        for leases in leases.chunks(LOAD_LEASES_MAX) {
            let (load, leases, entries) = (self.load, leases.to_vec(), Vec::new());
            self.step(shard, LoadStep::Add { load, leases, entries }).await?;
        }
        Ok(())
    }

    /// Waits until everything that was given to it is loaded.
    pub(crate) async fn settle(&self) -> Result<(), BackupError> {
        let all = self.room.acquire_many(ROOM_KIB).await;
        let _all = all.map_err(|error| BackupError::Bug(error.to_string()))?;
        self.check()?;
        match self.unfinished.load(Ordering::Relaxed) {
            0 => Ok(()),
            lost => Err(BackupError::Bug(format!("{lost} load steps ended without a response"))),
        }
    }

    fn check(&self) -> Result<(), BackupError> {
        self.refused.get().map_or(Ok(()), |refused| Err(refused.clone().into()))
    }

    /// Moves all shards to a revision, unless they are there: keys of later ones are refused.
    async fn reach(&self, revision: Revision) -> Result<(), BackupError> {
        if revision <= *self.reached.lock() {
            return Ok(());
        }
        let revision = ahead_of(revision);
        let advance = || LoadStep::Advance { load: self.load, revision };
        try_join_all(self.store.iter().map(|(shard, _)| self.step(shard, advance()))).await?;
        let mut reached = self.reached.lock();
        *reached = revision.max(*reached);
        Ok(())
    }

    /// The revision of each shard.
    pub(crate) async fn revisions(&self) -> Result<BTreeMap<ShardId, Revision>, BackupError> {
        let revisions = self.store.iter().map(|(shard, store)| async move {
            let nothing = ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable };
            let read = || async { Ok(store.read(nothing.clone()).await?) };
            Ok::<_, BackupError>((shard, patiently(&self.progress, read).await?.revision))
        });
        Ok(try_join_all(revisions).await?.into_iter().collect())
    }

    fn shard(&self, shard: ShardId) -> Result<&Arc<dyn StoreShard>, BackupError> {
        let missing = || BackupError::Bug(format!("there is no shard {shard}"));
        self.store.sharded.shard(shard).ok_or_else(missing)
    }
}

fn ahead_of(revision: Revision) -> Revision {
    Revision::new(revision.get().saturating_add(REVISIONS_AHEAD))
}

/// Loads keys, for as long as the loader lives.
async fn run_add(
    loader: Weak<Loader>,
    purpose: Purpose,
    store: &dyn StoreShard,
    step: LoadStep,
    progress: &Progress,
) {
    let add = || async {
        match loader.strong_count() {
            0 => Err(BackupError::Bug("the load was abandoned".to_owned())),
            _ => Ok(store.load(step.clone()).await?),
        }
    };
    let added = match purpose {
        Purpose::Restore => add().await,
        Purpose::Resize => patiently(progress, add).await,
    };
    let Some(loader) = loader.upgrade() else { return };
    match added {
        Ok(_) => {
            loader.unfinished.fetch_sub(1, Ordering::Relaxed);
            progress.add_keys(step.len());
            // A restore counts the bytes of its file.
            if purpose == Purpose::Resize {
                progress.add_bytes(step.len_bytes());
            }
        }
        Err(BackupError::Write(refused)) => drop(loader.refused.set(refused)),
        Err(_) => {}
    }
}
