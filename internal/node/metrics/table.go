package metrics

import "github.com/prometheus/client_golang/prometheus"

// namespace is the prefix of every name.
const namespace = "viewline_"

// metric is one row of the table: a metric, and where its value comes from.
type metric struct {
	name, help string
	kind       prometheus.ValueType
	// source is the name of the value at its origin. If label is set, source is a prefix of several names, and the
	// rest of each name is the value of the label.
	source, label string
	// unit is a factor for the value; 0 means 1.
	unit float64
	// histogram is set if source names one of Measures.Histograms.
	histogram bool
}

func counter(name, source, help string) metric {
	return metric{name: namespace + name, help: help, kind: prometheus.CounterValue, source: source}
}

func counters(name, label, source, help string) metric {
	m := counter(name, source, help)
	m.label = label
	return m
}

func gauge(name, source, help string) metric {
	return metric{name: namespace + name, help: help, kind: prometheus.GaugeValue, source: source}
}

func gauges(name, label, source, help string) metric {
	m := gauge(name, source, help)
	m.label = label
	return m
}

// secondsGauge returns a gauge in seconds whose source is in milliseconds.
func secondsGauge(name, source, help string) metric {
	m := gauge(name, source, help)
	m.unit = 1e-3
	return m
}

// alias returns the metric under a released name that does not follow the conventions of Prometheus.
func (m metric) alias(name string) metric {
	m.name, m.help = namespace+name, "Older name of "+m.name+"."
	return m
}

// healthMetrics are the replica metrics that show whether it is working.
func healthMetrics() []metric {
	return []metric{
		gauge("serving", "serving", "1 while this replica is the primary and is serving requests."),
		gauge("ready", "ready", "1 while this replica is serving, or is up to date with its primary; the check behind /readyz."),
		gauges("sick", "reason", "sick.",
			"1 while this replica's node is sick: disk_stalled, disk_slow or coordinator_unreachable."),
		gauge("disk_free_bytes", "disk_free", "Free space on the file system of this replica's data directory."),
		gauge("disk_size_bytes", "disk_size", "Size of the file system of this replica's data directory."),
		gauge("replication_members", "members", "Members of the group, as known to this replica."),
		gauge("replication_failed", "failed", "1 if this replica has stopped after a fatal error; its status has the reason."),
	}
}

