//! Collection of a report's values from the running node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_client::version::{COMMIT, VERSION};
use aspen_core::{NodeId, runtime};
use aspen_net::NetMetrics;
use aspen_raft::{Group, HostMetrics};
use aspen_storage::RedbLogStore;
use futures_util::future::{join, join_all};

use super::disk_checks::DiskChecks;
use super::http::{Response, Status};
use super::{Family, GroupSample, Report, contention_metrics, integrity_metrics, new_node};
use crate::base::core::Core;
use crate::cluster::upgrade;
use crate::compose::Subsystems;
use crate::disk::guard::DiskUsage;
use crate::replicas::health::table_fill;
use crate::replicas::watches::Watches;

/// How long a healthy replica may take to apply committed entries. Under writes there is always
/// something left to apply, for a moment.
const APPLIES_WITHIN: Duration = Duration::from_secs(1);

/// Whether a replica does not apply in time what is committed at this moment.
async fn is_behind(group: &Group, limit: Duration) -> bool {
    let committed = group.metrics().committed.max(group.committed_by_leader());
    let applied = group.wait_metrics(limit, |metrics| metrics.applied >= committed);
    applied.await.is_err()
}

/// Answers monitoring systems from the running node.
pub(crate) struct Monitor {
    parts: Arc<Subsystems>,
    log: Arc<RedbLogStore>,
    disk: DiskChecks,
    /// Whether the node started empty and has not yet taken up its replicas.
    is_new: AtomicBool,
    #[cfg(feature = "etcd")]
    pub(crate) etcd_calls: Arc<aspen_etcd::server::CallMetrics>,
    #[cfg(feature = "etcd")]
    pub(crate) etcd_certificate_expiry_s: parking_lot::Mutex<Option<u64>>,
}

impl Monitor {
    /// A monitor of a node with this log.
    pub(crate) fn new(parts: Arc<Subsystems>, log: Arc<RedbLogStore>, is_new: bool) -> Self {
        let disk = DiskChecks::new(parts.guard.probe());
        Self {
            parts,
            log,
            disk,
            is_new: is_new.into(),
            #[cfg(feature = "etcd")]
            etcd_calls: Arc::default(),
            #[cfg(feature = "etcd")]
            etcd_certificate_expiry_s: None.into(),
        }
    }

    /// Answers a path; `None` when there is nothing there.
    pub(crate) async fn answer(&self, path: &str) -> Option<Response> {
        if path == "/peer" {
            return Some(Response::text(Status::Ok, &self.parts.core.record().to_string()));
        }
        // etcd's names, which kubeadm probes. A restart helps only a process that cannot answer: it
        // cures no disk and no network, and `aspen-node` restarts a stopped replica by itself.
        if path == "/livez" {
            return Some(Response::text(Status::Ok, "ok"));
        }
        let path = if path == "/readyz" { "/ready" } else { path };
        self.report(path).await.answer(path)
    }

    /// What a path needs. Only a question for readiness waits until committed entries are applied.
    async fn report(&self, path: &str) -> Report {
        let core = &self.parts.core;
        let groups = core.host.groups();
        let limit = if path == "/ready" { APPLIES_WITHIN } else { Duration::ZERO };
        let behind = join_all(groups.iter().map(|group| is_behind(group, limit)));
        let ((write_problem, node_metrics), behind) = join(self.node_state(path), behind).await;
        let registry = core.registry();
        let sample = |(group, is_behind): (&Arc<Group>, bool)| GroupSample {
            metrics: group.metrics(),
            is_retired: registry.is_retired(group.id()),
            is_behind,
            hears_majority: group.hears_majority(),
            log_conflicts: group.log_conflicts(),
            head_bytes: group.state().files().head_bytes() as u64,
            leases: group.lease_count().unwrap_or(0),
            prepared_transactions: group.prepared_transactions(),
        };
        Report {
            version: VERSION,
            commit: COMMIT,
            groups: groups.iter().zip(behind).map(sample).collect(),
            disk_used_percent: self.parts.guard.used_percent(),
            disk_level: self.parts.guard.level(),
            write_problem,
            ailments: self.parts.health.ailments(core),
            refusal: core.rejection(),
            joining: self.joining(),
            quarantined: core.host.quarantined().iter().map(ToString::to_string).collect(),
            node_metrics,
        }
    }

    fn joining(&self) -> Option<String> {
        if !self.is_new.load(Ordering::Relaxed) {
            return None;
        }
        let core = &self.parts.core;
        let votes =
            |id| core.host.group(id).is_some_and(|it| it.metrics().voters.contains(&core.node));
        let obstacle = new_node::obstacle(&core.registry(), core.node, votes);
        self.is_new.fetch_and(obstacle.is_some(), Ordering::Relaxed);
        obstacle
    }

