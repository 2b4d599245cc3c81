//! Restores into a running cluster, which are killed and run again until they have finished.

use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupError, PastState, RestoreOptions, StoreShards, restore, restore_past};
use aspen_core::request::credentials::Credentials;
use aspen_core::{
    Key, KeyRange, KeyValue, KeyValueStore, LEASE_TTL_MS_MIN, LeaseId, Leases, LoadEntry,
    MemoryStore, Operation, Revision, WriteCommand, runtime,
};
use aspen_sharding::ShardedStore;
use bytes::Bytes;

use super::backups::{self, Contents, cluster_contents, is_explained, unreadable};
use super::credentials;
use super::model::{LONG_TTL_MS, in_whole_days};
use crate::check::{Violation, count};
use crate::workload::Context;
use crate::workload::key_space::{KeySpace, text};
use crate::workload::retry::ServeDeadline;

/// How many keys a partial restore brings.
const PART_KEYS: u64 = 8;

/// How soon a restore may be killed, in milliseconds.
const KILLED_WITHIN_MS: u64 = 400;

/// The pause before a restore is run again.
const AGAIN_AFTER: Duration = Duration::from_millis(300);

/// A lease that only keys outside a restored part have.
const OTHER_LEASE: LeaseId = LeaseId::new(77);

/// What is restored.
pub(crate) enum Source {
    File(Bytes),
    Past(Arc<PastState>),
}

impl Source {
    /// Returns what a restore must produce.
    pub(super) async fn contents(&self) -> Result<Contents, Violation> {
        let state = match self {
            Self::File(file) => return backups::contents(file),
            Self::Past(state) => PastState::clone(state).without_credentials(),
        };
        let store = in_memory(Arc::default()).with_etcd(Some(MemoryStore::new()));
        restore_past(&store, &state, &Default::default(), &Arc::default())
            .await
            .map_err(unreadable)?;
        backups::contents(&backups::take(&store).await.map_err(unreadable)?)
    }

    pub(super) fn credentials(&self) -> Result<Credentials, Violation> {
        let saved = match self {
            Self::File(file) => {
                backups::open(file)?.manifest().and_then(|manifest| manifest.credentials().cloned())
            }
            Self::Past(state) => state.credentials().cloned(),
        };
        saved.ok_or_else(|| Violation::new("a backup has the credentials", "omitted".to_owned()))
    }

    async fn restore(
        &self,
        store: &StoreShards,
        options: &RestoreOptions,
    ) -> Result<Result<(), BackupError>, Violation> {
        let progress = Arc::default();
        let restored = match self {
            Self::File(file) => restore(store, backups::open(file)?, options, &progress).await,
            Self::Past(state) => restore_past(store, state, options, &progress).await,
        };
        Ok(restored.map(drop))
    }

    /// Runs the restore again after every failure, as an operator would.
    pub(super) async fn restore_to_the_end(
        &self,
        context: &Context,
        options: &RestoreOptions,
    ) -> Result<(), Violation> {
        // A run has many partial restores, but only one whole one.
        let odds = if options.range == KeyRange::all() { 2 } else { 3 };
        let deadline = ServeDeadline::new();
        loop {
            let is_killed = !context.stop.is_set() && context.random.one_in(odds);
            let life_ms = if is_killed { context.random.below(KILLED_WITHIN_MS) } else { 60_000 };
            let attempt = async {
                match StoreShards::of_cluster(&context.connection).await {
                    Ok(store) => self.restore(&store, options).await,
                    Err(error) => Ok(Err(error)),
                }
            };
            let failure = match runtime::timeout(Duration::from_millis(life_ms), attempt).await {
                Ok(Ok(Ok(()))) => return Ok(()),
                Ok(Ok(Err(error))) if has_finished_before(&error) => return Ok(()),
                Ok(Ok(Err(error))) if !is_explained(&error) && !is_in_the_way(&error) => {
                    return Err(unreadable(error));
                }
                Ok(Ok(Err(error))) => error.to_string(),
                Ok(Err(violation)) => return Err(violation),
                Err(_) => "killed".to_owned(),
            };
            crate::sim::trace::note("restore", failure.clone());
            if options.range == KeyRange::all() {
                credentials::check_interrupted(context, &self.credentials()?).await?;
            }
            deadline.check(&format!("restore ({failure})"))?;
            runtime::sleep(AGAIN_AFTER).await;
        }
    }
}

