//! Sample of a cluster: its status and the reports of its nodes at one moment.

#[cfg(test)]
pub(crate) mod example;

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_client::sharding::placement::GrowthAdvice;
use aspen_client::{Client, PeerAddress};
use aspen_core::request::backup::{BackupJob, GetBackupJob, GetRestoringGroups};
use aspen_core::request::growth::{GetGrowth, GrowthStatus};
use aspen_core::request::health::{Ailment, GetAilments};
use aspen_core::request::integrity::{GetIntegrity, NodeIntegrity, Quarantine};
use aspen_core::request::transfers::{GetTransfers, NodeTransfers, RepairProgress};
use aspen_core::request::upgrade::{GetUpgradeStatus, UpgradeStatus};
use aspen_core::{
    ClusterStatus, ControlError, GroupId, GroupLoad, GroupMetrics, GroupRole, NodeId, NodeReport,
    NodeState, ResizeStatus, runtime,
};
use futures_util::StreamExt;
use futures_util::future::{OptionFuture, join};
use futures_util::stream::FuturesUnordered;

use crate::commands::shard::resize::last as last_resize;
use crate::outage::OutageProbe;
use crate::text;

/// How long to wait for the reports.
pub(crate) const REPORTS_TIMEOUT: Duration = Duration::from_millis(2_500);

/// What a cluster says of itself.
#[derive(Clone, Debug)]
pub(crate) struct ClusterSample {
    pub(crate) status: ClusterStatus,
    /// Of the nodes that gave one.
    pub(crate) reports: Vec<NodeReport>,
    /// `None` if no node has responded in time.
    pub(crate) upgrade: Option<UpgradeStatus>,
    /// The resize that is under way, or the last one.
    pub(crate) resize: Option<ResizeStatus>,
    pub(crate) auto_growth: Option<GrowthStatus>,
    pub(crate) backup: Option<BackupJob>,
    pub(crate) transfers: Vec<NodeTransfers>,
    /// The groups that a restore keeps closed.
    pub(crate) restoring: Vec<GroupId>,
    /// Of the nodes that reported it.
    pub(crate) integrity: Vec<NodeIntegrity>,
    /// Of the nodes that reported them, healthy ones included.
    pub(crate) ailments: Vec<(NodeId, Vec<Ailment>)>,
}

/// Returns a response, unless the request fails or exceeds [`REPORTS_TIMEOUT`].
async fn soon<T, E>(request: impl Future<Output = Result<T, E>>) -> Option<T> {
    runtime::timeout(REPORTS_TIMEOUT, request).await.ok()?.ok()
}

impl ClusterSample {
    /// Takes a sample. A node that is cut off from its peers reports them as offline, so a lost
    /// majority is reported only if none of those nodes knows better.
    pub(crate) async fn take(client: &Client, probe: &OutageProbe) -> Result<Self, ControlError> {
        let status = client.status().await?;
        let offline = status.nodes.iter().filter(|node| node.state == NodeState::Offline);
        let others: FuturesUnordered<_> = offline
            .filter(|_| !has_meta_majority(&status))
            .map(|node| Self::from_majority(probe, PeerAddress::from(&node.record)))
            .collect();
        let mut others = others.filter_map(std::future::ready);
        let (own, other) = join(Self::complete(client, status), others.next()).await;
        Ok(other.unwrap_or(own))
    }

    /// Returns the sample of one node, if that responds and is in contact with a majority.
    async fn from_majority(probe: &OutageProbe, peer: PeerAddress) -> Option<Self> {
        let client = probe.connect(peer).await.ok()?;
        let status = client.status().await.ok().filter(has_meta_majority);
        let sample = OptionFuture::from(status.map(|it| Self::complete(&client, it))).await;
        client.close().await;
        sample
    }

    async fn complete(client: &Client, status: ClusterStatus) -> Self {
        let status = without_stale_leaders(status);
        // Only the meta group's leader knows, and a cluster without one must not delay the sample.
        let is_led =
            meta(&status).is_some_and(|it| it.role == GroupRole::Leader && it.leader.is_some());
        let resize = OptionFuture::from(is_led.then(|| last_resize(client)));
        let responses = tokio::join!(
            soon(client.node_reports()),
            soon(client.request(&GetUpgradeStatus)),
            soon(client.request(&GetRestoringGroups)),
            soon(client.request(&GetIntegrity)),
            soon(client.request(&GetAilments)),
            soon(client.request(&GetBackupJob)),
            soon(client.request(&GetTransfers)),
            OptionFuture::from(is_led.then(|| soon(client.request(&GetGrowth)))),
            resize,
        );
        let (reports, upgrade, restoring, integrity, ailments, backup, transfers, growth, resize) =
            responses;
        Self {
            status,
            reports: reports.unwrap_or_default(),
            upgrade,
            resize: resize.flatten(),
            auto_growth: growth.flatten().flatten(),
            backup: backup.flatten(),
            transfers: transfers.unwrap_or_default(),
            restoring: restoring.unwrap_or_default(),
            integrity: integrity.unwrap_or_default(),
            ailments: ailments.unwrap_or_default(),
        }
    }

    /// Returns what is wrong with a node; `None` if it has not reported.
    pub(crate) fn ailments_of(&self, node: NodeId) -> Option<&[Ailment]> {
        self.ailments.iter().find(|(id, _)| *id == node).map(|(_, ailments)| ailments.as_slice())
    }

