//! Requests of operators to change the number of shards.

use std::num::NonZeroU32;
use std::time::Duration;

use aspen_core::request::health::GetAilments;
use aspen_core::{
    ClientRequest, ClientResponse, ControlError, ControlRequest, ControlResponse, NodeId,
    Operation, ResizePhase, ResizeRequest, runtime,
};
use aspen_sharding::placement::place_new_generation;
use aspen_sharding::{Epoch, ShardCount};
use futures_util::future::join_all;

use super::Resizer;
use super::next_groups::replicas_wanted;
use super::space::Space;
use crate::base::core::Core;
use crate::base::peers::remote::{ask, request_all};
use crate::base::registry::{self, ChangeError, Registry, ResizeRecord};
use crate::cluster::placement::{node_views, replication};
use crate::replicas::health::{Health, is_stall};
use crate::replicas::restores::restoring;

/// How long an operator's request may take to be written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Answers a request; only the meta group's leader can.
pub(crate) async fn answer(
    core: &Core,
    resizer: &Resizer,
    request: ResizeRequest,
) -> Result<ControlResponse, ControlError> {
    core.require_meta_leader()?;
    if let ResizeRequest::Start { shards, mb_per_s } = request {
        start(core, resizer, shards, mb_per_s).await?;
    } else if request != ResizeRequest::Status {
        change(core, |registry| decide(registry, request)).await?;
    }
    let registry = if request == ResizeRequest::Status {
        core.registry_for_reports().await
    } else {
        core.current_registry().await
    };
    let status = registry.resize.as_ref().map(|resize| Box::new(resizer.progress.status(resize)));
    Ok(ControlResponse::Resize(status))
}

/// Begins to change the number of shards, unless that is under way.
async fn start(
    core: &Core,
    resizer: &Resizer,
    shards: u16,
    mb_per_s: Option<u32>,
) -> Result<(), ControlError> {
    let count =
        ShardCount::new(shards).map_err(|error| ControlError::Invalid(error.to_string()))?;
    let known = core.current_registry().await;
    if check_start(&known, count)? {
        return match mb_per_s {
            Some(_) => change(core, |registry| Ok(set_rate(registry, mb_per_s))).await,
            None => Ok(()),
        };
    }
    check_cluster(core, resizer, &known, count, &Space::measure(core, &resizer.guard).await)
        .await?;
    let answers = |node| node == core.node || core.links.peer_online(node);
    change(core, |registry| match check_start(registry, count)? {
        true => Ok(set_rate(registry, mb_per_s)),
        false => begin(registry, count, mb_per_s, &answers),
    })
    .await?;
    resizer.progress.reset();
    Ok(())
}

/// Starts a paced resize, unless the registry has changed since the resize was planned.
pub(super) async fn start_as_planned(
    core: &Core,
    resizer: &Resizer,
    planned_on: &Registry,
    shards: u16,
) -> Result<(), ControlError> {
    let count = ShardCount::new(shards).map_err(|error| ControlError::Bug(error.to_string()))?;
    let decide = |registry: &Registry| {
        if !registry.has_contents_of(planned_on) {
            return Err(unavailable("the cluster has changed meanwhile"));
        }
        begin(registry, count, None, &|_| true)
    };
    change(core, decide).await.inspect(|()| resizer.progress.reset())
}

/// Fails if the nodes are in no condition for a resize.
pub(super) async fn check_cluster(
    core: &Core,
    resizer: &Resizer,
    known: &Registry,
    count: ShardCount,
    space: &Space,
) -> Result<(), ControlError> {
    require_answers(core, known).await?;
    if let Some(stall) = find_stall(core, &resizer.health).await {
        return Err(ControlError::Unavailable(format!(
            "the resize has not begun, because of {stall}; wait for that node, or remove it"
        )));
    }
    let others = known.nodes.keys().copied().filter(|node| *node != core.node);
    if !restoring(core, others.collect()).await.is_empty() {
        let detail = "a restore is unfinished: finish it, or run `aspen restore --give-up`";
        return Err(ControlError::Invalid(detail.to_owned()));
    }
    space.check_room(known, count).map_err(ControlError::Invalid)
}

/// What gives the last resize another rate, if one is named.
fn set_rate(registry: &Registry, mb_per_s: Option<u32>) -> Vec<Operation> {
    let Some((resize, mb_per_s)) = registry.resize.clone().zip(mb_per_s) else { return Vec::new() };
    vec![registry::set_resize(&ResizeRecord {
        mb_per_s_max: NonZeroU32::new(mb_per_s),
        is_paced: false,
        ..resize
    })]
}

