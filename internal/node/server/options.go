package server

import (
	"log/slog"
	"net"
	"time"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
)

// NodeOptions are the options of a node that are not in its configuration file. The zero value is valid.
type NodeOptions struct {
	// Logger receives messages for operators. By default they are discarded. The node calls its handler from a separate
	// goroutine, and drops the oldest messages if that is too slow.
	Logger *slog.Logger
	// Insecure allows plaintext connections on an address that other machines can reach.
	Insecure bool
	// Listener is used instead of the configured address.
	Listener net.Listener
	// Network carries all connections of the node, those of its admin port included. The default is TCP.
	Network Network
	// RefuseDamage makes a node with a corrupt log or checkpoint fail to start, instead of repairing it from the other
	// replicas.
	RefuseDamage bool
	// Version is the version of the program, for NodeStatus. The default is viewline's version and commit.
	Version string
	// Tuning changes timeouts.
	Tuning Tuning
	// Pass decides, for tests, whether a message between two replicas of a group is delivered; see
	// transport.Options.
	Pass func(group, from, to uint32) bool

	logQueue         *logqueue.Queue   // in front of Logger; see queueLog
	setGoMemoryLimit func(int64) int64 // see WithGoMemoryLimit
	backupMaxAge     time.Duration     // see WithBackupMaxAge
	smallHistory     bool              // see WithSmallHistory
	test             testSwitches
}

// testSwitches scale a node down, or inject faults. Only tests set them.
type testSwitches struct {
	// extraHistory keeps the extra history although Tuning sets the regular one.
	extraHistory bool
	// memoryBudget replaces the budget of MemoryAuto, and movePartBytes the default of coordinator.Options.
	memoryBudget, movePartBytes int64
	// autoShards scales viewline plan --shards auto.
	autoShards balance.Tuning
	// openFilesMax replaces the process's limit of open files.
	openFilesMax uint64
	// tableBytes replaces the size of a spilled shard's tables.
	tableBytes int64
	// pageBytes replaces the default of shardserver.Options.PageBytesMax.
	pageBytes int
	// diskSpace, if set, measures the node's disk.
	diskSpace replication.DiskMeter
	// diskFaults, if set, delays or fails its operations.
	diskFaults diskwatch.Faults
	// wrapEngine, if set, replaces the engine of each shard.
	wrapEngine func(rowfiles.Engine) rowfiles.Engine
	// wrapMachine, if set, replaces the state machine of each shard.
	wrapMachine func(replication.StateMachine) replication.StateMachine
	// withoutDiskTimings hides the disk's operations from the node, as if they were calls that nothing times.
	withoutDiskTimings bool
}

// queueLog puts a queue in front of Logger, unless it has done so before.
func (o *NodeOptions) queueLog() {
	if o.logQueue == nil {
		o.Logger, o.logQueue = logqueue.Wrap(o.Logger)
	}
}

// Tuning holds the timeouts and sizes that tests and experiments change. A zero field selects the default.
type Tuning struct {
	// HeartbeatInterval, ViewChangeTimeoutMin and ViewChangeTimeoutMax are passed to the replication backend. In a
	// Raft group an idle leader sends a heartbeat every quarter of ViewChangeTimeoutMin, and a new commit index
	// after HeartbeatInterval; ViewChangeTimeoutMax must be twice ViewChangeTimeoutMin.
	HeartbeatInterval    time.Duration
	ViewChangeTimeoutMin time.Duration
	ViewChangeTimeoutMax time.Duration
	// CheckpointEvery is the number of operations between two checkpoints.
	CheckpointEvery uint64
	// StateHashEvery is the number of operations between two hashes of a replica's state, which `viewline status` compares to
	// detect diverged replicas. The default is 2^20. It must be equal on all nodes.
	StateHashEvery uint64
	// InDoubtAge, ThresholdLag, VersionHorizonLag and RecordHorizonLag are options of the shards; see
	// shardserver.Options. VersionHorizonLag overrides the configured history, including "auto".
	InDoubtAge        time.Duration
	ThresholdLag      time.Duration
	VersionHorizonLag time.Duration
	RecordHorizonLag  time.Duration

	withoutSpilling bool // see WithoutSpilling
}
