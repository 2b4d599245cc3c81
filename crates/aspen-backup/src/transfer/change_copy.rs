//! The copy of what has changed in the old shards since the keys were read.
//!
//! Changes are written in rounds, while those of the next round are read. A round holds the newest
//! change of each key, and begins when the one before it is written: so no change of a key is
//! overtaken by an earlier one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    Key, KeyRange, KeyValue, LoadEntry, Revision, ShardId, WatchChange, WatchEvent, WatchRequest,
    WatchUpdate,
};
use aspen_sharding::{ShardedUpdate, ShardedWatchError, ShardedWatchStream};
use futures_util::future::{BoxFuture, FutureExt, OptionFuture, try_join_all};

use super::leases::LeaseCopy;
use super::old_shards::OldShards;
use crate::BackupError;
use crate::loader::Loader;
use crate::loader::patience::{is_passing, patiently};

/// How many bytes and changes a round holds at most, about. More are cheaper to write and need more
/// memory.
const ROUND_BYTES: usize = 4 * 1024 * 1024;
const ROUND_CHANGES: usize = 50_000;

/// How often leases are compared. Less often leaves more to do when the shards switch; more often
/// asks for all of them more often.
const LEASES_EVERY: Duration = Duration::from_secs(30);

/// How long to wait before a watch that has ended is begun again.
const WATCH_AGAIN_AFTER: Duration = Duration::from_millis(100);

type Revisions = BTreeMap<ShardId, Revision>;

/// The newest changes of keys, each with its old shard.
#[derive(Default)]
struct Round {
    changes: BTreeMap<Key, (ShardId, WatchChange)>,
    bytes: usize,
}

impl Round {
    fn is_full(&self) -> bool {
        self.bytes >= ROUND_BYTES || self.changes.len() >= ROUND_CHANGES
    }

    fn add(&mut self, shard: ShardId, event: WatchEvent) {
        self.bytes += event.len_bytes();
        self.changes.insert(event.key().clone(), (shard, event.change));
    }
}

/// Copies changes in the order of each old shard.
pub(super) struct ChangeCopy {
    old: Arc<OldShards>,
    new: Arc<Loader>,
    /// The watch of all old shards, once it has begun.
    changes: Option<ShardedWatchStream>,
    /// Where it begins.
    after: Revisions,
    /// Everything up to here is copied.
    copied: Revisions,
    next: Round,
    /// What is being written; answers up to where everything is copied then. It is kept here, so
    /// that nothing is lost when the caller gives up waiting.
    writing: Option<BoxFuture<'static, Result<Revisions, BackupError>>>,
    leases: Arc<LeaseCopy>,
    next_leases: Instant,
}

impl ChangeCopy {
    pub(super) fn new(old: &Arc<OldShards>, new: &Arc<Loader>, after: Revisions) -> Self {
        Self {
            old: old.clone(),
            new: new.clone(),
            changes: None,
            copied: after.clone(),
            after,
            next: Round::default(),
            writing: None,
            leases: Arc::new(LeaseCopy::new(old, new)),
            next_leases: runtime::now(),
        }
    }

    /// Up to which revision of each old shard everything is copied.
    pub(super) fn copied(&self) -> &Revisions {
        &self.copied
    }

    /// Compares the leases as soon as nothing else is being written.
    pub(super) fn expect_leases(&mut self) {
        self.next_leases = runtime::now();
    }

    /// Waits for the next thing to happen; answers whether something was written, or need not be.
    /// Dropping the future loses nothing.
    pub(super) async fn step(&mut self) -> Result<bool, BackupError> {
        self.write_next();
        let changes = match &mut self.changes {
            Some(changes) => changes,
            None => {
                let begun = watch(&self.old, &self.after).await?;
                self.changes.insert(begun)
            }
        };
        tokio::select! {
            biased;
            Some(written) = OptionFuture::from(self.writing.as_mut()) => {
                self.writing = None;
                self.copied = written?;
                return Ok(true);
            }
            update = changes.next(), if !self.next.is_full() => self.update(update).await?,
        }
        let is_idle = self.next.changes.is_empty() && self.writing.is_none();
        if is_idle {
            self.copied = self.position();
        }
        Ok(is_idle)
    }

