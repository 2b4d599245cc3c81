//! The choice of the branch that a backup is added to.

use std::time::Duration;

use aspen_core::{Consistency, InvalidRequest, KeyRange, ReadRequest, Shards, runtime};
use futures_util::future::try_join_all;

use super::witness::{Lineage, compare_base};
use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::FollowDirectory;
use crate::follow::layout::segment::{Revisions, includes};
use crate::follow::layout::tip::Tip;
use crate::follow::retention::prune;
use crate::follow::{BackupPlan, in_background, utc};
use crate::{BackupError, ETCD_SHARD, StoreShards};

/// A clock that is behind the backup by no more than this is waited for, as after a takeover.
const CLOCK_WAIT_MS: u64 = 5_000;

/// The branch to write to, and how the store relates to its files.
pub(crate) struct Ancestry {
    pub(crate) branch: Branch,
    pub(crate) tip: Tip,
    /// Whether the store's history was found to include the tip.
    pub(crate) is_confirmed: bool,
    /// Whether the store has changed since the last files, and has the same shards.
    pub(crate) has_changed: bool,
}

impl Ancestry {
    /// Starts a new branch unless the store and the clock are at or after the newest one's end.
    pub(crate) async fn establish(
        store: &StoreShards,
        plan: &BackupPlan,
        is_continuous: bool,
    ) -> Result<Self, BackupError> {
        let owned = plan.clone();
        let (branch, tip) = in_background(move || read_tip(&owned, is_continuous)).await?;
        // After the files, so that another writer's progress does not look like a rollback.
        let current = current_revisions(store).await?;
        let lineage = lineage(store, &tip, &current).await?;
        let has_changed =
            ends(&tip).next().is_some_and(|end| has_same_groups(end, &current) && *end != current);
        // A restore would apply a new chain to any followed base with the same revisions.
        let is_ambiguous = is_continuous
            && lineage == Lineage::Unknown
            && ends(&tip).last() == Some(&current)
            && tip.base.as_ref().is_none_or(|base| !base.is_standalone());
        let reason = if lineage == Lineage::Forked {
            "the store was rolled back, so it does not continue its backup".to_owned()
        } else if !wait_for_clock(tip.time_ms).await {
            format!("the clock is behind the backup, which ends at {}", utc(tip.time_ms))
        } else if is_ambiguous {
            "the backup cannot be compared with the store".to_owned()
        } else {
            return Ok(Self { branch, tip, is_confirmed: lineage == Lineage::Same, has_changed });
        };
        let branch = branch.successor(&plan.directory, lineage == Lineage::Forked);
        tracing::warn!(branch = %branch.path.display(), "{reason}; starting a new branch");
        let branch = in_background(move || prepare(&branch).map(|()| branch)).await?;
        Ok(Self { branch, tip: Tip::default(), is_confirmed: false, has_changed })
    }
}

/// Creates a local subdirectory, and removes the files that a crash has left unfinished in it.
fn prepare(branch: &Branch) -> Result<(), BackupError> {
    if branch.is_subdirectory() {
        FollowDirectory::new(&branch.path).lock()?;
    }
    Ok(())
}

fn read_tip(plan: &BackupPlan, is_continuous: bool) -> Result<(Branch, Tip), BackupError> {
    let (branch, origin) = (Branch::newest(&plan.directory)?, plan.options.origin);
    prepare(&branch)?;
    if is_continuous {
        prune::discard_unfinished(&FollowDirectory::new(&branch.path), origin)?;
    }
    let tip = Tip::read(&branch)?;
    if is_continuous && tip.chain.as_ref().is_some_and(|end| end.segment.header.origin != origin) {
        let path = plan.directory.display();
        let detail = format!("{path} holds the backup of another store; use a new directory");
        return Err(InvalidRequest::new(detail).into());
    }
    Ok((branch, tip))
}

async fn current_revisions(store: &StoreShards) -> Result<Revisions, BackupError> {
    let request = ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable };
    let reads: Vec<_> =
        store.groups().into_iter().map(|group| group.read(request.clone())).collect();
    let replies = try_join_all(reads).await?;
    let shards = store.iter().map(|(shard, _)| shard).chain([ETCD_SHARD]);
    Ok(shards.zip(replies.iter().map(|reply| reply.revision)).collect())
}

/// Returns the positions of the newest segment and the newest base, in that order.
fn ends(tip: &Tip) -> impl Iterator<Item = &Revisions> {
    let base = tip.base.as_ref().map(|base| &base.header.revisions);
    tip.chain.as_ref().map(|chain| &chain.position).into_iter().chain(base)
}

async fn lineage(
    store: &StoreShards,
    tip: &Tip,
    current: &Revisions,
) -> Result<Lineage, BackupError> {
    if ends(tip).any(|end| is_behind(current, end)) {
        // Fails if these are merely the shards from before a resize.
        store.whole.snapshot(&KeyRange::all()).await?;
        return Ok(Lineage::Forked);
    }
    let base = tip.base.as_ref().filter(|base| has_same_groups(&base.header.revisions, current));
    let of_base = async {
        let Some(base) = base else { return Ok(Lineage::Unknown) };
        compare_base(store, base).await
    };
    let Some(chain) = &tip.chain else { return of_base.await };
    if !has_same_groups(&chain.position, current) {
        return Ok(of_base.await?.max(Lineage::Unknown));
    }
    let of_changes = chain.witness.compare(store).await?;
    let is_base_covered = base.is_none_or(|base| includes(&chain.position, &base.header.revisions));
    let is_chain_covered =
        base.is_some_and(|base| includes(&base.header.revisions, chain.witness.position_at_cut()));
    // In object storage, a chain has only an empty segment until its base is complete.
    let is_blank = chain.segment.path.is_remote() && chain.cut_ms.is_none();
    let of_rest = match (chain.witness.is_empty(), is_base_covered) {
        (false, true) if chain.witness.knows_every_shard() => Lineage::Same,
        // Only the base knows the idle shards. They alone do not justify replacing a large one.
        (false, true) => match of_base.await? {
            Lineage::Forked => Lineage::Forked,
            Lineage::Same | Lineage::Unknown => Lineage::Same,
        },
        (false, false) => of_base.await?,
        (true, _) if is_chain_covered => of_base.await?,
        (true, true) if is_blank => Lineage::Same,
        (true, _) => Lineage::Unknown,
    };
    Ok(of_changes.max(of_rest))
}

fn has_same_groups(one: &Revisions, other: &Revisions) -> bool {
    one.keys().eq(other.keys())
}

/// The shards of a resize start above all earlier ones, so any two with the same number compare.
pub(crate) fn is_behind(current: &Revisions, recorded: &Revisions) -> bool {
    current.iter().any(|(shard, revision)| recorded.get(shard) > Some(revision))
}

/// Returns `false` if the clock would take too long to pass `time_ms`.
async fn wait_for_clock(time_ms: u64) -> bool {
    while let Some(behind_ms) = time_ms.checked_sub(runtime::unix_time_ms()) {
        if behind_ms > CLOCK_WAIT_MS {
            return false;
        }
        runtime::sleep(Duration::from_millis(behind_ms + 1)).await;
    }
    true
}