/// Whether the same change is under way already.
fn check_start(registry: &Registry, count: ShardCount) -> Result<bool, ControlError> {
    let under_way = registry.resize.as_ref().filter(|resize| resize.is_under_way());
    if let Some(resize) = under_way {
        return match resize.to == count.get() {
            true => Ok(true),
            false => Err(ControlError::Invalid(format!(
                "the number of shards is being changed from {} to {}: wait, or cancel that first",
                resize.from, resize.to
            ))),
        };
    }
    let topology = registry.topology.as_ref();
    let topology = topology.ok_or_else(|| unavailable("the shards are not known here yet"))?;
    if topology.router().count() == count {
        let detail = format!("the store already has {} shards", count.get());
        return Err(ControlError::Invalid(detail));
    }
    Ok(false)
}

/// Fails if another node does not answer.
async fn require_answers(core: &Core, registry: &Registry) -> Result<(), ControlError> {
    let others = registry.nodes.keys().copied().filter(|node| *node != core.node);
    let asked = others.map(|node| async move {
        let answer = ask(core, node, ClientRequest::Control(ControlRequest::ShardEras)).await;
        (!matches!(answer, Some(ClientResponse::Control(Ok(_))))).then_some(node)
    });
    let Some(node) = join_all(asked).await.into_iter().flatten().next() else { return Ok(()) };
    Err(ControlError::Unavailable(format!(
        "node {node} does not answer: all nodes must answer when a resize begins; remove those \
         that are gone for good"
    )))
}

/// Describes a node whose storage has stalled. It answers, but cannot open a new group.
pub(super) async fn find_stall(core: &Core, health: &Health) -> Option<String> {
    let others = core.registry().nodes.keys().copied().filter(|node| *node != core.node).collect();
    let mut nodes = request_all(core, others, &GetAilments).await.concat();
    nodes.push((core.node, health.ailments(core)));
    nodes.into_iter().find_map(|(node, ailments)| {
        let stall = ailments.into_iter().find(is_stall)?;
        Some(format!("node {node} ({})", stall.detail))
    })
}

fn begin(
    registry: &Registry,
    count: ShardCount,
    mb_per_s: Option<u32>,
    answers: &dyn Fn(NodeId) -> bool,
) -> Result<Vec<Operation>, ControlError> {
    let Some(topology) = &registry.topology else {
        return Err(unavailable("the shards are not known here yet"));
    };
    let wanted = replicas_wanted(registry);
    if registry.nodes.keys().filter(|node| !registry.draining.contains(node)).count() < wanted {
        return Err(ControlError::Invalid(format!(
            "new shards need {wanted} nodes that are not draining: add a node, or undo the drain"
        )));
    }
    let last = registry.resize.as_ref();
    let generation = last.map_or(0, |last| last.generation).saturating_add(1);
    let next = next_shards(registry, count, generation, answers)?;
    let resize = ResizeRecord {
        number: last.map_or(0, |last| last.number) + 1,
        generation,
        from: topology.router().count().get(),
        to: count.get(),
        phase: ResizePhase::Preparing,
        is_paused: false,
        mb_per_s_max: mb_per_s.and_then(NonZeroU32::new),
        is_paced: mb_per_s.is_none(),
        begun_ms: runtime::unix_time_ms(),
        ended_ms: None,
        after: Vec::new(),
        reason: None,
    };
    Ok(vec![next, registry::set_resize(&resize)])
}

/// Names the groups of a new generation as those that come next.
pub(super) fn next_shards(
    registry: &Registry,
    count: ShardCount,
    generation: u16,
    answers: &dyn Fn(NodeId) -> bool,
) -> Result<Operation, ControlError> {
    let epoch = registry.topology.as_ref().map_or(Epoch::FIRST, |it| it.epoch().next());
    let nodes = node_views(registry, answers);
    let next = place_new_generation(count, generation, epoch, &nodes, replication(registry));
    let next = next.map_err(|error| ControlError::Invalid(error.to_string()))?;
    let next = registry::set_next_topology(Some(&next));
    next.map_err(|error| ControlError::Bug(error.to_string()))
}

/// What pauses, resumes or cancels a resize.
fn decide(registry: &Registry, request: ResizeRequest) -> Result<Vec<Operation>, ControlError> {
    let under_way = registry.resize.clone().filter(ResizeRecord::is_under_way);
    let Some(mut resize) = under_way else {
        let detail = "the number of shards is not being changed";
        return Err(ControlError::Invalid(detail.to_owned()));
    };
    match request {
        ResizeRequest::Pause => resize.is_paused = true,
        ResizeRequest::Resume => resize.is_paused = false,
        ResizeRequest::Cancel => {
            let next = cancellation(&mut resize, None)?;
            return Ok(vec![next, registry::set_resize(&resize)]);
        }
        ResizeRequest::Start { .. } | ResizeRequest::Status => return Ok(Vec::new()),
    }
    Ok(vec![registry::set_resize(&resize)])
}

