package shardserver

import (
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// Both backends keep their log in memory back to the second newest checkpoint, and the state keeps its journal as long.
// They choose checkpoint intervals without knowing the machine, so a replica with little memory requests more.

const (
	// logEntryBytes is the approximate memory of a log entry and of its journal entries, without the operation.
	logEntryBytes = 256
	// logIntervals is the number of checkpoint intervals in the log's limit: two that the log keeps, and two for the
	// operations that arrive while a checkpoint is written.
	logIntervals = 4
	// staleLogBytes is the log that is worth a checkpoint of a shard that has become quiet.
	staleLogBytes = 8 << 20
)

// logMeter follows the size of the log in memory. Its positions count the bytes of all applied operations.
type logMeter struct {
	bytesMax              int64 // 0 for no limit
	end, newest, previous int64 // the positions of the state, and of the last two checkpoints
	checkpointedAt        time.Time
	stateBytes            int64 // the memory of the state after the newest checkpoint
}

func (m *logMeter) add(operations [][]byte) {
	for _, operation := range operations {
		m.end += int64(logEntryBytes + len(operation))
	}
}

// unwritten returns the size of the operations that no checkpoint has yet.
func (m *logMeter) unwritten() int64 { return m.end - m.newest }

// checkpointed records a checkpoint. With Raft, one can end after a restore that has replaced its state.
func (m *logMeter) checkpointed(position int64, now time.Time) {
	m.previous, m.newest, m.checkpointedAt = m.newest, max(m.newest, position), now
}

// restored empties the log.
func (m *logMeter) restored(stateBytes int64, now time.Time) {
	m.previous, m.newest, m.checkpointedAt, m.stateBytes = m.end, m.end, now, stateBytes
}

// isLogFull reports whether writers must wait for the checkpoint in progress. They do not wait between checkpoints
// that fail, because deletes may be what those need.
func (d *diskDriver) isLogFull() bool {
	return d.writing != nil && d.log.bytesMax > 0 && d.log.end-d.log.previous >= d.log.bytesMax
}

// awaitLog holds a backup's Apply back while its log exceeds the limit by half. The margin lets the primary, which
// slows the writers at the limit, act first. Like awaitFold, it waits only for a checkpoint that has begun.
func (d *diskDriver) awaitLog() {
	s := d.server
	var writing chan struct{}
	s.loop.Step(func() {
		if s.term == nil && d.isLogFull() && d.log.end-d.log.previous >= d.log.bytesMax+d.log.bytesMax/2 {
			writing = d.writing
		}
	})
	if writing != nil { // rule: ApplyAwaitsLog
		env.Receive(s.warmer.ctx, s.options.Env, writing)
	}
}

// isCheckpointDue reports whether an interval has ended, or the newest checkpoint is older than the history. A restart
// would then need memory for a log and for versions that the running replica has compacted.
func (m *logMeter) isCheckpointDue(now time.Time, history time.Duration) bool {
	interval := m.bytesMax / logIntervals
	stale := m.end-m.previous >= min(interval, staleLogBytes) && now.Sub(m.checkpointedAt) >= history+history/4
	return interval > 0 && (m.unwritten() >= interval || stale)
}