    /// The problem of the disk and the metrics of the parts that have no group, as far as a path
    /// needs them.
    async fn node_state(&self, path: &str) -> (Option<String>, Vec<Family>) {
        match path {
            "/metrics" => (None, self.node_metrics().await),
            _ => (self.disk.write_problem().await, Vec::new()),
        }
    }

    /// The metrics of the parts that have no group.
    async fn node_metrics(&self) -> Vec<Family> {
        let (parts, core) = (&self.parts, &self.parts.core);
        let moves = parts.placement.changes.load(Ordering::Relaxed);
        let mut families = vec![
            Family::gauge(
                "aspen_time_seconds",
                "The node's clock, as Unix time.",
                runtime::unix_time_ms() as f64 / 1000.0,
            ),
            Family::counter(
                "aspen_placement_changes",
                "Replicas that this node, as leader of the meta group, has added or removed.",
                moves,
            ),
            Family::gauge(
                "aspen_shards_unreachable",
                "Shards of the cluster with no majority of replicas connected to this node.",
                unreachable_shards(core),
            ),
            Family::gauge("aspen_watches", "Open watches.", parts.replicas.watches.count()),
            table_fill(core, &parts.replicas.watches),
            Family::gauge(
                "aspen_upgrade_pending_capabilities",
                "Capabilities of this node that wait for the upgrade to be finished.",
                upgrade::pending_here(&core.registry()).names().count(),
            ),
        ];
        families.extend(super::backup_metrics::families(&parts.backup));
        families.extend(super::resize_metrics::families(core, &parts.resizer));
        families.extend(integrity_metrics::families(core, &parts.integrity));
        families.extend(self.request_metrics());
        families.extend(contention_metrics::families(&parts.replicas.contention));
        families.extend(raft_metrics(core.host.host_metrics()));
        families.extend(super::flow_metrics::families(&core.host));
        families.extend(self.log_metrics());
        let usage = self.disk.usage().await;
        #[cfg(feature = "etcd")]
        if parts.gateway.get().is_some() {
            families.extend(super::etcd_metrics::of_node(
                core,
                &parts.guard,
                &self.log,
                usage.as_ref(),
            ));
            families.extend(super::etcd_metrics::of_replication(core));
            families.extend(super::process_metrics::families().await);
            families.extend(super::etcd_metrics::of_calls(&self.etcd_calls));
            families.extend(self.etcd_certificate_expiry_s.lock().map(super::etcd_metrics::expiry));
        }
        families.extend(disk_metrics(usage));
        families.extend(net_metrics(core.links.metrics()));
        families
    }

    fn request_metrics(&self) -> [Family; 3] {
        let limited = self.parts.core.links.rate_limited();
        let limited = [("operations", limited.operations), ("bytes", limited.bytes)];
        let requests = &self.parts.core.counters.requests;
        let label = |kind: &str, name, value: &str| {
            vec![("kind", kind.to_owned()), (name, value.to_owned())]
        };
        [
            Family::histograms(
                "aspen_request_duration_seconds",
                "How long requests of clients took, by kind and outcome.",
                requests.durations().map(|(kind, it, value)| (label(kind, "outcome", it), value)),
            ),
            Family::counters(
                "aspen_request_errors",
                "Requests of clients that failed, by kind and error.",
                requests.errors().map(|(kind, it, value)| (label(kind, "error", it), value)),
            ),
            Family::counters(
                "aspen_requests_rate_limited",
                "Requests that were refused because their ticket was over a rate limit.",
                limited.map(|(limit, value)| (vec![("limit", limit.to_owned())], value)),
            ),
        ]
    }

    fn log_metrics(&self) -> Vec<Family> {
        let log = self.log.metrics();
        vec![
            Family::histogram(
                "aspen_log_sync_duration_seconds",
                "How long it took to make a batch of log entries durable.",
                self.log.commit_durations(),
            ),
            Family::counter("aspen_log_entries", "Entries made durable.", log.entries),
            Family::counter("aspen_log_bytes", "Payload made durable.", log.bytes),
            Family::gauge("aspen_log_queue_len", "Writes that wait.", log.queue_len),
        ]
    }
}

fn table_fill(core: &Core, watches: &Watches) -> Family {
    let labelled = |(table, share): (&str, f64)| (vec![("table", table.to_owned())], share);
    let help = "How full a table is, from 0 to 1, in the group led here in which it is fullest.";
    Family::gauges("aspen_table_fill_ratio", help, table_fill::shares(core, watches).map(labelled))
}