/// Marks a resize as cancelled, and returns the operation that drops its groups.
pub(super) fn cancellation(
    resize: &mut ResizeRecord,
    reason: Option<String>,
) -> Result<Operation, ControlError> {
    // Marks with a lower number are void, so that shards that are closed open again.
    resize.number += 1;
    resize.phase = ResizePhase::Cancelled;
    resize.ended_ms = Some(runtime::unix_time_ms());
    resize.reason = reason;
    registry::set_next_topology(None).map_err(|error| ControlError::Bug(error.to_string()))
}

async fn change(
    core: &Core,
    decide: impl Fn(&Registry) -> Result<Vec<Operation>, ControlError>,
) -> Result<(), ControlError> {
    let changed = runtime::timeout(WRITE_TIMEOUT, registry::change(&core.meta(), decide)).await;
    let changed = changed.map_err(|_| {
        ControlError::Timeout("the registry could not be written in time; see the status".into())
    })?;
    changed.map_err(|error| match error {
        ChangeError::Refused(refusal) => refusal,
        other => ControlError::Unavailable(other.to_string()),
    })?;
    core.registry.changed.notify_one();
    Ok(())
}

fn unavailable(detail: &str) -> ControlError {
    ControlError::Unavailable(detail.to_owned())
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::sync::Arc;

    use aspen_core::{EndpointKey, GroupId, NodeRecord, ShardId};
    use aspen_sharding::Topology;

    use super::*;

    pub(in crate::cluster::resize) fn registry() -> Registry {
        let nodes = [1, 2, 3].map(NodeId::new);
        let record = |id| {
            (id, NodeRecord { id, endpoint: EndpointKey::new([0; 32]), addresses: Vec::new() })
        };
        let topology = Topology::founding(ShardCount::new(2).unwrap(), &nodes.into()).unwrap();
        Registry {
            nodes: nodes.map(record).into(),
            topology: Some(Arc::new(topology)),
            ..Registry::default()
        }
    }

    fn refusal(result: Result<impl std::fmt::Debug, ControlError>) -> String {
        result.unwrap_err().to_string()
    }

    #[test]
    fn only_one_change_at_a_time_begins() {
        let (mut registry, count) = (registry(), |count| ShardCount::new(count).unwrap());
        assert!(refusal(check_start(&registry, count(2))).contains("already has 2 shards"));
        assert!(!check_start(&registry, count(5)).unwrap());
        assert!(refusal(decide(&registry, ResizeRequest::Pause)).contains("not being changed"));

        assert_eq!(begin(&registry, count(5), None, &|_| true).unwrap().len(), 2);
        registry.resize = Some(ResizeRecord {
            number: 4,
            generation: 1,
            from: 2,
            to: 5,
            phase: ResizePhase::Copying,
            is_paused: false,
            mb_per_s_max: None,
            is_paced: true,
            begun_ms: 0,
            ended_ms: None,
            after: Vec::new(),
            reason: None,
        });
        assert!(check_start(&registry, count(5)).unwrap(), "a repeated request has no effect");
        assert!(refusal(check_start(&registry, count(3))).contains("from 2 to 5"));
        assert_eq!(decide(&registry, ResizeRequest::Cancel).unwrap().len(), 2);
    }

    /// An old registry must open no shard that a later resize has closed.
    #[test]
    fn a_shard_is_opened_only_when_its_mark_is_void() {
        let mut registry = registry();
        let (group, other) = (GroupId::shard(ShardId::new(0)), GroupId::from_raw(1 << 17 | 1));
        assert_eq!(registry.opening(group, 1), None);
        let mut resize = ResizeRecord {
            number: 4,
            generation: 1,
            from: 2,
            to: 5,
            phase: ResizePhase::Switching,
            is_paused: false,
            mb_per_s_max: None,
            is_paced: true,
            begun_ms: 0,
            ended_ms: None,
            after: Vec::new(),
            reason: None,
        };
        let opened = |registry: &Registry, group| {
            let opened = (1..=6).filter(|number| registry.opening(group, *number).is_some());
            opened.collect::<Vec<u64>>()
        };
        registry.resize = Some(resize.clone());
        assert_eq!((opened(&registry, group), opened(&registry, other)), (vec![1, 2, 3], vec![]));
        resize.phase = ResizePhase::Done;
        registry.resize = Some(resize);
        assert_eq!(opened(&registry, group), [1, 2, 3, 4]);
    }
}
