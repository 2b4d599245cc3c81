//! The coordinator of a resize, on the leader of the meta group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupError, StoreShards, Transfer, TransferStart};
use aspen_client::{Client, ShardClient};
use aspen_core::pacing::{Clients, Throttle};
use aspen_core::runtime::{self, Backoff};
use aspen_core::{
    Consistency, KeyValueStore, NodeId, Operation, ReadRequest, Rejection, ResizePhase, Revision,
    ShardId, ShardMap, Term, WriteFailure,
};
use aspen_sharding::{ShardCount, ShardedStore, Topology};
use futures_util::future::try_join_all;

use super::past::PastShardsAge;
use super::requests::{cancellation, next_shards};
use super::sources::{can_compare, choose_revisions, uncompared_node_returns};
use super::{Resizer, catch_up, create_groups, next_groups, switch};
use crate::base::core::Core;
use crate::base::registry::{self, ChangeError, Registry, ResizeRecord};

/// A revision of each old shard.
pub(super) type Revisions = BTreeMap<ShardId, Revision>;

/// How often to look whether there is something to do.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long to wait after a failure, in milliseconds; twice as long after each. The old shards are
/// open meanwhile. More often would keep the registry from coming to rest, for which changes of
/// nodes wait.
const PAUSE_AFTER_FAILURE_MS: (u64, u64) = (1_000, 15_000);

/// How many attempts may fail before the resize is cancelled. With the pauses, that takes minutes.
const FAILURES_MAX: u32 = 30;

/// The same for attempts that closed the old shards, each of which blocks the store.
const FAILED_SWITCHES_MAX: u32 = 5;

/// Why a coordinator stops.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interrupted {
    /// Another one takes over, or the resize is over.
    #[error("another coordinator takes over")]
    Superseded,
    /// It tries again.
    #[error("{0}")]
    Failed(String),
    /// It begins again with other groups: history that is yet to be copied is gone, or nodes are
    /// lost that were to hold the new shards.
    #[error("{0}")]
    NeedsNewGroups(String),
    /// Another attempt cannot help, so the resize is cancelled.
    #[error("{0}")]
    Impossible(String),
}

impl From<BackupError> for Interrupted {
    fn from(error: BackupError) -> Self {
        match &error {
            _ if error.is_compacted() => Self::NeedsNewGroups(error.to_string()),
            BackupError::Write(write) if exceeds_limit(&write.failure) => {
                Self::Impossible(format!("a new shard cannot hold its keys: {}", write.failure))
            }
            _ => Self::Failed(error.to_string()),
        }
    }
}

fn exceeds_limit(failure: &WriteFailure) -> bool {
    matches!(
        failure,
        WriteFailure::DiskFull(_)
            | WriteFailure::Invalid(_)
            | WriteFailure::Rejected(
                Rejection::TooManyLeaseKeys { .. } | Rejection::TooManyLeases { .. }
            )
    )
}

/// Carries out resizes while this node leads the meta group, until it is dropped.
pub(crate) async fn coordinate(core: Arc<Core>, resizer: Arc<Resizer>, client: Client) {
    let (mut failures, mut past) = (None::<Failures>, PastShardsAge::default());
    loop {
        runtime::sleep(LOOK_EVERY).await;
        past.observe(&core.registry(), runtime::now(), runtime::unix_time_ms());
        if !core.leads_meta() {
            if failures.take().is_some() {
                resizer.progress.reset();
            }
            continue;
        }
        past.forget_expired(&core, resizer.history).await;
        let registry = core.registry();
        let Some(resize) = registry.resize.as_ref().filter(|it| it.is_under_way()) else {
            continue;
        };
        failures.take_if(|failures| failures.begun_ms != resize.begun_ms);
        let failures = failures.get_or_insert_with(|| Failures::new(resize));
        match Coordinator::run(&core, &resizer, &client, failures).await {
            Ok(()) | Err(Interrupted::Superseded) => {}
            Err(Interrupted::Impossible(reason)) => tracing::warn!(reason, "resize cancelled"),
            Err(Interrupted::Failed(problem) | Interrupted::NeedsNewGroups(problem)) => {
                tracing::warn!(problem, "the resize has not completed yet");
                resizer.progress.set_problem(Some(problem));
                // Shards that are still closed reopen with the next attempt.
                let resize = core.current_registry().await.resize.clone();
                if resize.is_none_or(|it| it.phase != ResizePhase::Switching) {
                    runtime::sleep(failures.pauses.pause()).await;
                }
            }
        }
    }
}

