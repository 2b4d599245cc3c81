//! The moment at which the new shards take over from the old ones.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_backup::Transfer;
use aspen_client::ShardClient;
use aspen_client::txn::CrossShardStore;
use aspen_core::{
    LoadId, LoadStep, Participant, Rejection, ResizePhase, Revision, ShardEra, ShardId, ShardMap,
    WriteFailure, runtime,
};
use aspen_sharding::{ShardedStore, Topology};
use futures_util::future::{join_all, try_join_all};

use super::coordinator::{Coordinator, Interrupted, failed};
use super::past::kept_for;
use crate::base::registry::{self, PastShards};

/// How long the old shards may be closed before they are opened again, to be closed later.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the end of a transaction before it is resolved.
const PREPARED_WAIT: Duration = Duration::from_millis(20);

/// Closes the old shards, copies what is missing, and makes the new ones the topology. If that
/// takes too long, the next coordinator opens the old ones again.
pub(super) async fn switch(
    coordinator: &Coordinator<'_>,
    transfer: &mut Transfer,
    old: &ShardedStore<ShardClient>,
    new: &ShardedStore<ShardClient>,
) -> Result<(), Interrupted> {
    let copied = transfer.copied().clone();
    coordinator
        .update(|_, resize| {
            resize.phase = ResizePhase::Switching;
            // If the switch fails, the next attempt continues from here.
            resize.after = copied.clone().into_iter().collect();
            Ok(Vec::new())
        })
        .await?;
    let began = runtime::now();
    let load = LoadId::of_resize(coordinator.number);
    let handing_over = async {
        let last = close(old, load).await?;
        Ok::<_, Interrupted>(transfer.finish(&last).await?)
    };
    let since = runtime::timeout(SWITCH_TIMEOUT, handing_over).await.map_err(|_| {
        let seconds = SWITCH_TIMEOUT.as_secs();
        let problem = coordinator.resizer.progress.copied().problem();
        let problem = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
        let late = format!("the last changes were not copied within {seconds} s{problem}");
        Interrupted::Failed(late)
    })??;
    take_over(coordinator, since).await?;
    // If some cannot be reached, their leaders do it.
    let shards = new.router().count().shards().filter_map(|id| new.shard(id));
    join_all(shards.map(|it| it.load(LoadStep::Open { load, revision: since }))).await;
    let closed_ms = runtime::now().saturating_duration_since(began).as_millis() as u64;
    tracing::info!(%since, closed_ms, "the new shards have taken over");
    Ok(())
}

/// Closes shards, and returns their last revisions once nothing is prepared there.
async fn close(
    old: &ShardedStore<ShardClient>,
    load: LoadId,
) -> Result<BTreeMap<ShardId, Revision>, Interrupted> {
    let shards: Vec<(ShardId, &ShardClient)> =
        old.router().count().shards().filter_map(|id| Some((id, &**old.shard(id)?))).collect();
    let closed = shards.iter().map(|(_, shard)| shard.load(LoadStep::Close { load }));
    try_join_all(closed).await.map_err(failed)?;
    let resolver = CrossShardStore::over(old);
    let seal = |(id, shard): (ShardId, _)| {
        let resolver = &resolver;
        async move { Ok::<_, Interrupted>((id, seal(resolver, id, shard, load).await?)) }
    };
    let sealed: Vec<_> = try_join_all(shards.into_iter().map(seal)).await?;
    Ok(sealed.into_iter().collect())
}

async fn seal(
    resolver: &CrossShardStore<ShardClient>,
    id: ShardId,
    shard: &ShardClient,
    load: LoadId,
) -> Result<Revision, Interrupted> {
    loop {
        let error = match shard.seal(load).await {
            Ok(revision) => return Ok(revision),
            Err(error) => error,
        };
        let WriteFailure::Rejected(Rejection::LockHeld(held)) = error.failure else {
            return Err(failed(error));
        };
        runtime::sleep(PREPARED_WAIT).await;
        resolver.resolve(id, vec![held]).await;
    }
}

/// Makes the next topology the present one: the moment from which on nobody opens the old shards.
async fn take_over(coordinator: &Coordinator<'_>, since: Revision) -> Result<(), Interrupted> {
    let now_ms = runtime::unix_time_ms();
    let kept = kept_for(coordinator.resizer.history);
    let until_ms = now_ms + kept.as_millis() as u64;
    coordinator
        .update(|registry, resize| {
            let (Some(old), Some(next)) = (&registry.topology, &registry.next_topology) else {
                return Err(Interrupted::Failed("the registry has no target topology".to_owned()));
            };
            let next = Topology::new(old.epoch().next(), next.shards().to_vec()).map_err(failed)?;
            let era = ShardEra { map: ShardMap::from(&**old), since: registry.since };
            let past = PastShards { era, until_ms };
            resize.phase = ResizePhase::Done;
            resize.ended_ms = Some(now_ms);
            let mut operations = vec![
                registry::set_topology(&next).map_err(failed)?,
                registry::set_next_topology(None).map_err(failed)?,
                registry::set_past(old.epoch().get(), Some(&past)),
                registry::set_since(since),
            ];
            // What was asked for one of the old shards says nothing of the new one.
            let moves = registry.moves.keys();
            operations.extend(moves.map(|shard| registry::set_move_request(*shard, None)));
            Ok(operations)
        })
        .await
}
