// Package counters converts the counters of a status, which travel as a map of names, into typed fields. Code that
// decides or reports something reads the fields, because a misspelled name would silently read as zero.
//
// A field is zero if the replica does not report it: a coordinator has no memory limit, for example.
// docs/reference/METRICS.md describes the metrics that are derived from the same names.
package counters

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// Shard has the counters of a shard's server.
type Shard struct {
	Term uint64 // 0 until its log has begun
	// InTermWithoutSlots is set for a primary that would serve if its shard had slots.
	InTermWithoutSlots bool

	Threshold, VersionHorizon uint64 // timestamps
	Prepared, Unended         uint64 // transactions, now

	// These are totals since the start.
	Committed                                     uint64
	Requests                                      uint64 // reads, prepares and commits
	Waits, Overloads, WrongShard, SnapshotsTooOld uint64
	TerminatedCommits, TerminatedAborts           uint64 // of transactions in doubt

	// LogicalBytes is the size of the keys and their newest values, if HasLogicalBytes is set.
	LogicalBytes    uint64
	HasLogicalBytes bool

	MemoryBytes, MemoryMaxBytes uint64
	DataBytes                   uint64 // live data in memory, which count against MemoryMaxBytes
	HistoryBytes, HeldBackBytes uint64
	History                     time.Duration // how far back snapshots can read
	HistoryShortened            bool
	// ExtraHistory is the part of History that a primary keeps only while it is cheap. ExtraHistoryBytes includes
	// everything that was written in that time.
	ExtraHistory      time.Duration
	ExtraHistoryBytes uint64
	OldestReadable    uint64 // a timestamp
	// RegularHistory is the configured history without the extra part.
	RegularHistory time.Duration
	// HistoryLacksDisk is set if a disk that commits need is too full for any history.
	HistoryLacksDisk bool
	// ExtraHistoryRoomBytes limits ExtraHistoryBytes, if HasExtraHistory is set. An old value on disk counts as
	// AverageRowBytes.
	HasExtraHistory                        bool
	ExtraHistoryRoomBytes, AverageRowBytes uint64

	Decisions, DecisionsMax, DecisionBytes uint64
	Outcomes                               time.Duration // how far back outcomes are known

	CanSpill, Spilling, Spilled, DiskFull bool
	DiskBytes, CacheHits, CacheMisses     uint64
	WritesSlowed                          uint64
	SlowedInLastMinute                    bool
	// LacksMemory is set if writers would have to wait until data have moved to disk.
	LacksMemory bool

	// DiskSpareBytes may be used before the replica's disk has no room for growth, and DiskWritableBytes before it has
	// room only for deletes. They are unlimited if the replica does not report them.
	DiskSpareBytes, DiskWritableBytes uint64

	QueueWaiters, QueueWaits uint64
	QueueWaitTime            time.Duration
	// CallsRefused counts the calls that could not finish before their deadlines, as their clerks have reported.
	CallsRefused uint64
	// TermsServed counts the terms in which this process was the primary.
	TermsServed uint64
}

// ShardMemory returns only MemoryBytes and MemoryMaxBytes, for callers that cannot afford the lookups of OfShard.
func ShardMemory(values map[string]uint64) (used, limit uint64) {
	return values["memory_bytes"], values["memory_max_bytes"]
}

