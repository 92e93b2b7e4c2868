package bench

import (
	"maps"
	"slices"
	"time"
)

// TypeStats describe the transactions of one type in a mixed workload.
type TypeStats struct {
	Name string `json:"name"`
	// Commits counts the transactions that completed during the measurement. It includes the Rollbacks, which the
	// workload itself ended without a write.
	Commits          uint64  `json:"commits"`
	Rollbacks        uint64  `json:"rollbacks"`
	CommitsPerSecond float64 `json:"commits_per_second"`
	// RetriesPerCommit is the mean number of times that a transaction's function ran again.
	RetriesPerCommit float64       `json:"retries_per_commit"`
	P50              time.Duration `json:"p50_ns"`
	P99              time.Duration `json:"p99_ns"`
	Max              time.Duration `json:"max_ns"`
	// Sample is nil in the results of earlier releases.
	Sample *Sample `json:"sample,omitempty"`
}

// outcome describes a completed operation.
type outcome struct {
	typeName   string // empty if the workload has only one type
	retries    uint64
	rolledBack bool
}

// typesMax bounds the types of a run, because each has a histogram. Further types are counted as otherTypes.
const (
	typesMax   = 100
	otherTypes = "(other)"
)

// typeCounters accumulate the statistics of one type.
type typeCounters struct {
	commits, rollbacks, retries uint64
	latency                     *latencyRecord
}

// typeTable has the counters of each type, by name.
type typeTable map[string]*typeCounters

func (t typeTable) counters(name string) *typeCounters {
	if t[name] == nil && len(t) >= typesMax {
		name = otherTypes
	}
	if t[name] == nil {
		t[name] = &typeCounters{latency: newLatencyRecord()}
	}
	return t[name]
}

func (t typeTable) recordLatency(o outcome, took time.Duration, isFinished bool) {
	if o.typeName != "" {
		t.counters(o.typeName).latency.record(took, 1, isFinished)
	}
}

func (t typeTable) recordCommit(o outcome) {
	if o.typeName == "" {
		return
	}
	c := t.counters(o.typeName)
	c.commits++
	c.retries += o.retries
	if o.rolledBack {
		c.rollbacks++
	}
}

// stats summarizes a measurement of this many seconds.
func (t typeTable) stats(seconds float64) (all []TypeStats) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		c := t[name]
		all = append(all, TypeStats{
			Name: name, Commits: c.commits, Rollbacks: c.rollbacks, CommitsPerSecond: float64(c.commits) / seconds,
			RetriesPerCommit: float64(c.retries) / float64(max(c.commits, 1)),
			P50:              c.latency.quantile(0.5), P99: c.latency.quantile(0.99), Max: c.latency.quantile(1),
			Sample: c.latency.sample(),
		})
	}
	return all
}
