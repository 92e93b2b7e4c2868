package servers_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// The loads of this file run in virtual time, so they measure the protocol and not the CPU: a client's round trip takes
// 0.5 ms and replication about 1 ms. This command prints their results as a table:
//
//	go test ./internal/verify/sim/servers -v -run 'TestContentionThroughput/././vr' | grep '|'

const (
	manyKeys   = 100_000
	loadClerks = 4
)

// contentionLoad is a closed loop of callers, which increment the keys that they draw.
type contentionLoad struct {
	name            string
	shards, keys    int     // 0: two shards. With two keys, every transaction uses both
	theta           float64 // of the Zipf distribution
	callers         int     // of Update; 0: 64
	viewers         int     // callers of View
	oneClerk        bool    // all callers share one clerk, whose router holds back most of their reads
	reads, writes   int     // keys of a transaction; 0: two, and all that it reads
	sequentialReads bool    // Get instead of GetMulti
	replication     time.Duration
	distance        time.Duration // the round trip of the last clerk
	duration        time.Duration
	concurrency     clerk.Concurrency
	short           bool // the load also runs at the quick size
}

func TestContentionThroughput(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const ms = time.Millisecond
	t.Logf("| %-8s | %-11s | %9s | %4s | %8s | %6s | %6s |",
		"load", "mode", "commits/s", "runs", "max runs", "p50 ms", "p99 ms")
	for _, c := range []struct {
		load contentionLoad
		// The minimums are commits per second. Plain OCC can reach them, but needs more runs for each commit.
		defaultMin, defaultRunsMax, speculativeMin float64
	}{
		{contentionLoad{name: "pair", keys: 2, duration: 400 * ms}, 160, 1.6, 700},
		{contentionLoad{name: "ten", keys: 10, duration: 600 * ms}, 210, 1.4, 1800},
		{contentionLoad{name: "crowd", keys: 10, callers: 320, oneClerk: true, duration: 600 * ms}, 215, 1.9, 700},
		{contentionLoad{name: "tengets", keys: 10, sequentialReads: true, duration: 600 * ms}, 205, 2.5, 800},
		{contentionLoad{name: "zipf1", shards: 1, keys: manyKeys, theta: 0.99, duration: 200 * ms}, 7300, 1.2, 10_048},
		{contentionLoad{name: "zipf2", keys: manyKeys, theta: 0.99, duration: 500 * ms}, 900, 1.2, 9600},
		{
			contentionLoad{name: "wide", shards: 4, keys: manyKeys, theta: 0.9, reads: 8, duration: 500 * ms},
			450, 1.2, 2480,
		},
		{contentionLoad{name: "viewed", keys: manyKeys, theta: 0.99, viewers: 8, duration: 750 * ms}, 900, 1.2, 5936},
		{
			contentionLoad{name: "zones", keys: manyKeys, theta: 0.99, replication: 5 * ms, duration: 3000 * ms},
			350, 1.2, 3896,
		},
		{
			contentionLoad{name: "distant", keys: manyKeys, theta: 0.99, distance: 20 * ms, duration: 5000 * ms},
			340, 1.2, 850,
		},
		{
			contentionLoad{name: "r4w1", keys: manyKeys, theta: 0.99, reads: 4, writes: 1, duration: 200 * ms},
			1500, 1.8, 3200,
		},
	} {
		t.Run(c.load.name, func(t *testing.T) {
			requireRate(t, "default", c.load, c.defaultMin, c.defaultRunsMax)
			c.load.concurrency = clerk.Speculative
			requireRate(t, "speculative", c.load, c.speculativeMin, math.Inf(1))
		})
	}
}