/// Covers shards that have no replica left to report on them.
fn unreachable_shards(core: &Core) -> usize {
    let Some(topology) = core.topology() else { return 0 };
    let replicas = topology.shards().iter().map(|shard| &shard.replicas);
    let online =
        |nodes: &[NodeId]| nodes.iter().filter(|node| core.links.peer_online(**node)).count();
    replicas.filter(|nodes| 2 * online(nodes) <= nodes.len()).count()
}

fn raft_metrics(raft: HostMetrics) -> Vec<Family> {
    vec![
        Family::histogram(
            "aspen_raft_proposal_duration_seconds",
            "How long proposals took until they were committed and applied, at the leader.",
            raft.proposals,
        ),
        Family::counter(
            "aspen_raft_proposals_failed",
            "Proposals that failed at the leader, or whose outcome is unknown.",
            raft.proposals_failed,
        ),
        Family::histogram(
            "aspen_raft_apply_duration_seconds",
            "How long it took to apply a batch of committed entries.",
            raft.applies,
        ),
        Family::histogram(
            "aspen_raft_round_trip_duration_seconds",
            "How long other nodes took to answer votes, heartbeats and entries.",
            raft.round_trips,
        ),
        Family::counter(
            "aspen_raft_messages_failed",
            "Votes, heartbeats and entries that another node refused or did not answer.",
            raft.messages_failed,
        ),
        Family::counter(
            "aspen_raft_leader_changes",
            "Elections of leaders seen here, over all groups.",
            raft.leader_changes,
        ),
        Family::counter(
            "aspen_raft_handovers",
            "Times that this node gave up a group because another would lead it better.",
            raft.handovers,
        ),
        Family::counter(
            "aspen_raft_snapshots_sent",
            "Snapshots that followers have installed.",
            raft.snapshots_sent,
        ),
        Family::counter(
            "aspen_raft_snapshot_bytes_sent",
            "The bytes of these snapshots.",
            raft.snapshot_bytes_sent,
        ),
        Family::counter(
            "aspen_raft_snapshots_installed",
            "Snapshots installed here.",
            raft.snapshots_installed,
        ),
    ]
}

fn disk_metrics(usage: Option<DiskUsage>) -> [Family; 4] {
    let gauge = |name, help, value: fn(&DiskUsage) -> u64| {
        let value = usage.as_ref().map(value);
        Family::gauges(name, help, value.map(|value| (Vec::new(), value)))
    };
    [
        gauge(
            "aspen_disk_size_bytes",
            "Size of the disk under the data directory, without what is reserved.",
            |usage| usage.size_bytes,
        ),
        gauge("aspen_disk_free_bytes", "What is free of it.", |usage| usage.free_bytes),
        gauge("aspen_disk_log_bytes", "What the log takes of it.", |usage| usage.log_bytes),
        gauge("aspen_disk_state_bytes", "What the state and its snapshots take of it.", |usage| {
            usage.state_bytes
        }),
    ]
}

fn net_metrics(net: NetMetrics) -> Vec<Family> {
    let traffic = net.traffic;
    let online = net.peers.iter().filter(|peer| peer.online).count();
    let round_trips = net.peers.iter().filter_map(|peer| {
        let labels = vec![("peer", peer.node.get().to_string())];
        peer.rtt_us.map(|rtt_us| (labels, rtt_us as f64 / 1e6))
    });
    vec![
        Family::gauge("aspen_net_connections", "Open connections.", net.connections),
        Family::gauge(
            "aspen_net_client_connections",
            "Open connections of clients.",
            net.client_connections,
        ),
        Family::gauge("aspen_net_peers", "Other nodes of the cluster.", net.peers.len()),
        Family::gauge("aspen_net_peers_online", "Other nodes connected.", online),
        Family::gauges(
            "aspen_net_round_trip_seconds",
            "Round trip of packets to another node.",
            round_trips,
        ),
        Family::counter("aspen_net_bytes_in", "Bytes received.", traffic.bytes_in),
        Family::counter("aspen_net_bytes_out", "Bytes sent.", traffic.bytes_out),
        Family::counter("aspen_net_datagrams_in", "Datagrams received.", traffic.datagrams_in),
        Family::counter("aspen_net_datagrams_out", "Datagrams sent.", traffic.datagrams_out),
        Family::counter(
            "aspen_net_rejected_connections",
            "Connections refused.",
            net.rejected_connections,
        ),
        Family::counter("aspen_net_reconnects", "Connections renewed.", net.reconnects),
        Family::counter("aspen_net_requests_in", "Requests received.", net.requests_in),
        Family::counter("aspen_net_batches_in", "Batches received.", net.batches_in),
    ]
}
