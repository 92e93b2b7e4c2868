// Package diskwatch measures what requests wait for, so that a node notices a disk that hangs or is slow. Reading the
// result never waits for the disk.
//
// A Backlog shows that work has stalled, whatever the cause. A Monitor times the reads and writes that every replica
// makes, so that nodes can compare their disks. It is also the replication.DiskMeter of its replica, and reaches the
// storages as that; see Of.
package diskwatch

import (
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/health"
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
	// readDelayTTL is long, because a backup hardly reads. If it forgot its slow reads, the primary's role would keep
	// moving between equally slow disks.
	readDelayTTL = time.Hour
	// beatGapMax is the most that a pause adds to an operation, which must not suffice for a stall.
	beatGapMax = time.Duration(health.StallMin) * time.Millisecond / 2
)

// Operation is a kind of disk operation. Each has its own latency, because cached reads would hide slow fsyncs.
type Operation uint8

// The operations.
const (
	// Write is a durable write of the log or of a vote.
	Write Operation = iota
	// Read is a read of a data file.
	Read
	operationCount
)

// String returns the operation as the subject of a sentence.
func (o Operation) String() string {
	if o == Read {
		return "a read of a data file"
	}
	return "a write of the log"
}

// Faults delays or fails operations, in tests.
type Faults interface {
	// Inject is called at the start of an operation. An error replaces the operation.
	Inject(Operation) error
}

// Monitor times the operations of one replica. A nil Monitor only runs them.
type Monitor struct {
	*Timings
	// Meter measures the free space. It and Faults may be nil.
	Meter  diskspace.Meter
	Faults Faults
}

// Timings are those of a node's operations. Its replicas share them, so that an idle one does not keep old samples alive.
// The zero value is ready, and it is safe for concurrent use.
type Timings struct {
	mu      sync.Mutex
	pending []pendingOperation // a slot is free if its due is zero
	history [operationCount]history
	// beatAt is the time of the last Beat, or zero. paused is the sum of the pauses before it.
	beatAt time.Time
	paused time.Duration
}

// Beat shows that the process runs, and reports whether it was paused since the last call. After the first call, it
// must be called more often than beatGapMax. The rest of a longer gap is a pause, such as by SIGSTOP, and does not
// count against the disk.
func (t *Timings) Beat() (wasPaused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	pause := t.pauseAt(now)
	t.beatAt, t.paused = now, t.paused+pause
	return pause > 0
}

// pauseAt returns the length of the pause since the last Beat. The caller holds mu.
func (t *Timings) pauseAt(now time.Time) time.Duration {
	if t.beatAt.IsZero() {
		return 0
	}
	return max(now.Sub(t.beatAt)-beatGapMax, 0)
}

// now reads a clock that stands still while the process is paused. The caller holds mu.
func (t *Timings) now() time.Time {
	now := time.Now()
	return now.Add(-t.paused - t.pauseAt(now))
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

// allowance returns the time that a slow, working disk needs for some bytes.
func allowance(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / bytesPerSecond * float64(time.Second))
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

func (t *Timings) begin(operation Operation, bytes int) (slot int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := t.now().Add(allowance(int64(bytes)))
	slot = slices.IndexFunc(t.pending, func(p pendingOperation) bool { return p.due.IsZero() })
	if slot < 0 {
		slot, t.pending = len(t.pending), append(t.pending, pendingOperation{})
	}
	t.pending[slot] = pendingOperation{operation, due}
	return slot
}

func (t *Timings) end(slot int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	ended := t.pending[slot]
	t.pending[slot] = pendingOperation{}
	t.history[ended.operation].add(Millis(now.Sub(ended.due)), now)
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

// latency returns the median delay if the disk is slow, and otherwise 0.
func (h *history) latency(now time.Time) health.Millis {
	median := h.sorted(now, latencyTTL)[samples/2]
	if median < health.SlowLatency || h.slowFor < health.SlowFor {
		return 0
	}
	return median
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
func (t *Timings) State() (state health.Disk) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for _, p := range t.pending {
		if !p.due.IsZero() {
			state.AddPending(p.operation.String(), Millis(now.Sub(p.due)))
		}
	}
	reads, writes := &t.history[Read], &t.history[Write]
	state.ReadLatency, state.WriteLatency = reads.latency(now), writes.latency(now)
	state.ReadDelay = reads.sorted(now, readDelayTTL)[samples/2]
	state.Delay = max(state.Pending, writes.sorted(now, delayTTL)[samples-1])
	return state
}
