//! Sample of a cluster: its status and the reports of its nodes at one moment.

#[cfg(test)]
pub(crate) mod example;

use std::time::Duration;

use aspen_client::Client;
use aspen_client::sharding::placement::GrowthAdvice;
use aspen_core::request::upgrade::{GetUpgradeStatus, UpgradeStatus};
use aspen_core::{
    ClusterStatus, ControlError, GroupId, GroupLoad, GroupMetrics, NodeId, NodeReport, runtime,
};
use futures_util::future::join;

/// How long to wait for the reports. Nodes of version 0.1.0 never give any.
const REPORTS_TIMEOUT: Duration = Duration::from_millis(2_500);

/// What a cluster says of itself.
#[derive(Clone, Debug)]
pub(crate) struct ClusterSample {
    pub(crate) status: ClusterStatus,
    /// Of the nodes that gave one.
    pub(crate) reports: Vec<NodeReport>,
    /// `None` if no node runs version 0.1.2 or later.
    pub(crate) upgrade: Option<UpgradeStatus>,
}

impl ClusterSample {
    pub(crate) async fn take(client: &Client) -> Result<Self, ControlError> {
        let status = client.status().await?;
        let reports = runtime::timeout(REPORTS_TIMEOUT, client.node_reports());
        let upgrade = runtime::timeout(REPORTS_TIMEOUT, client.request(&GetUpgradeStatus));
        let (reports, upgrade) = join(reports, upgrade).await;
        let reports = reports.ok().and_then(Result::ok).unwrap_or_default();
        Ok(Self { status, reports, upgrade: upgrade.ok().and_then(Result::ok) })
    }

    /// Returns the commit that a node was built from, if it is online and that is known.
    pub(crate) fn commit(&self, node: NodeId) -> Option<&str> {
        let member = self.upgrade.as_ref()?.members.iter().find(|it| it.node == node)?;
        member.build.as_ref().filter(|_| member.is_online)?.commit.as_deref()
    }

    pub(crate) fn report(&self, node: NodeId) -> Option<&NodeReport> {
        self.reports.iter().find(|report| report.node == node)
    }

    /// A node's report with the counts and the time since an earlier sample; `None` when one of
    /// them lacks the node, or it has restarted.
    pub(crate) fn report_since(&self, earlier: &Self, node: NodeId) -> Option<NodeReport> {
        let (now, then) = (self.report(node)?, earlier.report(node)?);
        Some(NodeReport {
            uptime_ms: now.uptime_ms.checked_sub(then.uptime_ms)?,
            requests: now.requests.since(&then.requests),
            syncs: now.syncs.since(&then.syncs),
            ..now.clone()
        })
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &GroupMetrics> {
        self.status.groups.iter().map(|group| &group.metrics)
    }

    pub(crate) fn group(&self, id: GroupId) -> Option<&GroupMetrics> {
        self.groups().find(|group| group.group == id)
    }

    pub(crate) fn loads(&self) -> impl Iterator<Item = GroupLoad> {
        self.reports.iter().flat_map(|report| &report.groups).copied()
    }

    /// The entries that a node lacks, in the group in which it lacks the most.
    pub(crate) fn lag_entries(&self, node: NodeId) -> u64 {
        let progress = self.groups().filter_map(|group| group.replication.get(&node));
        progress.map(|it| it.lag_entries).max().unwrap_or(0)
    }

    pub(crate) fn growth(&self) -> Option<GrowthAdvice> {
        let loads: Vec<GroupLoad> = self.loads().collect();
        GrowthAdvice::of(self.status.shards.as_ref()?, &loads, self.status.nodes.len())
    }
}