// replicaMetrics are the metrics of every replica, with any backend. Their sources are Replica.measure and the Replicator's
// Measures.
func replicaMetrics() []metric {
	age := secondsGauge("replication_state_age_seconds", "state_age_milliseconds", "Upper bound on the staleness of this replica's state; absent while unknown.")
	return append(healthMetrics(), []metric{
		gauge("replication_leading", "leading", "1 while this replica is the primary of its group."),
		gauge("replication_view", "view", "Current view number."),
		gauge("replication_op_number", "op", "Op-number of the last log entry."),
		gauge("replication_commit_number", "commit", "Commit-number of this replica."),
		gauge("replication_commit_heard_number", "commit_heard", "Highest commit-number that this replica has seen."),
		gauge("replication_applied_number", "applied", "Op-number of the last applied operation."),
		gauge("replication_lag_operations", "lag", "Operations known to be committed but not yet applied."),
		gauge("replication_checkpoint_number", "checkpoint", "Op-number of the latest durable checkpoint."),
		counters("replication_view_changes_total", "reason", "view_changes.", "View changes, by cause."),
		gauge("replication_epoch", "epoch", "Current epoch: the number of membership changes so far."),
		gauge("replication_learners", "learners", "Learners (replicas waiting to become members) in contact with this replica."),
		counter("replication_epochs_entered_total", "epochs_entered", "Epochs that this replica entered."),
		counters("replication_reconfigurations_total", "kind", "reconfigurations.", "Membership changes requested from this replica, by outcome."),
		counters("replication_handovers_total", "kind", "handovers.", "Primary transfers requested from this replica, by outcome."),
		counters("replication_messages_sent_total", "kind", "messages_sent.", "Messages sent to other replicas, by kind."),
		counters("replication_messages_received_total", "kind", "messages_received.", "Messages received from other replicas, by kind."),
		counters("replication_sent_bytes_total", "kind", "bytes_sent.", "Bytes of the messages sent, by kind."),
		counters("replication_received_bytes_total", "kind", "bytes_received.", "Bytes of the messages received, by kind."),
		counters("replication_messages_refused_total", "reason", "messages_refused.", "Invalid messages that were refused, by reason."),
		counter("replication_messages_dropped_total", "messages_dropped", "Messages dropped because the receive queue was full."),
		gauge("replication_forced", "forced", "Times that viewline force was applied to this replica's data directory."),
		counter("replication_damages_total", "damages", "Corrupt regions found in the log or the checkpoint."),
		counter("replication_repairs_total", "repairs", "Completed repairs of corrupt data."),
		counter("replication_overloads_total", "overloads", "Operations and reads refused because the queue was full."),
		counter("replication_entries_persisted_total", "entries_persisted", "Log entries made durable."),
		counter("replication_operations_applied_total", "operations_applied", "Operations executed by the state machine."),
		counter("replication_fsyncs_total", "fsyncs", "Calls of fsync."),
		{
			name: namespace + "replication_durable_write_seconds", source: "durable_write_seconds", histogram: true,
			help: "Time to write and fsync one batch of log entries.",
		},
		gauge("replication_queue_operations", "queue_operations", "Submitted operations in flight."),
		gauge("replication_queue_operation_bytes", "queue_operation_bytes", "Size of the submitted operations in flight."),
		gauge("replication_queue_reads", "queue_reads", "Pending read barriers."),
		gauge("replication_lease", "lease", "1 while this primary holds a read lease."),
		counters("replication_reads_total", "kind", "reads.", "Completed read barriers, by method: lease or quorum round."),
		gauge("replication_queue_stale_reads", "queue_stale_reads", "Pending stale reads."),
		counters("replication_stale_reads_total", "kind", "stale_reads.", "Stale reads, by outcome: served at once, served after waiting, or refused as too stale."),
		age,
		counter("replication_leases_granted_total", "leases_granted", "Leases that this replica granted to its primary."),
		gauge("replication_queue_messages", "queue_messages", "Messages in the receive queue."),
		gauge("replication_queue_message_bytes", "queue_message_bytes", "Size of the messages in the receive queue."),
		counter("replication_checkpoints_begun_total", "checkpoints_begun", "Local checkpoints started."),
		counter("replication_checkpoints_total", "checkpoints", "Local checkpoints completed."),
		counter("replication_checkpoint_written_bytes_total", "checkpoint_bytes", "Bytes written to local checkpoints."),
		counter("replication_checkpoint_files_created_total", "checkpoint_files_created", "Files written for local checkpoints."),
		counter("replication_checkpoint_files_kept_total", "checkpoint_files_kept", "Files that local checkpoints reused instead of writing them again."),
		counter("replication_checkpoint_fetches_begun_total", "checkpoint_fetches_begun", "Checkpoint fetches started."),
		counter("replication_checkpoint_fetches_total", "checkpoint_fetches", "Checkpoint fetches completed."),
		counter("replication_checkpoint_fetches_failed_total", "checkpoint_fetches_failed", "Checkpoint fetches that failed and were retried."),
		counter("replication_checkpoint_fetched_bytes_total", "checkpoint_fetch_bytes", "Checkpoint bytes fetched."),
		gauge("replication_checkpoint_fetch_done_bytes", "checkpoint_fetch_done_bytes", "Bytes received of the checkpoint that is being fetched."),
		gauge("replication_checkpoint_fetch_bytes", "checkpoint_fetch_total_bytes", "Size of the checkpoint that is being fetched; 0 if there is none."),
		counter("replication_checkpoint_fetch_resumes_total", "checkpoint_fetch_resumes", "Interrupted checkpoint fetches that were resumed."),
		counter("replication_checkpoint_fetches_replaced_total", "checkpoint_fetches_replaced", "Checkpoint fetches restarted with a newer checkpoint because the source had deleted the old one."),
		counter("replication_checkpoint_chunks_refused_total", "checkpoint_chunks_refused", "Checkpoint chunks that failed verification."),
		gauge("replication_checkpoints_held", "checkpoints_held", "Checkpoints retained because other replicas are fetching them."),
		counter("replication_checkpoint_serves_total", "checkpoint_serves", "Checkpoint fetches that other replicas started or resumed from this replica."),
		counter("replication_checkpoint_served_bytes_total", "checkpoint_serve_bytes", "Checkpoint bytes read for other replicas."),
		gauge("replication_transferring", "transferring", "1 during a state transfer, in which this replica fetches log entries from another."),
		counter("replication_transfers_begun_total", "transfers_begun", "State transfers started."),
		counter("replication_transfers_ended_total", "transfers_ended", "State transfers that completed or were superseded."),
		counter("replication_transfer_entries_total", "transfer_entries", "Log entries received by state transfer."),
	}...)
}

