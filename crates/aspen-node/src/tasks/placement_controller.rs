//! Placement controller: improves the topology while this node leads the meta group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, GroupMetrics, Operation, ResizePhase, Revision, Term};
use aspen_sharding::Topology;
use aspen_sharding::placement::{Blocked, PlacementJournal, PlacementReport, Plan};

use crate::core::Core;
use crate::placement::{
    Downtime, NodeHealth, PlacementInput, PlacementResult, add_etcd_status, leaders, replication,
    single_shard, status,
};
use crate::registry::{self, ChangeError, Registry};

/// How often to compare.
const COMPARE_EVERY: Duration = Duration::from_millis(200);

/// How often to ask the groups' leaders when nothing seems to have changed: they may have lost or
/// removed members.
const LOOK_AGAIN_EVERY: Duration = Duration::from_secs(5);

/// Compares and writes until it is dropped.
pub(super) async fn run(core: Arc<Core>) {
    let mut controller = None;
    loop {
        runtime::sleep(COMPARE_EVERY).await;
        match core.leads_meta() {
            true => {
                controller.get_or_insert_with(PlacementController::default).compare(&core).await
            }
            // A successor starts without what this leader has observed, and so does this node when
            // it leads again.
            false if controller.take().is_some() => {
                *core.placement.result.lock() = PlacementResult::default();
                *core.placement.downtime.lock() = Downtime::default();
            }
            false => {}
        }
    }
}

/// The state of placement on the leader of the meta group.
#[derive(Default)]
struct PlacementController {
    journal: PlacementJournal,
    /// The input on which there was nothing to do, and the time of that.
    at_rest: Option<(Revision, NodeHealth, Instant)>,
}

/// The input of a decision has changed.
#[derive(Debug, thiserror::Error)]
#[error("the registry or the leader changed concurrently")]
struct Outdated;

impl PlacementController {
    async fn compare(&mut self, core: &Core) {
        let (registry, now, term) = (core.registry(), runtime::now(), core.meta().metrics().term);
        let nodes = registry.nodes.keys().copied();
        let answers = |node| node == core.node || core.links.peer_online(node);
        core.placement.downtime.lock().observe(nodes, answers, now);
        let written = match &registry.topology {
            None => write_first_topology(core, &registry, term).await,
            Some(topology) => {
                let input = PlacementInput::new(
                    &registry,
                    &core.placement.downtime.lock(),
                    now,
                    core.placement.settings,
                );
                if self.is_at_rest(&registry, &input, now) {
                    return;
                }
                let leaders = leaders(core).await;
                let plan = input.plan(topology, &leaders);
                let next = plan_next(&registry, &input, &leaders);
                self.journal.observe(&plan);
                let (etcd, etcd_report) = plan_etcd(&registry, &input, &leaders);
                let others_at_rest = next.is_at_rest && etcd.is_at_rest;
                self.note(core, &registry, &input, (&plan, others_at_rest), now);
                if let Some(report) = etcd_report {
                    add_etcd_status(&mut core.placement.result.lock().status, &report);
                }
                let changes = next.change.into_iter().chain(etcd.change).collect();
                self.carry_out(core, &registry, topology, (&plan, changes), term).await
            }
        };
        if let Err(error) = written {
            tracing::debug!(%error, "the topology cannot be changed yet");
        }
    }

    fn is_at_rest(&self, registry: &Registry, input: &PlacementInput<'_>, now: Instant) -> bool {
        self.at_rest.as_ref().is_some_and(|(revision, health, at)| {
            *revision == registry.revision
                && now.saturating_duration_since(*at) < LOOK_AGAIN_EVERY
                && *health == input.health()
        })
    }

    fn note(
        &mut self,
        core: &Core,
        registry: &Registry,
        input: &PlacementInput<'_>,
        (plan, others_at_rest): (&Plan, bool),
        now: Instant,
    ) {
        let at_rest = has_nothing_to_do(plan) && others_at_rest;
        self.at_rest = at_rest.then(|| (registry.revision, input.health(), now));
        *core.placement.result.lock() = PlacementResult {
            status: status(&self.journal.report(plan)),
            at_rest: at_rest.then_some(registry.revision),
        };
    }

