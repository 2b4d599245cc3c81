# Alert rules for Prometheus. docs/monitoring.md says how to load them, and what to do for each.
# The rules expect that the name of the scrape job contains "aspen".
groups:
  - name: aspen
    rules:
      - alert: AspenNodeDown
        expr: up{job=~".*aspen.*"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} does not answer."

      - alert: AspenClusterDown
        expr: max by (job) (up{job=~".*aspen.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} responds."

      # With service discovery, nodes that are gone have no `up` series at all.
      - alert: AspenNoTargets
        expr: |
          absent(up{job=~".*aspen.*"})
            or (max by (job) (max_over_time(up{job=~".*aspen.*"}[1h])) unless max by (job) (up))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no Aspen node to scrape {{ with $labels.job }}in {{ . }}{{ end }}"

      - alert: AspenNoLeader
        expr: aspen_raft_groups_without_leader > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} have no leader: their keys cannot be written."

      - alert: AspenInsufficientMembers
        expr: aspen_raft_groups_without_majority > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} do not hear from a majority."

      # The two rules above need a surviving replica. `min` ignores one node that is cut off.
      - alert: AspenShardsUnreachable
        expr: min by (job) (aspen_shards_unreachable) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have lost a majority of their replicas."

      - alert: AspenReplicaStopped
        expr: aspen_raft_groups_stopped > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have stopped after a failure."

      - alert: AspenReplicaQuarantined
        expr: aspen_replicas_quarantined > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} damaged replicas on {{ $labels.instance }} are not rebuilt."

      - alert: AspenReplicaRepaired
        expr: increase(aspen_replica_repairs_total[1h]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has rebuilt a damaged replica."

      - alert: AspenReplicasDisputed
        expr: aspen_groups_disputed > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The replicas of {{ $value }} groups differ, and no majority agrees."

      - alert: AspenStorageStalled
        expr: aspen_ailing{cause=~".+_stalled"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The storage of {{ $labels.instance }} has stalled ({{ $labels.cause }})."

      - alert: AspenFlushFailing
        expr: aspen_ailing{cause="flush_failing"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} cannot write its state files."

      - alert: AspenNodeSlow
        expr: aspen_ailing{cause=~"slow_disk|starved"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} is slow ({{ $labels.cause }})."

      - alert: AspenWritesSlowed
        expr: rate(aspen_write_throttle_seconds_total[5m]) > 0.25
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} keeps slowing writes ({{ $labels.cause }})."

      # A restart of every node in turn changes each group's leader about twice.
      - alert: AspenLeaderChanges
        expr: increase(aspen_raft_leader_changes_total[15m]) > 3 + 2 * aspen_raft_groups
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} changes of leaders in 15 minutes."

      - alert: AspenPeerDisconnected
        expr: aspen_net_peers_online < aspen_net_peers
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is connected with {{ $value }} other nodes only."

      # Thresholds of quantiles must be bucket bounds, because values in between are interpolated.
      - alert: AspenSlowPeers
        expr: |
          histogram_quantile(0.99, rate(aspen_raft_round_trip_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Other nodes answer {{ $labels.instance }} in {{ $value | humanizeDuration }} (p99)."

      - alert: AspenMessagesFailed
        expr: |
          rate(aspen_raft_messages_failed_total[5m])
            > 0.05 * rate(aspen_raft_round_trip_duration_seconds_count[5m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the messages of {{ $labels.instance }} to other nodes fail."

      - alert: AspenFailedProposals
        expr: increase(aspen_raft_proposals_failed_total[15m]) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} proposals have failed on {{ $labels.instance }} in 15 minutes."

      - alert: AspenRequestErrors
        expr: |
          sum by (job, instance, kind) (
            rate(aspen_request_errors_total{error=~"bug|corrupt|overloaded|timeout|unavailable"}[5m])
          )
            > 0.01 * sum by (job, instance, kind) (rate(aspen_request_duration_seconds_count[5m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 1 % of the {{ $labels.kind }} requests to {{ $labels.instance }} fail."

      - alert: AspenManyRequestErrors
        expr: |
          sum by (job, instance, kind) (
            rate(aspen_request_errors_total{error=~"bug|corrupt|overloaded|timeout|unavailable"}[5m])
          )
            > 0.05 * sum by (job, instance, kind) (rate(aspen_request_duration_seconds_count[5m]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5 % of the {{ $labels.kind }} requests to {{ $labels.instance }} fail."

      - alert: AspenSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (job, instance, kind, le) (
            rate(aspen_request_duration_seconds_bucket{kind=~"read|write|lease", outcome="ok"}[5m])
          )) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.kind }} requests to {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)."

      - alert: AspenSlowSyncs
        expr: |
          histogram_quantile(0.99, rate(aspen_log_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Syncs of the log on {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)."

      - alert: AspenVerySlowSyncs
        expr: |
          histogram_quantile(0.99, rate(aspen_log_sync_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Syncs of the log on {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)."

      - alert: AspenSlowApplies
        expr: |
          histogram_quantile(0.99, rate(aspen_raft_apply_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} applies entries in {{ $value | humanizeDuration }} (p99)."

      - alert: AspenApplyLag
        expr: aspen_raft_unapplied_entries > 5000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed entries of one group still to apply."

      - alert: AspenFollowerLag
        expr: aspen_raft_follower_lag_entries > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.follower }} lacks {{ $value }} entries of a group led by {{ $labels.instance }}."

      - alert: AspenTableFilling
        expr: aspen_table_fill_ratio > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The table of {{ $labels.table }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} full."

      # By default a node refuses puts when less than 5 % of its disk, or only its reserve, is free.
      - alert: AspenDiskNearlyFull
        expr: |
          aspen_disk_free_bytes < 0.1 * aspen_disk_size_bytes
            or aspen_disk_free_bytes < clamp_max(0.375 * aspen_disk_size_bytes, 192 * 1024 * 1024)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize1024 }}B are free on the disk of {{ $labels.instance }}."

      - alert: AspenDiskFilling
        expr: |
          predict_linear(aspen_disk_free_bytes[6h], 24 * 3600) < 0.05 * aspen_disk_size_bytes
            and aspen_disk_free_bytes < 0.5 * aspen_disk_size_bytes
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."

      # Also fires for a day if a job's last backup disappears with its machine.
      - alert: AspenBackupStalled
        expr: |
          time() - (
            aspen_backup_last_time_seconds
              or on (job) max by (job) (max_over_time(aspen_backup_last_time_seconds[1d]))
          ) > 300
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The continuous backup on {{ or $labels.instance $labels.job }} is {{ $value | humanizeDuration }} behind."

      - alert: AspenBackupOverdue
        expr: min by (job) (aspen_backup_overdue_seconds) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The next restore point of {{ $labels.job }} is {{ $value | humanizeDuration }} overdue."

      # A job that keeps failing looks healthy during each new attempt.
      - alert: AspenBackupFailing
        expr: max by (job) (avg_over_time(aspen_backup_failing[10m])) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backups of {{ $labels.job }} cannot be written, read or pruned."

      - alert: AspenBackupGap
        expr: increase(aspen_backup_gaps_total[1h]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The continuous backup on {{ $labels.instance }} has missed changes."

      - alert: AspenResizeStuck
        expr: |
          max by (job) (aspen_resize_running) == 1 and (
            max by (job) (avg_over_time(aspen_resize_blocked[10m])) > 0.5
              or sum by (job) (changes(aspen_resize_copied_bytes[10m])) == 0
          )
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The resize of {{ $labels.job }} is blocked or copies nothing."

      # Compares with Prometheus' own clock.
      - alert: AspenClockOffset
        expr: abs(aspen_time_seconds - timestamp(aspen_time_seconds)) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."

      - alert: AspenRejectedConnections
        expr: increase(aspen_net_rejected_connections_total[15m]) > 10
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} has refused {{ $value | humanize }} connections in 15 minutes."