    /// Copies everything up to these revisions, which are the last, and then the leases.
    pub(super) async fn finish(&mut self, last: &Revisions) -> Result<(), BackupError> {
        self.next_leases = runtime::now() + LEASES_EVERY;
        let is_missing = |copied: &Revisions| last.iter().any(|(it, at)| copied.get(it) < Some(at));
        // Leases that are being compared may have been listed too early.
        while is_missing(&self.copied) || self.writing.is_some() {
            self.step().await?;
        }
        self.write_leases(Some(last.clone()));
        while self.writing.is_some() {
            self.step().await?;
        }
        Ok(())
    }

    /// Up to where changes were read.
    fn position(&self) -> Revisions {
        let changes = self.changes.as_ref();
        changes.map_or_else(|| self.after.clone(), |it| it.position().iter().collect())
    }

    fn write_next(&mut self) {
        if self.writing.is_some() {
            return;
        }
        if runtime::now() >= self.next_leases {
            self.write_leases(None);
        } else if !self.next.changes.is_empty() {
            let (old, new) = (self.old.clone(), self.new.clone());
            let (round, through) = (std::mem::take(&mut self.next), self.position());
            let writing = async move { write(&old, &new, round).await.map(|()| through) };
            self.writing = Some(writing.boxed());
        }
    }

    fn write_leases(&mut self, last: Option<Revisions>) {
        self.next_leases = runtime::now() + LEASES_EVERY;
        let (leases, copied) = (self.leases.clone(), self.copied.clone());
        self.writing =
            Some(async move { leases.run(last.as_ref()).await.map(|()| copied) }.boxed());
    }

    async fn update(
        &mut self,
        update: Result<ShardedUpdate, ShardedWatchError>,
    ) -> Result<(), BackupError> {
        match update {
            Ok(ShardedUpdate { shard, update: WatchUpdate::Events { events, .. } }) => {
                events.into_iter().for_each(|event| self.next.add(shard, event));
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) => {
                let error = BackupError::from(error.error);
                if !is_passing(&error) {
                    return Err(error);
                }
                tracing::debug!(%error, "the watch of the old shards begins again");
                self.after = self.position();
                self.changes = None;
                runtime::sleep(WATCH_AGAIN_AFTER).await;
                Ok(())
            }
        }
    }
}

async fn watch(old: &OldShards, after: &Revisions) -> Result<ShardedWatchStream, BackupError> {
    let after = after.clone().into();
    let watch = || async {
        let request = WatchRequest::new(KeyRange::all()).with_progress();
        let after = (!runtime::planted("tail-begins-late")).then_some(&after);
        let begun = old.store.sharded.watch_shards(request, after).await;
        begun.map_err(|error| error.error.into())
    };
    patiently(&old.progress, watch).await
}

async fn write(old: &OldShards, new: &Arc<Loader>, round: Round) -> Result<(), BackupError> {
    let mut puts = BTreeMap::<ShardId, Vec<KeyValue>>::new();
    let mut entries = Vec::with_capacity(round.changes.len());
    for (shard, change) in round.changes.into_values() {
        match change {
            WatchChange::Put(entry) => puts.entry(shard).or_default().push(entry),
            WatchChange::Delete { key, revision } => {
                entries.push(LoadEntry::Delete { key, revision });
            }
        }
    }
    let puts = puts.into_iter().map(|(shard, keys)| old.entries(shard, keys));
    entries.extend(try_join_all(puts).await?.into_iter().flatten());
    entries.sort_by(|a, b| a.key().cmp(b.key()));
    new.add_all(entries).await?;
    new.settle().await
}