    async fn carry_out(
        &mut self,
        core: &Core,
        registry: &Registry,
        topology: &Topology,
        (plan, other_changes): (&Plan, Vec<Operation>),
        term: Term,
    ) -> Result<(), ChangeError<Outdated>> {
        let mut operations = drop_final_failures(plan);
        operations.extend(other_changes);
        if let Some(next) = changed(plan, topology) {
            operations.push(registry::set_topology(&next).map_err(|_| unencodable())?);
        }
        if operations.is_empty() {
            return Ok(());
        }
        write(core, registry, term, operations).await?;
        plan.steps.iter().for_each(|step| tracing::info!(%step, "placement"));
        core.placement.changes.fetch_add(plan.steps.len() as u64, Ordering::Relaxed);
        self.journal.begin(&plan.steps);
        Ok(())
    }
}

fn has_nothing_to_do(plan: &Plan) -> bool {
    let unknown = |blocked: &Blocked| matches!(blocked, Blocked::NoLeader { .. });
    plan.is_settled() && !plan.blocked.iter().any(unknown)
}

/// The plan for the shards that a resize is filling, or for the etcd keyspace.
struct SidePlan {
    is_at_rest: bool,
    change: Option<Operation>,
}

fn plan_next(
    registry: &Registry,
    input: &PlacementInput<'_>,
    leaders: &BTreeMap<GroupId, GroupMetrics>,
) -> SidePlan {
    let Some(next) = &registry.next_topology else {
        return SidePlan { is_at_rest: true, change: None };
    };
    // Moving a replica before its group is founded could found the group twice.
    if registry.resize.as_ref().is_none_or(|resize| resize.phase == ResizePhase::Preparing) {
        return SidePlan { is_at_rest: false, change: None };
    }
    let plan = input.plan_next(next, leaders);
    // The epoch must not run ahead of the one that these shards get when they take over.
    let change = changed(&plan, next).and_then(|changed| {
        let changed = Topology::new(next.epoch(), changed.shards().to_vec()).ok()?;
        registry::set_next_topology(Some(&changed)).ok()
    });
    SidePlan { is_at_rest: has_nothing_to_do(&plan), change }
}

fn plan_etcd(
    registry: &Registry,
    input: &PlacementInput<'_>,
    leaders: &BTreeMap<GroupId, GroupMetrics>,
) -> (SidePlan, Option<PlacementReport>) {
    let Some(topology) = &registry.etcd.topology else {
        return (SidePlan { is_at_rest: true, change: None }, None);
    };
    let plan = input.plan_next(topology, leaders);
    let change = changed(&plan, topology).and_then(|it| registry::etcd::set_topology(&it).ok());
    let report = PlacementJournal::default().report(&plan);
    (SidePlan { is_at_rest: has_nothing_to_do(&plan), change }, Some(report))
}

/// Returns the topology after a plan, if the plan changes it.
fn changed(plan: &Plan, topology: &Topology) -> Option<Topology> {
    let changed = plan.carry_out(topology);
    changed
        .inspect_err(|error| tracing::error!(%error, "a placement plan violates an invariant"))
        .ok()?
}

/// Drops requests that can never be carried out.
fn drop_final_failures(plan: &Plan) -> Vec<Operation> {
    let shards = plan.blocked.iter().filter_map(|blocked| match blocked {
        Blocked::Wish { shard, problem } if problem.is_final() => Some(*shard),
        _ => None,
    });
    shards.map(|shard| registry::set_move_request(shard, None)).collect()
}

/// Writes the topology of a cluster that was founded by a version without shards.
async fn write_first_topology(
    core: &Core,
    registry: &Registry,
    term: Term,
) -> Result<(), ChangeError<Outdated>> {
    let Some(topology) = single_shard(registry) else { return Ok(()) };
    let mut operations = vec![registry::set_topology(&topology).map_err(|_| unencodable())?];
    if registry.replication.is_none() {
        operations.push(registry::set_replication(replication(registry)));
    }
    write(core, registry, term, operations).await
}

fn unencodable() -> ChangeError<Outdated> {
    ChangeError::Refused(Outdated)
}

/// Writes a decision if the registry is still the one that it was made on, and this node has led
/// without a break since: otherwise its view of the groups could be outdated.
async fn write(
    core: &Core,
    decided_on: &Registry,
    term: Term,
    operations: Vec<Operation>,
) -> Result<(), ChangeError<Outdated>> {
    let decide = |current: &Registry| {
        let leads = core.leads_meta() && core.meta().metrics().term == term;
        (leads && current.has_contents_of(decided_on)).then(|| operations.clone()).ok_or(Outdated)
    };
    registry::change(&core.meta(), decide).await?;
    core.registry.changed.notify_one();
    Ok(())
}
