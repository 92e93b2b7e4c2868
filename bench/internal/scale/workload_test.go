//go:build e2e

package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// workload is a load of transactions that read some counters, and increment some of those.
type workload struct {
	Keys, Reads int
	Skew        float64
	Written     float64 // the probability that a key that was read is written
	Order       readOrder
	RoundTrip   time.Duration
	Think       time.Duration // in every run, after the reads
	Stall       time.Duration // in a share of the runs, after the reads
	StallShare  float64
	Backoff     time.Duration // 0: the default of the mode

	ReadOnly    float64       // the share of the calls that increment nothing
	Scans       float64       // the share of the calls that also scan a few counters
	Conditional bool          // whether a run increments a counter depends on its value
	Refresh     time.Duration // every call also reads one shared time, and rewrites it at this age
	GetInterval time.Duration // between the calls of Get for the hottest key

	Shards, Clerks int
	Callers        int           // of a closed loop, or
	Interval       time.Duration // between the calls of an open loop
	Deadline       time.Duration // of each call; 0: none
	WarmUp, Window time.Duration

	Schedule uint64 // see topology
}

type readOrder string

const (
	together   readOrder = "together" // one GetMulti
	inSequence readOrder = "sequence"
	inKeyOrder readOrder = "sorted"
)

// outcomes counts the calls that ended in the window. slowest and runsMax include those that ended later.
type outcomes struct {
	commits, refused, late, unknown int
	runs, runsMax                   int
	slowest                         time.Duration
}

// loadRun is a workload on a simulated cluster.
type loadRun struct {
	workload
	*simulation
	outcomes
	ctx        context.Context
	measuring  bool
	increments map[string]int // certain ones
	inDoubt    map[string]int // of calls with an unknown outcome
}

// startLoad starts a workload, and returns after its warm-up. Without costs, CPU time is free, and one replica with a
// slow disk stands for each group.
func startLoad(t *testing.T, w workload, mode callopt.Mode, model costs) *loadRun {
	network := virtual.Network{LatencyMin: w.RoundTrip * 4 / 10, LatencyMax: w.RoundTrip * 6 / 10}
	shape := topology{nodes: max(groupSize, w.Shards), shards: w.Shards, clients: w.Clerks, replicas: groupSize, network: network}
	shape.schedule = w.Schedule
	if model == (costs{}) {
		shape.replicas, model.Fsync = 1, time.Millisecond
	}
	r := &loadRun{
		workload: w, simulation: newSimulation(model, shape), ctx: callopt.WithMode(context.Background(), mode),
		increments: map[string]int{}, inDoubt: map[string]int{},
	}
	r.advance(startup)
	r.drain()
	require.NoError(t, r.err)
	for caller := range w.Callers {
		r.spawn(r.clients[caller%w.Clerks], func() (err error) {
			for random := rand.New(rand.NewPCG(1, uint64(caller))); err == nil && !r.stopped; {
				err = r.update(caller%w.Clerks, random)
			}
			return err
		})
	}
	if w.Interval > 0 {
		r.offer()
	}
	if w.GetInterval > 0 {
		r.spawn(r.clients[0], r.getOccasionally)
	}
	r.advance(w.WarmUp)
	r.outcomes, r.measuring = outcomes{}, true
	return r
}

func (r *loadRun) getOccasionally() (err error) {
	for err == nil && !r.stopped {
		r.clients[0].sleep(r.GetInterval)
		_, err = r.clerks[0].GetMulti(r.ctx, "k0")
	}
	return err
}

// offer starts the open loop. Its clock runs on a machine of its own, which the load cannot slow down.
func (r *loadRun) offer() {
	clock := newHost(r.world, "clock", vector{})
	r.spawn(clock, func() error {
		for call := 0; !r.stopped; call++ {
			r.start(call)
			clock.sleep(r.Interval)
		}
		return nil
	})
}

// start starts one call of an open loop.
func (r *loadRun) start(call int) {
	client := call % r.Clerks
	r.spawn(r.clients[client], func() error { return r.update(client, rand.New(rand.NewPCG(2, uint64(call)))) })
}

// finish runs the window, waits for the calls, and checks that no increment was lost or repeated.
func (r *loadRun) finish(t *testing.T) outcomes {
	defer r.world.Close()
	r.advance(r.Window)
	r.measuring, r.stopped = false, true
	r.drain()
	r.spawn(r.clients[0], func() error {
		for rank := range min(r.Keys, 20) {
			key := fmt.Sprint("k", rank)
			values, err := r.clerks[0].GetMulti(r.ctx, key)
			if err != nil {
				return err
			}
			if extra := counter(values[0]) - r.increments[key]; extra < 0 || extra > r.inDoubt[key] {
				return fmt.Errorf("%s is %d after %d increments", key, counter(values[0]), r.increments[key])
			}
		}
		return nil
	})
	r.drain()
	require.NoError(t, r.err, "%+v", r.workload)
	return r.outcomes
}

