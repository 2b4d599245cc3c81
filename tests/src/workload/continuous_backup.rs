//! Workload `backup`: a continuous backup of keys that change, and restores to its moments.
//!
//! Invariant: every moment that the backup has recorded is restored as the store was then, whatever
//! happened to the cluster and to the backup itself.
//!
//! One client follows the store; now and then it dies and starts again. When it has recorded a
//! moment, it reads the keys at the revisions of that moment. The others set and delete keys of
//! several shards, one by one and together. In the end some of the moments are restored, each into
//! an empty store with another number of shards, and so is the last state. Each moment must also
//! be a consistent state of the [`orders`].

mod orders;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_backup::{
    BackupError, ETCD_SHARD, FollowOptions, FollowStatus, PastMoment, PastState, RestoreOptions,
    StoreShards, follow, restore_past,
};
use aspen_client::ShardClient;
use aspen_core::{
    Consistency, ErrorKind, Key, KeyRange, KeyValue, KeyValueStore, LEASE_TTL_MS_MAX, MemoryStore,
    Operation, Revision, ScanRequest, ShardId, WriteCommand, runtime,
};
use aspen_sharding::ShardedStore;
use async_trait::async_trait;
use parking_lot::Mutex;

use self::orders::Orders;
use super::key_space::{KeySpace, text};
use super::retry::ServeDeadline;
use super::{Context, Workload};
use crate::check::{Violation, count};

/// The value of the keys whose TTL may have passed by the time of a restore.
const SHORT: &str = "short";

/// How many keys there are, each in a partition of its own.
const KEYS: u64 = 12;

/// How long the follower lives at most, in milliseconds.
const LIFE_MS: u64 = 9_000;

/// How many moments are restored in the end.
const RESTORED: usize = 6;

/// How often the follower looks whether a moment was recorded.
const LOOK_EVERY: Duration = Duration::from_millis(100);

type Revisions = BTreeMap<ShardId, Revision>;

/// The keys at a moment.
type Contents = Vec<KeyValue>;

/// Keys that change, and the moments that were recorded of them.
pub(super) struct BackupWorkload {
    before: String,
    is_of_cluster: bool,
    directory: BackupPlace,
    orders: Orders,
    moments: Mutex<Vec<(Revisions, Contents)>>,
}

/// A directory that is removed in the end. Its name takes no random number, so that the run is the
/// same each time.
struct BackupPlace(PathBuf);

impl BackupPlace {
    fn new() -> Self {
        static PLACES: AtomicU64 = AtomicU64::new(0);
        let (process, place) = (std::process::id(), PLACES.fetch_add(1, Ordering::Relaxed));
        Self(std::env::temp_dir().join(format!("aspen-sim-backup-{process}-{place}")))
    }
}

impl Drop for BackupPlace {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl BackupWorkload {
    pub(super) fn new(before: &str) -> Self {
        let (directory, moments) = (BackupPlace::new(), Mutex::default());
        let orders = Orders::new(format!("{before}backup-"));
        Self { before: before.to_owned(), is_of_cluster: false, directory, orders, moments }
    }

    /// Also records the etcd keyspace and the credentials.
    pub(super) fn of_cluster(self) -> Self {
        Self { is_of_cluster: true, ..self }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory.0
    }

    fn key(&self, number: u64) -> Key {
        KeySpace::new(format!("{}backup-{number}", self.before)).key("key")
    }

    fn range(&self) -> KeyRange {
        KeyRange::prefix(format!("{}backup-", self.before).into_bytes())
    }

    async fn write(&self, context: &Context) -> Result<(), Violation> {
        let random = &context.random;
        if random.one_in(4) {
            return self.orders.place(context).await;
        }
        let operation = || {
            let (key, value) = (self.key(random.below(KEYS)), text(random.below(1_000)));
            match random.below(6) {
                0 => Operation::Delete { key },
                1 => Operation::PutTtl {
                    key,
                    value: text(SHORT),
                    ttl_ms: 1_000 + random.below(60_000),
                },
                2 => Operation::PutTtl { key, value, ttl_ms: LEASE_TTL_MS_MAX },
                _ => Operation::put(key, value),
            }
        };
        let operations = (0..1 + random.below(3)).map(|_| operation()).collect();
        context.write(WriteCommand::Batch { operations }).await.map(drop)
    }

