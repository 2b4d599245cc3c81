//! The generations of shards on a stopped node, and which of their replicas are complete.
//!
//! A resize fills new shards before it opens them, so a lagging replica of one holds only a part of
//! its keys. The older generation that it was filled from may still be on the same disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_core::{GroupId, LoadId, ResizePhase, Revision, ShardEra, ShardMap, runtime};
use aspen_sharding::Topology;
use aspen_storage::state::stored_revision;
use aspen_storage::{RedbLogStore, StateMachine};
use futures_util::future::{FutureExt, ready};

use super::state_copy::with_copy;
use crate::StartError;
use crate::data_dir::{DataDir, Stage};
use crate::registry::{PastShards, Registry};

/// The load by which a recovery closes a shard. It takes over from that of any resize.
pub(super) const RECOVERY_LOAD: LoadId = LoadId::of_resize(u64::MAX);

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

    /// Returns whether every key has a complete copy in an older generation.
    pub(super) fn has_whole_source(&self) -> bool {
        self.older.iter().any(|older| self.is_whole(older))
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
