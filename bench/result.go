package bench

import (
	"errors"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Cost is the total resource usage of a cluster's processes since they started.
type Cost struct {
	Fsyncs     uint64  `json:"fsyncs"`
	Frames     uint64  `json:"frames"`
	CPUSeconds float64 `json:"cpu_seconds"`
	// LeaseReads and RoundReads count the reads and batches of timestamps that a lease and a quorum round have
	// confirmed. Nodes before 1.5.0 report neither.
	LeaseReads uint64 `json:"lease_reads,omitempty"`
	RoundReads uint64 `json:"round_reads,omitempty"`
}

// Result is the result of a run.
type Result struct {
	Options Options `json:"options"`
	// TargetName is Target.Name.
	TargetName string `json:"target_name,omitempty"`
	// Commits counts the transactions, puts or gets that succeeded during the measurement. With Options.Deadline, it
	// and the latencies include only those that met it, except for Time, which covers every call that started.
	Commits          uint64            `json:"commits"`
	Seconds          float64           `json:"seconds"`
	CommitsPerSecond float64           `json:"commits_per_second"`
	Aborts           map[string]uint64 `json:"aborts"` // aborted attempts, by reason
	AbortsPerCommit  float64           `json:"aborts_per_commit"`
	// StaleReads is nil unless the run used locks. It counts the aborts in which validation found that the locks had not
	// protected a read. Any of them makes a run without faults void.
	StaleReads *uint64 `json:"stale_reads,omitempty"`
	// MostRuns is the largest number of attempts of one transaction, including the warm-up.
	MostRuns uint64        `json:"most_runs,omitempty"`
	P50      time.Duration `json:"p50_ns"`
	P99      time.Duration `json:"p99_ns"`
	Max      time.Duration `json:"max_ns"`
	Latency  []Quantile    `json:"latency,omitempty"`
	// Sample describes the calls behind these latencies. It is nil in the results of releases up to 1.3, whose
	// latencies omit the calls that began in the warm-up, and which did not measure Starved.
	Sample *Sample `json:"sample,omitempty"`
	// Starved is the fraction of the callers that completed nothing during the measurement, although they were in calls
	// for most of it. Percentiles can hide them, because the others make nearly all calls. It is 0 with Options.Offered.
	Starved float64 `json:"starved_share"`
	Series  Series  `json:"series"`
	Trend   Trend   `json:"trend,omitzero"`
	// Types has the figures of each transaction type, sorted by name, if the workload names its types.
	Types []TypeStats `json:"types,omitempty"`
	// Reads is nil unless Options.Staleness is set.
	Reads *ReadStats `json:"reads,omitempty"`
	// HottestKey is the fraction of the operations, including the warm-up, that used the key which was drawn most often
	// among the 64 likeliest. It is 0 for Queue, RunYCSB and a Workload.
	HottestKey float64 `json:"hottest_key_share,omitempty"`
	// Calls is nil unless the run has a deadline.
	Calls *CallStats `json:"calls,omitempty"`
	// Time is nil if no operation ended during the measurement, and in the results of earlier releases.
	Time         *Breakdown   `json:"time,omitempty"`
	Interference Interference `json:"interference,omitzero"`
	// PeakRSS is the largest value of Series.RSS.
	PeakRSS uint64 `json:"peak_rss_bytes,omitempty"`
	// CatchUp is the time that a restarted backup needs to apply the Options.MissedBytes. Recovery is the time that it
	// needs with an empty disk to get all data of its shard, and to become a member again. Both begin when it receives
	// the first data.
	CatchUp  time.Duration `json:"catch_up_ns,omitempty"`
	Recovery time.Duration `json:"recovery_ns,omitempty"`
	// EndedEarly explains why the measurement was shorter than Options.Duration, unless Options.Operations ended it.
	EndedEarly      string  `json:"ended_early,omitempty"`
	Events          []Event `json:"events,omitempty"`
	FsyncsPerCommit float64 `json:"fsyncs_per_commit"`
	FramesPerCommit float64 `json:"frames_per_commit"`
	// CPUPerThousand is the CPU time of the cluster's processes per 1,000 commits, in seconds.
	CPUPerThousand float64 `json:"cpu_seconds_per_1000"`
	// LeaseReads and RoundReads are the increases of those in Cost. They show whether the cluster has used leases. A
	// restart of a node makes them too low.
	LeaseReads uint64 `json:"lease_reads,omitempty"`
	RoundReads uint64 `json:"round_reads,omitempty"`
	// Unmeasured explains why fsyncs, frames and CPU time are missing: a replica did not respond.
	Unmeasured string `json:"unmeasured,omitempty"`
	Failures   uint64 `json:"failures"`
	// Recorded is the number of recorded and checked transactions. RecordingPerThousand and CheckingPerThousand are
	// the time that this took in the callers' process during the measurement, in seconds per 1,000 commits.
	Recorded             int     `json:"recorded"`
	RecordingPerThousand float64 `json:"recording_seconds_per_1000"`
	CheckingPerThousand  float64 `json:"checking_seconds_per_1000"`
	// Verdict is Serializable, Baseline, or why the run is void or wrong.
	Verdict string `json:"verdict"`
}

// The verdicts of results whose figures count.
const (
	Serializable = "SERIALIZABLE"
	Baseline     = "baseline" // of Echo, which has nothing to check
)

// Event is a fault that was injected or healed during the measurement.
type Event struct {
	At   time.Duration `json:"at_ns"` // since the start of the measurement
	What string        `json:"what"`
}

// ErrVoid means that a run's figures are invalid, for example because nothing committed or an operation failed.
var ErrVoid = errors.New("bench: void run")

// ErrNotSerializable matches the errors of Run for a wrong result: a counterexample, or a broken invariant.
var ErrNotSerializable = errors.New("bench: not strictly serializable")

// quantiles returns the latency distribution at the points that a plot needs.
func quantiles(latency *hdrhistogram.Histogram) []Quantile {
	var curve []Quantile
	for _, share := range []float64{
		0, 0.01, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.75, 0.8, 0.85, 0.9, 0.925, 0.95, 0.975, 0.99, 0.995, 0.999, 0.9995, 0.9999, 1,
	} {
		curve = append(curve, Quantile{Share: share, Took: quantile(latency, share)})
	}
	return curve
}

// quantile returns the latency that this fraction of the operations did not exceed.
func quantile(latency *hdrhistogram.Histogram, share float64) time.Duration {
	return time.Duration(latency.ValueAtQuantile(100*share)) * time.Microsecond
}