    /// Follows the store until `ends` says so, and reads the keys at every moment that is recorded.
    async fn follow(
        &self,
        context: &Context,
        ends: impl Fn() -> bool + Send + Sync,
    ) -> Result<(), Violation> {
        let Ok(sharded) = context.connection.sharded().await else { return Ok(()) };
        let mut store = StoreShards::new(sharded);
        if self.is_of_cluster {
            store = match StoreShards::of_cluster(&context.connection).await {
                Ok(store) => store,
                Err(error) => return explained(error),
            };
        }
        let options = FollowOptions {
            base_after_bytes: Some(3_000),
            segment_bytes: Some(2_000),
            ..FollowOptions::default()
        };
        let latest = Mutex::new(None);
        let mut observe = |status: &FollowStatus| *latest.lock() = Some(status.clone());
        let following = follow(&store, &self.directory.0, &options, &mut observe);
        let remembering = async {
            while !ends() {
                runtime::sleep(LOOK_EVERY).await;
                let status = latest.lock().take();
                if let Ok(sharded) = context.connection.sharded().await {
                    self.remember(status, sharded).await;
                }
            }
        };
        tokio::select! {
            biased;
            Err(error) = following => explained(error),
            () = remembering => Ok(()),
        }
    }

    async fn remember(&self, status: Option<FollowStatus>, sharded: &ShardedStore<ShardClient>) {
        let Some(FollowStatus { revisions, .. }) = status else { return };
        if let Some(contents) = self.contents(sharded, &revisions).await {
            self.moments.lock().push((revisions, contents));
        }
    }

    /// The keys at a moment; `None` when they cannot be read.
    async fn contents<S: KeyValueStore>(
        &self,
        sharded: &ShardedStore<S>,
        revisions: &Revisions,
    ) -> Option<Contents> {
        let mut contents = Vec::new();
        for (shard, revision) in revisions.range(..ETCD_SHARD) {
            let consistency = Consistency::AtRevision(*revision);
            let request = ScanRequest { consistency, ..ScanRequest::new(self.range()) };
            contents.extend(sharded.shard(*shard)?.scan(request).await.ok()?.entries);
        }
        // A key's own lease is another one after the restore.
        contents.iter_mut().for_each(|it| it.lease = it.lease.filter(|lease| !lease.is_private()));
        contents.sort_by(|a, b| a.key.cmp(&b.key));
        Some(contents)
    }

    async fn check_moment(
        &self,
        shards: usize,
        revisions: &Revisions,
        expected: &Contents,
    ) -> Result<(), Violation> {
        count("backup", "restores", 1);
        let broken = |detail: String| Violation::new("a recorded moment can be restored", detail);
        let moment = PastMoment::Position(revisions.clone());
        let state = PastState::find(&self.directory.0, &moment);
        let state = state.map_err(|error| broken(format!("{revisions:?}: {error}")))?;
        if state.revisions != *revisions {
            return Err(broken(format!("{revisions:?} is missing: {:?}", state.revisions)));
        }
        let stores = (0..shards).map(|_| Arc::new(MemoryStore::new())).collect();
        let restored = ShardedStore::new(stores).expect("there are some shards");
        let options = RestoreOptions { range: self.range(), above: None };
        let store = StoreShards::new(&restored);
        let done = restore_past(&store, &state, &options, &Arc::default()).await;
        done.map_err(|error| broken(format!("{revisions:?}: {error}")))?;
        let newest = restored.router().count().shards();
        let newest = newest.filter_map(|it| Some((it, restored.shard(it)?.revision()))).collect();
        let is_complete = |found: &Contents| {
            let is_kept = |entry: &&KeyValue| entry.value != text(SHORT) || found.contains(entry);
            expected.iter().filter(is_kept).eq(found)
        };
        match self.contents(&restored, &newest).await {
            Some(found) if is_complete(&found) => Ok(()),
            found => Err(broken(format!("{revisions:?}: {found:?} was {expected:?}"))),
        }
    }
}

/// Faults explain that the store could not be reached, and nothing else.
fn explained(error: BackupError) -> Result<(), Violation> {
    match error.kind() {
        ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable | ErrorKind::Conflict => {
            Ok(())
        }
        _ => Err(Violation::new("a backup goes on", error.to_string())),
    }
}

#[async_trait]
impl Workload for BackupWorkload {
    fn name(&self) -> &'static str {
        "backup"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        while !context.stop.is_set() {
            context.think().await;
            if context.client.0 != 0 {
                self.write(&context).await?;
                continue;
            }
            let dies = runtime::now() + Duration::from_millis(context.random.below(LIFE_MS));
            self.follow(&context, || runtime::now() >= dies || context.stop.is_set()).await?;
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let deadline = ServeDeadline::new();
        let before = self.moments.lock().len();
        while self.moments.lock().len() == before {
            deadline.check("backup")?;
            let is_over = || deadline.check("backup").is_err();
            self.follow(context, || self.moments.lock().len() > before || is_over()).await?;
            runtime::sleep(LOOK_EVERY).await;
        }
        let moments = std::mem::take(&mut *self.moments.lock());
        moments.iter().try_for_each(|(_, contents)| self.orders.check(contents))?;
        for number in 0..RESTORED.min(moments.len()) {
            let chosen = match number {
                0 => moments.len() - 1,
                _ => context.random.below(moments.len() as u64) as usize,
            };
            let (revisions, contents) = &moments[chosen];
            self.check_moment(1 + number % 4, revisions, contents).await?;
        }
        Ok(())
    }
}
