//! The leases of the old shards in the new ones.
//!
//! Leases come with their keys. Here those follow that have none, or not in the shard that is their
//! home; and those end that were copied and have ended since.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::{
    LEASE_TTL_MS_MIN, LOAD_LEASES_MAX, LeaseGrant, LeaseId, LoadStep, Revision, ShardId,
};
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use super::old_shards::OldShards;
use crate::lease_ttls::ttls_of;
use crate::loader::Loader;
use crate::loader::patience::patiently;
use crate::{BackupError, Progress, StoreShards};

/// Leases with their TTLs in milliseconds.
type LeaseTerms = BTreeMap<LeaseId, u64>;

/// What is to change in a new shard.
#[derive(Default)]
struct LeaseChanges {
    granted: Vec<LeaseGrant>,
    ended: Vec<LeaseId>,
}

/// Compares the leases of the old and the new shards.
pub(super) struct LeaseCopy {
    old: Arc<OldShards>,
    new: Arc<Loader>,
    /// What each new shard was told. A lease that came with a key may have the TTL of an earlier
    /// one with the same id, until it is told here.
    told: Mutex<BTreeMap<ShardId, LeaseTerms>>,
}

impl LeaseCopy {
    pub(super) fn new(old: &Arc<OldShards>, new: &Arc<Loader>) -> Self {
        Self { old: old.clone(), new: new.clone(), told: Mutex::default() }
    }

    /// Makes the leases of the new shards those that are in force in the old ones. If these are
    /// closed, they are the same afterwards.
    pub(super) async fn run(&self) -> Result<(), BackupError> {
        let progress = &*self.old.progress;
        // In this order a lease that is not among the old ones has ended, and is not just too new.
        let copied = patiently(progress, || listed(&self.new.store)).await?;
        let in_force = in_force(&self.old.store, progress).await?;
        let mut changes = self.compare(&copied, &in_force);
        let ended = changes.values().flat_map(|it| &it.ended).copied().collect();
        let expired = self.ended_at_home(ended).await?;
        for LeaseChanges { granted, ended } in changes.values_mut() {
            // The old shard may close before it has deleted the keys, which keep the lease here.
            let expired = ended.iter().filter(|lease| expired.contains(lease));
            granted.extend(expired.map(|&lease| LeaseGrant { lease, ttl_ms: LEASE_TTL_MS_MIN }));
        }
        let applied = changes.into_iter().map(|(shard, it)| apply(&self.new, shard, it));
        try_join_all(applied).await?;
        Ok(())
    }

    /// Returns the leases that their home has had. The others belong to one shard alone.
    async fn ended_at_home(
        &self,
        leases: BTreeSet<LeaseId>,
    ) -> Result<BTreeSet<LeaseId>, BackupError> {
        let mut by_home = BTreeMap::<ShardId, Vec<LeaseId>>::new();
        for lease in leases {
            by_home.entry(self.old.store.router().shard_for_lease(lease)).or_default().push(lease);
        }
        let asked = by_home.into_iter().map(|(home, leases)| async move {
            let Some(pins) = self.old.shard(home)?.pins() else { return Ok(Vec::new()) };
            let ask = || async { Ok(pins.granted_ttls(leases.clone(), Revision::ZERO).await?) };
            let ttls = patiently(&self.old.progress, ask).await?.unwrap_or_default();
            let known = leases.iter().zip(ttls).filter_map(|(lease, ttl)| ttl.map(|_| *lease));
            Ok::<_, BackupError>(known.collect())
        });
        Ok(try_join_all(asked).await?.into_iter().flatten().collect())
    }

    fn compare(
        &self,
        copied: &BTreeMap<ShardId, BTreeSet<LeaseId>>,
        in_force: &LeaseTerms,
    ) -> BTreeMap<ShardId, LeaseChanges> {
        let router = self.new.store.router();
        let mut wanted = BTreeMap::<ShardId, LeaseTerms>::new();
        for (lease, ttl_ms) in in_force {
            wanted.entry(router.shard_for_lease(*lease)).or_default().insert(*lease, *ttl_ms);
        }
        let mut changes = BTreeMap::<ShardId, LeaseChanges>::new();
        for (shard, leases) in copied {
            let (wanted, changes) =
                (wanted.entry(*shard).or_default(), changes.entry(*shard).or_default());
            for lease in leases {
                match in_force.get(lease) {
                    Some(ttl_ms) => drop(wanted.insert(*lease, *ttl_ms)),
                    None => changes.ended.push(*lease),
                }
            }
        }
        let mut told = self.told.lock();
        for (shard, wanted) in &wanted {
            let (told, copied) = (told.get(shard), copied.get(shard));
            let is_right = |lease: &LeaseId, ttl_ms: &u64| {
                copied.is_some_and(|it| it.contains(lease))
                    && told.is_some_and(|it| it.get(lease) == Some(ttl_ms))
            };
            let wrong = wanted.iter().filter(|(lease, ttl_ms)| !is_right(lease, ttl_ms));
            let granted =
                wrong.map(|(lease, ttl_ms)| LeaseGrant { lease: *lease, ttl_ms: *ttl_ms });
            changes.entry(*shard).or_default().granted.extend(granted);
        }
        *told = wanted;
        changes
    }
}

async fn apply(new: &Loader, shard: ShardId, changes: LeaseChanges) -> Result<(), BackupError> {
    let load = new.load;
    new.grant(shard, &changes.granted).await?;
    for leases in changes.ended.chunks(LOAD_LEASES_MAX) {
        new.step(shard, LoadStep::EndLeases { load, leases: leases.to_vec() }).await?;
    }
    Ok(())
}

/// The leases that each shard has, but private ones.
async fn listed(store: &StoreShards) -> Result<BTreeMap<ShardId, BTreeSet<LeaseId>>, BackupError> {
    let listed = store.iter().map(|(shard, store)| async move {
        let leases = match store.pins() {
            Some(pins) => pins.list().await?,
            None => Vec::new(),
        };
        Ok::<_, BackupError>((shard, leases.into_iter().collect()))
    });
    Ok(try_join_all(listed).await?.into_iter().collect())
}

/// The leases that are in force at their homes.
async fn in_force(store: &StoreShards, progress: &Progress) -> Result<LeaseTerms, BackupError> {
    let listed = patiently(progress, || listed(store)).await?;
    let asked = listed.into_iter().filter_map(|(shard, mut leases)| {
        let home = store.sharded.shard(shard)?;
        leases.retain(|lease| store.router().shard_for_lease(*lease) == shard);
        Some(async move { patiently(progress, || ttls_of(&**home, leases.clone())).await })
    });
    Ok(try_join_all(asked).await?.into_iter().flatten().collect())
}
