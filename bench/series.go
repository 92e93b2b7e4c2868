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
	// Worst is the longest operation that ended in the interval.
	Worst []time.Duration `json:"worst_ns"`
}

// Second is one second of the measured part.
type Second struct {
	Number  int // from 1
	Commits uint64
	Aborts  uint64
	Worst   time.Duration
}

// Share is one point of a latency distribution: this share of the operations took at most this long.
type Share struct {
	Share float64       `json:"share"`
	Took  time.Duration `json:"took_ns"`
}

// intervalsMax bounds the length of a Series. Intervals last a tenth of a second, or longer in a run of more than a minute.
const intervalsMax = 600

// timeline counts the operations of the measured part. Many callers use it at once.
type timeline struct {
	interval time.Duration
	commits  []atomic.Uint64
	worst    []atomic.Int64
	recent   atomic.Int64              // the longest operation since Progress was called last
	began    atomic.Pointer[time.Time] // nil before the measured part
	ended    atomic.Pointer[time.Time] // nil until it is over

	latency *hdrhistogram.Histogram // in microseconds; filled after the callers have stopped
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3)
}

func newTimeline(duration time.Duration) *timeline {
	interval := max(100*time.Millisecond, duration/intervalsMax)
	intervals := max(1, int(duration/interval)) // the last one takes what is late
	return &timeline{
		interval: interval, commits: make([]atomic.Uint64, intervals), worst: make([]atomic.Int64, intervals), latency: newHistogram(),
	}
}

// begin and end set the limits of the measured part.
func (t *timeline) begin(now time.Time) { t.began.Store(&now) }
func (t *timeline) end(now time.Time)   { t.ended.Store(&now) }

// done records an operation, which took the time since it was due. Its latency counts if it began in the measured part, even if it
// ended later: otherwise a stall at the end of a run would not show. It may have been due before: callers who cannot keep up with an
// open loop begin nothing else.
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
	raise(&t.worst[i], took)
	raise(&t.recent, took)
}

// raise sets a maximum.
func raise(longest *atomic.Int64, took time.Duration) {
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

// total returns the number of operations that have ended in the measured part so far.
func (t *timeline) total() (commits uint64) {
	for i := range t.commits {
		commits += t.commits[i].Load()
	}
	return commits
}

// series returns the intervals up to the end of the measured part.
func (t *timeline) series(elapsed time.Duration) Series {
	s := Series{Interval: t.interval}
	for i := range min(len(t.commits), int((elapsed+t.interval-1)/t.interval)) {
		s.Commits = append(s.Commits, t.commits[i].Load())
		s.Worst = append(s.Worst, time.Duration(t.worst[i].Load()))
	}
	return s
}