    /// Returns every ailment, with a description that names its node.
    pub(crate) fn sick(&self) -> impl Iterator<Item = (&Ailment, String)> {
        self.ailments.iter().flat_map(|(node, ailments)| {
            ailments.iter().map(move |ailment| {
                (ailment, format!("node {node}: {}", text::escape(ailment.detail.as_bytes())))
            })
        })
    }

    /// Returns the damaged replicas with their nodes.
    pub(crate) fn quarantined(&self) -> impl Iterator<Item = (NodeId, &Quarantine)> {
        self.integrity
            .iter()
            .flat_map(|it| it.quarantined.iter().map(|quarantine| (it.node, quarantine)))
    }

    pub(crate) fn repair_of(&self, node: NodeId, group: GroupId) -> Option<RepairProgress> {
        let transfers = self.transfers.iter().find(|transfers| transfers.node == node)?;
        transfers.repair.filter(|repair| repair.group == group)
    }

    /// Returns the size so far of the full backup that the job is writing.
    pub(crate) fn backup_bytes(&self) -> Option<u64> {
        self.transfers.iter().find_map(|transfers| transfers.backup_bytes)
    }

    /// Returns the groups whose replicas differ without a majority.
    pub(crate) fn disputed(&self) -> impl Iterator<Item = GroupId> {
        let groups = self.integrity.iter().flat_map(|it| &it.disputed).copied();
        groups.collect::<BTreeSet<_>>().into_iter()
    }

    /// Returns the age of the backup job's latest restore point.
    pub(crate) fn backup_age_ms(&self) -> Option<u64> {
        Some(runtime::unix_time_ms().saturating_sub(self.backup.as_ref()?.restorable_ms?))
    }

    /// Describes the backup job.
    pub(crate) fn backup_state(&self) -> Option<String> {
        let BackupJob { node, destination, problem, .. } = self.backup.as_ref()?;
        let age = self.backup_age_ms().map_or("no restore point is known".to_owned(), |age_ms| {
            let age = humantime::format_duration(Duration::from_secs(age_ms / 1_000));
            format!("the latest restore point is {age} old")
        });
        let problem = problem.as_ref().map(|problem| format!("; {problem}")).unwrap_or_default();
        Some(text::escape(
            format!("{age}; node {node} writes to {destination}{problem}").as_bytes(),
        ))
    }

    /// Describes an unfinished restore.
    pub(crate) fn restore(&self) -> Option<String> {
        let closed = self.restoring.len();
        (closed > 0).then(|| {
            format!("a restore is running or was interrupted; shards that refuse writes: {closed}")
        })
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

    /// Returns the meta group, the groups of the current shards, and the etcd keyspace.
    pub(crate) fn groups_in_use(&self) -> impl Iterator<Item = GroupId> {
        let shards = self.status.shards.iter().flat_map(|map| &map.shards).map(|it| it.group);
        [GroupId::META]
            .into_iter()
            .chain(shards)
            .chain(self.group(GroupId::ETCD).map(|it| it.group))
    }

    /// Returns the groups in use that have no leader, or of which no replica responds.
    pub(crate) fn unavailable_groups(&self) -> Vec<GroupId> {
        let is_led = |id: &GroupId| self.group(*id).is_some_and(|group| group.leader.is_some());
        self.groups_in_use().filter(|id| !is_led(id)).collect()
    }

    /// Returns whether a node's lag is known: it responds, and all of its groups have a leader.
    pub(crate) fn knows_lag(&self, node: NodeId) -> bool {
        let is_member =
            |it: &&GroupMetrics| it.voters.contains(&node) || it.learners.contains(&node);
        is_online(&self.status, node)
            && self.groups().filter(is_member).all(|it| it.leader.is_some())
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

/// Whether a group has a majority among some nodes.
pub(crate) fn has_majority(group: &GroupMetrics, counts: impl Fn(NodeId) -> bool) -> bool {
    2 * group.voters.iter().filter(|id| counts(**id)).count() > group.voters.len()
}

fn meta(status: &ClusterStatus) -> Option<&GroupMetrics> {
    status.groups.iter().map(|it| &it.metrics).find(|it| it.group == GroupId::META)
}

fn has_meta_majority(status: &ClusterStatus) -> bool {
    meta(status).is_some_and(|meta| has_majority(meta, |voter| is_online(status, voter)))
}

pub(crate) fn is_online(status: &ClusterStatus, id: NodeId) -> bool {
    status.nodes.iter().any(|node| node.record.id == id && node.state == NodeState::Online)
}

/// Removes the leader and the replication progress of groups that cannot commit. A leader that has
/// lost its majority keeps its role, and followers keep naming a leader that is down.
pub(crate) fn without_stale_leaders(mut status: ClusterStatus) -> ClusterStatus {
    let mut groups = std::mem::take(&mut status.groups);
    for group in groups.iter_mut().map(|group| &mut group.metrics) {
        let has_quorum = has_majority(group, |voter| is_online(&status, voter));
        let is_leader_online = group.leader.is_some_and(|leader| is_online(&status, leader));
        if !has_quorum || !is_leader_online {
            group.leader = None;
            group.replication.clear();
        }
    }
    ClusterStatus { groups, ..status }
}
