//! The generations of shards on a stopped node, and which of their replicas are complete.
//!
//! A resize fills new shards before it opens them, so a lagging replica of one holds only a part of
//! its keys. The older generation that it was filled from may still be on the same disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::{GroupId, LoadId, ResizePhase, Revision, ShardEra, ShardMap, runtime};
use aspen_sharding::{Topology, jump_hash};
use aspen_storage::state::stored_revision;
use aspen_storage::{RedbLogStore, StateMachine};
use futures_util::future::{FutureExt, ready};

use super::FillReport;
use super::state_copy::with_copy;
use crate::base::registry::{PastShards, Registry};
use crate::disk::data_dir::{DataDir, Stage};
use crate::process::error::StartError;

/// The load by which a recovery closes a shard. It takes over from that of any resize.
pub(super) const RECOVERY_LOAD: LoadId = LoadId::of_resize(u64::MAX);

/// Two shards of different generations share either no hash or at least one in 65,536.
const HASHES_SAMPLED: u64 = 1 << 20;

/// The shards that the recovered cluster has, and those that their keys may come from.
pub(super) struct Generations {
    pub(super) present: Arc<Topology>,
    /// The newest first.
    older: Vec<Arc<Topology>>,
    complete: BTreeSet<GroupId>,
}

impl Generations {
    /// Examines the replicas in `held`. `present` is the registry's topology, placed on this node.
    pub(super) async fn find(
        (dir, log): (&DataDir, &RedbLogStore),
        registry: &Registry,
        present: Arc<Topology>,
        held: &BTreeSet<GroupId>,
    ) -> Result<Self, StartError> {
        let past = registry.past.values().rev().map(|(past, it)| (it.clone(), past.era.since));
        let eras: Vec<_> = [(present.clone(), registry.since)].into_iter().chain(past).collect();
        let mut complete = BTreeSet::new();
        for (topology, since) in &eras {
            for group in groups(topology).filter(|group| held.contains(group)) {
                if is_complete(dir, log, group, *since).await? {
                    complete.insert(group);
                }
            }
        }
        let older = eras.into_iter().skip(1).map(|(topology, _)| topology).collect();
        Ok(Self { present, older, complete })
    }

    /// Returns the present shards of which the node has only a part, or nothing.
    pub(super) fn incomplete(&self) -> impl Iterator<Item = GroupId> {
        groups(&self.present).filter(|group| !self.complete.contains(group))
    }

    /// Returns the complete replicas of older generations, the newest first, down to the first
    /// generation that is complete as a whole.
    pub(super) fn sources(&self) -> Vec<GroupId> {
        let end = self.older.iter().position(|older| self.is_whole(older));
        let older = self.older.iter().take(end.map_or(usize::MAX, |end| end + 1));
        older.flat_map(|it| groups(it)).filter(|group| self.complete.contains(group)).collect()
    }

    /// Finds the sources of each incomplete shard by routing a sample of hashes through the
    /// generations. The fill itself routes every key.
    pub(super) fn report(&self) -> Vec<FillReport> {
        let empty = |group| (group, FillReport { group, sources: Vec::new(), has_all_keys: true });
        let mut reports: BTreeMap<_, _> = self.incomplete().map(empty).collect();
        for sample in 0..if reports.is_empty() { 0 } else { HASHES_SAMPLED } {
            let hash = sample.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let owner =
                |it: &Topology| Some(it.placement(jump_hash(hash, it.router().count()))?.group);
            let Some(report) = owner(&self.present).and_then(|it| reports.get_mut(&it)) else {
                continue;
            };
            match self.newest_copy(owner) {
                Some(source) if report.sources.contains(&source) => {}
                Some(source) => report.sources.push(source),
                None => report.has_all_keys = false,
            }
        }
        reports.values_mut().for_each(|report| report.sources.sort());
        reports.into_values().collect()
    }

    /// Returns the newest complete replica among those that `owner` picks from each generation.
    pub(super) fn newest_copy(
        &self,
        owner: impl Fn(&Topology) -> Option<GroupId>,
    ) -> Option<GroupId> {
        let all = [&self.present].into_iter().chain(&self.older);
        all.filter_map(|topology| owner(topology)).find(|group| self.complete.contains(group))
    }

