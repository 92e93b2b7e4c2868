package report

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// generated describes a sweep that was never measured.
type generated struct {
	backends []string
	callers  []int
	thetas   []float64
	repeats  int
	faults   bool
	factor   float64 // of all throughput
	seed     uint64
}

func whole() generated {
	return generated{backends: []string{"vr", "raft"}, callers: []int{1, 4, 16, 64}, thetas: []float64{0, 0.6, 0.9, 0.99, 1.2}, repeats: 6, factor: 1}
}

// began is when every generated sweep began.
func began() time.Time { return time.Date(2026, 12, 20, 21, 0, 0, 0, time.UTC) }

// sweep makes a plausible sweep: throughput grows with the callers until they queue, and conflicts grow with the skew.
func (g generated) sweep(t *testing.T) (*sweep.Header, []sweep.Run) {
	t.Helper()
	random := rand.New(rand.NewPCG(1, g.seed))
	base := sweep.Setting{
		Cluster: bench.OwnOptions{Shards: 2, Leases: true},
		Load:    bench.Options{WarmUp: time.Second, Duration: 10 * time.Second}.WithDefaults(),
	}
	header := &sweep.Header{
		Format: sweep.Format, Began: began(),
		Machine: sweep.Machine{CPU: "AMD EPYC 7B13", Cores: 8, MemoryBytes: 32 << 30, System: "Linux 6.1.0", Go: "go1.26.8", Viewline: "v1.2.0"},
		Plan:    sweep.Plan{Base: base, Repeats: g.repeats},
	}
	axes := map[string][]string{}
	axes["backend"] = g.backends
	for _, callers := range g.callers {
		axes["callers"] = append(axes["callers"], fmt.Sprint(callers))
	}
	for _, theta := range g.thetas {
		axes["theta"] = append(axes["theta"], fmt.Sprint(theta))
	}
	for _, knob := range []string{"backend", "callers", "theta"} {
		header.Plan.Axes = append(header.Plan.Axes, sweep.Axis{Knob: knob, Values: axes[knob]})
	}
	var runs []sweep.Run
	for repeat := 1; repeat <= g.repeats; repeat++ {
		for _, callers := range g.callers {
			for _, theta := range g.thetas {
				for _, backend := range g.backends {
					run := sweep.Run{
						Setting: base, Repeat: repeat, Began: began().Add(time.Duration(len(runs)) * 15 * time.Second), LoadAverage: 0.4,
						Knobs: map[string]string{"backend": backend, "callers": fmt.Sprint(callers), "theta": fmt.Sprint(theta)},
					}
					run.Cluster.Backend, run.Load.Callers, run.Load.Theta = backend, callers, theta
					if backend == "raft" { // as sweep.Read returns the runs of older releases
						run.Cluster.Log, run.Cluster.Leases = "bbolt", false
					}
					run.Result = g.result(random, run.Setting)
					runs = append(runs, run)
				}
			}
		}
	}
	return header, runs
}

func (g generated) result(random *rand.Rand, s sweep.Setting) *bench.Result {
	callers, theta := float64(s.Load.Callers), s.Load.Theta
	wait := 5.3 + callers/8 // milliseconds
	if s.Cluster.Backend == "raft" {
		wait *= 1.25
	}
	aborts := callers / 64 * math.Pow(theta, 8) * 2
	wait *= (1 + 4*aborts) * (1 + 0.04*random.NormFloat64()) / g.factor
	perSecond := callers / wait * 1000
	r := &bench.Result{
		Options: s.Load, Seconds: s.Load.Duration.Seconds(), CommitsPerSecond: perSecond, AbortsPerCommit: aborts, Verdict: "SERIALIZABLE",
		CPUPerThousand: 0.4 + 6/callers + aborts, Aborts: map[string]uint64{}, Series: bench.Series{Interval: 100 * time.Millisecond},
	}
	if s.Cluster.Backend == "raft" {
		r.CPUPerThousand *= 1.1
	}
	r.CPUPerThousand *= 1 + 0.05*random.NormFloat64()
	for i := range int(s.Load.Duration / r.Series.Interval) {
		rate := perSecond * (1 + 0.1*random.NormFloat64())
		if g.faults && i >= 40 && i < 47 {
			rate = 0
		}
		r.Series.Commits = append(r.Series.Commits, uint64(max(0, rate/10)))
		r.Commits += r.Series.Commits[i]
	}
	if g.faults {
		r.Events = []bench.Event{{At: 4 * time.Second, What: "kill the primary of shard 1"}, {At: 7 * time.Second, What: "start it again"}}
	}
	r.Recorded = int(r.Commits) + 200
	for reason, share := range map[string]float64{"conflict with prepared": 0.7, "stale read": 0.25, "read by later": 0.05} {
		if n := uint64(share * aborts * float64(r.Commits)); n > 0 {
			r.Aborts[reason] = n
		}
	}
	for _, share := range []float64{0, 0.01, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9999, 1} {
		took := time.Duration(wait * (0.6 + 0.4*math.Pow(1/(1.0001-share), 0.3+0.1*theta)) * float64(time.Millisecond))
		r.Latency = append(r.Latency, bench.Quantile{Share: share, Took: took})
		switch share {
		case 0.5:
			r.P50 = took
		case 0.99:
			r.P99 = took
		case 1:
			r.Max = took
		}
	}
	return r
}
