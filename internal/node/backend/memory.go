package backend

import (
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr"
)

const (
	// These are the backends' defaults, which Memory never raises.
	messagesBytesMax, entryCacheBytesMax, checkpointBytesMax = 64 << 20, 16 << 20, 64 << 20
	// heldLogBytes is the log that VR keeps by default for a replica that fetches a checkpoint.
	heldLogBytes = 1 << 30
	// logIntervals is the number of checkpoint intervals in the memory of a log: two that it keeps, and two for the
	// operations that arrive while a checkpoint is written.
	logIntervals = 4
)

// Memory lowers a replica's budgets. The zero value selects the backend's defaults.
type Memory struct {
	// LogBytes is for the log, and QueueBytes for each queue or cache of entries.
	LogBytes, QueueBytes int
}

// checkpointBytes returns the checkpoint interval of a replica with durability memory, or 0 for the default. A durable
// shard requests its checkpoints itself.
func (m Memory) checkpointBytes() int { return min(m.LogBytes/logIntervals, checkpointBytesMax) }

func (m Memory) limitVR(o *vr.Options) {
	o.MessagesBytesMax, o.BacklogBytesMax = min(m.QueueBytes, messagesBytesMax), m.QueueBytes
	if interval := m.checkpointBytes(); interval > 0 && o.Durability == vr.DurabilityMemory {
		// The transfer of a checkpoint keeps the time that it has with the default interval.
		o.CheckpointBytes, o.HoldCheckpointsMax = interval, heldLogBytes/interval
	}
}

func (m Memory) limitRaft(o *raft.Options) {
	o.MessagesBytesMax, o.EntryCacheBytesMax = min(m.QueueBytes, messagesBytesMax), min(m.QueueBytes, entryCacheBytesMax)
	o.BacklogBytesMax = m.QueueBytes
	if o.Durability == raft.DurabilityMemory {
		o.CheckpointBytes = m.checkpointBytes()
	}
}