// shardMetrics are the metrics of a shard's replica. Their sources are the counters of shardserver.
func shardMetrics() []metric {
	queued := counter("shard_queue_wait_seconds_total", "queued_milliseconds", "Time of requests in the wait queues.")
	queued.unit = 1e-3
	oldest := secondsGauge("oldest_prepared_seconds", "oldest_prepared_milliseconds", "Age of the oldest prepared, undecided transaction; 0 if there is none.")
	return append([]metric{
		gauge("slots", "slots", "Slots that the shard serves, of 1,024."),
		gauge("prepared_txns", "prepared", "Prepared, undecided transactions."),
		oldest,
		gauge("txns_in_flight", "in_flight", "Operations that passed validation and are not yet applied."),
		counter("txn_prepared_total", "txn_prepared", "Transactions prepared by this replica's state machine."),
		counter("txn_dependent_total", "txn_dependent", "Transactions prepared while one whose writes they had read was undecided."),
		counter("txn_cascading_aborts_total", "txn_cascaded", "Prepared transactions aborted because one whose writes they had read aborted."),
		counter("txn_dependency_timeouts_total", "txn_dependency_timeouts", "Prepared transactions aborted because one whose writes they had read stayed undecided."),
		counter("shard_votes_deferred_total", "votes_deferred", "Prepare requests whose response waited for another transaction to commit."),
		counter("txn_committed_total", "txn_committed", "Transactions committed by this replica's state machine."),
		counter("txn_read_only_total", "txn_read_only",
			"Commits without writes that this primary has validated instead of logging."),
		counters("txn_aborted_total", "reason", "txn_aborted.", "Transactions aborted by this replica's state machine, by reason."),
		counters("txn_refused_total", "reason", "txn_refused.", "Transactions rejected by validation at the primary, by reason."),
		counters("shard_reads_total", "kind", "reads_", "Read requests, by kind."),
		counter("shard_watches_total", "watches", "Watch requests. A watching client sends them one after another."),
		gauge("shard_watching", "watching", "Watch requests waiting for a change."),
		counter("shard_snapshots_too_old_total", "snapshots_too_old", "Snapshot reads refused because their versions were garbage-collected."),
		gauge("shard_waiting", "waiting", "Requests waiting for a transaction to be decided."),
		counter("shard_waits_total", "waits", "Requests that had to wait for a transaction to be decided."),
		counter("shard_reads_handed_back_total", "reads_handed_back", "Reads returned to the client for a retry after a long wait for a transaction."),
		gauge("shard_reservations", "reservations", "Transactions that have reserved keys in the wait queues."),
		counter("shard_reservations_expired_total", "reservations_expired", "Reservations that timed out, because a function was slow or its client stalled."),
		counter("shard_reservations_refused_total", "reservations_refused", "Reservations, keys and ranges that exceeded the memory limit of the wait queues or of a user."),
		gauge("shard_queue_waiters", "queue_waiters", "Requests waiting for an older transaction on the same keys."),
		queued,
		counter("shard_calls_refused_total", "calls_refused",
			"Calls that failed early, because a hot key or a busy shard left too little time before their deadlines."),
		gauge("shard_request_bytes", "bytes_under_way", "Size of all waiting requests."),
		counter("shard_overloads_total", "overloaded", "Requests refused because a limit was reached."),
		counter("shard_deadlines_total", "deadlines", "Requests whose deadline expired before they were served."),
		counter("shard_wrong_shard_total", "wrong_shard", "Requests for keys that belong to another shard."),
		counter("shard_future_timestamps_total", "future_timestamps", "Requests with a timestamp that the coordinator has not issued."),
		counter("shard_bound_refreshes_total", "bound_refreshes", "Requests to the coordinator for the upper bound of issued timestamps."),
		counter("shard_leads_total", "leads", "Times that this replica started serving as primary."),
		counter("shard_terminations_begun_total", "terminations", "In-doubt transactions for which this replica started the termination protocol."),
		counters("shard_terminations_total", "kind", "terminations.", "Completed runs of the termination protocol, by outcome."),
		counter("shard_contradictions_total", "contradictions", "Contradictory responses from the shards of a transaction. Any increase is a bug."),
		counter("shard_invariant_breaks_total", "invariant_breaks", "Operations that contradict the recorded state. Any increase is a bug."),
		gauge("shard_versions", "versions", "Stored versions of all keys."),
		gauge("shard_memory_bytes", "memory_bytes", "Estimated memory used by keys, versions and transactions, without decisions."),
		gauge("shard_memory_max_bytes", "memory_max_bytes", "Memory limit; 0 if there is none. History is shortened to fit, and live data in memory cannot exceed it."),
		gauge("shard_data_bytes", "data_bytes", "Estimated memory used by live data: the newest value of each key in memory."),
		gauge("shard_logical_bytes", "logical_bytes", "Size of all keys and their newest values, without overhead or compression. An estimate after a spill."),
		gauge("shard_history_bytes", "history_bytes", "Size of the old versions retained for historical reads and watches."),
		secondsGauge("shard_history_seconds", "history_milliseconds", "Age of the oldest snapshot that can be read."),
		gauge("shard_history_shortened", "history_shortened", "1 if the memory limit makes the history shorter than configured."),
		gauge("shard_held_back_bytes", "held_back_bytes", "Size of the old versions retained because of an undecided transaction."),
		gauge("shard_decisions", "decisions", "Retained transaction decisions."),
		gauge("shard_decisions_max", "decisions_max", "Budget of decisions. When it is reached, the oldest outcomes are forgotten early."),
		gauge("shard_decision_bytes", "decision_bytes", "Estimated memory used by decisions."),
		secondsGauge("shard_outcomes_seconds", "outcomes_milliseconds", "How far back the outcomes of transactions are known."),
		gauge("shard_unended", "unended", "Multi-shard commits that not every participant is known to have applied."),
		gauge("shard_read_stamps", "read_stamps", "Keys with an individual read timestamp."),
	}, spillMetrics()...)
}