    fn is_whole(&self, topology: &Topology) -> bool {
        groups(topology).all(|group| self.complete.contains(&group))
    }
}

pub(super) fn groups(topology: &Topology) -> impl Iterator<Item = GroupId> {
    topology.shards().iter().map(|placement| placement.group)
}

/// Makes the next shards the present ones if one of them has been opened. The switch has happened
/// then, although this node's registry has not heard of it.
pub(super) async fn catch_up_with_switch(
    (dir, log): (&DataDir, &RedbLogStore),
    registry: &mut Registry,
    held: &[GroupId],
) -> Result<(), StartError> {
    let (Some(old), Some(next)) = (registry.topology.clone(), registry.next_topology.clone())
    else {
        return Ok(());
    };
    let mut opened_at = None;
    for group in groups(&next).filter(|group| held.contains(group)) {
        let (revision, mark) = applied_state(dir, log, group).await?;
        if mark.is_none() && revision > Revision::ZERO {
            opened_at = Some(revision.min(opened_at.unwrap_or(revision)));
        }
    }
    let Some(since) = opened_at else { return Ok(()) };
    let era = ShardEra { map: ShardMap::from(&*old), since: registry.since };
    registry.past.insert(old.epoch().get(), (PastShards { era, until_ms: 0 }, old));
    (registry.topology, registry.since) = (Some(next), since);
    registry.resize.iter_mut().for_each(|resize| resize.phase = ResizePhase::Done);
    Ok(())
}

/// Returns whether a replica has been opened, which a resize does at the revision `since`.
async fn is_complete(
    dir: &DataDir,
    log: &RedbLogStore,
    group: GroupId,
    since: Revision,
) -> Result<bool, StartError> {
    if group.generation() == 0 {
        return Ok(true);
    }
    let path = dir.group_dir(group);
    let stored = runtime::spawn_blocking(move || stored_revision(&path, group)).await?;
    let stored = stored.map_err(|error| StartError::State { group, error })?;
    // This spares a copy of the state, except shortly after a resize.
    if stored >= Some(since) && dir.identity().stage != Stage::Recovering {
        return Ok(true);
    }
    let (revision, mark) = applied_state(dir, log, group).await?;
    Ok(revision >= since && mark != LoadId::resize_number(RECOVERY_LOAD.mark()))
}

/// Returns the revision of a replica at the end of its log, and the resize that has closed it.
async fn applied_state(
    dir: &DataDir,
    log: &RedbLogStore,
    group: GroupId,
) -> Result<(Revision, Option<u64>), StartError> {
    let read = |state: &dyn StateMachine| Ok((state.revision(), state.resize_number()));
    with_copy(dir, log, group, |state| ready(read(state)).boxed()).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{NodeId, ShardId};
    use aspen_sharding::ShardCount;

    use super::*;

    fn group(generation: u16, shard: u16) -> GroupId {
        GroupId::of_generation(generation, ShardId::new(shard)).unwrap()
    }

    fn topology(generation: u16, count: u16) -> Arc<Topology> {
        let first = Topology::founding(ShardCount::new(count).unwrap(), &[NodeId::new(1)].into());
        let (first, mut shards) = (first.unwrap(), Vec::new());
        shards.extend_from_slice(first.shards());
        shards.iter_mut().for_each(|it| it.group = group(generation, it.shard.get()));
        Topology::new(first.epoch(), shards).unwrap().into()
    }

    #[test]
    fn only_shards_that_share_keys_are_named_as_sources() {
        // From two shards to three: the third takes keys from both of the others.
        let (present, older) = (topology(1, 3), vec![topology(0, 2)]);
        let generations = Generations { present, older, complete: [group(0, 1)].into() };
        let found = generations.report().into_iter().map(|it| (it.sources, it.has_all_keys));
        let source = || vec![group(0, 1)];
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(vec![], false), (source(), true), (source(), false)]
        );
    }
}