/// An attempt may have opened every shard without hearing of it. The caller compares the contents.
fn has_finished_before(error: &BackupError) -> bool {
    error.to_string().contains("is not empty")
}

/// Whether a backup, a resize or a late step of an earlier attempt has refused the restore.
fn is_in_the_way(error: &BackupError) -> bool {
    let text = error.to_string();
    ["is pinned", "something else is being", "the restore has not begun"]
        .iter()
        .any(|part| text.contains(part))
}

fn in_memory(store: Arc<MemoryStore>) -> StoreShards {
    StoreShards::new(&ShardedStore::new(vec![store]).expect("there is a shard"))
}

/// Restores a prefix of another store's backup into the cluster.
pub(super) async fn restore_part(context: &Context, round: u64) -> Result<(), Violation> {
    let prefix = format!("restored-{round}-");
    let source = Source::File(other_backup(&prefix).await.map_err(unreadable)?);
    let options = RestoreOptions { range: KeyRange::prefix(prefix), above: Some(Revision::ZERO) };
    source.restore_to_the_end(context, &options).await?;
    let found = cluster_contents(context).await?;
    compare(&source.contents().await?, &found, &options.range)?;
    let other = context.with_timeout(context.leases.time_to_live(OTHER_LEASE, false)).await;
    match matches!(other, Some(Ok(Some(_)))) || found.contains_key(&outside()) {
        true => Err(Violation::new("a partial restore brings nothing else", format!("{other:?}"))),
        false => Ok(()),
    }
}

fn outside() -> Key {
    Key::try_from("outside").expect("the key is short")
}

async fn other_backup(prefix: &str) -> Result<Bytes, BackupError> {
    let store = Arc::new(MemoryStore::new());
    let lease = store.grant(None, LONG_TTL_MS).await?.lease;
    store.grant(Some(OTHER_LEASE), LONG_TTL_MS).await?;
    let put = |number| {
        let (key, value) = (KeySpace::new(format!("{prefix}{number}")).key("key"), text(number));
        match number % 3 {
            0 => Operation::put(key, value),
            1 => Operation::Put { key, value, lease: Some(lease) },
            _ => Operation::PutTtl { key, value, ttl_ms: LONG_TTL_MS + number },
        }
    };
    let other = Operation::Put { key: outside(), value: text(0), lease: Some(OTHER_LEASE) };
    let operations = (0..PART_KEYS).map(put).chain([other]).collect();
    store.write(WriteCommand::Batch { operations }).await?;
    backups::take(&in_memory(store)).await
}

/// Checks that a range holds the expected keys. Those with a short TTL may have expired.
pub(super) fn compare(
    expected: &Contents,
    found: &Contents,
    range: &KeyRange,
) -> Result<(), Violation> {
    count("lifecycle", "restores", 1);
    let keys = expected.keys().chain(found.keys()).filter(|key| range.contains(key.as_bytes()));
    for key in keys {
        match (expected.get(key).map(in_whole_days), found.get(key).map(in_whole_days)) {
            (Some(LoadEntry::Put { ttl_ms: Some(..LONG_TTL_MS), .. }), None) => {}
            (expected, found) if expected == found => {}
            (Some(expected), Some(found)) if detached(&expected).as_ref() == Some(&found) => {}
            (expected, found) => {
                let detail = format!("{key} is {found:?}, and was {expected:?}");
                return Err(Violation::new("a restore or recovery keeps every key", detail));
            }
        }
    }
    Ok(())
}

/// Returns what a cutover makes of a key with a short lease that has just expired: the same entry
/// without the lease, to be deleted after the minimum TTL.
fn detached(expected: &LoadEntry) -> Option<LoadEntry> {
    let LoadEntry::Put { entry, ttl_ms: Some(..LONG_TTL_MS) } = expected else { return None };
    entry.lease?;
    let entry = KeyValue { lease: None, ..entry.clone() };
    Some(in_whole_days(&LoadEntry::Put { entry, ttl_ms: Some(LEASE_TTL_MS_MIN) }))
}