// OfShard converts the counters of a replica.
func OfShard(values map[string]uint64) Shard {
	memory, memoryMax := ShardMemory(values)
	spare, writable := values["disk_spare_bytes"], values["disk_writable_bytes"]
	if _, reported := values["disk_spare_bytes"]; !reported {
		spare, writable = math.MaxInt64, math.MaxInt64
	}
	logicalBytes, hasLogicalBytes := values["logical_bytes"]
	extraRoom, hasExtraHistory := values["extra_history_room_bytes"]
	return Shard{
		Term:               values["lead_number"],
		TermsServed:        values["leads"],
		InTermWithoutSlots: values["in_term"] > 0,

		Threshold: values["threshold"], VersionHorizon: values["version_horizon"],
		Prepared: values["prepared"], Unended: values["unended"],

		Committed: values["txn_committed"],
		Requests: values["reads_update"] + values["reads_latest"] + values["reads_snapshot"] +
			values["txn_prepared"] + values["txn_committed"],
		Waits: values["waits"], Overloads: values["overloaded"],
		WrongShard: values["wrong_shard"], SnapshotsTooOld: values["snapshots_too_old"],
		TerminatedCommits: values["terminations.committed"], TerminatedAborts: values["terminations.aborted"],

		LogicalBytes: logicalBytes, HasLogicalBytes: hasLogicalBytes,

		MemoryBytes: memory, MemoryMaxBytes: memoryMax,
		DataBytes:    values["data_bytes"],
		HistoryBytes: values["history_bytes"], HeldBackBytes: values["held_back_bytes"],
		History:          time.Duration(values["history_milliseconds"]) * time.Millisecond,
		HistoryShortened: values["history_shortened"] > 0,

		ExtraHistory:      time.Duration(values["extra_history_milliseconds"]) * time.Millisecond,
		ExtraHistoryBytes: values["extra_history_bytes"],
		OldestReadable:    values["oldest_readable"],

		RegularHistory:   time.Duration(values["regular_history_milliseconds"]) * time.Millisecond,
		HistoryLacksDisk: values["history_lacks_disk"] > 0, AverageRowBytes: values["average_row_bytes"],
		HasExtraHistory: hasExtraHistory, ExtraHistoryRoomBytes: extraRoom,

		Decisions: values["decisions"], DecisionsMax: values["decisions_max"], DecisionBytes: values["decision_bytes"],
		Outcomes: time.Duration(values["outcomes_milliseconds"]) * time.Millisecond,

		CanSpill: values["can_spill"] > 0, Spilling: values["spilling"] > 0, Spilled: values["spilled"] > 0,
		DiskFull: values["disk_full"] > 0, DiskBytes: values["disk_bytes"],
		CacheHits: values["row_cache_hits"], CacheMisses: values["row_cache_misses"],
		WritesSlowed: values["writes_slowed"], SlowedInLastMinute: values["writes_slowed_last_minute"] > 0,
		LacksMemory: values["lacks_memory"] > 0,

		DiskSpareBytes: spare, DiskWritableBytes: writable,

		QueueWaiters: values["queue_waiters"], QueueWaits: values["queue_waits"],
		QueueWaitTime: time.Duration(values["queue_wait_microseconds"]) * time.Microsecond,
		CallsRefused:  values["calls_refused"],
	}
}

// Aborts returns the transactions that a shard's log has aborted, by the label of the reason.
func Aborts(values map[string]uint64) map[string]uint64 { return byLabel(values, "txn_aborted.") }

// Rejections returns the transactions that a shard's primary has refused, by the label of the reason.
func Rejections(values map[string]uint64) map[string]uint64 { return byLabel(values, "txn_refused.") }

func byLabel(values map[string]uint64, prefix string) map[string]uint64 {
	labeled := map[string]uint64{}
	for name, value := range values {
		if label, found := strings.CutPrefix(name, prefix); found {
			labeled[label] = value
		}
	}
	return labeled
}

// Coordinator has the counters of the coordinator's server.
type Coordinator struct {
	Requests uint64
	// Zones has, for each zone, the number of groups that would stop without it. Only the primary reports it, and only
	// if the zones are explicit.
	Zones map[string]uint64
	// KeptDirectories are those of former replicas that have contradicted their groups, each as "NAME on ADDRESS".
	KeptDirectories []string
}

// OfCoordinator converts the counters of a replica.
func OfCoordinator(values map[string]uint64) Coordinator {
	c := Coordinator{Requests: values["requests"], Zones: map[string]uint64{}}
	for name, groups := range values {
		if zone, found := strings.CutPrefix(name, "zones."); found {
			c.Zones[zone] = groups
		}
		if directory, found := strings.CutPrefix(name, "kept."); found {
			c.KeptDirectories = append(c.KeptDirectories, directory)
		}
	}
	return c
}

