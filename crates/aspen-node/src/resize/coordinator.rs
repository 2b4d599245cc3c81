//! The coordinator of a resize, on the leader of the meta group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupError, StoreShards, Transfer, TransferStart};
use aspen_client::Client;
use aspen_core::runtime::Backoff;
use aspen_core::{
    Consistency, KeyValueStore, NodeId, Operation, ReadRequest, ResizePhase, Revision, ShardId,
    ShardMap, Term, runtime,
};
use aspen_sharding::ShardCount;
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use super::requests::next_shards;
use super::{ResizeRecord, founding, switch};
use crate::core::Core;
use crate::registry::{self, ChangeError, Registry};

/// How often to look whether there is something to do.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long to wait after a failure, in milliseconds; twice as long after each. The old shards are
/// open meanwhile. More often would keep the registry from coming to rest, for which changes of
/// nodes wait.
const PAUSE_AFTER_FAILURE_MS: (u64, u64) = (1_000, 15_000);

/// How long the new groups may take to get their members. Then others take the place of nodes that
/// do not answer, or an operator is told.
const FOUNDING_TAKES: Duration = Duration::from_secs(10);

/// How many revisions may be missing when the old shards are closed: what is copied in some ten
/// milliseconds. Fewer close them for a shorter time; more come to that sooner while much is
/// written.
const LAG_REVISIONS_MAX: u64 = 2_000;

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
}

impl From<BackupError> for Interrupted {
    fn from(error: BackupError) -> Self {
        match error.is_compacted() {
            true => Self::NeedsNewGroups(error.to_string()),
            false => Self::Failed(error.to_string()),
        }
    }
}

/// Carries out resizes while this node leads the meta group, until it is dropped.
pub(crate) async fn coordinate(core: Arc<Core>, client: Client) {
    let (mut was_busy, mut pauses) = (false, pauses_after_failures());
    loop {
        runtime::sleep(LOOK_EVERY).await;
        if !core.leads_meta() {
            if std::mem::take(&mut was_busy) {
                core.resize.reset();
            }
            continue;
        }
        switch::forget_past(&core).await;
        if !core.registry().resize.as_ref().is_some_and(ResizeRecord::is_under_way) {
            continue;
        }
        was_busy = true;
        match Coordinator::run(&core, &client).await {
            Ok(()) | Err(Interrupted::Superseded) => pauses = pauses_after_failures(),
            Err(Interrupted::Failed(problem) | Interrupted::NeedsNewGroups(problem)) => {
                tracing::warn!(problem, "the number of shards is not changed yet");
                core.resize.set_problem(Some(problem));
                runtime::sleep(pauses.pause()).await;
            }
        }
    }
}

fn pauses_after_failures() -> Backoff {
    let (first, last) = PAUSE_AFTER_FAILURE_MS;
    Backoff::new(first, last)
}

/// A coordinator in charge of a resize.
pub(super) struct Coordinator<'a> {
    pub(super) core: &'a Core,
    pub(super) client: &'a Client,
    /// The term of the meta group in which this node leads.
    term: Term,
    /// Its number in the registry.
    pub(super) number: u64,
}

impl<'a> Coordinator<'a> {
    /// Takes charge and goes on until the new shards have taken over.
    async fn run(core: &'a Core, client: &'a Client) -> Result<(), Interrupted> {
        let term = core.meta.metrics().term;
        let mut coordinator = Self { core, client, term, number: 0 };
        coordinator.take_charge().await?;
        let done = async {
            coordinator.prepare().await?;
            coordinator.hand_over().await
        };
        let done = done.await;
        if matches!(done, Err(Interrupted::NeedsNewGroups(_))) {
            coordinator.begin_again().await?;
        }
        done
    }

