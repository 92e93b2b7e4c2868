// Package diskwatch times the disk operations that requests wait for, so that a node notices a disk that hangs or is
// slow. Reading the result never waits for the disk.
//
// A Monitor is also the replication.DiskMeter of its replica, and reaches the storages as that; see Of.
package diskwatch

import (
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/diskspace"
	"github.com/viewline/viewline/internal/health"
)

const (
	// bytesPerSecond is the throughput of a slow, working disk. The time that it needs for an operation is not a delay.
	bytesPerSecond = 16 << 20
	// samples is the number of recent operations of each kind whose median is the latency.
	samples = 5
	// latencyTTL is how long a sample counts for the latency, and delayTTL for the delay. A node compares its latency with
	// the delays of others, so it must forget a slowness that all of them had before they do.
	latencyTTL = 8 * time.Second
	delayTTL   = 2 * latencyTTL
)

// Operation is a kind of disk operation. Each has its own latency, because cached reads would hide slow fsyncs.
type Operation uint8

// The operations.
const (
	// Write is a durable write of the log or of a vote.
	Write Operation = iota
	// Read is a read of a table.
	Read
	operationCount
)

// String returns the operation as the subject of a sentence.
func (o Operation) String() string {
	if o == Read {
		return "a read of a table"
	}
	return "a write of the log"
}

// Faults delays or fails operations, in tests.
type Faults interface {
	// Inject is called at the start of an operation. An error replaces the operation.
	Inject(Operation) error
}

// Monitor times the operations of one replica. It is safe for concurrent use, and a nil Monitor only runs them.
type Monitor struct {
	// Meter measures the free space. It and Faults may be nil.
	Meter  diskspace.Meter
	Faults Faults

	mu      sync.Mutex
	pending []pendingOperation // a slot is free if its due is zero
	history [operationCount]history
}

type pendingOperation struct {
	operation Operation
	due       time.Time // when a working disk would have finished
}

// history has the delays of the last operations of one kind.
type history struct {
	samples [samples]sample
	next    int
	// slowSince is since when the median has been at least health.SlowLatency, or zero. slowFor is how long that had lasted
	// at the last sample.
	slowSince time.Time
	slowFor   health.Millis
}

type sample struct {
	delay health.Millis
	at    time.Time
}

// Millis converts a duration for package health. A negative one is 0.
func Millis(duration time.Duration) health.Millis {
	return health.Millis(max(duration.Milliseconds(), 0))
}

// Of returns the Monitor that a meter is, or nil.
func Of(meter diskspace.Meter) *Monitor {
	monitor, _ := meter.(*Monitor)
	return monitor
}

// Measure implements diskspace.Meter.
func (m *Monitor) Measure(directory string) (free, total uint64, known bool) {
	return diskspace.Of(directory, m.Meter)
}

// Do runs an operation that transfers some bytes.
func (m *Monitor) Do(operation Operation, bytes int, run func() error) error {
	if m == nil {
		return run()
	}
	slot := m.begin(operation, bytes)
	defer m.end(slot)
	if m.Faults != nil {
		if err := m.Faults.Inject(operation); err != nil {
			return err
		}
	}
	return run()
}

func (m *Monitor) begin(operation Operation, bytes int) (slot int) {
	due := time.Now().Add(time.Duration(bytes) * time.Second / bytesPerSecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	slot = slices.IndexFunc(m.pending, func(p pendingOperation) bool { return p.due.IsZero() })
	if slot < 0 {
		slot, m.pending = len(m.pending), append(m.pending, pendingOperation{})
	}
	m.pending[slot] = pendingOperation{operation, due}
	return slot
}

func (m *Monitor) end(slot int) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	ended := m.pending[slot]
	m.pending[slot] = pendingOperation{}
	m.history[ended.operation].add(Millis(now.Sub(ended.due)), now)
}

func (h *history) add(delay health.Millis, now time.Time) {
	h.samples[h.next], h.next = sample{delay, now}, (h.next+1)%samples
	switch {
	case h.sorted(now, latencyTTL)[samples/2] < health.SlowLatency:
		h.slowSince, h.slowFor = time.Time{}, 0
	case h.slowSince.IsZero():
		h.slowSince = now
	default:
		h.slowFor = Millis(now.Sub(h.slowSince))
	}
}

// sorted returns the delays in ascending order. One that is older than ttl counts as 0.
func (h *history) sorted(now time.Time, ttl time.Duration) (delays [samples]health.Millis) {
	for i, s := range h.samples {
		if now.Sub(s.at) <= ttl {
			delays[i] = s.delay
		}
	}
	slices.Sort(delays[:])
	return delays
}

// State returns how the disk is doing.
func (m *Monitor) State() (state health.Disk) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.pending {
		if !p.due.IsZero() {
			age := Millis(now.Sub(p.due))
			state = state.Worse(health.Disk{Pending: age, PendingOperation: p.operation.String(), Delay: age})
		}
	}
	for operation := range operationCount {
		h := &m.history[operation]
		recent := health.Disk{Delay: h.sorted(now, delayTTL)[samples-1]}
		if median := h.sorted(now, latencyTTL)[samples/2]; median >= health.SlowLatency && h.slowFor >= health.SlowFor {
			recent.Latency, recent.SlowOperation = median, operation.String()
		}
		state = state.Worse(recent)
	}
	return state
}