// Replication has the counters of a replica's backend.
type Replication struct {
	Lag uint64 // committed operations that it has not applied
	// StateAgeMillis bounds the staleness of a backup, if HasStateAge is set.
	StateAgeMillis uint64
	HasStateAge    bool
	// StateHash is the hash of the state after operation StateHashAt, unless that is 0.
	StateHash, StateHashAt uint64
	WasForced              bool

	FetchedBytes, FetchTotalBytes uint64 // of the checkpoint that it is fetching
	Fsyncs                        uint64
	BytesReceived                 uint64 // in the protocol's messages
	// LeaseReads and RoundReads count the read barriers that a lease and a quorum round have confirmed.
	LeaseReads, RoundReads uint64
}

// OfReplication converts the counters or the measures of a replica.
func OfReplication(values map[string]uint64) Replication {
	age, hasAge := values["state_age_milliseconds"]
	return Replication{
		Lag: values["lag"], StateAgeMillis: age, HasStateAge: hasAge,
		StateHash: values["state_hash"], StateHashAt: values["state_hash_at"], WasForced: values["forced"] > 0,
		FetchedBytes: values["checkpoint_fetch_done_bytes"], FetchTotalBytes: values["checkpoint_fetch_total_bytes"],
		Fsyncs: values["fsyncs"], LeaseReads: values["reads.lease"], RoundReads: values["reads.round"],
		BytesReceived: values["bytes_received"],
	}
}

// Transport has the counters of a replication transport.
type Transport struct {
	FramesSent, MessagesSent uint64 // a message carries a batch of frames
	BytesSent, BytesReceived uint64
	CheckpointBytesFetched   uint64
}

// OfTransport converts the counters of a transport.
func OfTransport(values map[string]uint64) Transport {
	return Transport{
		FramesSent: values["frames_sent"], MessagesSent: values["messages_sent"],
		BytesSent: values["bytes_sent"], BytesReceived: values["bytes_received"],
		CheckpointBytesFetched: values["checkpoint_bytes_fetched"],
	}
}

// Node has the counters of a process.
type Node struct {
	Sessions, SessionsMax         uint64
	Frames                        uint64 // sent to peers, and exchanged with clients
	ResidentBytes                 uint64
	DiskFreeBytes, DiskTotalBytes uint64
	// These are the vitals of package health.
	DiskDelayMillis, DiskReadDelayMillis               uint64
	CoordinatorSilenceMillis, CoordinatorContactMillis uint64
	// CoordinatorRoundTrip is the recent minimum for the node's primaries.
	CoordinatorRoundTrip time.Duration
}

// OfNode converts the counters of a node.
func OfNode(values map[string]uint64) Node {
	return Node{
		DiskReadDelayMillis:      values["disk_read_delay_milliseconds"],
		DiskDelayMillis:          values["disk_delay_milliseconds"],
		CoordinatorSilenceMillis: values["coordinator_silence_milliseconds"],
		CoordinatorContactMillis: values["coordinator_contact_milliseconds"],
		Sessions:                 values["sessions_open"], SessionsMax: values["sessions_max"],
		Frames:        values["peers_frames_sent"] + values["request_frames"] + values["response_frames"],
		ResidentBytes: values["resident_bytes"],
		DiskFreeBytes: values["disk_free_bytes"], DiskTotalBytes: values["disk_total_bytes"],
		CoordinatorRoundTrip: time.Duration(values["coordinator_round_trip_microseconds"]) * time.Microsecond,
	}
}

// Clone is a replica that runs in two processes.
type Clone struct{ Group, Replica uint32 }

// Clones returns the clones that a node has heard from, in no particular order.
func Clones(values map[string]uint64) (clones []Clone) {
	for label := range byLabel(values, "peers_clones.") {
		var c Clone
		if _, err := fmt.Sscanf(label, "%d.%d", &c.Group, &c.Replica); err == nil {
			clones = append(clones, c)
		}
	}
	return clones
}
