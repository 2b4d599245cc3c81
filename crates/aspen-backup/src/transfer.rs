//! The copy of a living store into other shards, until these can take over.
//!
//! `docs/protocol/resize.md` has the protocol of which this is a part. In short: first all keys are
//! copied as they were at one revision of each old shard, then the changes since then, in their
//! order. New shards keep the newer one of two versions of a key, and remember no deletion: so the
//! deletion of a key may come again, but never before the key.

mod change_copy;
mod key_copy;
mod leases;
mod merged_keys;
mod old_shards;
mod orphans;
mod tracker;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::num::NonZeroU32;
use std::sync::Arc;

use aspen_core::pacing::{Rate, Throttle};
use aspen_core::{InvalidRequest, ResizeSource, Revision, ShardId};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, TryStreamExt};

use crate::loader::Loader;
use crate::{BackupError, Progress, StoreShards};
use change_copy::ChangeCopy;
use key_copy::{KEY_READERS, KeyCopy};
use old_shards::OldShards;
use tracker::Tracker;

/// What a transfer finds when it begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferStart {
    /// Changes after these revisions must be copied, one of each old shard. If an earlier transfer
    /// has not copied all keys, they are the revisions with which the first one began.
    pub after: BTreeMap<ShardId, Revision>,
    /// Whether all keys as of then, or later, are copied already.
    pub is_copied: bool,
}

type KeyReaders = FuturesUnordered<BoxFuture<'static, Result<(), BackupError>>>;

/// The copy of a living store into new shards, which nobody else writes to.
///
/// It waits for shards that cannot be reached; [`Progress::problem`] tells what is in the way. An
/// error is final: begin another transfer, with a higher number. Dropped futures lose nothing; call
/// the method again, and it goes on.
#[doc(alias("resharding", "LiveMigration"))]
pub struct Transfer {
    new: Arc<Loader>,
    old: Arc<OldShards>,
    /// Whether all keys are copied.
    is_copied: bool,
    /// Those who copy them. They are kept here, so that they go on when the caller has given up
    /// waiting and comes back.
    readers: KeyReaders,
    changes: ChangeCopy,
    tracker: Arc<Tracker>,
    has_failed: bool,
}

impl std::fmt::Debug for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transfer").field("sources", &self.sources()).finish_non_exhaustive()
    }
}

impl Transfer {
    /// Takes the new shards over from transfers with lower numbers, which are refused from then on.
    /// No two transfers have the same number.
    ///
    /// # Errors
    /// When a transfer with a higher number has begun, or a new shard holds keys of something else.
    pub async fn begin(
        source: &StoreShards,
        target: &StoreShards,
        number: u64,
        start: TransferStart,
        progress: &Arc<Progress>,
    ) -> Result<Self, BackupError> {
        Self::begin_with(source, target, number, start, progress, Throttle::unlimited()).await
    }

    /// Like [`Transfer::begin`], with a throttle for the keys and their changes. The caller must
    /// lift it if the copy does not catch up.
    ///
    /// # Errors
    /// As [`Transfer::begin`].
    pub async fn begin_with(
        source: &StoreShards,
        target: &StoreShards,
        number: u64,
        start: TransferStart,
        progress: &Arc<Progress>,
        throttle: Arc<Throttle>,
    ) -> Result<Self, BackupError> {
        let TransferStart { after, is_copied } = start;
        check_shards(source, &after)?;
        let above = after.values().copied().max().unwrap_or_default();
        let new = Loader::begin_resize(target, number, above, throttle, progress).await?;
        let old = Arc::new(OldShards::new(source, after.clone(), progress));
        let tracker = Tracker::start(source, progress, after.clone());
        let mut readers = KeyReaders::new();
        match is_copied {
            true => tracker.keys_are_copied(),
            false => {
                let copy = Arc::new(KeyCopy::new(&old, &new, &tracker));
                readers.extend((0..KEY_READERS).map(|_| copy.clone().run().boxed()));
            }
        }
        let changes = ChangeCopy::new(&old, &new, after);
        Ok(Self { new, old, is_copied, readers, changes, tracker, has_failed: false })
    }

