package diskwatch

import (
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/parts/health"
)

// Backlog is the unfinished work of a replica's server. It shows that the replica has stalled, whichever call blocks.
type Backlog struct {
	// Steps are those of the server's event loop, and wait only for this node. Requests are its proposals and read
	// barriers, which also wait for the other members.
	Steps, Requests Queue
	// Memory shows whether writers wait for a checkpoint that does not advance.
	Memory Shortage
	// progressed is set if Progress was called since the last Sample.
	progressed atomic.Bool
}

// Progress reports that the current step has finished a part of its work, such as one of many reads.
func (b *Backlog) Progress() {
	if !b.progressed.Load() { // cheaper than a store
		b.progressed.Store(true)
	}
}

// Sample calls Queue.Sample for both queues. A long step that makes progress has not stalled, and neither have the
// requests behind it. Progress in short steps says nothing about the requests.
func (b *Backlog) Sample(interval time.Duration) (step, request health.Millis) {
	step, request = b.Steps.Sample(interval), b.Requests.Sample(interval)
	if progressed := b.progressed.Swap(false); progressed && step > 0 {
		b.Steps.stalled, b.Requests.stalled = 0, 0
		return 0, 0
	}
	return step, request
}

// Shortage is a lack of memory that only the disk can end. The zero value is ready.
type Shortage struct {
	lasting, eased atomic.Bool
	stalled        time.Duration // only Sample uses it
}

// Begin reports that a writer was turned away.
func (s *Shortage) Begin() { s.lasting.Store(true) }

// Ease reports that the work which frees memory has advanced, or that none is needed. The next writer that is turned
// away begins a new shortage.
func (s *Shortage) Ease() {
	if s.lasting.Load() { // cheaper than a store
		s.lasting.Store(false)
		s.eased.Store(true)
	}
}

// Sample returns for how long the shortage has not eased. It is called like Queue.Sample.
func (s *Shortage) Sample(interval time.Duration) health.Millis {
	s.stalled += interval
	if s.eased.Swap(false) || !s.lasting.Load() {
		s.stalled = 0
	}
	return Millis(s.stalled)
}

// Queue counts unfinished work. It is on the path of every request, so it reads no clock: work belongs to one of two
// generations, and Sample checks whether the older one shrinks. The zero value is ready.
type Queue struct {
	newer atomic.Uint32
	// sizes has the bytes of each generation, plus one for each piece of work.
	sizes [2]atomic.Int64

	// Only Sample uses these.
	olderSize int64
	stalled   time.Duration
}

// Work is a piece of work in a Queue.
type Work struct {
	generation *atomic.Int64
	size       int64
}

// Begin adds work that transfers some bytes. It is safe for concurrent use.
func (q *Queue) Begin(bytes int) Work {
	work := Work{&q.sizes[q.newer.Load()], int64(bytes) + 1}
	work.generation.Add(work.size)
	return work
}

// End removes the work, whether or not it has succeeded.
func (w Work) End() { w.generation.Add(-w.size) }

// Sample returns for how long none of the oldest work has finished, beyond the time that a working disk needs for it.
// Newer work that overtakes it makes no difference. One goroutine must call Sample once in each interval. It counts
// calls, so a pause of the whole process is no stall.
func (q *Queue) Sample(interval time.Duration) health.Millis {
	newer := q.newer.Load()
	switch size := q.sizes[1-newer].Load(); {
	case size == 0:
		q.newer.Store(1 - newer)
		q.olderSize, q.stalled = q.sizes[newer].Load(), 0
	case size != q.olderSize:
		q.olderSize, q.stalled = size, 0
	default:
		q.stalled += interval
	}
	return Millis(q.stalled - allowance(q.olderSize-1))
}