// coordinatorMetrics are the metrics of the coordinator's replicas.
func coordinatorMetrics() []metric {
	return []metric{
		counter("coordinator_timestamps_total", "timestamps", "Timestamps issued."),
		counter("coordinator_requests_total", "requests", "Requests for timestamps or for their upper bound."),
		counter("coordinator_refused_total", "refused", "Requests refused."),
		gauge("coordinator_waiting", "waiting", "Requests waiting for a quorum round."),
		counter("coordinator_rounds_total", "rounds", "Quorum rounds. One round serves all waiting requests."),
		counter("coordinator_proposals_total", "proposals", "Operations proposed by this replica, such as high-water marks and shard maps."),
		counter("coordinator_low_marks_total", "low_marks", "Times that timestamp requests had to wait for a higher high-water mark."),
		counter("coordinator_refused_operations_total", "refused_operations", "Log operations that had no effect."),
		counter("coordinator_leads_total", "leads", "Times that this replica became primary."),
		gauge("coordinator_watchers", "watchers", "Open streams that watch the shard map."),
		gauge("coordinator_primaries", "primaries", "Groups whose primary is known."),
		gauges("coordinator_nodes", "state", "nodes.", "Nodes that have joined, by health: up, suspect, dead or unknown. 0 except on the primary."),
		counter("coordinator_suspicions_total", "suspicions", "Times that a node became suspect because its heartbeats stopped."),
		counter("coordinator_restorations_total", "restorations", "Times that a suspect or dead node sent a heartbeat again."),
		gauge("coordinator_slots_to_move", "slots_to_move", "Slots whose move is pending or has not ended."),
		counters("coordinator_moves_total", "outcome", "moves.", "Moves of slots that this replica has ended, by outcome: done or cancelled."),
		counter("coordinator_moved_bytes_total", "moved_bytes", "Bytes that the moves of this replica have copied."),
		gauges("coordinator_plan_steps", "state", "steps.", "Steps of the planner, by state: running, queued or blocked. 0 except on the primary."),
		gauge("coordinator_map_version", "map_version", "Version of the shard map; 0 before the first one."),
		gauges("coordinator_zone_dependent_groups", "node_zone", "zones.",
			"Groups that would stop without each explicit zone. Only on the primary."),
		gauges("coordinator_map_members", "map_group", "map_members.", "Members of each group in the shard map."),
	}
}

