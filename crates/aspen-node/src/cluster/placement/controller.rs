//! Placement controller: improves the topology while this node leads the meta group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ControlError, GroupId, GroupMetrics, Operation, PLACEMENT_LINES_MAX, ResizePhase, Revision,
    Term,
};
use aspen_sharding::Topology;
use aspen_sharding::placement::{Blocked, PlacementJournal, PlacementReport, Plan};

use super::{
    ClusterSurvey, Downtime, NodeHealth, PlacementInput, PlacementResult, PlacementState,
    SILENCE_MIN, add_etcd_status, removal, status, survey,
};
use crate::base::core::Core;
use crate::base::registry::{self, ChangeError, Registry};

/// How often to compare.
const COMPARE_EVERY: Duration = Duration::from_millis(200);

/// How often to ask the groups' leaders when nothing seems to have changed: they may have lost or
/// removed members.
const LOOK_AGAIN_EVERY: Duration = Duration::from_secs(5);

/// Compares and writes until it is dropped.
pub(crate) async fn run(core: Arc<Core>, placement: Arc<PlacementState>) {
    let mut controller = None;
    loop {
        runtime::sleep(COMPARE_EVERY).await;
        observe_downtime(&core, &placement);
        match core.leads_meta() {
            true => {
                controller
                    .get_or_insert_with(PlacementController::default)
                    .compare(&core, &placement)
                    .await
            }
            false if controller.take().is_some() => {
                *placement.result.lock() = PlacementResult::default();
            }
            false => {}
        }
    }
}

/// Every node keeps these times, so that a change of the leader does not restart them. A node that
/// is cut off itself learns nothing about the others.
fn observe_downtime(core: &Core, placement: &PlacementState) {
    let registry = core.registry();
    let answers = |node| node == core.node || core.links.peer_online(node);
    let nodes = registry.nodes.keys().copied();
    let has_company = nodes.clone().any(|node| node != core.node && answers(node));
    let mut downtime = placement.downtime.lock();
    match has_company || core.leads_meta() {
        true => downtime.observe(nodes, answers, runtime::now()),
        false => *downtime = Downtime::default(),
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
    async fn compare(&mut self, core: &Core, placement: &PlacementState) {
        let (registry, now, term) = (core.registry(), runtime::now(), core.meta().metrics().term);
        let answers = |node| core.links.peer_online(node);
        let written = match &registry.topology {
            None => return,
            Some(topology) => {
                let settings = placement.settings;
                let input =
                    PlacementInput::new(&registry, &placement.downtime.lock(), now, settings)
                        .with_removed(answers);
                if registry.leaving.is_empty() && self.is_at_rest(&registry, &input, now) {
                    return;
                }
                let survey = survey(core).await;
                let plan = input.plan(topology, &survey.leaders);
                let next = plan_next(&registry, &input, &survey.leaders);
                self.journal.observe(&plan);
                let (etcd, etcd_report) = plan_etcd(&registry, &input, &survey.leaders);
                let others_at_rest = next.is_at_rest && etcd.is_at_rest;
                self.note(placement, &registry, &input, (&plan, others_at_rest), now);
                if let Some(report) = etcd_report {
                    add_etcd_status(&mut placement.result.lock().status, &report);
                }
                let mut changes =
                    finish_removal(placement, &registry, &survey, self.at_rest.is_some());
                changes.extend(next.change.into_iter().chain(etcd.change));
                self.carry_out(core, placement, &registry, topology, (&plan, changes), term).await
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
        placement: &PlacementState,
        registry: &Registry,
        input: &PlacementInput<'_>,
        (plan, others_at_rest): (&Plan, bool),
        now: Instant,
    ) {
        let at_rest = has_nothing_to_do(plan) && others_at_rest;
        self.at_rest = at_rest.then(|| (registry.revision, input.health(), now));
        *placement.result.lock() = PlacementResult {
            status: status(&self.journal.report(plan)),
            at_rest: at_rest.then_some(registry.revision),
        };
    }

    async fn carry_out(
        &mut self,
        core: &Core,
        placement: &PlacementState,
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
        placement.changes.fetch_add(plan.steps.len() as u64, Ordering::Relaxed);
        self.journal.begin(&plan.steps);
        Ok(())
    }
}

/// Returns the operations that remove one leaving node, and reports what the others wait for.
fn finish_removal(
    placement: &PlacementState,
    registry: &Registry,
    survey: &ClusterSurvey,
    is_at_rest: bool,
) -> Vec<Operation> {
    let stopped = placement.downtime.lock().down_for(SILENCE_MIN, runtime::now());
    let status = &mut placement.result.lock().status;
    for &node in &registry.leaving {
        match removal::finish(registry, survey, node, is_at_rest || stopped.contains(&node)) {
            Ok(Some(operations)) => return operations,
            Ok(None) => status.under_way.push(format!("node {node} leaves the cluster")),
            Err(ControlError::Invalid(problem)) => status.blocked.push(problem),
            Err(error) => status.blocked.push(error.to_string()),
        }
        status.under_way.truncate(PLACEMENT_LINES_MAX);
        status.blocked.truncate(PLACEMENT_LINES_MAX);
    }
    Vec::new()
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
