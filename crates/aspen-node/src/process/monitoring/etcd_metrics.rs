//! The metrics that etcd's alerts and dashboards read. Only a node with a gateway has them.

use aspen_core::{GroupId, LogIndex};
use aspen_etcd::server::CallMetrics;
use aspen_storage::RedbLogStore;

use super::prometheus::Family;
use crate::base::core::Core;
use crate::disk::guard::{DiskGuard, DiskUsage};

pub(super) fn of_node(
    core: &Core,
    guard: &DiskGuard,
    log: &RedbLogStore,
    usage: Option<&DiskUsage>,
) -> Vec<Family> {
    let (group, raft) = (core.host.group(GroupId::ETCD), core.host.host_metrics());
    let size = group.as_ref().map(|group| group.state().size()).unwrap_or_default();
    let changes = group.as_ref().map_or(0, |group| group.leader_changes());
    let leader = group.filter(|group| group.hears_majority()).and_then(|group| group.leader());
    let [has_leader, is_leader] = [leader.is_some(), leader == Some(core.node)].map(u64::from);
    let gauge = |name, help, it: Option<u64>| Family::gauges(name, help, it.map(|it| (vec![], it)));
    let quota = usage.map(|usage| size.total_bytes + guard.room_bytes(usage));
    vec![
        Family::gauge("etcd_server_has_leader", "Whether the keyspace has a leader.", has_leader),
        Family::gauge("etcd_server_is_leader", "Whether this node leads it.", is_leader),
        Family::counter("etcd_server_leader_changes_seen", "Changes of its leader.", changes),
        gauge("etcd_server_quota_backend_bytes", "The size at which puts are refused.", quota),
        Family::gauge("etcd_mvcc_db_total_size_in_bytes", "The keyspace's size.", size.total_bytes),
        Family::gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "The same without free pages.",
            size.used_bytes,
        ),
        Family::histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "As aspen_log_sync_duration_seconds.",
            log.commit_durations(),
        ),
        Family::histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "As aspen_raft_apply_duration_seconds, which includes any wait for a flush.",
            raft.applies,
        ),
        Family::histogram(
            "etcd_network_peer_round_trip_time_seconds",
            "As aspen_raft_round_trip_duration_seconds.",
            raft.round_trips,
        ),
        Family::counter(
            "etcd_network_peer_sent_failures",
            "As aspen_raft_messages_failed.",
            raft.messages_failed,
        ),
    ]
}

pub(super) fn of_replication(core: &Core) -> [Family; 4] {
    let group = core.host.group(GroupId::ETCD).map(|group| group.metrics());
    let indexes = group.map(|metrics| [metrics.committed, metrics.applied]).unwrap_or_default();
    let [committed, applied] = indexes.map(|index| index.map_or(0, LogIndex::get));
    let traffic = core.links.metrics().traffic;
    [
        Family::counter("etcd_server_proposals_committed", "Committed log entries.", committed),
        Family::counter("etcd_server_proposals_applied", "Applied log entries.", applied),
        Family::counter(
            "etcd_network_peer_received_bytes",
            "As aspen_net_bytes_in.",
            traffic.bytes_in,
        ),
        Family::counter(
            "etcd_network_peer_sent_bytes",
            "As aspen_net_bytes_out.",
            traffic.bytes_out,
        ),
    ]
}

pub(super) fn of_calls(calls: &CallMetrics) -> [Family; 7] {
    let (mut started, mut handled, mut durations) = (Vec::new(), Vec::new(), Vec::new());
    for method in calls.by_method() {
        let with_code = |code| [vec![("grpc_code", code)], method.labels.clone()].concat();
        handled.extend(method.handled.into_iter().map(|(code, calls)| (with_code(code), calls)));
        started.push((method.labels.clone(), method.started));
        durations.push((method.labels, method.durations));
    }
    [
        Family::counter(
            "etcd_server_proposals_failed",
            "Write calls that were canceled, timed out or found no leader.",
            calls.failed_writes(),
        ),
        Family::gauge(
            "etcd_server_proposals_pending",
            "Write calls in progress.",
            calls.pending_writes(),
        ),
        Family::counter(
            "etcd_network_client_grpc_received_bytes",
            "Bytes of etcd clients' requests.",
            calls.received_bytes(),
        ),
        Family::counter(
            "etcd_network_client_grpc_sent_bytes",
            "Bytes of the responses to them.",
            calls.sent_bytes(),
        ),
        Family::counters("grpc_server_started", "Calls that etcd clients have begun.", started),
        Family::counters("grpc_server_handled", "Calls of etcd clients, by status.", handled),
        Family::histograms("grpc_server_handling_seconds", "Their durations.", durations),
    ]
}

pub(super) fn expiry(unix_time_s: u64) -> Family {
    let help = "When the gateway's certificate or the last trusted one expires, as Unix time.";
    Family::gauge("aspen_etcd_certificate_expiry_seconds", help, unix_time_s)
}
