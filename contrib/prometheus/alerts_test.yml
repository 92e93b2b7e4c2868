# `promtool test rules alerts_test.yml`: which alerts fire in each case, and no others.
# cluster/alerts_test.go tests every rule while things disappear, and cluster/contrib_test.go with real clusters.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a shard whose three replicas are well
    interval: 15s
    input_series:
      - {series: 'up{job="viewline", instance="a"}', values: 1+0x60}
      - {series: 'viewline_ready{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_ready{instance="b", group="1", replica="2"}', values: 1+0x60}
      - {series: 'viewline_ready{instance="c", group="1", replica="3"}', values: 1+0x60}
      - {series: 'viewline_serving{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_replication_members{instance="a", group="1", replica="1"}', values: 3+0x60}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}

  - name: a node has a hung disk
    interval: 15s
    input_series:
      - {series: 'up{job="viewline", instance="a"}', values: 1+0x60}
      - {series: 'viewline_sick{instance="a", group="0", reason="disk_stalled"}', values: 1+0x60}
      - {series: 'viewline_sick{instance="a", group="1", reason="disk_stalled"}', values: 1+0x60}
      - {series: 'viewline_sick{instance="a", group="1", reason="disk_slow"}', values: 0+0x60}
    promql_expr_test:
      - expr: count by (alertname, instance, reason) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineNodeSick", instance="a", reason="disk_stalled"}', value: 1}

  - name: a node keeps a replica that contradicts its group
    interval: 15s
    input_series:
      - {series: 'up{job="viewline", instance="a"}', values: 1+0x60}
      - {series: 'viewline_node_contradictions{instance="a"}', values: 1+0x60}
      - {series: 'viewline_node_contradictions{instance="b"}', values: 0+0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineContradiction", instance="a"}', value: 1}

  - name: a group of one has none to spare, and that is no news
    interval: 15s
    input_series:
      - &target {series: 'up{job="viewline", instance="a"}', values: 1+0x90}
      - {series: 'viewline_ready{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_serving{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_replication_members{instance="a", group="1", replica="1"}', values: 1+0x60}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}

  - name: the only node of a shard ends after five minutes
    interval: 15s
    input_series:
      - {series: 'up{job="viewline", instance="a"}', values: 1+0x20 0+0x40}
      - {series: 'viewline_ready{instance="a", group="1", replica="1"}', values: 1+0x20 stale}
      - {series: 'viewline_serving{instance="a", group="1", replica="1"}', values: 1+0x20 stale}
      - {series: 'viewline_replication_members{instance="a", group="1", replica="1"}', values: 1+0x20 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineNodeDown"}', value: 1}
          - {labels: '{alertname="ViewlineNoPrimary"}', value: 1}

  - name: one of three replicas is in trouble, and another is far behind
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_ready{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_ready{instance="b", group="1", replica="2"}', values: 1+0x60}
      - {series: 'viewline_ready{instance="c", group="1", replica="3"}', values: 0+0x60}
      - {series: 'viewline_serving{instance="a", group="1", replica="1"}', values: 1+0x60}
      - {series: 'viewline_replication_members{instance="a", group="1", replica="1"}', values: 3+0x60}
      - {series: 'viewline_replication_lag_operations{instance="b", group="1", replica="2"}', values: 9000+0x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineReplicaDown"}', value: 1}
          - {labels: '{alertname="ViewlineNoneToSpare"}', value: 1}
          - {labels: '{alertname="ViewlineLag"}', value: 1}

  - name: a disk and a memory that are nearly full, and a transaction that waits
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_disk_free_bytes{instance="a", group="1", replica="1"}', values: 1000000000+0x60}
      - {series: 'viewline_disk_size_bytes{instance="a", group="1", replica="1"}', values: 50000000000+0x60}
      - {series: 'viewline_disk_free_bytes{instance="b", group="1", replica="2"}', values: 20000000000+0x60}
      - {series: 'viewline_disk_size_bytes{instance="b", group="1", replica="2"}', values: 500000000000+0x60}
      - {series: 'viewline_shard_data_bytes{instance="a", group="1", replica="1"}', values: 95+0x60}
      - {series: 'viewline_shard_memory_max_bytes{instance="a", group="1", replica="1"}', values: 100+0x60}
      - {series: 'viewline_shard_data_bytes{instance="b", group="1", replica="2"}', values: 95+0x60}
      - {series: 'viewline_shard_memory_max_bytes{instance="b", group="1", replica="2"}', values: 0+0x60}
      - {series: 'viewline_oldest_prepared_seconds{instance="a", group="1", replica="1"}', values: 0+15x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="ViewlineMemoryNearlyFull"}', value: 1}
          - {labels: '{alertname="ViewlineInDoubt"}', value: 1}

  - name: a replica that is about to spill, and a spilled one with a slow, full disk
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_shard_data_bytes{instance="a", group="1"}', values: 95+0x90}
      - {series: 'viewline_shard_memory_max_bytes{instance="a", group="1"}', values: 100+0x90}
      - {series: 'viewline_shard_can_spill{instance="a", group="1"}', values: 1+0x90}
      - {series: 'viewline_shard_can_spill{instance="b", group="1"}', values: 1+0x90}
      - {series: 'viewline_shard_spilled{instance="b", group="1"}', values: 1+0x90}
      - {series: 'viewline_shard_disk_full{instance="b", group="1"}', values: 1+0x90}
      - {series: 'viewline_shard_disk_spare_bytes{instance="a", group="1"}', values: 1000+0x90}
      - {series: 'viewline_shard_disk_spare_bytes{instance="a", group="2"}', values: 0+0x90}
      - {series: 'viewline_shard_writes_slowed_total{instance="b", group="1"}', values: 0+5x90}
      - {series: 'viewline_disk_free_bytes{instance="b", group="1"}', values: 15000000000+0x90}
      - {series: 'viewline_disk_size_bytes{instance="b", group="1"}', values: 500000000000+0x90}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ViewlineDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="ViewlineShardCannotGrow"}', value: 2}
          - {labels: '{alertname="ViewlineWritesSlowed"}', value: 1}

  - name: one of three clocks is a minute behind, and all are ahead of that of Prometheus
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_node_clock_seconds{instance="a"}', values: 1000+15x60}
      - {series: 'viewline_node_clock_seconds{instance="b"}', values: 1001+15x60}
      - {series: 'viewline_node_clock_seconds{instance="c"}', values: 940+15x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineClockOff", instance="c"}', value: 1}

  - name: one certificate ends in ten days, another in a year
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_node_certificate_ends_seconds{instance="a"}', values: 864000+0x60}
      - {series: 'viewline_node_certificate_ends_seconds{instance="b"}', values: 31536000+0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineCertificateEnds", instance="a"}', value: 1}

  - name: of two certificates that last a day, one was not renewed
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_node_certificate_ends_seconds{instance="a"}', values: 30000+0x60}
      - {series: 'viewline_node_certificate_lifetime_seconds{instance="a"}', values: 86400+0x60}
      - {series: 'viewline_node_certificate_ends_seconds{instance="b"}', values: 20000+0x60}
      - {series: 'viewline_node_certificate_lifetime_seconds{instance="b"}', values: 86400+0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineCertificateEnds", instance="b"}', value: 1}

  - name: two clusters are down for three hours; then one returns, and the targets of the other are removed
    interval: 1m
    input_series:
      - {series: 'up{job="viewline", cluster="x", instance="a"}', values: 1+0x5 0+0x179 1+0x20}
      - {series: 'viewline_serving{cluster="x", instance="a", group="1", replica="1"}', values: 1+0x5 stale _x179 1+0x20}
      - {series: 'viewline_replication_members{cluster="x", instance="a", group="1", replica="1"}', values: 1+0x5 stale _x179 1+0x20}
      - {series: 'up{job="viewline", cluster="y", instance="b"}', values: 1+0x5 0+0x179 stale}
      - {series: 'viewline_serving{cluster="y", instance="b", group="1", replica="1"}', values: 1+0x5 stale}
      - {series: 'viewline_replication_members{cluster="y", instance="b", group="1", replica="1"}', values: 1+0x5 stale}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ViewlineNoPrimary", alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{cluster="x"}', value: 1}
          - {labels: '{cluster="y"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3h20m
        exp_samples:
          - {labels: '{alertname="ViewlineNoTargets", cluster="y"}', value: 1}

  - name: without a map, a removed shard is forgotten after an hour, like a cluster without targets
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_replication_members{instance="a", group="2"}', values: 1 stale}
      - {series: 'up{job="viewline", cluster="y"}', values: 1 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 61m, exp_samples: []}

  - name: b is cut off during a move, shard 2 is removed, and then the other nodes vanish
    interval: 1m
    input_series:
      - {series: 'up{job="viewline", instance="b"}', values: 1x20}
      - {series: 'viewline_ready{instance="a", group="0"}', values: 1x4 stale}
      - {series: 'viewline_coordinator_map_members{instance="a", group="0", map_group="1"}', values: 3x4 stale}
      - {series: 'viewline_coordinator_map_members{instance="a", group="0", map_group="2"}', values: 3x2 stale}
      - {series: 'viewline_ready{instance="b", group="0"}', values: 1 0x20}
      - {series: 'viewline_coordinator_map_members{instance="b", group="0", map_group="2"}', values: 3x20}
      - {series: 'viewline_coordinator_slots_to_move{instance="b", group="0"}', values: 9x20}
      - {series: 'viewline_ready{instance="b", group="2"}', values: 1 0x20}
      - {series: 'viewline_replication_members{instance="b", group="2"}', values: 3x20}
      - {series: 'viewline_oldest_prepared_seconds{instance="b", group="2"}', values: 0+60x20}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing", group!="0"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ViewlineNoPrimary", group="1"}', value: 1}

  - name: backups are overdue despite restarts and a wrong clock, but not if the cluster is restored or expects none
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_node_backup_max_age_seconds{cluster="restarts"}', values: 300x6 stale 300x2 stale 300x2 stale}
      - {series: 'viewline_node_backup_last_success_timestamp_seconds{cluster="restarts"}', values: 1x6 stale 1x2 stale 1x2 stale}
      - {series: 'viewline_node_backup_max_age_seconds{cluster="clock"}', values: 300x15}
      - {series: 'viewline_node_backup_last_success_timestamp_seconds{cluster="clock", instance="a"}', values: 1x15}
      - {series: 'viewline_node_backup_last_success_timestamp_seconds{cluster="clock", instance="b"}', values: 90000x15}
      - {series: 'viewline_node_backup_max_age_seconds{cluster="restored"}', values: 300x15}
      - {series: 'viewline_node_backup_last_success_timestamp_seconds{cluster="restored"}', values: 1x12 0x2}
      - {series: 'viewline_node_backup_expected_since_timestamp_seconds{cluster="restored"}', values: 1x12 780x2}
      - {series: 'viewline_node_backup_max_age_seconds{cluster="none"}', values: 300x12 0x2}
      - {series: 'viewline_node_backup_last_success_timestamp_seconds{cluster="none"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ViewlineBackupOverdue", cluster="restarts"}', value: 1}
          - {labels: '{alertname="ViewlineBackupOverdue", cluster="clock"}', value: 1}

  - name: one cluster was backed up 27 hours ago, another 25 hours ago
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_backup_last_success_timestamp_seconds{cluster="x"}', values: -97200+0x60}
      - {series: 'viewline_backup_last_success_timestamp_seconds{cluster="y", instance="a"}', values: -97200+0x60}
      - {series: 'viewline_backup_last_success_timestamp_seconds{cluster="y", instance="b"}', values: -90000+0x60}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ViewlineBackupTooOld", cluster="x"}', value: 1}

  - name: one cluster has a dead node, blocked steps and many suspicions; another has a suspect node and running steps
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_coordinator_nodes{cluster="x", state="dead"}', values: 1+0x30}
      - {series: 'viewline_coordinator_plan_steps{cluster="x", state="blocked"}', values: 2+0x30}
      - {series: 'viewline_coordinator_suspicions_total{cluster="x"}', values: 0+1x30}
      - {series: 'viewline_coordinator_nodes{cluster="y", state="dead"}', values: 0+0x30}
      - {series: 'viewline_coordinator_nodes{cluster="y", state="suspect"}', values: 1+0x30}
      - {series: 'viewline_coordinator_plan_steps{cluster="y", state="running"}', values: 2+0x30}
      - {series: 'viewline_coordinator_suspicions_total{cluster="y"}', values: 0+0x10 1+0x19}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ViewlineNodeDead", cluster="x"}', value: 1}
          - {labels: '{alertname="ViewlineNodesFlapping", cluster="x"}', value: 1}
          - {labels: '{alertname="ViewlinePlanBlocked", cluster="x"}', value: 1}

  - name: one cluster depends on one of its zones; another has only one
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_coordinator_zone_dependent_groups{cluster="x", node_zone="a"}', values: 2+0x30}
      - {series: 'viewline_coordinator_zone_dependent_groups{cluster="x", node_zone="b"}', values: 0+0x30}
      - {series: 'viewline_coordinator_zone_dependent_groups{cluster="y", node_zone="a"}', values: 2+0x30}
    promql_expr_test:
      - expr: count by (alertname, cluster, node_zone) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ViewlineZoneCritical", cluster="x", node_zone="a"}', value: 1}

  - name: one cluster keeps cancelling a move; another has cancelled some and then finished
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_coordinator_slots_to_move{cluster="x"}', values: 128+0x30}
      - {series: 'viewline_coordinator_moves_total{cluster="x", outcome="cancelled"}', values: 0+2x30}
      - {series: 'viewline_coordinator_slots_to_move{cluster="y"}', values: 128+0x20 0+0x9}
      - {series: 'viewline_coordinator_moves_total{cluster="y", outcome="cancelled"}', values: 0+2x20 40+0x9}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ViewlineMovesFailing", cluster="x"}', value: 1}

  - name: one cluster's move has stopped; the others copy, end moves, or have none
    interval: 1m
    input_series:
      - *target
      - {series: 'viewline_coordinator_slots_to_move{cluster="x"}', values: 128+0x30}
      - {series: 'viewline_coordinator_moved_bytes_total{cluster="x"}', values: 0+1000x5 5000+0x24}
      - {series: 'viewline_coordinator_moves_total{cluster="x", outcome="done"}', values: 3+0x30}
      - {series: 'viewline_coordinator_slots_to_move{cluster="copying"}', values: 128+0x30}
      - {series: 'viewline_coordinator_moved_bytes_total{cluster="copying", replica="1"}', values: 0+0x30}
      - {series: 'viewline_coordinator_moved_bytes_total{cluster="copying", replica="2"}', values: 0+1000x30}
      - {series: 'viewline_coordinator_slots_to_move{cluster="ending"}', values: 128-1x30}
      - {series: 'viewline_coordinator_moves_total{cluster="ending", outcome="done"}', values: 0+1x30}
      - {series: 'viewline_coordinator_slots_to_move{cluster="idle"}', values: 0+0x30}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ViewlineMoveStalled", cluster="x"}', value: 1}

  - name: slow commits, fast reads and no scans
    interval: 15s
    input_series:
      - {series: 'viewline_node_request_duration_seconds_count{instance="a", kind="commit"}', values: 0+100x60}
      - {series: 'viewline_node_request_duration_seconds_bucket{instance="a", kind="commit", le="0.5"}', values: 0+95x60}
      - {series: 'viewline_node_request_duration_seconds_count{instance="a", kind="read"}', values: 0+9000x60}
      - {series: 'viewline_node_request_duration_seconds_bucket{instance="a", kind="read", le="0.5"}', values: 0+8990x60}
      - {series: 'viewline_node_request_duration_seconds_count{instance="a", kind="scan"}', values: 0+0x60}
      - {series: 'viewline_node_request_duration_seconds_bucket{instance="a", kind="scan", le="0.5"}', values: 0+0x60}
    alert_rule_test:
      - alertname: ViewlineSlowRequests
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, kind: commit}
            exp_annotations:
              summary: "5% of the commit requests at a take over 500 ms."
              description: "Check the disks, CPU and network of the node and its backups, and run `viewline txns`."

  - name: long waits alone, among many short ones, and too rare to matter
    interval: 15s
    input_series:
      - {series: 'viewline_node_queue_wait_seconds_count{instance="a"}', values: 0+150x60}
      - {series: 'viewline_node_queue_wait_seconds_bucket{instance="a", le="1"}', values: 0+0x60}
      - {series: 'viewline_node_queue_wait_seconds_count{instance="b"}', values: 0+90150x60}
      - {series: 'viewline_node_queue_wait_seconds_bucket{instance="b", le="1.0"}', values: 0+90000x60}
      - {series: 'viewline_node_queue_wait_seconds_count{instance="c"}', values: 0+1x60}
      - {series: 'viewline_node_queue_wait_seconds_bucket{instance="c", le="1"}', values: 0+0x60}
    alert_rule_test:
      - alertname: ViewlineLongQueueWaits
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "10.0 transactions per second wait over 1 s for a hot key at a."
              description: "`viewline hot` names the key. Shorten its transactions, use atomic operations, or split the key."
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "10.0 transactions per second wait over 1 s for a hot key at b."
              description: "`viewline hot` names the key. Shorten its transactions, use atomic operations, or split the key."

  - name: calls are refused steadily at one shard, and rarely at another
    interval: 15s
    input_series:
      - {series: 'viewline_shard_calls_refused_total{instance="a", group="1"}', values: 0+150x60}
      - {series: 'viewline_shard_calls_refused_total{instance="a", group="2"}', values: 0+1x60}
    alert_rule_test:
      - alertname: ViewlineCallsRefused
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, group: "1"}
            exp_annotations:
              summary: "Shard 1 is overloaded: 10.0 calls per second are refused."
              description: "If `viewline hot` names a key, relieve it. Otherwise reduce the load, or add shards."

  - name: one stall, and then a restart
    interval: 15s
    input_series:
      - *target
      - {series: 'viewline_shard_calls_refused_total{instance="a", group="1"}', values: 0x10 2000x10 0x40}
      - {series: 'viewline_node_request_duration_seconds_count{instance="a", kind="commit"}', values: 0+100x10 2000+100x10 0+100x40}
      - {series: 'viewline_node_request_duration_seconds_bucket{instance="a", kind="commit", le="0.5"}', values: 0+100x10 1000+100x10 0+100x40}
      - {series: 'viewline_node_queue_wait_seconds_count{instance="a"}', values: 0+100x10 2000+100x10 0+100x40}
      - {series: 'viewline_node_queue_wait_seconds_bucket{instance="a", le="1"}', values: 0+100x10 1000+100x10 0+100x40}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[15m])', eval_time: 15m, exp_samples: []}

  - name: service discovery removes all targets
    interval: 1m
    input_series:
      - {series: 'up{job="viewline", instance="a"}', values: 1+0x5 stale}
      - {series: 'viewline_serving{instance="a", group="1"}', values: 1+0x5 stale}
      - {series: 'viewline_replication_members{instance="a", group="1"}', values: 1+0x5 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ViewlineNoTargets"}', value: 1}
