//! Filling of incomplete shards from older generations on the same disk.

use std::collections::BTreeMap;

use aspen_backup::LEASE_TTL_MS_UNKNOWN;
use aspen_core::{
    GroupId, Key, KeyRange, KeyValue, LOAD_ENTRIES_MAX, LOAD_LEASES_MAX, LeaseGrant, LeaseId,
    LoadEntry, LoadStep, Rejection, Revision, ScanRequest,
};
use aspen_sharding::Topology;
use aspen_storage::RedbLogStore;

use super::generations::{Generations, RECOVERY_LOAD};
use super::offline_shard::OfflineShard;
use crate::disk::data_dir::DataDir;
use crate::process::error::StartError;

/// How many bytes of keys and values are read at a time.
const PAGE_BYTES: usize = 1024 * 1024;

/// Copies keys into the incomplete shards, which stay closed until their revisions jump.
struct Fill<'a> {
    generations: &'a Generations,
    targets: BTreeMap<GroupId, OfflineShard>,
}

/// Gives each incomplete shard its keys from their newest complete copies. `revisions` has the last
/// revision of every replica. It can be repeated after an interruption. Returns how many keys lost
/// their lease because a shard would have exceeded a limit.
pub(super) async fn fill(
    files: (&DataDir, &RedbLogStore),
    generations: &Generations,
    revisions: &BTreeMap<GroupId, Revision>,
) -> Result<u64, StartError> {
    let (sources, count) = (generations.sources(), generations.incomplete().count());
    let Some(newest) = sources.iter().filter_map(|it| revisions.get(it)).max() else {
        return Ok(0);
    };
    let mut fill = Fill { generations, targets: BTreeMap::new() };
    for group in generations.incomplete() {
        let (target, load) = (OfflineShard::open(files, group, count).await?, RECOVERY_LOAD);
        let advance = LoadStep::Advance { load, revision: newest.next() };
        target.load(vec![LoadStep::Close { load }, advance]).await?;
        fill.delete_outdated(&target, revisions).await?;
        fill.targets.insert(group, target);
    }
    let mut unleased = 0;
    for group in sources.into_iter().filter(|_| count > 0) {
        let source = OfflineShard::open(files, group, 1).await?;
        unleased += fill.copy(&source).await?;
        source.close().await?;
    }
    for target in fill.targets.into_values() {
        target.close().await?;
    }
    Ok(unleased)
}

impl Fill<'_> {
    /// Deletes the keys of a half-copied shard that are not newer than their source, which may
    /// have deleted them since.
    async fn delete_outdated(
        &self,
        target: &OfflineShard,
        revisions: &BTreeMap<GroupId, Revision>,
    ) -> Result<(), StartError> {
        let deletion = |KeyValue { key, .. }| {
            let source = self.generations.newest_copy(|it| owner_of(it, &key))?;
            Some(LoadEntry::Delete { key, revision: revisions.get(&source)?.next() })
        };
        let mut rest = Some(KeyRange::all());
        while let Some(page) = next_page(target, &mut rest).await? {
            add(target, Vec::new(), page.into_iter().filter_map(deletion).collect()).await?;
        }
        Ok(())
    }

    async fn copy(&self, source: &OfflineShard) -> Result<u64, StartError> {
        let leases = source.state.leases().all().await.map_err(source.failed())?;
        let clock = leases.iter().find(|(id, _)| *id == LeaseId::TTL_CLOCK).map(|(_, it)| *it);
        let ttls: BTreeMap<_, _> =
            leases.into_iter().map(|(id, it)| (id, it.exported_ttl_ms(clock))).collect();
        let (mut rest, mut unleased) = (Some(KeyRange::all()), 0);
        while let Some(page) = next_page(source, &mut rest).await? {
            let mut steps = BTreeMap::<GroupId, Vec<LoadEntry>>::new();
            for entry in page {
                let Some(target) = self.target(source, |it| owner_of(it, &entry.key)) else {
                    continue;
                };
                let ttl_of = |lease| ttls.get(&lease).copied().unwrap_or(LEASE_TTL_MS_UNKNOWN);
                steps.entry(target).or_default().push(LoadEntry::of_key(entry, ttl_of));
            }
            for (group, target) in &self.targets {
                unleased +=
                    add(target, Vec::new(), steps.remove(group).unwrap_or_default()).await?;
            }
        }
        self.copy_lease_homes(source, ttls).await?;
        Ok(unleased)
    }

    /// Grants leases in their homes, without which their keys in other shards would expire.
    async fn copy_lease_homes(
        &self,
        source: &OfflineShard,
        ttls: BTreeMap<LeaseId, u64>,
    ) -> Result<(), StartError> {
        let mut homes = BTreeMap::<GroupId, Vec<LeaseGrant>>::new();
        for (lease, ttl_ms) in ttls.into_iter().filter(|(lease, _)| !lease.is_private()) {
            let home =
                |it: &Topology| Some(it.placement(it.router().shard_for_lease(lease))?.group);
            if let Some(target) = self.target(source, home) {
                homes.entry(target).or_default().push(LeaseGrant { lease, ttl_ms });
            }
        }
        for (group, target) in &self.targets {
            for leases in homes.remove(group).unwrap_or_default().chunks(LOAD_LEASES_MAX) {
                add(target, leases.to_vec(), Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Returns the present owner of something, if `source` has its newest complete copy.
    fn target(
        &self,
        source: &OfflineShard,
        owner: impl Fn(&Topology) -> Option<GroupId>,
    ) -> Option<GroupId> {
        let is_newest = self.generations.newest_copy(&owner) == Some(source.group);
        owner(&self.generations.present).filter(|_| is_newest)
    }
}

fn owner_of(topology: &Topology, key: &Key) -> Option<GroupId> {
    Some(topology.placement(topology.router().shard_for_key(key.as_bytes()))?.group)
}

/// Loads leases and keys. A recovery cannot go back, so keys whose leases exceed a limit are loaded
/// without them. Returns how many those are.
pub(super) async fn add(
    target: &OfflineShard,
    leases: Vec<LeaseGrant>,
    mut entries: Vec<LoadEntry>,
) -> Result<u64, StartError> {
    if leases.is_empty() && entries.is_empty() {
        return Ok(0);
    }
    let load = RECOVERY_LOAD;
    match target.try_load(vec![LoadStep::Add { load, leases, entries: entries.clone() }]).await? {
        None => return Ok(0),
        Some(Rejection::TooManyLeaseKeys { .. } | Rejection::TooManyLeases { .. }) => {}
        Some(rejection) => return Err(target.refused(&rejection)),
    }
    let mut unleased = 0;
    for entry in &mut entries {
        if let LoadEntry::Put { entry, ttl_ms } = entry {
            unleased += u64::from(ttl_ms.take().is_some());
            entry.lease = None;
        }
    }
    target.load(vec![LoadStep::Add { load, leases: Vec::new(), entries }]).await?;
    Ok(unleased)
}

/// Reads the first keys of `rest` at the newest revision, and removes them from it.
async fn next_page(
    shard: &OfflineShard,
    rest: &mut Option<KeyRange>,
) -> Result<Option<Vec<KeyValue>>, StartError> {
    let Some(range) = rest.take() else { return Ok(None) };
    let (limit, bytes_max) = (LOAD_ENTRIES_MAX as u32, PAGE_BYTES);
    let request = ScanRequest { limit, bytes_max, ..ScanRequest::new(range) };
    let page = shard.state.scan(request, None).await.map_err(shard.failed())?;
    *rest = page.cursor.map(|it| KeyRange { start: it.last_key.successor(), end: None });
    Ok(Some(page.entries))
}