// requireRate runs a load as a subtest, and logs its row of the table.
func requireRate(t *testing.T, mode string, load contentionLoad, rateMin, runsMax float64) {
	t.Run(mode, func(t *testing.T) {
		if rateMin*load.duration.Seconds() > 1500 { // the cost follows the number of commits
			testutil.SkipUnlessLarge(t)
		}
		withRaftInFull(t, cmp.Or(load.shards, 2), func(t *testing.T, w *world) {
			w.leases = load.concurrency == clerk.Speculative // its limits assume timestamps in one round trip
			run := startLoad(t, w, load)
			time.Sleep(load.duration)
			run.stop()
			rate := float64(run.commits) / load.duration.Seconds()
			runs := float64(run.runs) / float64(len(run.latencies))
			t.Logf("| %-8s | %-11s | %9.0f | %4.2f | %8d | %6.1f | %6.0f |", load.name, mode, rate,
				runs, run.runsMax, run.percentile(50), run.percentile(99))
			require.GreaterOrEqual(t, rate, rateMin)
			require.LessOrEqual(t, runs, runsMax)
		})
	})
}

// One Update that is much slower than those that use its keys commits within three runs.
func TestContentionProgress(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const ms = time.Millisecond
	slowly := func(takes time.Duration) func(context.Context, *clerk.Txn, []string) error {
		return func(ctx context.Context, tx *clerk.Txn, keys []string) error {
			defer time.Sleep(takes)
			return increment(ctx, tx, keys, len(keys), 0)
		}
	}
	scan := func(ctx context.Context, tx *clerk.Txn, _ []string) error {
		for _, err := range tx.Scan(ctx, clerk.Prefix("k/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
		}
		time.Sleep(120 * ms)
		return tx.Put("sum", nil)
	}
	for _, c := range []struct {
		load   contentionLoad
		update func(context.Context, *clerk.Txn, []string) error
	}{
		{contentionLoad{name: "slow", keys: 2, callers: 2}, slowly(1500 * ms)},
		{contentionLoad{name: "scan", keys: 100, callers: 2, short: true}, scan},
		{contentionLoad{name: "all keys", keys: 100, callers: 3, short: true}, slowly(5 * ms)},
		{contentionLoad{name: "distant", keys: 2, callers: -1, viewers: 3, distance: 10 * ms, short: true}, slowly(0)},
		{contentionLoad{name: "far away", keys: 2, callers: 2, distance: 300 * ms}, slowly(0)},
	} {
		t.Run(c.load.name, func(t *testing.T) {
			if !c.load.short {
				testutil.SkipUnlessFull(t)
			}
			withRaftInFull(t, cmp.Or(c.load.shards, 2), func(t *testing.T, w *world) {
				run := startLoad(t, w, c.load)
				defer run.stop()
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				runs, began := 0, time.Now()
				err := run.clerks[loadClerks-1].Update(ctx, func(tx *clerk.Txn) error {
					runs++
					return c.update(ctx, tx, run.keys)
				})
				t.Logf("| %-8s | %d runs in %v |", c.load.name, runs, time.Since(began).Round(ms))
				require.NoError(t, err)
				require.LessOrEqual(t, runs, 3)
			})
		})
	}
}

// increment reads keys, and adds delta to the first of them.
func increment(ctx context.Context, tx *clerk.Txn, keys []string, writes, delta int) error {
	values, err := tx.GetMulti(ctx, keys...)
	for i := 0; err == nil && i < writes; i++ {
		err = tx.Put(keys[i], []byte(strconv.Itoa(number(values[i].Bytes)+delta)))
	}
	return err
}

// loadRun is a running contentionLoad.
type loadRun struct {
	contentionLoad
	t        *testing.T
	world    *world
	clerks   []*clerk.Clerk
	keyspace *bench.Keyspace
	keys     []string
	work     sync.WaitGroup

	mu                     sync.Mutex
	measuring, stopped     bool
	commits, runs, runsMax int
	latencies              []time.Duration
	increments             map[string]int
}

// startLoad starts a cluster and the callers, and returns after a warm-up.
func startLoad(t *testing.T, w *world, load contentionLoad) *loadRun {
	load.callers = max(cmp.Or(load.callers, 64), 0)
	load.reads = cmp.Or(load.reads, 2)
	load.writes = cmp.Or(load.writes, load.reads)
	w.checkpointEvery = 1 << 20
	w.slow = map[uint32]time.Duration{1: load.replication, 2: load.replication}
	w.roundTrip = func(client string) time.Duration {
		if load.distance > 0 && client == strconv.Itoa(loadClerks-1) {
			return load.distance
		}
		return w.between(300*time.Microsecond, 700*time.Microsecond)
	}
	w.start()
	r := &loadRun{contentionLoad: load, t: t, world: w, increments: map[string]int{}}
	for i := range loadClerks {
		c := w.clerk(t, strconv.Itoa(i), func(o *clerk.Options) { o.Concurrency = load.concurrency })
		for shard := range w.shards {
			require.NoError(t, c.Put(t.Context(), keyOn(c, uint32(shard+1), "connect"), nil))
		}
		r.clerks = append(r.clerks, c)
	}
	first := r.clerks[0]
	if load.keys == 2 {
		r.keys = []string{keyOn(first, 1, "a"), keyOn(first, 2, "b")}
	} else {
		r.keyspace = bench.NewKeyspace("k", load.keys, func(key string) txn.ShardID { return txn.ShardID(first.ShardOf(key)) })
		r.keys = r.keyspace.OIDs()
	}
	for caller := range load.callers + load.viewers {
		r.work.Go(func() { r.call(caller) })
	}
	time.Sleep(max(load.duration/4, 30*time.Millisecond))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.measuring = true
	return r
}

// call is the loop of one caller.
func (r *loadRun) call(caller int) {
	ctx, c, random := r.t.Context(), r.clerks[caller%loadClerks], rand.New(rand.NewPCG(uint64(caller), 1))
	if r.oneClerk {
		c = r.clerks[0]
	}
	zipf, err := bench.NewZipf(random, uint64(len(r.keys)), r.theta)
	for stopped := false; assert.NoError(r.t, err) && !stopped; {
		keys, began, runs := r.keys, time.Now(), 0
		if r.keyspace != nil {
			keys = r.keyspace.Draw(zipf, random, r.reads, min(r.world.shards, 2))
		}
		if caller >= r.callers {
			err = c.View(ctx, func(s *clerk.Snapshot) error { _, err := s.GetMulti(ctx, keys...); return err })
		} else {
			err = c.Update(ctx, func(tx *clerk.Txn) error {
				if runs++; r.sequentialReads {
					return add(ctx, tx, keys...)
				}
				return increment(ctx, tx, keys, r.writes, 1)
			})
		}
		stopped = r.record(keys, runs, time.Since(began))
	}
}

// record counts a transaction, which is a View if it has no runs. It reports whether the load has stopped.
func (r *loadRun) record(keys []string, runs int, latency time.Duration) (stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if runs == 0 {
		return r.stopped
	}
	for _, key := range keys[:r.writes] {
		r.increments[key]++
	}
	if r.measuring {
		r.latencies, r.runs, r.runsMax = append(r.latencies, latency), r.runs+runs, max(r.runsMax, runs)
		if !r.stopped {
			r.commits++
		}
	}
	return r.stopped
}

// stop waits for the callers, checks the counters of the hottest keys, and stops the cluster.
func (r *loadRun) stop() {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.work.Wait()
	for _, key := range r.keys[:min(len(r.keys), 10)] {
		value, _ := r.clerks[0].Get(r.t.Context(), key)
		assert.Equal(r.t, r.increments[key], number(value), fmt.Sprint("increments of ", key))
	}
	for _, c := range r.clerks {
		assert.NoError(r.t, c.Close())
	}
	r.world.close()
}

// percentile returns a latency in milliseconds.
func (r *loadRun) percentile(percent int) float64 {
	slices.Sort(r.latencies)
	return r.latencies[(len(r.latencies)-1)*percent/100].Seconds() * 1000
}
