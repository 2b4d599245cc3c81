//! Metrics that show when and why writes are slowed.

use aspen_raft::RaftHost;

use super::Family;

pub(super) fn families(host: &RaftHost) -> [Family; 5] {
    let groups = host.groups();
    let delays = host.host_metrics().write_delays.into_iter();
    let lag = groups.iter().map(|group| group.apply_lag()).max();
    let wal_bytes = groups.iter().map(|group| group.state().files().write_delays().wal_bytes).max();
    let backlog =
        groups.iter().map(|group| group.state().files().write_delays().merge_backlog_bytes);
    [
        Family::gauge(
            "aspen_state_merge_backlog_bytes",
            "Size of the sorted runs whose merge is due.",
            backlog.sum::<u64>(),
        ),
        Family::labelled_seconds(
            "aspen_write_throttle_seconds",
            "How long writes were delayed so that storage or a follower could keep up.",
            delays.map(|(cause, total)| (vec![("cause", cause.to_owned())], total)),
        ),
        Family::gauge(
            "aspen_write_pacing_seconds",
            "How long a log entry waits for the CPU, while writes are paced for lack of it.",
            host.write_pacing().as_secs_f64(),
        ),
        Family::gauge(
            "aspen_raft_apply_lag_seconds",
            "How long the oldest committed entry has waited to be applied by a follower here.",
            lag.unwrap_or_default().as_secs_f64(),
        ),
        Family::gauge(
            "aspen_state_wal_bytes",
            "Size of the largest SQLite write-ahead log.",
            wal_bytes.unwrap_or(0),
        ),
    ]
}
