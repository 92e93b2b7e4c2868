package bench

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/viewline/viewline/internal/measure/benchcli"
)

// Sample describes the calls behind a P50, a P99 and a Max: all that were waiting at some time during the measurement,
// whenever they began.
type Sample struct {
	// Finished counts the calls that ended during the measurement.
	Finished uint64 `json:"finished"`
	// Unfinished counts those that were still waiting at its end. The load stops then, so their latency is only a lower
	// bound: their age when they ended unopposed or, if they never started, at the end of the measurement.
	Unfinished uint64 `json:"unfinished"`
	// A figure is a lower bound if unfinished calls determine it, or if the run has fallen behind Options.Rate.
	P50IsLowerBound bool `json:"p50_is_lower_bound"`
	P99IsLowerBound bool `json:"p99_is_lower_bound"`
	MaxIsLowerBound bool `json:"max_is_lower_bound"`
}

// SupportsP99 reports whether at least 100 calls finished. It is true for the nil Sample of an earlier release.
func (s *Sample) SupportsP99() bool { return s == nil || s.Finished >= benchcli.CallsForP99 }

// latencyRecord accumulates the latencies of a set of calls.
type latencyRecord struct {
	*hdrhistogram.Histogram // of all calls, in microseconds
	censoring
}

// censoring tells the unfinished calls of a latencyRecord from the others.
type censoring struct {
	Unfinished      uint64        `json:"unfinished"`
	LongestFinished time.Duration `json:"longest_finished_ns"`
	// IsBehind means that a backlog of calls never started. Their waiting would have raised every figure.
	IsBehind bool `json:"is_behind,omitempty"`
}

func newLatencyRecord() *latencyRecord { return &latencyRecord{Histogram: newHistogram(3)} }

// record adds count calls of the same latency.
func (l *latencyRecord) record(took time.Duration, count int64, isFinished bool) {
	_ = l.RecordValues(microseconds(took), count) // it is in range
	if isFinished {
		l.LongestFinished = max(l.LongestFinished, took)
	} else {
		l.Unfinished += uint64(count)
	}
}

// addClient adds the record of a client process.
func (l *latencyRecord) addClient(counts buckets, c censoring) {
	counts.addTo(l.Histogram)
	l.Unfinished += c.Unfinished
	l.LongestFinished = max(l.LongestFinished, c.LongestFinished)
	l.IsBehind = l.IsBehind || c.IsBehind
}

func (l *latencyRecord) quantile(share float64) time.Duration { return quantile(l.Histogram, share) }

func (l *latencyRecord) sample() *Sample {
	finished := uint64(l.TotalCount()) - l.Unfinished
	longest := l.LongestFinished + l.LongestFinished/100 // a histogram rounds up
	isLowerBound := func(share float64) bool {
		return l.IsBehind || l.Unfinished > finished || (l.Unfinished > 0 && l.quantile(share) > longest)
	}
	return &Sample{
		Finished: finished, Unfinished: l.Unfinished,
		P50IsLowerBound: isLowerBound(0.5), P99IsLowerBound: isLowerBound(0.99), MaxIsLowerBound: isLowerBound(1),
	}
}

// setLatency sets the figures that describe the latency of all calls.
func (r *Result) setLatency(l *latencyRecord) {
	r.P50 = l.quantile(0.5)
	r.P99 = l.quantile(0.99)
	r.Max = l.quantile(1)
	r.Latency = quantiles(l.Histogram)
	r.Sample = l.sample()
}