/// The failed attempts of this node at one resize.
struct Failures {
    /// Identifies the resize.
    begun_ms: u64,
    attempts: u32,
    switches: u32,
    pauses: Backoff,
}

impl Failures {
    fn new(resize: &ResizeRecord) -> Self {
        let (first, last) = PAUSE_AFTER_FAILURE_MS;
        let pauses = Backoff::new(first, last);
        Self { begun_ms: resize.begun_ms, attempts: 0, switches: 0, pauses }
    }

    /// Counts an attempt, and makes its failure final if there have been too many.
    fn count(&mut self, interrupted: Interrupted) -> Interrupted {
        let (Interrupted::Failed(problem) | Interrupted::NeedsNewGroups(problem)) = &interrupted
        else {
            return interrupted;
        };
        self.attempts += 1;
        if self.attempts < FAILURES_MAX && self.switches < FAILED_SWITCHES_MAX {
            return interrupted;
        }
        Interrupted::Impossible(format!("{} attempts failed, the last: {problem}", self.attempts))
    }
}

/// A coordinator in charge of a resize.
pub(super) struct Coordinator<'a> {
    pub(super) core: &'a Core,
    pub(super) resizer: &'a Resizer,
    pub(super) client: &'a Client,
    /// The term of the meta group in which this node leads.
    term: Term,
    /// Its number in the registry.
    pub(super) number: u64,
    pub(super) throttle: Arc<Throttle>,
}

impl<'a> Coordinator<'a> {
    /// Takes charge and goes on until the new shards have taken over.
    async fn run(
        core: &'a Core,
        resizer: &'a Resizer,
        client: &'a Client,
        failures: &mut Failures,
    ) -> Result<(), Interrupted> {
        let term = core.meta().metrics().term;
        let mut coordinator =
            Self { core, resizer, client, term, number: 0, throttle: Throttle::unlimited() };
        coordinator.take_charge().await?;
        // The first poll can be slow, and closed shards must not wait for it.
        coordinator.throttle = Throttle::yielding_to(Arc::new(client.clone()), Clients::All).await;
        let working = async {
            coordinator.prepare().await?;
            tokio::select! {
                biased;
                done = coordinator.hand_over(&mut failures.switches) => done,
                stuck = next_groups::supervise(&coordinator) => Err(stuck),
            }
        };
        let Err(interrupted) = working.await else { return Ok(()) };
        let interrupted = failures.count(interrupted);
        match &interrupted {
            Interrupted::Superseded => {}
            Interrupted::Failed(_) => coordinator.open_again().await?,
            Interrupted::NeedsNewGroups(_) => coordinator.begin_again().await?,
            Interrupted::Impossible(reason) => {
                let reason = || Some(reason.clone());
                coordinator
                    .update(|_, it| Ok(vec![cancellation(it, reason()).map_err(failed)?]))
                    .await?;
            }
        }
        Err(interrupted)
    }

    /// Goes back to the beginning, with new groups: those that are there hold keys of whose
    /// deletion nobody knows any more.
    async fn begin_again(&self) -> Result<(), Interrupted> {
        let answers = |node| self.answers(node);
        self.update(|registry, resize| {
            let count = ShardCount::new(resize.to).map_err(failed)?;
            // Shards that were closed for the switch open again.
            resize.number += 1;
            resize.generation = resize.generation.saturating_add(1);
            resize.phase = ResizePhase::Preparing;
            resize.after = Vec::new();
            let next = next_shards(registry, count, resize.generation, &answers);
            Ok(match next {
                Ok(next) => vec![next],
                Err(error) => vec![cancellation(resize, Some(error.to_string())).map_err(failed)?],
            })
        })
        .await
    }

