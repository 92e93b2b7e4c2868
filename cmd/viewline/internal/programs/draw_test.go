//go:build e2e

package programs

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

const (
	deadlineMin, deadlineMax = 20 * time.Millisecond, 30 * time.Second
	// slackMin is the least ratio of the deadline to the unloaded latency for which the targets hold.
	slackMin = 5
	// depthMax limits the calls that the cluster can serve within one deadline, and so the CPU time of a run.
	depthMax = 400
	// wideKeys is the number of keys at which calls with up to readsMax of them conflict often, but not always.
	wideKeys, readsMax = 200, 16
	roundsMax          = 3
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
	// Rounds is 1 if it reads all keys at once.
	Rounds int
	// Scan is the number of adjacent keys that it scans after its reads.
	Scan  int
	Think time.Duration
	// One of StallEvery runs, if that is not 0, also stalls.
	Stall      time.Duration
	StallEvery int
	// StaleAfter, if not 0, makes it write a key only if the value is at least this old.
	StaleAfter time.Duration
	// Skips is the number of calls that write nothing, for each call that writes.
	Skips int
	// Weight is its share of the calls.
	Weight int
}

// expectsWrites reports whether the function has writes that do not depend on what it reads.
func (f function) expectsWrites() bool { return f.Writes > 0 && f.StaleAfter == 0 }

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
	// One of ReaderEvery calls is a Reader, which uses Clerk.Get or Clerk.View. 0 means none.
	Reader      function
	ReaderEvery int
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

// function returns one without its times.
func (d drawer) function(keys int) function {
	f := function{Reads: min(1+d.IntN(3), keys), Rounds: 1, Weight: 1 + d.IntN(4)}
	if keys == wideKeys || (keys == manyKeys && d.oneIn(4)) {
		f.Reads = readsMax / 4 * (1 + d.IntN(4))
	}
	f.Writes = f.Reads
	if d.oneIn(3) {
		f.Writes = 1 + d.IntN((f.Reads+3)/4)
	}
	if d.oneIn(2) {
		f.Rounds = min(f.Reads, roundsMax)
	}
	if d.oneIn(6) {
		f.Scan = min(1+d.IntN(8), keys)
	}
	if d.oneIn(6) {
		f.Skips = 1 + d.IntN(3)
	}
	return f
}

// otherFunction returns one that thinks for down to a thirtieth of the time of the program's first function.
func (d drawer) otherFunction(keys int, think, latency time.Duration) function {
	f := d.function(keys)
	if think > 0 {
		f.Think = d.duration(think/30, think)
	}
	switch d.IntN(6) {
	case 0:
		f.Writes = 0
	case 1:
		f.StaleAfter = d.staleAfter(latency)
	}
	return f
}

func (d drawer) staleAfter(latency time.Duration) time.Duration {
	return d.duration(latency, 30*latency)
}

// parallelCalls estimates how many calls of a function can run at once.
func parallelCalls(f function, keys int) int {
	if keys == wideKeys {
		return max(keys/(f.Reads*f.Writes), 4) * (1 + f.Skips)
	}
	return min(keys, 4) * (1 + f.Skips)
}

func draw(seed uint64) program {
	d := drawer{rand.New(rand.NewPCG(seed, 0))}
	p := program{
		Seed: seed, Backend: []string{cluster.BackendVR, cluster.BackendRaft}[seed%2], Shards: 1 + d.IntN(3), Replicas: 1,
		Deadline: d.deadline(), Keys: []int{1, 1, 2, 4, 10, wideKeys, manyKeys}[d.IntN(7)], Clerks: 1 << d.IntN(4),
		Wrapped: d.oneIn(2), Load: d.between(1.2, 4), Regular: d.oneIn(3),
	}
	if d.oneIn(4) {
		p.Gateways = 1 + d.IntN(p.Clerks)
	}
	if d.oneIn(4) && p.Deadline <= time.Second {
		p.Replicas = 3
	}
	allowsLink := p.Deadline <= depthMax*time.Second/linkRateMin
	if !allowsLink {
		p.Keys = min(p.Keys, wideKeys)
	}
	first := d.function(p.Keys)
	slack := d.between(slackMin, depthMax/2/float64(parallelCalls(first, p.Keys)))
	latency := time.Duration(float64(p.Deadline) / slack)
	p.RoundTrip = d.duration(200*time.Microsecond, min(latency/5, 80*time.Millisecond))
	first.Think = max(latency-5*p.RoundTrip, 0)
	if d.oneIn(5) && p.RoundTrip*50 > latency {
		first.Think = 0
	}
	if d.oneIn(5) && allowsLink {
		first.StaleAfter = d.staleAfter(latency)
	}
	p.Functions = []function{first}
	for range d.IntN(3) {
		p.Functions = append(p.Functions, d.otherFunction(p.Keys, first.Think, latency))
	}
	if d.oneIn(3) {
		f := d.function(p.Keys)
		p.Reader = function{Reads: f.Reads, Rounds: f.Rounds, Scan: f.Scan}
		p.ReaderEvery = int(d.between(5, 50))
	}
	if p.Keys == manyKeys || first.StaleAfter > 0 { // conflicts alone would not limit the rate
		depth := d.between(max(min(4*slack, depthMax), linkRateMin*p.Deadline.Seconds()), depthMax)
		p.PerByte = time.Duration(float64(p.Deadline) / depth / float64(max(first.Reads, 2)*bytesPerKey))
	}
	return p
}

// job is one call of a program.
type job struct {
	function
	index                 int // of the function
	keys                  []string
	scanned               clerk.Range
	isReader, skipsWrites bool
}

// workOf returns about how long a call needs its keys for itself, or 0 if it may write nothing.
func (p program) workOf(j job) time.Duration {
	if !j.expectsWrites() || j.skipsWrites {
		return 0
	}
	return j.Think + time.Duration(j.Rounds+1)*p.RoundTrip
}

// key returns names that sort like their numbers.
func (p program) key(number int) string {
	return fmt.Sprintf("key%d/%0*d", p.Seed, len(strconv.Itoa(p.Keys-1)), number)
}

// withKeys draws the keys of a job.
func (p program) withKeys(j job, d drawer) job {
	for taken := map[int]bool{}; len(taken) < j.Reads; {
		if key := d.IntN(p.Keys); !taken[key] {
			taken[key] = true
			j.keys = append(j.keys, p.key(key))
		}
	}
	if j.Scan > 0 {
		from := d.IntN(p.Keys - j.Scan + 1)
		j.scanned = clerk.Range{From: p.key(from), To: p.key(from+j.Scan-1) + "\x00"}
	}
	return j
}

// jobs returns the same sequence for every run of a program. Each function has its exact share of every short stretch,
// which keeps the noise of a measured rate low.
func (p program) jobs() func() job {
	d := drawer{rand.New(rand.NewPCG(p.Seed, 1))}
	var stretch []int
	var count int
	callsOf := make([]int, len(p.Functions))
	return func() job {
		count++
		if p.ReaderEvery > 0 && count%p.ReaderEvery == 0 {
			return p.withKeys(job{function: p.Reader, isReader: true}, d)
		}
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
		next.skipsWrites = callsOf[next.index]%(1+next.Skips) != 0
		callsOf[next.index]++
		return p.withKeys(next, d)
	}
}