    /// Goes back to the beginning, with new groups: those that are there hold keys of whose
    /// deletion nobody knows any more.
    async fn begin_again(&self) -> Result<(), Interrupted> {
        let answers = |node| self.answers(node);
        self.update(|registry, resize| {
            let count = ShardCount::new(resize.to).map_err(failed)?;
            resize.generation = resize.generation.saturating_add(1);
            resize.phase = ResizePhase::Preparing;
            resize.after = Vec::new();
            let next = next_shards(registry, count, resize.generation, &answers);
            Ok(vec![next.map_err(failed)?])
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

    fn answers(&self, node: NodeId) -> bool {
        node == self.core.node || self.core.links.peer_online(node)
    }

    fn leads(&self) -> bool {
        self.core.leads_meta() && self.core.meta.metrics().term == self.term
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
        let written = registry::change(&self.core.meta, decide).await;
        self.core.registry_changed.notify_one();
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
    async fn registry(&self) -> Result<(Arc<Registry>, ResizeRecord), Interrupted> {
        let registry = self.core.current_registry().await;
        let resize = self.own_record(&registry).ok_or(Interrupted::Superseded)?;
        Ok((registry, resize))
    }

    /// Gives the new groups their members, and notes from which revisions on changes are copied.
    async fn prepare(&self) -> Result<(), Interrupted> {
        let began = runtime::now();
        loop {
            let (registry, resize) = self.registry().await?;
            if resize.phase != ResizePhase::Preparing {
                return Ok(());
            }
            let next = registry.next_topology.as_ref().ok_or_else(no_topology)?;
            let incomplete = founding::found(self.core, &registry, next).await;
            if incomplete == 0 {
                break;
            }
            if runtime::now().saturating_duration_since(began) > FOUNDING_TAKES {
                let problem = format!("{incomplete} new groups lack members or a leader");
                if next.shards().iter().flat_map(|it| &it.replicas).any(|node| !self.answers(*node))
                {
                    return Err(Interrupted::NeedsNewGroups(problem));
                }
                self.core.resize.set_problem(Some(problem));
            }
            runtime::sleep(LOOK_EVERY).await;
        }
        self.core.resize.set_problem(None);
        let after = self.newest_revisions().await?;
        self.update(|_, resize| {
            resize.phase = ResizePhase::Copying;
            resize.after = after.iter().map(|(shard, revision)| (*shard, *revision)).collect();
            Ok(Vec::new())
        })
        .await
    }

    /// Copies everything, and lets the new shards take over.
    async fn hand_over(&self) -> Result<(), Interrupted> {
        let (registry, resize) = self.registry().await?;
        let next = registry.next_topology.as_ref().ok_or_else(no_topology)?;
        let new = self.client.sharded_at(&ShardMap::from(&**next)).map_err(failed)?;
        let old = self.client.sharded().await.map_err(failed)?;
        let (old, target) = (StoreShards::new(old), StoreShards::new(&new));
        let start = TransferStart {
            after: resize.after.iter().copied().collect(),
            is_copied: resize.is_copied(),
        };
        let copied = self.core.resize.copied();
        let transfer = Transfer::begin(&old, &target, self.number, start, &copied);
        let mut transfer = self.unless_paused(transfer).await?;
        if !resize.is_copied() {
            self.unless_paused(self.copy_keys(&mut transfer)).await?;
            self.update(|_, resize| {
                resize.phase = ResizePhase::Following;
                Ok(Vec::new())
            })
            .await?;
        }
        self.follow(&mut transfer).await?;
        let switched = switch::switch(self, &mut transfer, &new).await;
        if matches!(switched, Err(Interrupted::Failed(_))) {
            self.open_again().await?;
        }
        switched
    }

    /// Lets the old shards serve again, unless the new ones have taken over: marks with an earlier
    /// number are void.
    async fn open_again(&self) -> Result<(), Interrupted> {
        self.update(|_, resize| {
            resize.number += 1;
            resize.phase = ResizePhase::Following;
            Ok(Vec::new())
        })
        .await
    }

    /// Copies changes until few are missing.
    async fn follow(&self, transfer: &mut Transfer) -> Result<(), Interrupted> {
        let through = Mutex::new(BTreeMap::new());
        let mut observe = |seen: &BTreeMap<ShardId, Revision>| through.lock().clone_from(seen);
        let following = async { transfer.follow(&mut observe).await.map(|never| match never {}) };
        let nearly_done = async {
            loop {
                runtime::sleep(LOOK_EVERY).await;
                let newest = self.newest_revisions().await?;
                let seen = through.lock().clone();
                if lag(&seen, &newest).is_some_and(|lag| lag <= LAG_REVISIONS_MAX) {
                    return Ok::<_, Interrupted>(seen);
                }
            }
        };
        let seen: BTreeMap<ShardId, Revision> = tokio::select! {
            biased;
            failed = self.unless_paused(following) => match failed? {},
            seen = nearly_done => seen?,
        };
        // A successor need not copy these again.
        self.update(|_, resize| {
            resize.after = seen.iter().map(|(shard, revision)| (*shard, *revision)).collect();
            Ok(Vec::new())
        })
        .await
    }

    /// Does work while this coordinator is in charge; while it is paused, the work rests.
    async fn unless_paused<T>(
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

    /// Copies the keys at the rate that the registry names at each moment.
    async fn copy_keys(&self, transfer: &mut Transfer) -> Result<(), BackupError> {
        loop {
            transfer.set_rate(self.core.registry().resize.as_ref().and_then(|it| it.mb_per_s_max));
            if let Ok(copied) = runtime::timeout(LOOK_EVERY, transfer.copy()).await {
                return copied;
            }
        }
    }

    /// The newest revision of each of the old shards.
    async fn newest_revisions(&self) -> Result<BTreeMap<ShardId, Revision>, Interrupted> {
        let sharded = self.client.sharded().await.map_err(failed)?;
        let shards = sharded.router().count().shards();
        let asked =
            shards.filter_map(|id| Some((id, sharded.shard(id)?))).map(|(id, shard)| async move {
                let request =
                    ReadRequest { keys: Vec::new(), consistency: Consistency::Linearizable };
                shard.read(request).await.map(|reply| (id, reply.revision))
            });
        let asked = try_join_all(asked.collect::<Vec<_>>()).await;
        Ok(asked.map_err(failed)?.into_iter().collect())
    }
}

/// How many revisions are missing; `None` while that is unknown for a shard.
fn lag(seen: &BTreeMap<ShardId, Revision>, newest: &BTreeMap<ShardId, Revision>) -> Option<u64> {
    let lags = newest
        .iter()
        .map(|(shard, newest)| seen.get(shard).map(|seen| newest.get().saturating_sub(seen.get())));
    lags.sum()
}

fn no_topology() -> Interrupted {
    Interrupted::Failed("the registry names no next shards".to_owned())
}

pub(super) fn failed(error: impl std::fmt::Display) -> Interrupted {
    Interrupted::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_known_once_every_shard_has_told() {
        let revisions = |of: &[(u16, u64)]| -> BTreeMap<ShardId, Revision> {
            of.iter().map(|(id, at)| (ShardId::new(*id), Revision::new(*at))).collect()
        };
        let newest = revisions(&[(0, 10), (1, 20)]);
        assert_eq!(lag(&revisions(&[(0, 10)]), &newest), None);
        assert_eq!(lag(&revisions(&[(0, 9), (1, 17)]), &newest), Some(4));
        assert_eq!(lag(&revisions(&[(0, 11), (1, 20)]), &newest), Some(0));
    }
}