    /// Raises the number, with which every earlier coordinator is out. Shards that one of them has
    /// closed open again.
    async fn take_charge(&mut self) -> Result<(), Interrupted> {
        let decide = |registry: &Registry| {
            let resize = registry.resize.clone().filter(ResizeRecord::is_under_way);
            let mut resize = resize.filter(|_| self.leads()).ok_or(Interrupted::Superseded)?;
            resize.number += 1;
            if resize.phase == ResizePhase::Switching {
                resize.phase = ResizePhase::Following;
            }
            Ok(vec![registry::set_resize(&resize)])
        };
        let before = self.write(decide).await?;
        self.number = before.resize.map_or(0, |resize| resize.number) + 1;
        Ok(())
    }

    pub(super) fn answers(&self, node: NodeId) -> bool {
        node == self.core.node || self.core.links.peer_online(node)
    }

    fn leads(&self) -> bool {
        self.core.leads_meta() && self.core.meta().metrics().term == self.term
    }

    /// Changes the record, and whatever else belongs to it, while this coordinator is in charge.
    pub(super) async fn update(
        &self,
        change: impl Fn(&Registry, &mut ResizeRecord) -> Result<Vec<Operation>, Interrupted>,
    ) -> Result<(), Interrupted> {
        let decide = |registry: &Registry| {
            let mut resize = self.own_record(registry).ok_or(Interrupted::Superseded)?;
            let mut operations = change(registry, &mut resize)?;
            operations.push(registry::set_resize(&resize));
            Ok(operations)
        };
        self.write(decide).await.map(|_| ())
    }

    async fn write(
        &self,
        decide: impl Fn(&Registry) -> Result<Vec<Operation>, Interrupted>,
    ) -> Result<Registry, Interrupted> {
        let written = registry::change(&self.core.meta(), decide).await;
        self.core.registry.changed.notify_one();
        written.map_err(|error| match error {
            ChangeError::Refused(interrupted) => interrupted,
            other => Interrupted::Failed(other.to_string()),
        })
    }

    /// The record, while this coordinator is in charge of it.
    fn own_record(&self, registry: &Registry) -> Option<ResizeRecord> {
        let resize = registry.resize.clone().filter(ResizeRecord::is_under_way)?;
        (resize.number == self.number && self.leads()).then_some(resize)
    }

    /// The newest registry, if this coordinator is in charge by it.
    pub(super) async fn registry(&self) -> Result<(Arc<Registry>, ResizeRecord), Interrupted> {
        let registry = self.core.current_registry().await;
        let resize = self.own_record(&registry).ok_or(Interrupted::Superseded)?;
        Ok((registry, resize))
    }

    /// Gives the new groups their members, and enters the copying phase.
    async fn prepare(&self) -> Result<(), Interrupted> {
        let (registry, resize) = self.registry().await?;
        if resize.phase != ResizePhase::Preparing {
            return Ok(());
        }
        create_groups::found_all(self).await?;
        self.resizer.progress.set_problem(None);
        // The comparison comes next: this phase holds up changes of nodes, so it must not pause.
        let after = match can_compare(self.core) {
            true => Revisions::new(),
            false => newest_revisions(&self.store_of(&registry.topology)?).await?,
        };
        self.start_copy_at(&after).await
    }

    pub(super) async fn start_copy_at(&self, after: &Revisions) -> Result<(), Interrupted> {
        self.update(|_, resize| {
            resize.phase = ResizePhase::Copying;
            resize.after = after.clone().into_iter().collect();
            Ok(Vec::new())
        })
        .await
    }

    /// Returns the shards of a topology. The client's own may be from before an earlier resize.
    pub(super) fn store_of(
        &self,
        topology: &Option<Arc<Topology>>,
    ) -> Result<ShardedStore<ShardClient>, Interrupted> {
        let topology = topology.as_deref().ok_or_else(no_topology)?;
        self.client.sharded_at(&ShardMap::from(topology)).map_err(failed)
    }