// nodeMetrics are the metrics of the process: its listener, its sessions and its connections to other nodes.
func nodeMetrics() []metric {
	clones := gauge("peers_clones", "peers_clones.", "1 for each replica (GROUP.REPLICA) that runs in two processes because a copy of its directory was started.")
	clones.label = "replica"
	clock := gauge("node_clock_timestamp_seconds", "clock_microseconds", "The machine's clock, as Unix time.")
	clock.unit = 1e-6
	expiry := gauge("node_certificate_expiry_timestamp_seconds", "certificate_ends", "Expiry of the node's certificate or its CA, whichever is first, as Unix time; absent without TLS.")
	sessions := gauge("node_open_sessions", "sessions_open", "Open client streams, excluding those of other nodes.")
	opened := counter("node_sessions_opened_total", "sessions", "Client streams opened.")
	return []metric{
		clock, clock.alias("node_clock_seconds"),
		expiry, expiry.alias("node_certificate_ends_seconds"),
		gauge("node_certificate_lifetime_seconds", "certificate_lifetime", "Validity period of the node's certificate, or of its CA if that is longer and expires first; absent without TLS."),
		secondsGauge("node_backup_max_age_seconds", "backup_max_age_milliseconds",
			"Value of --backup-max-age; 0 if no backups are expected."),
		gauge("node_backup_expected_since_timestamp_seconds", "backup_expected_since",
			"Unix time at which the cluster first ran with --backup-max-age, or 0. Kept by the coordinator's nodes."),
		gauge("node_backup_last_success_timestamp_seconds", "backup_last_success",
			"Unix time at which the last successful backup ended, or 0. Kept by the coordinator's nodes."),
		gauge("node_contradictions", "contradictions",
			"Replicas that contradict their groups, and kept directories of former ones."),
		secondsGauge("node_disk_delay_seconds", "disk_delay_milliseconds",
			"Longest duration of a pending disk operation or a recent log write, beyond what its size explains."),
		secondsGauge("node_coordinator_silence_seconds", "coordinator_silence_milliseconds",
			"Time since the coordinator's primary last responded to this node; absent if the node does not need it."),
		counters("node_log_writes_total", "path", "log_writes.",
			"Synced writes of this process's wal logs, by path: io_uring, or portable for ordinary system calls."),
		counters("node_dropped_log_lines_total", "output", "dropped_lines.",
			"Lines dropped because their output was too slow, by output: log, or audit for the audit file."),
		sessions, sessions.alias("node_sessions"),
		opened, opened.alias("node_sessions_total"),
		gauge("node_connections", "connections_open", "Open connections."),
		counter("node_connections_turned_away_total", "connections_turned_away", "Connections refused at the connection limit."),
		gauge("node_sessions_max", "sessions_max", "Limit on client streams, from sessions_max and the memory."),
		counter("node_sessions_refused_total", "sessions_refused",
			"Client streams refused at the limit of sessions_max, memory or open files."),
		counter("node_requests_total", "requests", "Requests received on all client streams."),
		counter("node_request_frames_total", "request_frames", "Request frames received."),
		counter("node_response_frames_total", "response_frames", "Response frames sent."),
		counter("node_answers_repeated_total", "answers_repeated", "Duplicate responses to a request. Any increase is a bug."),
		counter("node_answers_lost_total", "answers_lost", "Responses dropped because their client stream had ended."),
		gauge("node_large_request_bytes", "large_request_bytes",
			"Size of the reads and commits above 4 KiB that are in flight."),
		gauge("node_answer_bytes", "answer_bytes_waiting", "Size of the responses that clients have not read yet."),
		counters("node_refused_total", "reason", "refused_", "Requests refused by the node before they reached a replica, by error code."),
		counter("peers_frames_sent_total", "peers_frames_sent", "Frames sent to other nodes."),
		counter("peers_frames_received_total", "peers_frames_received", "Frames received from other nodes."),
		counter("peers_sent_bytes_total", "peers_bytes_sent", "Payload bytes sent to other nodes."),
		counter("peers_received_bytes_total", "peers_bytes_received", "Payload bytes received from other nodes."),
		counter("peers_messages_sent_total", "peers_messages_sent", "gRPC messages sent to other nodes. Each carries a batch of frames."),
		counter("peers_messages_received_total", "peers_messages_received", "gRPC messages received from other nodes. Each carries a batch of frames."),
		gauge("peers_ways", "peers_ways", "Peer connections: other nodes to which this node sends."),
		clones,
		gauge("peers_queue_frames", "peers_queue_frames", "Frames queued for other nodes."),
		gauge("peers_queue_bytes", "peers_queue_bytes", "Size of the frames queued for other nodes."),
		counters("peers_dropped_frames_total", "reason", "peers_dropped_", "Frames dropped, by reason."),
		counter("peers_streams_opened_total", "peers_streams_opened", "Streams opened to other nodes."),
		counter("peers_streams_lost_total", "peers_streams_lost", "Streams to other nodes that ended."),
		counters("peers_handshakes_refused_total", "reason", "peers_refused_here.", "Streams from other nodes that this node refused or closed, by reason."),
		counter("peers_handshakes_refused_by_peer_total", "peers_refused_by_peer", "Streams that other nodes refused."),
		counter("peers_checkpoints_sent_total", "peers_checkpoints_sent", "Complete checkpoints sent to other nodes."),
		counter("peers_checkpoints_fetched_total", "peers_checkpoints_fetched", "Complete checkpoints fetched from other nodes."),
		counter("peers_checkpoint_sent_bytes_total", "peers_checkpoint_bytes_sent", "Bytes of checkpoints sent to other nodes."),
		counter("peers_checkpoint_fetched_bytes_total", "peers_checkpoint_bytes_fetched", "Bytes of checkpoints fetched from other nodes."),
	}
}

