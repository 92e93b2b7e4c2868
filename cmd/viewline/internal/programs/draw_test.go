//go:build e2e

package programs

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/cluster"
)

const (
	deadlineMin, deadlineMax = 20 * time.Millisecond, 30 * time.Second
	// slackMin is the least ratio of the deadline to the unloaded latency for which the targets hold.
	slackMin = 5
	// depthMax limits the calls that the cluster can serve within one deadline, and so the CPU time of a run.
	depthMax = 400
	// manyKeys makes conflicts rare, so that a shared link is the bottleneck.
	manyKeys = 100_000
	// linkRateMin is the least number of calls per second that such a link carries.
	linkRateMin = 100
	// bytesPerKey is about what a call sends for each of its keys.
	bytesPerKey = 200
)

// function reads some keys, thinks, and writes the first of them.
type function struct {
	Reads, Writes int
	// Rounds is 1 if it reads all keys at once, and Reads if it reads them one after another.
	Rounds int
	Think  time.Duration
	// Weight is its share of the calls.
	Weight int
}

// program is a drawn workload, and the cluster that serves it.
type program struct {
	Seed             uint64
	Backend          string
	Shards, Replicas int
	Deadline         time.Duration
	// RoundTrip is the distance of the clients. PerByte is the time on the link that they share, or 0.
	RoundTrip, PerByte time.Duration
	Keys               int
	Functions          []function
	// Clerks is the number of clients. The first Gateways of them use HTTP, each through a gateway of its own.
	Clerks, Gateways int
	// Wrapped passes all functions through one function literal.
	Wrapped bool
	// Load is the offered load of the overload, as a multiple of the capacity. Its calls arrive at random times, or at
	// fixed intervals if it is Regular.
	Load    float64
	Regular bool
}

func (p program) String() string {
	type fields program
	return fmt.Sprintf("%+v", fields(p))
}

// drawer draws the settings of a program.
type drawer struct{ *rand.Rand }

// between is uniform in the logarithm.
func (d drawer) between(least, most float64) float64 {
	return least * math.Pow(max(most/least, 1), d.Float64())
}

func (d drawer) duration(least, most time.Duration) time.Duration {
	return time.Duration(d.between(float64(least), float64(most))).Round(10 * time.Microsecond)
}

func (d drawer) oneIn(n int) bool { return d.IntN(n) == 0 }

// deadline returns any deadline half of the time, and otherwise one near a multiple of a timeout of the product.
func (d drawer) deadline() time.Duration {
	if d.oneIn(2) {
		return d.duration(deadlineMin, deadlineMax)
	}
	timeoutsMillis := []time.Duration{10, 40, 100, 200, 250, 500, 1000, 2000, 10_000}
	deadline := timeoutsMillis[d.IntN(len(timeoutsMillis))] * time.Millisecond * time.Duration(1+d.IntN(4))
	if !d.oneIn(3) {
		deadline = d.duration(deadline*95/100, deadline*115/100)
	}
	return min(max(deadline, deadlineMin), deadlineMax)
}

// functions returns one to three. The first thinks for the longest time, and the others down to a thirtieth of it.
func (d drawer) functions(keys int, think time.Duration) []function {
	functions := make([]function, 1+d.IntN(3))
	for i := range functions {
		f := function{Reads: min(1+d.IntN(3), keys), Rounds: 1, Think: think, Weight: 1 + d.IntN(4)}
		if f.Writes = f.Reads; d.oneIn(4) {
			f.Writes = 1
		}
		if d.oneIn(2) {
			f.Rounds = f.Reads
		}
		if i > 0 && think > 0 {
			f.Think = d.duration(think/30, think)
		}
		functions[i] = f
	}
	return functions
}

func draw(seed uint64) program {
	d := drawer{rand.New(rand.NewPCG(seed, 0))}
	p := program{
		Seed: seed, Backend: []string{cluster.BackendVR, cluster.BackendRaft}[seed%2], Shards: 1 + d.IntN(3), Replicas: 1,
		Deadline: d.deadline(), Keys: []int{1, 1, 2, 4, 10, manyKeys}[d.IntN(6)], Clerks: 1 << d.IntN(4),
		Wrapped: d.oneIn(2), Load: d.between(1.2, 4), Regular: d.oneIn(3),
	}
	if d.oneIn(4) {
		p.Gateways = 1 + d.IntN(p.Clerks)
	}
	if d.oneIn(4) && p.Deadline <= time.Second {
		p.Replicas = 3
	}
	if p.Deadline > depthMax*time.Second/linkRateMin {
		p.Keys = min(p.Keys, 10)
	}
	parallel := min(p.Keys, 4) // about how many calls can run at once
	slack := d.between(slackMin, depthMax/2/float64(parallel))
	latency := time.Duration(float64(p.Deadline) / slack)
	p.RoundTrip = d.duration(200*time.Microsecond, min(latency/5, 80*time.Millisecond))
	think := max(latency-5*p.RoundTrip, 0)
	if d.oneIn(5) && p.RoundTrip*50 > latency {
		think = 0
	}
	p.Functions = d.functions(p.Keys, think)
	if p.Keys == manyKeys {
		depth := d.between(max(4*slack, linkRateMin*p.Deadline.Seconds()), depthMax)
		p.PerByte = time.Duration(float64(p.Deadline) / depth / (2 * bytesPerKey))
	}
	return p
}

// job is one call of a program.
type job struct {
	function
	index int // of the function
	keys  []string
}

// jobs returns the same sequence for every run of a program. Each function has its exact share of every short stretch,
// which keeps the noise of a measured rate low.
func (p program) jobs() func() job {
	d := drawer{rand.New(rand.NewPCG(p.Seed, 1))}
	var stretch []int
	return func() job {
		if len(stretch) == 0 {
			for i, f := range p.Functions {
				for range f.Weight {
					stretch = append(stretch, i)
				}
			}
			d.Shuffle(len(stretch), func(i, j int) { stretch[i], stretch[j] = stretch[j], stretch[i] })
		}
		next := job{function: p.Functions[stretch[0]], index: stretch[0]}
		stretch = stretch[1:]
		for taken := map[int]bool{}; len(taken) < next.Reads; {
			if key := d.IntN(p.Keys); !taken[key] {
				taken[key], next.keys = true, append(next.keys, fmt.Sprint("key", p.Seed, "/", key))
			}
		}
		return next
	}
}