    /// Copies everything, and lets the new shards take over.
    async fn hand_over(&self, switches: &mut u32) -> Result<(), Interrupted> {
        self.follow_rate();
        let uncompared = choose_revisions(self).await?;
        let (registry, resize) = self.registry().await?;
        let old = self.store_of(&registry.topology)?;
        let new = self.store_of(&registry.next_topology)?;
        let (source, target) = (StoreShards::new(&old), StoreShards::new(&new));
        let start = TransferStart {
            after: resize.after.iter().copied().collect(),
            is_copied: resize.is_copied(),
        };
        let copied = self.resizer.progress.copied();
        let throttle = self.throttle.clone();
        let transfer =
            Transfer::begin_with(&source, &target, self.number, start, &copied, throttle);
        let mut transfer = self.unless_paused(transfer).await?;
        self.resizer.progress.set_problem(None);
        if !resize.is_copied() {
            tokio::select! {
                biased;
                returned = uncompared_node_returns(self, &uncompared) => return Err(returned),
                copied = self.unless_paused(self.copy_keys(&mut transfer)) => copied?,
            }
            self.update(|_, resize| {
                resize.phase = ResizePhase::Following;
                Ok(Vec::new())
            })
            .await?;
        }
        catch_up::catch_up(self, &mut transfer, &old).await?;
        *switches += 1;
        switch::switch(self, &mut transfer, &old, &new).await
    }

    /// Lets the old shards serve again if they were closed: marks with an earlier number are void.
    async fn open_again(&self) -> Result<(), Interrupted> {
        if self.registry().await?.1.phase != ResizePhase::Switching {
            return Ok(());
        }
        self.update(|_, resize| {
            resize.number += 1;
            resize.phase = ResizePhase::Following;
            Ok(Vec::new())
        })
        .await
    }

    /// Does work while this coordinator is in charge; while it is paused, the work rests.
    pub(super) async fn unless_paused<T>(
        &self,
        work: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<T, Interrupted> {
        tokio::pin!(work);
        loop {
            let (_, resize) = self.registry().await?;
            tokio::select! {
                biased;
                done = &mut work, if !resize.is_paused => return Ok(done?),
                () = runtime::sleep(LOOK_EVERY) => {}
            }
        }
    }

    pub(super) fn follow_rate(&self) {
        self.core.registry().resize.iter().for_each(|resize| self.throttle.set(resize.rate()));
    }

    /// Copies the keys at the rate that the registry names at each moment.
    async fn copy_keys(&self, transfer: &mut Transfer) -> Result<(), BackupError> {
        loop {
            self.follow_rate();
            if let Ok(copied) = runtime::timeout(LOOK_EVERY, transfer.copy()).await {
                return copied;
            }
        }
    }
}

/// Returns the newest revision of each shard.
pub(super) async fn newest_revisions(
    sharded: &ShardedStore<ShardClient>,
) -> Result<Revisions, Interrupted> {
    let shards = sharded.router().count().shards().filter_map(|id| Some((id, sharded.shard(id)?)));
    let asked = shards.map(|(id, shard)| async move {
        let request = ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable };
        shard.read(request).await.map(|reply| (id, reply.revision))
    });
    let asked = try_join_all(asked.collect::<Vec<_>>()).await;
    Ok(asked.map_err(failed)?.into_iter().collect())
}

pub(super) fn no_topology() -> Interrupted {
    Interrupted::Failed("the registry has no target topology".to_owned())
}

pub(super) fn failed(error: impl std::fmt::Display) -> Interrupted {
    Interrupted::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failures_cancel_the_resize() {
        let attempts_until_cancelled = |switches_each: u32| {
            let pauses = Backoff::new(1, 1);
            let mut failures = Failures { begun_ms: 0, attempts: 0, switches: 0, pauses };
            (1..100).find(|_| {
                failures.switches += switches_each;
                matches!(failures.count(failed("late")), Interrupted::Impossible(_))
            })
        };
        assert_eq!(attempts_until_cancelled(0), Some(FAILURES_MAX));
        assert_eq!(attempts_until_cancelled(1), Some(FAILED_SWITCHES_MAX));
    }
}