    /// Limits the copy of keys to so many millions of bytes a second; `None`, as at first, for no
    /// limit. The changes since then have none, or the transfer might never catch up.
    pub fn set_rate(&self, mb_per_s: Option<NonZeroU32>) {
        if !self.is_copied {
            self.new.throttle.set(mb_per_s.map_or(Rate::Unlimited, Rate::Fixed));
        }
    }

    /// Copies every key as it was at the revisions with which the transfer began. Returns when all
    /// are there.
    ///
    /// # Errors
    /// [`BackupError::is_compacted`] when the old shards have forgotten how they were: then only
    /// new shards help. Others when a transfer with a higher number has begun, or a limit is
    /// exceeded.
    pub async fn copy(&mut self) -> Result<(), BackupError> {
        self.check_usable()?;
        let copied = self.copy_keys().await;
        self.note(copied)
    }

    /// Copies changes until it is dropped; copies the keys first where that was not done. `observe`
    /// hears up to which revision of each old shard everything is copied: another transfer can
    /// begin there.
    ///
    /// # Errors
    /// As [`Transfer::copy`].
    pub async fn follow(
        &mut self,
        observe: &mut (dyn FnMut(&BTreeMap<ShardId, Revision>) + Send),
    ) -> Result<Infallible, BackupError> {
        self.copy().await?;
        // Who hears nothing of a store that does not change would wait for ever.
        self.changes.expect_leases();
        loop {
            let stepped = self.changes.step().await;
            if self.note(stepped)? {
                self.tracker.changes_are_copied(self.changes.copied());
                observe(self.changes.copied());
            }
        }
    }

    /// Copies the changes up to the last revisions of the old shards, which are sealed, and makes
    /// the leases of the new shards the same. Returns the revision to open the new shards at; it is
    /// above all that the old and the new ones have had.
    ///
    /// # Errors
    /// As [`Transfer::copy`].
    pub async fn finish(
        &mut self,
        last: &BTreeMap<ShardId, Revision>,
    ) -> Result<Revision, BackupError> {
        check_shards(&self.old.store, last)?;
        self.copy().await?;
        let finished = self.hand_over(last).await;
        self.note(finished)
    }

    /// Returns up to which revision of each old shard the changes are copied.
    pub fn copied(&self) -> &BTreeMap<ShardId, Revision> {
        self.changes.copied()
    }

    /// How much of each old shard is copied, and how many revisions are missing. While a method
    /// runs, [`Progress::sources`] tells the same.
    pub fn sources(&self) -> Vec<ResizeSource> {
        self.old.progress.sources()
    }

    async fn copy_keys(&mut self) -> Result<(), BackupError> {
        if !self.is_copied {
            while self.readers.try_next().await?.is_some() {}
            self.new.settle().await?;
            self.is_copied = true;
            if let Rate::Fixed(_) = self.new.throttle.rate() {
                self.new.throttle.set(Rate::Unlimited);
            }
            self.tracker.keys_are_copied();
        }
        Ok(())
    }

    async fn hand_over(
        &mut self,
        last: &BTreeMap<ShardId, Revision>,
    ) -> Result<Revision, BackupError> {
        self.changes.finish(last).await?;
        self.tracker.changes_are_copied(self.changes.copied());
        let revisions = self.new.revisions().await?;
        let highest = last.values().chain(revisions.values()).max();
        Ok(highest.copied().unwrap_or_default().next())
    }

    fn check_usable(&self) -> Result<(), BackupError> {
        match self.has_failed {
            true => Err(InvalidRequest::new("the transfer has failed; start a new one").into()),
            false => Ok(()),
        }
    }

    fn note<T>(&mut self, done: Result<T, BackupError>) -> Result<T, BackupError> {
        self.has_failed |= done.is_err();
        done
    }
}

/// Checks that there is a revision of each shard.
fn check_shards(
    store: &StoreShards,
    revisions: &BTreeMap<ShardId, Revision>,
) -> Result<(), InvalidRequest> {
    let missing = store.iter().find(|(shard, _)| !revisions.contains_key(shard));
    missing.map_or(Ok(()), |(shard, _)| {
        Err(InvalidRequest::new(format!("no revision was given for old shard {shard}")))
    })
}
