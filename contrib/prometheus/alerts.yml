# Alerts for viewline, for `rule_files` of Prometheus. The job that scrapes the nodes' admin ports has to be called viewline. If it
# scrapes several clusters, give the targets of each a label `cluster`. docs/OPERATING.md says what to do.
groups:
  - name: viewline
    rules:
      - alert: ViewlineNodeDown
        expr: up{job="viewline"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer."
          description: "Start it again, or replace its replicas if the machine is lost."

      - alert: ViewlineReplicaDown
        expr: viewline_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} of group {{ $labels.group }} neither serves nor follows."
          description: "/readyz of {{ $labels.instance }} and `viewline status` say why."

      # A group of one or two never has a replica to spare.
      - alert: ViewlineNoneToSpare
        expr: |
          sum by (cluster, group) (viewline_ready) <= floor(max by (cluster, group) (viewline_replication_members) / 2) + 1
          and max by (cluster, group) (viewline_replication_members) > 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} stops when it loses one more replica."
          description: "`viewline status` says which replicas are missing."

      # A group whose nodes are all down has no series, so the alert's own series keeps it firing. It resolves when the group serves
      # again, or when the cluster's targets are removed.
      - alert: ViewlineNoPrimary
        expr: |
          (
            group by (cluster, group) (last_over_time(viewline_replication_members[1h]))
            or group by (cluster, group) (last_over_time(ALERTS{alertname="ViewlineNoPrimary", alertstate="firing"}[1h]))
          )
          and on (cluster) up{job="viewline"}
          unless sum by (cluster, group) (viewline_serving) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no primary: its part of the data cannot be reached."
          description: "`viewline status` says which replicas it needs."

      - alert: ViewlineLag
        expr: viewline_replication_lag_operations > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.replica }} of group {{ $labels.group }} is {{ $value }} operations behind."
          description: "Its disk, its processor or its network is slower than those of the others."

      - alert: ViewlineDiskNearlyFull
        expr: viewline_disk_free_bytes < 0.1 * viewline_disk_size_bytes and viewline_disk_free_bytes < 10e9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left."
          description: "A replica takes no writes when 32 MiB are left. Make room, or move the replica to a larger disk."

      - alert: ViewlineMemoryNearlyFull
        expr: viewline_shard_memory_bytes > 0.9 * viewline_shard_memory_max_bytes and viewline_shard_memory_max_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.group }} uses {{ $value | humanize1024 }}B at {{ $labels.instance }}, nearly its limit."
          description: "At the limit it refuses writes that make an object larger. Delete objects, or raise `memory`."

      # A sample has the time at which Prometheus asked, so that its own clock does not count.
      - alert: ViewlineClockOff
        expr: |
          abs(
            (viewline_node_clock_seconds - timestamp(viewline_node_clock_seconds)) - on (cluster) group_left ()
            quantile by (cluster) (0.5, viewline_node_clock_seconds - timestamp(viewline_node_clock_seconds))
          ) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} away from those of the others."
          description: "Set it. The cluster goes by the majority of its coordinators meanwhile."

      # In the last quarter of a certificate's lifetime, and for 30 days at most. Nodes of older releases do not export the lifetime.
      - alert: ViewlineCertificateEnds
        expr: |
          viewline_node_certificate_ends_seconds - time() < 30 * 86400
          unless viewline_node_certificate_ends_seconds - time() >= viewline_node_certificate_lifetime_seconds / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          description: "Put a new one into its identity directory; the node needs no restart. `viewline cert show` says if it is the CA that expires."

      - alert: ViewlineInDoubt
        expr: max by (cluster, group) (viewline_oldest_prepared_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.group }} has had a transaction in doubt for {{ $value | humanizeDuration }}."
          description: "Another shard does not answer, and others wait for the objects. `viewline txns` names the shard: bring it back."

      # The metric comes from `viewline backup --metrics-file`, through the textfile collector of node_exporter: see docs/BACKUP.md.
      - alert: ViewlineBackupTooOld
        expr: time() - max by (cluster) (viewline_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last successful backup is {{ $value | humanizeDuration }} old."
          description: "Read the output of the job that runs `viewline backup`."
