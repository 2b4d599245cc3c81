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
use super::orphans;
use crate::lease_ttls::ttls_of;
use crate::loader::Loader;
use crate::loader::patience::patiently;
use crate::{BackupError, StoreShards};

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
    /// closed, at the revisions `last`, they are the same afterwards.
    pub(super) async fn run(
        &self,
        last: Option<&BTreeMap<ShardId, Revision>>,
    ) -> Result<(), BackupError> {
        let progress = &*self.old.progress;
        // In this order a lease that is not among the old ones has ended, and is not just too new.
        let copied = patiently(progress, || listed(&self.new.store)).await?;
        let OldLeases { in_force, expired } = old_leases(&self.old).await?;
        if let Some(last) = last {
            orphans::detach(&self.old, &self.new, &expired, last).await?;
        }
        let mut changes = self.compare(&copied, &in_force);
        for LeaseChanges { granted, ended } in changes.values_mut() {
            // A lease with more keys than a shard lists keeps some of them, and so cannot end here.
            let expired = ended.iter().filter(|lease| expired.contains_key(lease));
            granted.extend(expired.map(|&lease| LeaseGrant { lease, ttl_ms: LEASE_TTL_MS_MIN }));
        }
        let applied = changes.into_iter().map(|(shard, it)| apply(&self.new, shard, it));
        try_join_all(applied).await?;
        Ok(())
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

#[derive(Default)]
struct OldLeases {
    in_force: LeaseTerms,
    /// Those that have ended at their home, with the shards in which they have not ended yet.
    expired: BTreeMap<LeaseId, Vec<ShardId>>,
}

async fn old_leases(old: &OldShards) -> Result<OldLeases, BackupError> {
    let listed = patiently(&old.progress, || listed(&old.store)).await?;
    let (router, mut found) = (old.store.router(), OldLeases::default());
    let is_at_home = |lease: &LeaseId| {
        listed.get(&router.shard_for_lease(*lease)).is_some_and(|home| home.contains(lease))
    };
    let asked = listed.iter().map(|(shard, leases)| async move {
        let is_wanted = |it: &LeaseId| router.shard_for_lease(*it) == *shard || !is_at_home(it);
        let (store, leases) = (old.shard(*shard)?, || leases.iter().copied().filter(is_wanted));
        patiently(&old.progress, || ttls_of(&**store, leases())).await
    });
    let mut homeless = BTreeMap::<ShardId, LeaseTerms>::new();
    for (lease, ttl_ms) in try_join_all(asked).await?.into_iter().flatten() {
        match is_at_home(&lease) {
            true => found.in_force.insert(lease, ttl_ms),
            false => {
                homeless.entry(router.shard_for_lease(lease)).or_default().insert(lease, ttl_ms)
            }
        };
    }
    for (home, leases) in homeless {
        let Some(pins) = old.shard(home)?.pins() else { continue };
        let ids = || leases.keys().copied().collect();
        let ask = || async { Ok(pins.granted_ttls(ids(), Revision::ZERO).await?) };
        let at_home = patiently(&old.progress, ask).await?.unwrap_or_default();
        for ((lease, ttl_ms), at_home) in leases.iter().zip(at_home) {
            match at_home == Some(*ttl_ms) {
                true => {
                    let shards = listed.iter().filter(|(_, leases)| leases.contains(lease));
                    found.expired.insert(*lease, shards.map(|(shard, _)| *shard).collect());
                }
                // A lease of one shard alone gets a home, since its keys may now spread.
                false => drop(found.in_force.insert(*lease, *ttl_ms)),
            }
        }
    }
    Ok(found)
}
