package bench

import (
	"maps"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Series is the throughput, latency and memory use of a run over time.
type Series struct {
	Interval time.Duration `json:"interval_ns"`
	Commits  []uint64      `json:"commits"`
	// Worst, P50 and P99 describe the latency of the operations that completed in each interval.
	Worst []time.Duration `json:"worst_ns"`
	P50   []time.Duration `json:"p50_ns,omitempty"`
	P99   []time.Duration `json:"p99_ns,omitempty"`
	// RSS has the largest resident set size of each node in each interval, in bytes; 0 while the node was down. It is
	// empty without Target.Memory.
	RSS map[string][]uint64 `json:"rss_bytes,omitempty"`
}

// Trend compares the throughput at the end of a run with that at its start.
type Trend struct {
	// Window is the length of the two periods: a minute, or half of a shorter run, in whole intervals of the Series.
	Window time.Duration `json:"window_ns"`
	First  float64       `json:"first_per_second"`
	Last   float64       `json:"last_per_second"`
	// Ratio is Last divided by First, or 0 if nothing committed in the first period.
	Ratio float64 `json:"ratio"`
}

// Second is one second of the measurement.
type Second struct {
	Number  int // from 1
	Commits uint64
	Aborts  uint64
	Worst   time.Duration
	RSS     uint64 // of the largest node, in bytes; 0 without Target.Memory
}

// Quantile is one point of a latency distribution: the fraction Share of the operations took at most Took.
type Quantile struct {
	Share float64       `json:"share"`
	Took  time.Duration `json:"took_ns"`
}

// trend compares the last minute of a run that lasted for elapsed with the first.
func (s Series) trend(elapsed time.Duration) Trend {
	if len(s.Commits) < 2 {
		return Trend{}
	}
	count := max(1, min(int(time.Minute/s.Interval), len(s.Commits)/2))
	rate := func(commits []uint64, period time.Duration) float64 {
		sum := uint64(0)
		for _, n := range commits {
			sum += n
		}
		return float64(sum) / period.Seconds()
	}
	t, last := Trend{Window: time.Duration(count) * s.Interval}, len(s.Commits)-count
	t.First, t.Last = rate(s.Commits[:count], t.Window), rate(s.Commits[last:], elapsed-time.Duration(last)*s.Interval)
	if t.First > 0 {
		t.Ratio = t.Last / t.First
	}
	return t
}

// peakRSS returns the largest resident set size of any node.
func (s Series) peakRSS() (peak uint64) {
	for _, sizes := range s.RSS {
		for _, size := range sizes {
			peak = max(peak, size)
		}
	}
	return peak
}

// intervalsMax bounds the length of a Series. Intervals last a tenth of a second, or longer in a run of more than a minute.
const intervalsMax = 600

// timeline collects the statistics of the measurement, in memory that does not depend on its length. It is safe for
// concurrent use.
type timeline struct {
	mu           sync.Mutex
	began, ended time.Time // zero until then
	all          Series
	latency      *latencyRecord          // of the whole measurement
	current      int                     // the newest interval with an operation
	inCurrent    *hdrhistogram.Histogram // its latencies
	recent       Second                  // since the last call of takeRecent
	commits      uint64
	calls        CallStats      // in a run with a deadline
	readLatency  *latencyRecord // of the read-only operations, in a run with a staleness
	readsServed  uint64
	types        typeTable
	breakdown    breakdownSum
	isOpenLoop   bool
}

// newHistogram returns a histogram of microseconds with this many significant digits.
func newHistogram(digits int) *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(time.Hour/time.Microsecond), digits)
}

func newTimeline(duration time.Duration) *timeline {
	interval := max(100*time.Millisecond, duration/intervalsMax)
	n := max(1, int(duration/interval)) // the last interval also counts late operations
	all := Series{
		Interval: interval, Commits: make([]uint64, n), RSS: map[string][]uint64{},
		Worst: make([]time.Duration, n), P50: make([]time.Duration, n), P99: make([]time.Duration, n),
	}
	return &timeline{
		all: all, types: typeTable{},
		latency: newLatencyRecord(), readLatency: newLatencyRecord(), inCurrent: newHistogram(2),
	}
}