// latencyMetrics are the histograms of Latencies. They have no source, because they are recorded directly.
func latencyMetrics() (requests, queueWaits metric) {
	requests = metric{
		name: namespace + "node_request_duration_seconds", label: "kind", histogram: true,
		help: "Time from the arrival of a request to its response, excluding time in the wait queues of hot keys.",
	}
	queueWaits = metric{
		name: namespace + "node_queue_wait_seconds", histogram: true,
		help: "Time that a transaction waited for its turn on a hot key, over all requests of the wait.",
	}
	return requests, queueWaits
}

func spillMetrics() []metric {
	return []metric{
		gauge("shard_can_spill", "can_spill",
			"1 if the replica moves its data to disk when they outgrow its memory limit."),
		gauge("shard_spilled", "spilled",
			"1 if the replica keeps its data on disk, and only recent versions in memory."),
		gauge("shard_disk_bytes", "disk_bytes", "Size of the data files of a spilled replica."),
		gauge("shard_disk_rows", "disk_rows", "Estimated number of keys in the data files."),
		gauge("shard_disk_verified_timestamp_seconds", "disk_verified_at",
			"Unix time of the last pass that found all data files intact; 0 before the first. A pass runs once a day."),
		gauge("shard_disk_full", "disk_full", "1 if the disk is so full that spilled data cannot grow."),
		gauge("shard_disk_spare_bytes", "disk_spare_bytes",
			"Free disk space beyond what the node's shards need. At 0, the replica has no room for growth."),
		gauge("shard_disk_writable_bytes", "disk_writable_bytes",
			"Free disk space that overwrites may still take. At 0, the replica has room only for deletes."),
		gauge("shard_unfolded_bytes", "unfolded_bytes",
			"Memory used by changes that wait to be written to the data files."),
		counter("shard_folds_total", "folds", "Batches of changes written to the data files."),
		counter("shard_row_cache_hits_total", "row_cache_hits", "Reads of spilled keys that the row cache served."),
		counter("shard_row_cache_misses_total", "row_cache_misses", "Reads of spilled keys that went to the data files."),
		gauge("shard_lacks_memory", "lacks_memory", "1 if writers would have to wait until data have moved to disk."),
		counter("shard_writes_slowed_total", "writes_slowed",
			"Commits that had to be retried until data had moved to disk."),
	}
}
