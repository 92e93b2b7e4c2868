package bench

import (
	"iter"
	"time"

	"github.com/viewline/viewline/clerk"
)

// Breakdown says where the time of an average operation went. clerk.Timing defines the parts.
//
// It divides the time that all operations spent within the measurement by the number that ended in it. So the mean
// includes operations that never ended and, in a closed loop, equals the callers divided by the throughput.
type Breakdown struct {
	// Operations is the number of operations that ended during the measurement, and Mean the mean latency. The callers
	// measure it independently of the parts, which lack only the time outside of transactions.
	Operations int64         `json:"operations"`
	Mean       time.Duration `json:"mean_ns"`

	Function   time.Duration `json:"function_ns"`
	Reads      time.Duration `json:"reads_ns"`
	Queues     time.Duration `json:"queues_ns"`
	Timestamp  time.Duration `json:"timestamp_ns"`
	Commit     time.Duration `json:"commit_ns"`
	Backoff    time.Duration `json:"backoff_ns"`
	FailedRuns time.Duration `json:"failed_runs_ns"`
	// Overdue is how long an operation of an open loop had been due when it started.
	Overdue time.Duration `json:"overdue_ns"`
}

// Parts yields the name and the duration of each part.
func (b *Breakdown) Parts() iter.Seq2[string, time.Duration] {
	return func(yield func(string, time.Duration) bool) {
		_ = yield("function", b.Function) && yield("reads", b.Reads) && yield("timestamp", b.Timestamp) &&
			yield("commit", b.Commit) && yield("queues", b.Queues) && yield("backoff", b.Backoff) &&
			yield("failed runs", b.FailedRuns) && yield("overdue", b.Overdue)
	}
}

// addItemWait counts the time between transactions as time in queues. A consumer of a queue spends it waiting for an
// item, which no clerk measures.
func (b *Breakdown) addItemWait() {
	wait := b.Mean
	for _, part := range b.Parts() {
		wait -= part
	}
	b.Queues += max(wait, 0)
}

const breakdownFields = 9

func (b *Breakdown) durations() [breakdownFields]*time.Duration {
	return [...]*time.Duration{
		&b.Mean, &b.Function, &b.Reads, &b.Queues, &b.Timestamp, &b.Commit, &b.Backoff, &b.FailedRuns, &b.Overdue,
	}
}

// breakdownSum accumulates a Breakdown. The sums of an overloaded open loop could overflow a Duration.
type breakdownSum struct {
	operations int64
	nanos      [breakdownFields]float64
}

// add adds b.Operations operations with these means, or the durations alone if there are none.
func (s *breakdownSum) add(b Breakdown) {
	s.operations += b.Operations
	s.addDurations(b, float64(max(b.Operations, 1)))
}

// addDurations adds a multiple of the durations of b.
func (s *breakdownSum) addDurations(b Breakdown, factor float64) {
	for i, d := range b.durations() {
		s.nanos[i] += float64(*d) * factor
	}
}

// summary is the inverse of add.
func (s *breakdownSum) summary() *Breakdown {
	b := &Breakdown{Operations: s.operations}
	for i, d := range b.durations() {
		*d = time.Duration(s.nanos[i] / float64(max(s.operations, 1)))
	}
	return b
}

// mean returns nil if no operation has ended.
func (s *breakdownSum) mean() *Breakdown {
	if s.operations == 0 {
		return nil
	}
	return s.summary()
}

// recordTime adds the time that an operation, which ends now, has spent within the measurement. It returns how much of
// that its caller was busy.
func (t *timeline) recordTime(due, begun, now time.Time) time.Duration {
	b := Breakdown{Mean: t.overlap(due, now), Overdue: t.overlap(due, begun)}
	if t.isMeasuring() {
		b.Operations = 1
	}
	t.breakdown.add(b)
	return b.Mean - b.Overdue
}

// withTiming adds the hook that records the parts of each transaction. A clerk reports only their totals, so those of a
// transaction that crosses an end of the measurement count in proportion to its time within it.
func (t *timeline) withTiming(hooks clerk.Hooks) clerk.Hooks {
	hooks.Timed = func(call clerk.Timing) {
		took := call.Function + call.Reads + call.Queues + call.Timestamp + call.Commit + call.Backoff + call.FailedRuns
		now := time.Now()
		t.mu.Lock()
		defer t.mu.Unlock()
		if within := t.overlap(now.Add(-took), now); within > 0 {
			t.breakdown.addDurations(Breakdown{
				Function: call.Function, Reads: call.Reads, Queues: call.Queues, Timestamp: call.Timestamp,
				Commit: call.Commit, Backoff: call.Backoff, FailedRuns: call.FailedRuns,
			}, float64(within)/float64(took))
		}
	}
	return hooks
}
