//! Placement status for operators.

use std::fmt::Display;

use aspen_core::{GroupId, PLACEMENT_LINES_MAX, PlacementStatus, Revision};
use aspen_sharding::ShardPlacement;
use aspen_sharding::placement::PlacementReport;

/// The last result of placement, on the leader of the meta group.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlacementResult {
    /// The status for operators.
    pub(crate) status: PlacementStatus,
    /// The registry's revision on which there was nothing to do and nothing being done.
    pub(crate) at_rest: Option<Revision>,
}

impl PlacementResult {
    /// The status when this is the newest known revision of the registry.
    pub(crate) fn status_at(&self, revision: Revision) -> PlacementStatus {
        PlacementStatus { at_rest: self.at_rest == Some(revision), ..self.status.clone() }
    }
}

/// A report as sentences.
pub(crate) fn status(report: &PlacementReport) -> PlacementStatus {
    // The newest steps matter most.
    let recent = report.done.len().saturating_sub(PLACEMENT_LINES_MAX);
    PlacementStatus {
        at_rest: false,
        done: lines(report.done.get(recent..).unwrap_or_default()),
        under_way: lines(&report.under_way),
        blocked: lines(&report.blocked),
    }
}

/// Returns what the status calls a placed group.
pub(crate) fn placement_name(placement: &ShardPlacement) -> String {
    match placement.group {
        GroupId::ETCD => ETCD_NAME.to_owned(),
        _ => format!("shard {}", placement.shard),
    }
}

const ETCD_NAME: &str = "etcd keyspace";

/// Adds the report of the etcd keyspace, which the planner knows as shard 0 of its own topology.
pub(crate) fn add_etcd_status(status: &mut PlacementStatus, report: &PlacementReport) {
    let add = |to: &mut Vec<String>, lines: Vec<String>| {
        let own = lines.into_iter().filter(|line| line.contains("shard 0"));
        to.extend(own.map(|line| line.replace("shard 0", ETCD_NAME)));
        to.truncate(PLACEMENT_LINES_MAX);
    };
    add(&mut status.under_way, lines(&report.under_way));
    add(&mut status.blocked, lines(&report.blocked));
}

fn lines(items: &[impl Display]) -> Vec<String> {
    let mut lines: Vec<String> =
        items.iter().take(PLACEMENT_LINES_MAX).map(ToString::to_string).collect();
    let left_out = items.len() - lines.len();
    if left_out > 0
        && let Some(last) = lines.last_mut()
    {
        *last = format!("and {} more", left_out + 1);
    }
    lines
}