// begin marks the start of the measurement.
func (t *timeline) begin(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = now
}

// end marks the end of the measurement.
func (t *timeline) end(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = now
}

func (t *timeline) hasBegun() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.began.IsZero()
}

func (t *timeline) intervalAt(now time.Time) int {
	return min(int(now.Sub(t.began)/t.all.Interval), len(t.all.Commits)-1)
}

// done records a completed operation, with its latency since it was due.
func (t *timeline) done(due, begun, now time.Time, o outcome) activity {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.measures(due, now) {
		return activity{}
	}
	took := now.Sub(due)
	t.latency.record(took, 1, t.isMeasuring())
	t.types.recordLatency(o, took, t.isMeasuring())
	a := activity{busy: t.recordTime(due, begun, now)}
	if t.isMeasuring() {
		t.recordCommit(now, took, o)
		a.completed = 1
	}
	return a
}

// recordCommit counts an operation that has completed during the measurement.
func (t *timeline) recordCommit(now time.Time, took time.Duration, o outcome) {
	if i := t.intervalAt(now); i > t.current {
		t.summarizeCurrent()
		t.inCurrent.Reset()
		t.current = i
	}
	_ = t.inCurrent.RecordValue(microseconds(took))
	t.commits++
	t.types.recordCommit(o)
	t.recent.Commits++
	t.all.Commits[t.current]++
	t.all.Worst[t.current], t.recent.Worst = max(t.all.Worst[t.current], took), max(t.recent.Worst, took)
}

func (t *timeline) isMeasuring() bool { return !t.began.IsZero() && t.ended.IsZero() }

// measures reports whether an operation that ends now was waiting at some time during the measurement. To select by its
// start or by its end would omit the operations that waited longest.
func (t *timeline) measures(due, now time.Time) bool {
	return !t.began.IsZero() && !now.Before(t.began) && (t.ended.IsZero() || due.Before(t.ended))
}

// overlap returns how much of a period lies within the measurement.
func (t *timeline) overlap(from, to time.Time) time.Duration {
	if t.began.IsZero() {
		return 0
	}
	if from.Before(t.began) {
		from = t.began
	}
	if !t.ended.IsZero() && to.After(t.ended) {
		to = t.ended
	}
	return max(0, to.Sub(from))
}

// microseconds converts a latency to the range of a histogram.
func microseconds(took time.Duration) int64 { return max(1, min(took, time.Hour).Microseconds()) }

func (t *timeline) summarizeCurrent() {
	worst := t.all.Worst[t.current] // a histogram rounds up
	t.all.P50[t.current], t.all.P99[t.current] = min(quantile(t.inCurrent, 0.5), worst), min(quantile(t.inCurrent, 0.99), worst)
}

// sampleMemory records the resident set size of each node.
func (t *timeline) sampleMemory(now time.Time, sizes map[string]uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.intervalAt(now)
	for node, size := range sizes {
		if t.all.RSS[node] == nil {
			t.all.RSS[node] = make([]uint64, len(t.all.Commits))
		}
		t.all.RSS[node][i], t.recent.RSS = max(t.all.RSS[node][i], size), max(t.recent.RSS, size)
	}
}

// takeRecent returns the commits, the highest latency and the largest RSS since its last call.
func (t *timeline) takeRecent() (recent Second) {
	t.mu.Lock()
	defer t.mu.Unlock()
	recent, t.recent = t.recent, Second{}
	return recent
}

// series returns the intervals up to the end of the measurement.
func (t *timeline) series(elapsed time.Duration) Series {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.summarizeCurrent()
	s := t.all
	n := min(len(s.Commits), int((elapsed+s.Interval-1)/s.Interval))
	if n > 0 && n == t.current { // the last operations completed exactly at the end of the last interval
		s.Commits[n-1], s.Commits[n] = s.Commits[n-1]+s.Commits[n], 0
		s.Worst[n-1] = max(s.Worst[n-1], s.Worst[n])
	}
	s.Commits, s.Worst, s.P50, s.P99, s.RSS = s.Commits[:n], s.Worst[:n], s.P50[:n], s.P99[:n], maps.Clone(s.RSS)
	for node, sizes := range s.RSS {
		s.RSS[node] = sizes[:n]
	}
	return s
}
