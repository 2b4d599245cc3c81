//! Metrics of all groups, as their leaders report them.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{
    ClientRequest, ClientResponse, ControlRequest, ControlResponse, GroupId, GroupMetrics,
    GroupRole, NodeId,
};
use futures_util::future::join_all;

use crate::base::core::Core;
use crate::base::peers::remote;

/// The metrics of each group by its leader; of two nodes that claim to lead, the one of the later
/// term.
///
/// A leader may have been replaced a moment ago. A plan that relies on it may be late or needless,
/// never unsafe: the topology only names the desired members, and a group's own majority adds and
/// removes them.
pub(crate) async fn leaders(core: &Core) -> BTreeMap<GroupId, GroupMetrics> {
    survey(core).await.leaders
}

/// The leaders of all groups, and the nodes that have answered.
#[derive(Debug, Default)]
pub(crate) struct ClusterSurvey {
    pub(crate) leaders: BTreeMap<GroupId, GroupMetrics>,
    pub(crate) answering: BTreeSet<NodeId>,
}

pub(crate) async fn survey(core: &Core) -> ClusterSurvey {
    let ask = |node| async move { Some((node, ask(core, node).await?)) };
    let told = join_all(core.other_nodes().into_iter().map(ask)).await;
    let told: BTreeMap<NodeId, Vec<GroupMetrics>> = told.into_iter().flatten().collect();
    let answering = told.keys().copied().chain([core.node]).collect();
    let own = core.host.groups().into_iter().map(|group| group.metrics());
    let mut leaders: BTreeMap<GroupId, GroupMetrics> = BTreeMap::new();
    let all = own.chain(told.into_values().flatten());
    for metrics in all.filter(|metrics| metrics.role == GroupRole::Leader) {
        match leaders.get(&metrics.group) {
            Some(known) if known.term >= metrics.term => {}
            _ => drop(leaders.insert(metrics.group, metrics)),
        }
    }
    ClusterSurvey { leaders, answering }
}

/// Asks a node for its own groups: a node reports only about itself to another one.
async fn ask(core: &Core, node: NodeId) -> Option<Vec<GroupMetrics>> {
    match remote::ask(core, node, ClientRequest::Control(ControlRequest::Status)).await? {
        ClientResponse::Control(Ok(ControlResponse::Status(status))) => {
            Some(status.groups.into_iter().map(|group| group.metrics).collect())
        }
        _ => Some(Vec::new()),
    }
}