func counter(value clerk.Value) int {
	number, _ := strconv.Atoi(string(value.Bytes))
	return number
}

// draw returns the keys of a transaction, and those that it writes.
func (w workload) draw(random *rand.Rand) (keys, written []string, err error) {
	zipf, err := bench.NewZipf(random, uint64(w.Keys), w.Skew)
	for err == nil && len(keys) < w.Reads {
		key := fmt.Sprint("k", zipf.Rank())
		if slices.Contains(keys, key) {
			continue
		}
		keys = append(keys, key)
		if random.Float64() < w.Written {
			written = append(written, key)
		}
	}
	if w.Order == inKeyOrder {
		slices.Sort(keys)
	}
	if happens(random, w.ReadOnly) {
		written = nil
	}
	return keys, written, err
}

func happens(random *rand.Rand, share float64) bool { return share > 0 && random.Float64() < share }

// function is what one call does in each run.
type function struct {
	keys, written []string
	scans         bool
	// If the workload is Conditional, only counters of this parity are incremented.
	parity int
	// incremented has the counters of the last run.
	incremented []string
}

// update makes one call, and counts its outcome.
func (r *loadRun) update(client int, random *rand.Rand) error {
	keys, written, err := r.draw(random)
	if err != nil {
		return err
	}
	f := &function{keys: keys, written: written, scans: happens(random, r.Scans)}
	if r.Conditional {
		f.parity = random.IntN(2)
	}
	h, ctx, began, runs := r.clients[client], r.ctx, r.world.Now(), 0
	ctx = callopt.Declare(callopt.WithBackoff(ctx, r.Backoff), callopt.Keys{Reads: keys, Writes: written})
	if r.Deadline > 0 {
		bounded, cancel := env.WithTimeout(ctx, h, r.Deadline)
		defer cancel()
		ctx = bounded
	}
	err = r.clerks[client].Update(ctx, func(tx *clerk.Txn) error {
		runs++
		pause := r.Think
		if random.Float64() < r.StallShare {
			pause += r.Stall
		}
		if err := r.run(ctx, tx, f); err != nil || pause == 0 {
			return err
		}
		return env.Sleep(ctx, h, pause)
	})
	r.slowest, r.runsMax = max(r.slowest, r.world.Now()-began), max(r.runsMax, runs)
	return r.record(err, f.incremented, runs)
}

func (r *loadRun) run(ctx context.Context, tx *clerk.Txn, f *function) error {
	const timeKey, scanLimit = "time", 4
	f.incremented = nil
	keys := f.keys
	if r.Refresh > 0 {
		keys = append(slices.Clone(keys), timeKey)
	}
	size := 1
	if cmp.Or(r.Order, together) == together {
		size = len(keys)
	}
	for batch := range slices.Chunk(keys, size) {
		values, err := tx.GetMulti(ctx, batch...)
		for i := 0; err == nil && i < len(batch); i++ {
			switch number := counter(values[i]); {
			case batch[i] == timeKey && r.world.Now()-time.Duration(number) >= r.Refresh:
				err = tx.Put(timeKey, fmt.Append(nil, int64(r.world.Now())))
			case slices.Contains(f.written, batch[i]) && (!r.Conditional || number%2 == f.parity):
				err = tx.Put(batch[i], fmt.Append(nil, number+1))
				f.incremented = append(f.incremented, batch[i])
			}
		}
		if err != nil {
			return err
		}
	}
	if f.scans {
		for _, err := range tx.Scan(ctx, clerk.Prefix(keys[0]), clerk.ScanOptions{Limit: scanLimit}) {
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// record counts the result of a call. It returns the error if the workload does not allow it.
func (r *loadRun) record(err error, written []string, runs int) error {
	count, changes := &r.late, map[string]int{}
	switch {
	case err == nil:
		count, changes = &r.commits, r.increments
	case r.Deadline == 0:
		return err
	case errors.Is(err, clerk.ErrOutcomeUnknown):
		count, changes = &r.unknown, r.inDoubt
	case errors.Is(err, clerk.ErrOverloaded):
		count = &r.refused
	}
	for _, key := range written {
		changes[key]++
	}
	if r.measuring {
		*count++
		r.runs += runs
	}
	return nil
}
