package bench

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// latencies are a client's histograms, which are needed because quantiles cannot be combined.
type latencies struct {
	All   buckets            `json:"all"`
	Reads buckets            `json:"reads"`
	Types map[string]buckets `json:"types"`
	// The histories of releases up to 1.3 lack the remaining fields.
	AllCensoring   censoring            `json:"all_censoring"`
	ReadsCensoring censoring            `json:"reads_censoring"`
	TypesCensoring map[string]censoring `json:"types_censoring"`
	// Time has the client's waiting even if none of its operations ended, so that Result.Time is nil.
	Time *Breakdown `json:"time"`
}

// buckets are the nonzero counts of a histogram, by microseconds.
type buckets map[int64]int64

func bucketsOf(histogram *hdrhistogram.Histogram) buckets {
	counts := buckets{}
	for _, bar := range histogram.Distribution() {
		if bar.Count > 0 {
			counts[bar.From] = bar.Count
		}
	}
	return counts
}

func (b buckets) addTo(histogram *hdrhistogram.Histogram) {
	for micros, count := range b {
		_ = histogram.RecordValues(micros, count) // it comes from a histogram with the same range
	}
}

// latencies returns the histograms after the callers have stopped.
func (t *timeline) latencies() latencies {
	l := latencies{
		All: bucketsOf(t.latency.Histogram), AllCensoring: t.latency.censoring,
		Reads: bucketsOf(t.readLatency.Histogram), ReadsCensoring: t.readLatency.censoring,
		Types: map[string]buckets{}, TypesCensoring: map[string]censoring{}, Time: t.breakdown.summary(),
	}
	for name, counters := range t.types {
		l.Types[name] = bucketsOf(counters.latency.Histogram)
		l.TypesCensoring[name] = counters.latency.censoring
	}
	return l
}

// addClient adds a client's histograms and the counts that belong to them.
func (t *timeline) addClient(f *historyFooter) {
	t.latency.addClient(f.Latencies.All, f.Latencies.AllCensoring)
	t.readLatency.addClient(f.Latencies.Reads, f.Latencies.ReadsCensoring)
	if b := cmp.Or(f.Result.Time, f.Latencies.Time); b != nil {
		t.breakdown.add(*b)
	}
	if f.Result.Reads != nil {
		t.readsServed += f.Result.Reads.Served
	}
	for _, stats := range f.Result.Types {
		c := t.types.counters(stats.Name)
		c.commits += stats.Commits
		c.rollbacks += stats.Rollbacks
		c.retries += uint64(math.Round(stats.RetriesPerCommit * float64(stats.Commits)))
		c.latency.addClient(f.Latencies.Types[stats.Name], f.Latencies.TypesCensoring[stats.Name])
	}
}

// combine returns the figures of all clients together, without a verdict.
func combine(footers []historyFooter) *Result {
	all, line := &Result{Options: footers[0].Result.Options, Aborts: map[string]uint64{}}, newTimeline(0)
	all.TargetName = footers[0].Result.TargetName
	for _, f := range footers {
		all.Commits += f.Result.Commits
	}
	first := slices.MinFunc(footers, func(a, b historyFooter) int { return a.Began.Compare(b.Began) }).Began
	for i := range footers {
		all.Series.addClient(footers[i].Result.Series, footers[i].Began.Sub(first))
		all.addClient(&footers[i].Result)
		line.addClient(&footers[i])
		all.Starved += footers[i].Result.Starved / float64(len(footers)) // all clients have the same callers
	}
	all.Seconds = spanSeconds(footers, first)
	all.CommitsPerSecond, all.Types = float64(all.Commits)/all.Seconds, line.types.stats(all.Seconds)
	all.setLatency(line.latency)
	all.Time = line.breakdown.mean()
	all.Trend = all.Series.trend(time.Duration(all.Seconds * float64(time.Second)))
	if all.Options.Staleness != nil {
		all.Reads = line.readStats()
	}
	if slices.ContainsFunc(footers, func(f historyFooter) bool { return f.Result.Sample == nil }) {
		all.markAsEarlierRelease()
	}
	return all
}

// markAsEarlierRelease removes the figures that releases up to 1.3 did not measure.
func (r *Result) markAsEarlierRelease() {
	r.Sample = nil
	r.Starved = 0
	for i := range r.Types {
		r.Types[i].Sample = nil
	}
	if r.Reads != nil {
		r.Reads.Sample = nil
	}
}

// spanSeconds returns the time from the first client's start to the last one's end. The clients' own durations would
// overstate the throughput if one started late.
func spanSeconds(footers []historyFooter, first time.Time) (span float64) {
	for _, f := range footers {
		span = max(span, f.Began.Sub(first).Seconds()+f.Result.Seconds)
	}
	return span
}

// addClient adds a client's figures to a result whose Commits are already the total.
func (r *Result) addClient(c *Result) {
	share := float64(max(c.Commits, 1)) / float64(max(r.Commits, 1))
	if c.Seconds > r.Seconds { // every client meters the whole cluster, so only the longest measurement counts
		r.Seconds, r.Unmeasured = c.Seconds, c.Unmeasured
		r.FsyncsPerCommit, r.FramesPerCommit = share*c.FsyncsPerCommit, share*c.FramesPerCommit
		r.CPUPerThousand = share * c.CPUPerThousand
		r.LeaseReads, r.RoundReads = c.LeaseReads, c.RoundReads
	}
	for reason, count := range c.Aborts {
		r.Aborts[reason] += count
	}
	r.AbortsPerCommit += share * c.AbortsPerCommit
	r.HottestKey += share * c.HottestKey
	r.RecordingPerThousand += share * c.RecordingPerThousand
	r.CheckingPerThousand += share * c.CheckingPerThousand
	if c.Calls != nil {
		r.Calls = cmp.Or(r.Calls, &CallStats{})
		r.Calls.add(*c.Calls)
	}
	r.Failures += c.Failures
	r.Recorded += c.Recorded
	r.MostRuns, r.EndedEarly = max(r.MostRuns, c.MostRuns), cmp.Or(r.EndedEarly, c.EndedEarly)
	r.Interference.Others = max(r.Interference.Others, c.Interference.Others)
	r.Interference.Stolen = max(r.Interference.Stolen, c.Interference.Stolen)
}

// delayMax bounds the length of a merged series if the coordinator's clock has jumped.
const delayMax = 10 * time.Minute

// addClient adds up the commits of each interval, and keeps the latencies of the slowest client. The client started
// after a delay, which is rounded to whole intervals.
func (s *Series) addClient(c Series, delay time.Duration) {
	slower := func(a, b time.Duration) time.Duration { return max(a, b) }
	s.Interval = max(c.Interval, time.Millisecond)
	shift := int(min(delay, delayMax).Round(s.Interval) / s.Interval)
	s.Commits = combineEach(s.Commits, c.Commits, shift, func(a, b uint64) uint64 { return a + b })
	s.Worst = combineEach(s.Worst, c.Worst, shift, slower)
	s.P50, s.P99 = combineEach(s.P50, c.P50, shift, slower), combineEach(s.P99, c.P99, shift, slower)
}

func combineEach[T any](into, from []T, shift int, join func(a, b T) T) []T {
	into = append(into, make([]T, max(0, shift+len(from)-len(into)))...)
	for i, value := range from {
		into[shift+i] = join(into[shift+i], value)
	}
	return into
}
