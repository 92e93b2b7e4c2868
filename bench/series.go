package bench

import (
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Series is the throughput and latency of a run over time.
type Series struct {
	Interval time.Duration `json:"interval_ns"`
	Commits  []uint64      `json:"commits"`
	// Worst is the highest latency of the operations that completed in each interval.
	Worst []time.Duration `json:"worst_ns"`
}

// Second is one second of the measurement.
type Second struct {
	Number  int // from 1
	Commits uint64
	Aborts  uint64
	Worst   time.Duration
}

// Quantile is one point of a latency distribution: the fraction Share of the operations took at most Took.
type Quantile struct {
	Share float64       `json:"share"`
	Took  time.Duration `json:"took_ns"`
}

// intervalsMax bounds the length of a Series. Intervals last a tenth of a second, or longer in a run of more than a minute.
const intervalsMax = 600

// timeline counts the operations of the measurement by interval. It is safe for concurrent use.
type timeline struct {
	interval time.Duration
	commits  []atomic.Uint64
	worst    []atomic.Int64
	recent   atomic.Int64              // the highest latency since the last call of Progress
	began    atomic.Pointer[time.Time] // nil before the measurement
	ended    atomic.Pointer[time.Time] // nil until it is over

	latency *hdrhistogram.Histogram // in microseconds; filled after the callers have stopped
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3)
}

func newTimeline(duration time.Duration) *timeline {
	interval := max(100*time.Millisecond, duration/intervalsMax)
	intervals := max(1, int(duration/interval)) // the last interval also counts late operations
	return &timeline{
		interval: interval, commits: make([]atomic.Uint64, intervals), worst: make([]atomic.Int64, intervals), latency: newHistogram(),
	}
}

// begin and end mark the start and the end of the measurement.
func (t *timeline) begin(now time.Time) { t.began.Store(&now) }
func (t *timeline) end(now time.Time)   { t.ended.Store(&now) }

// done records a completed operation, with its latency since it was due. The latency counts if the operation started
// during the measurement, even if it completed later; otherwise a stall at the end of a run would be hidden. It may
// have been due during the warm-up, because an overloaded open loop starts only overdue operations.
func (t *timeline) done(latency *hdrhistogram.Histogram, due, begun, now time.Time) {
	began, ended := t.began.Load(), t.ended.Load()
	if began == nil || now.Before(*began) {
		return
	}
	took := now.Sub(due)
	if !begun.Before(*began) && (ended == nil || due.Before(*ended)) {
		_ = latency.RecordValue(max(1, took.Microseconds()))
	}
	if ended != nil {
		return
	}
	i := min(int(now.Sub(*began)/t.interval), len(t.commits)-1)
	t.commits[i].Add(1)
	storeMax(&t.worst[i], took)
	storeMax(&t.recent, took)
}

// storeMax atomically raises a maximum.
func storeMax(longest *atomic.Int64, took time.Duration) {
	for {
		old := longest.Load()
		if int64(took) <= old || longest.CompareAndSwap(old, int64(took)) {
			return
		}
	}
}

// add merges the latencies of one caller.
func (t *timeline) add(latency *hdrhistogram.Histogram) {
	t.latency.Merge(latency)
}

// total returns the number of operations completed during the measurement so far.
func (t *timeline) total() (commits uint64) {
	for i := range t.commits {
		commits += t.commits[i].Load()
	}
	return commits
}

// series returns the intervals up to the end of the measurement.
func (t *timeline) series(elapsed time.Duration) Series {
	s := Series{Interval: t.interval}
	for i := range min(len(t.commits), int((elapsed+t.interval-1)/t.interval)) {
		s.Commits = append(s.Commits, t.commits[i].Load())
		s.Worst = append(s.Worst, time.Duration(t.worst[i].Load()))
	}
	return s
}
