# Prometheus alerting rules for viewline. The job that scrapes the nodes' admin ports must be named viewline. If it
# scrapes several clusters, label the targets of each with `cluster`. See docs/operate/MONITORING.md for the procedures.
groups:
  - name: viewline
    rules:
      # The groups that should exist, and their sizes. A replica of the coordinator that is not ready may have an
      # outdated map. While none is ready, the map cannot change, so the last result stays.
      - record: viewline:map_members
        expr: |
          max by (cluster, group) (label_replace(
            viewline_coordinator_map_members and ignoring (map_group) viewline_ready == 1,
            "group", "$1", "map_group", "(.*)"
          ))
          or (
            viewline:map_members and on (cluster) up{job="viewline"}
            unless on (cluster) viewline_ready{group="0"} == 1
          )

      # Shards that have replicas, but are not in the map: they are being added, or have been removed.
      - record: viewline:unmapped_groups
        expr: |
          group by (cluster, group) (viewline_ready) and on (cluster) viewline:map_members
          unless viewline:map_members

      - alert: ViewlineNodeDown
        expr: up{job="viewline"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is unreachable."
          description: "Restart it, or replace its replicas if the machine is lost. If it was removed, delete its target."

      # Service discovery removes the targets of deleted pods, which silences the other alerts. A cluster may have
      # been deleted on purpose, so its own alert ends after an hour.
      - alert: ViewlineNoTargets
        expr: |
          group by (cluster) (last_over_time(up{job="viewline"}[1h])) unless on (cluster) up{job="viewline"}
          or on () absent(up{job="viewline"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The job viewline has no targets{{ with $labels.cluster }} in cluster {{ . }}{{ end }}."
          description: "Check that the nodes exist, and the job's name and service discovery."

      - alert: ViewlineReplicaDown
        expr: viewline_ready == 0 unless on (cluster, group) viewline:unmapped_groups
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} of group {{ $labels.group }} is not ready."
          description: "See /readyz of {{ $labels.instance }} and `viewline status` for the reason."

      # While a target is down, ViewlineNodeDown explains what is missing.
      - alert: ViewlineReplicaMissing
        expr: |
          viewline:map_members - count by (cluster, group) (viewline_ready) > 0
          unless on (cluster) up{job="viewline"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No target has {{ $value }} of the replicas of group {{ $labels.group }}."
          description: "`viewline status` lists their nodes. Check that they run, and that the job finds them."

      - alert: ViewlineNodeSick
        expr: max by (cluster, instance, reason) (viewline_sick) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is sick: {{ $labels.reason }}."
          description: "Check its disk, or its link to the coordinator's primary. It recovers by itself when the fault ends."

      - alert: ViewlineContradiction
        expr: viewline_node_contradictions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A replica on {{ $labels.instance }} contradicts its group: acknowledged writes may be lost."
          description: "`viewline status` names it. Keep all directories until you have decided which data are right."

      # A group of one or two never tolerates a failure, so it is excluded.
      - alert: ViewlineNoneToSpare
        expr: |
          sum by (cluster, group) (viewline_ready) <= 1 + floor(
            ((viewline:map_members or on (cluster) max by (cluster, group) (viewline_replication_members)) > 2) / 2
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} loses its quorum if one more replica fails."
          description: "`viewline status` shows which replicas are missing."

      # Without a map, a group that has no series is expected for an hour, and after that while a target is down.
      - alert: ViewlineNoPrimary
        expr: |
          group by (cluster, group) (
            viewline:map_members or on (cluster) (
              last_over_time(viewline_replication_members[1h])
              or last_over_time(ALERTS{alertname="ViewlineNoPrimary", alertstate="firing"}[1h])
              and on (cluster) up{job="viewline"} == 0
            )
          )
          and on (cluster) up{job="viewline"}
          unless sum by (cluster, group) (viewline_serving) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no primary: its data is unavailable."
          description: "`viewline status` shows which replicas it needs."

      - alert: ViewlineLag
        expr: viewline_replication_lag_operations > 5000 unless on (cluster, group) viewline:unmapped_groups
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} of group {{ $labels.group }} is {{ $value }} operations behind."
          description: "Its disk, CPU or network is slower than that of the other replicas."

      # `for` is longer than the window, so that one stall, such as a failover, does not fire the latency alerts.
      - alert: ViewlineSlowRequests
        expr: |
          1 - rate(viewline_node_request_duration_seconds_bucket{le="0.5"}[2m])
            / ignoring (le) rate(viewline_node_request_duration_seconds_count[2m]) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.kind }} requests at {{ $labels.instance }} take over 500 ms."
          description: "Check the disks, CPU and network of the node and its backups, and run `viewline txns`."

      # This counts long waits, because short waits for other keys would hide them in a percentile. Prometheus 3 stores the
      # bound as 1.0.
      - alert: ViewlineLongQueueWaits
        expr: |
          rate(viewline_node_queue_wait_seconds_count[2m])
            - ignoring (le) rate(viewline_node_queue_wait_seconds_bucket{le=~"1|1[.]0"}[2m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | printf "%.1f" }} transactions per second wait over 1 s for a hot key at {{ $labels.instance }}.'
          description: "`viewline hot` names the key. Shorten its transactions, use atomic operations, or split the key."

      # Calls with short deadlines are refused before their waits are long enough for ViewlineLongQueueWaits.
      - alert: ViewlineCallsRefused
        expr: rate(viewline_shard_calls_refused_total[2m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Shard {{ $labels.group }} is overloaded: {{ $value | printf "%.1f" }} calls per second are refused.'
          description: "If `viewline hot` names a key, relieve it. Otherwise reduce the load, or add shards."

      - alert: ViewlineDiskNearlyFull
        expr: |
          viewline_disk_free_bytes < 0.1 * viewline_disk_size_bytes and viewline_disk_free_bytes < 10e9
          or viewline_disk_free_bytes < 0.15 * viewline_disk_size_bytes and viewline_disk_free_bytes < 50e9
          and viewline_shard_spilled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B free."
          description: "A replica stops accepting writes at 32 MiB free, and a spilled shard stops growing much earlier. Free up space, or move the replica to a larger disk."

      - alert: ViewlineMemoryNearlyFull
        expr: |
          viewline_shard_data_bytes > 0.9 * viewline_shard_memory_max_bytes and viewline_shard_memory_max_bytes > 0
          unless viewline_shard_can_spill == 1
          unless on (cluster, group) viewline:unmapped_groups
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.group }} uses {{ $value | humanize1024 }}B at {{ $labels.instance }}, close to its memory limit."
          description: "At the limit, the shard rejects writes that add data. Delete keys, or raise `memory`."

      - alert: ViewlineShardCannotGrow
        expr: |
          (
            viewline_shard_disk_spare_bytes == 0
            or viewline_shard_disk_full == 1 and viewline_shard_can_spill == 1
            and (viewline_shard_spilled == 1 or viewline_shard_data_bytes > 0.9 * (viewline_shard_memory_max_bytes > 0))
          )
          unless on (cluster, group) viewline:unmapped_groups
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is too full for shard {{ $labels.group }} to grow."
          description: "If the shard needs this replica for a majority, it refuses writes that add data. Delete keys, or free disk space."

      - alert: ViewlineWritesSlowed
        expr: sum by (cluster, group) (rate(viewline_shard_writes_slowed_total[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.group }} gets writes faster than it can move them to disk."
          description: "Raise `memory`, use faster disks, or add shards."

      # Each node's offset from the scrape time is compared with the median offset, so Prometheus's own clock cancels out.
      - alert: ViewlineClockOff
        expr: |
          abs(
            (viewline_node_clock_seconds - timestamp(viewline_node_clock_seconds)) - on (cluster) group_left ()
            quantile by (cluster) (0.5, viewline_node_clock_seconds - timestamp(viewline_node_clock_seconds))
          ) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes by {{ $value | humanizeDuration }}."
          description: "Synchronize the clock. Meanwhile, the cluster uses the time of the majority of its coordinator replicas."

      # In the last quarter of a certificate's lifetime, and for 30 days at most.
      - alert: ViewlineCertificateEnds
        expr: |
          viewline_node_certificate_ends_seconds - time() < 30 * 86400
          unless viewline_node_certificate_ends_seconds - time() >= viewline_node_certificate_lifetime_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Renew it in the node's identity directory; no restart is needed. `viewline cert show` reports whether the CA is what expires."

      # Here and in the alerts on moves, a replica that is not ready is ignored, because its state may be outdated.
      - alert: ViewlineInDoubt
        expr: max by (cluster, group) (viewline_oldest_prepared_seconds unless viewline_ready == 0) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.group }} has had a transaction in doubt for {{ $value | humanizeDuration }}."
          description: "Another participant is unreachable, and the transaction blocks its keys. `viewline txns` names that shard: restore it."

      - alert: ViewlineNodeDead
        expr: sum by (cluster) (viewline_coordinator_nodes{state="dead"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are dead."
          description: "Their replicas are rebuilt where possible. Restart them, or run `viewline nodes remove`."

      - alert: ViewlineNodesFlapping
        expr: sum by (cluster) (increase(viewline_coordinator_suspicions_total[30m])) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Nodes have often been suspect in the last 30 minutes."
          description: "The log of the coordinator's primary names them. Check their network, CPU and disks."

      - alert: ViewlinePlanBlocked
        expr: sum by (cluster) (viewline_coordinator_plan_steps{state="blocked"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} steps of the planner are blocked."
          description: "`viewline plan` says what is missing."

      # A cluster in a single zone is not meant to survive its loss.
      - alert: ViewlineZoneCritical
        expr: |
          max by (cluster, node_zone) (viewline_coordinator_zone_dependent_groups) > 0
          and on (cluster)
          count by (cluster) (group by (cluster, node_zone) (viewline_coordinator_zone_dependent_groups)) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The loss of zone {{ $labels.node_zone }} would stop {{ $value }} groups."
          description: "Every group needs working replicas in at least three zones. See `viewline status`."

      - alert: ViewlineMovesFailing
        expr: |
          max by (cluster) (viewline_coordinator_slots_to_move unless viewline_ready == 0) > 0
          and sum by (cluster) (increase(viewline_coordinator_moves_total{outcome="cancelled"}[15m])) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Moves keep being cancelled, and {{ $value }} slots wait."
          description: "`viewline shard` says why."

      - alert: ViewlineMoveStalled
        expr: |
          max by (cluster) (viewline_coordinator_slots_to_move unless viewline_ready == 0) > 0
          unless on (cluster) increase(viewline_coordinator_moved_bytes_total[5m]) > 0
          unless on (cluster) increase(viewline_coordinator_moves_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A move makes no progress, and {{ $value }} slots wait."
          description: "`viewline shard` names the shard that it waits for: restore that shard."

      # Before the first backup, the age counts from when backups were first expected. The ranges bridge restarts. A
      # success far in the future comes from a node with a wrong clock.
      - alert: ViewlineBackupOverdue
        expr: |
          time() - (
            max by (cluster) (last_over_time(viewline_node_backup_last_success_timestamp_seconds[10m]) > 0 < time() + 3600)
            or min by (cluster) (last_over_time(viewline_node_backup_expected_since_timestamp_seconds[10m]) > 0)
          ) > max by (cluster) (last_over_time(viewline_node_backup_max_age_seconds[10m]) > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No backup has succeeded for {{ $value | humanizeDuration }}."
          description: "Check the output of the job that runs `viewline backup`."

      # The metric comes from `viewline backup --metrics-file`, through the textfile collector of node_exporter: see docs/operate/BACKUP.md.
      - alert: ViewlineBackupTooOld
        expr: time() - max by (cluster) (viewline_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last successful backup is {{ $value | humanizeDuration }} old."
          description: "Check the output of the job that runs `viewline backup`."
