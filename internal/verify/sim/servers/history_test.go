package servers_test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/internal/verify/workload"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// faultsLast is the virtual time for which a seed injects faults.
var faultsLast = testutil.Size(2*time.Second, 10*time.Second)

// history records the transactions and the GetLatest calls of all clerks.
type history struct {
	*recorder.Recorder

	mu     sync.Mutex
	latest []latest
	past   map[txn.Timestamp]bool // the timestamps of ViewAgo calls
	counts map[string]int         // for the test's log
}

func newHistory() *history {
	return &history{Recorder: recorder.New(recorder.Options{KeepValues: true}), past: map[txn.Timestamp]bool{}, counts: map[string]int{}}
}

type latest struct {
	oid        string
	start, end time.Time
	value      clerk.Value
}

func (h *history) count(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what]++
}

func hash(value []byte) uint64 {
	digest := fnv.New64a()
	_, _ = digest.Write(value)
	return digest.Sum64() | 1
}

// record is an option of world.clerk that adds the clerk's transactions to the history.
func (h *history) record(o *clerk.Options) {
	o.Hooks = h.Hooks()
	o.Hooks.Viewed = func(v clerk.Viewed) {
		v.Began = h.began(v)
		h.Viewed(v)
	}
}

// resolve looks up all unknown outcomes.
func (h *history) resolve(t *testing.T, c *clerk.Clerk) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, h.Resolve(ctx, c))
}

// writers returns the timestamp at which each value was written. The values must be unique.
func (h *history) writers() map[string]txn.Timestamp {
	writers := map[string]txn.Timestamp{}
	for _, t := range h.History() {
		for _, w := range t.Writes {
			if !w.Delete {
				writers[string(w.Entry.Value)] = t.TS
			}
		}
	}
	return writers
}

// checkLatest verifies that no GetLatest missed a write that was acknowledged before the call.
func (h *history) checkLatest(t *testing.T) {
	type write struct {
		ts         txn.Timestamp
		start, end uint64
		deletes    bool
	}
	writers, writes := h.writers(), map[string][]write{}
	for _, x := range h.History() {
		for _, w := range x.Writes {
			writes[w.OID] = append(writes[w.OID], write{ts: x.TS, start: x.Start, end: x.End, deletes: w.Delete})
		}
	}
	for _, l := range h.latest {
		seen := txn.Timestamp(0)
		if l.value.Present {
			var known bool
			seen, known = writers[string(l.value.Bytes)]
			require.True(t, known, "GetLatest(%q) found %q, which was never written", l.oid, l.value.Bytes)
		}
		for _, w := range writes[l.oid] {
			if w.end == 0 || w.end >= h.Clock(l.start) || w.ts <= seen {
				continue
			}
			if !l.value.Present && w.deletes {
				continue
			}
			// A later delete can explain an absent key; a later write cannot explain an old value.
			if !l.value.Present {
				explained := false
				for _, d := range writes[l.oid] {
					explained = explained || d.deletes && d.ts > w.ts && d.start <= h.Clock(l.end)
				}
				if explained {
					continue
				}
			}
			require.Fail(t, "GetLatest missed a write", "%q: saw @%d, but @%d was acknowledged before", l.oid, seen, w.ts)
		}
	}
}

func runHistory(t *testing.T, w *world, seed uint64) {
	w.leases = w.below(3) == 0
	for range 3 {
		w.skews = append(w.skews, w.between(-3*time.Second, 3*time.Second))
	}
	stamps := []int{2, 8, 0}[w.below(3)]
	w.tune = func(o *shardserver.Options) {
		o.ThresholdLag, o.VersionHorizonLag, o.ReadStampsMax = 5*time.Second, 6*time.Second, stamps
	}
	w.start()
	h := newHistory()
	dial := func(name string) *clerk.Clerk {
		return w.clerk(t, name, h.record)
	}
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var callers sync.WaitGroup
	var values atomic.Uint64
	oids := []string{"a", "b", "c", "d", "e", "f", "g"}
	for n := range 4 {
		callers.Go(func() {
			for incarnation := 0; running.Err() == nil; incarnation++ {
				name := fmt.Sprintf("clerk %d.%d", n, incarnation)
				c := dial(name)
				aliveCtx, die := context.WithCancel(running)
				if n >= 2 { // these die
					time.AfterFunc(w.between(500*time.Millisecond, 8*time.Second), func() { w.cutOff(name); die() })
				}
				driver := w.startClients(aliveCtx, c, func(ctx context.Context) { h.work(ctx, w, c, oids, &values) })
				<-aliveCtx.Done()
				require.NoError(t, driver.Finish())
				die()
				require.NoError(t, c.Close())
			}
		})
	}
	injectFaults(running, t, w, h, faultsLast)
	stop()
	callers.Wait()
	time.Sleep(testutil.Size(3*time.Second, 15*time.Second))
	c := dial("the last")
	h.resolve(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	_, err := c.GetMulti(ctx, oids...)
	cancel()
	require.NoError(t, err)
	require.NoError(t, c.Close())
	w.requireResolved(t)
	w.close()
	h.fillReadVersions()
	t.Logf("seed %d, leases %v, timestamps %d: %+v, %v", seed, w.leases, stamps, h.Counts(), h.counts)
	require.NoError(t, check.Strict(h.History()), "seed %d", seed)
	require.NoError(t, check.Graph(h.History()), "seed %d", seed)
	h.checkLatest(t)
}

// startClients starts three clients that call step, after a random delay each time, until ctx ends.
func (w *world) startClients(ctx context.Context, c *clerk.Clerk, step func(context.Context)) *workload.Driver {
	driver := workload.NewDriver(ctx)
	driver.Start(func(ctx context.Context, _ *workload.Client) error {
		time.Sleep(w.between(0, 40*time.Millisecond))
		step(ctx)
		return nil
	}, workload.Options{Clerks: []*clerk.Clerk{c}, Clients: 3})
	return driver
}

// work runs one random read or update.
func (h *history) work(aliveCtx context.Context, w *world, c *clerk.Clerk, oids []string, values *atomic.Uint64) {
	some := func(most int) (chosen []string) {
		taken := map[string]bool{}
		for range 1 + w.below(most) {
			if oid := oids[w.below(len(oids))]; !taken[oid] {
				taken[oid] = true
				chosen = append(chosen, oid)
			}
		}
		return chosen
	}
	limit := []time.Duration{30 * time.Millisecond, 400 * time.Millisecond, 5 * time.Second, 20 * time.Second}[w.below(4)]
	ctx, cancel := context.WithTimeout(aliveCtx, limit)
	defer cancel()
	switch w.below(10) {
	case 0, 1, 2:
		_ = h.view(ctx, w, c, func(s *clerk.Snapshot) error {
			if _, err := s.GetMulti(ctx, some(3)...); err != nil {
				return err
			}
			time.Sleep(w.between(0, 5*time.Millisecond))
			if w.below(2) == 0 {
				return nil
			}
			for _, err := range s.Scan(ctx, clerk.Range{From: some(1)[0]}, clerk.ScanOptions{Limit: w.below(4), Reverse: w.below(2) == 0}) {
				if err != nil {
					return err
				}
			}
			h.count("scanned")
			return nil
		})
		return
	case 3:
		oid, start := some(1)[0], time.Now()
		value, err := c.GetLatest(ctx, oid)
		if err == nil || errors.Is(err, clerk.ErrNotFound) {
			h.mu.Lock()
			h.counts["latest"]++
			h.latest = append(h.latest, latest{oid: oid, start: start, end: time.Now(), value: clerk.Value{Present: err == nil, Bytes: value}})
			h.mu.Unlock()
		}
		return
	}
	reads := some(3)
	if w.below(4) == 0 {
		reads = nil
	}
	h.update(ctx, w, c, reads, some(3), values)
}

// update reads and then writes or deletes, in one transaction.
func (h *history) update(ctx context.Context, w *world, c *clerk.Clerk, reads, writes []string, values *atomic.Uint64) {
	var last clerk.Committed
	deletes := w.below(4) == 0
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		last = clerk.Committed{Began: time.Now()}
		for _, oid := range reads {
			found, err := tx.GetMulti(ctx, oid)
			if err != nil {
				return err
			}
			last.Reads = append(last.Reads, clerk.Read{OID: oid, Value: found[0]})
		}
		if w.below(4) == 0 {
			within := clerk.Range{From: writes[0]}
			if err := drain(tx.Scan(ctx, within, clerk.ScanOptions{Limit: w.below(3)})); err != nil && !errors.Is(err, clerk.ErrUpgrade) {
				return err
			}
		}
		time.Sleep(w.between(0, 3*time.Millisecond))
		for _, oid := range writes {
			entry := txn.WriteEntry{OID: oid, Kind: txn.Put, Value: fmt.Append(nil, values.Add(1))}
			if deletes {
				entry = txn.WriteEntry{OID: oid, Kind: txn.Delete}
				if err := tx.Delete(oid); err != nil {
					return err
				}
			} else if err := tx.Put(oid, entry.Value); err != nil {
				return err
			}
			last.Writes = append(last.Writes, entry)
		}
		return nil
	})
	var unknown *clerk.UnknownError
	switch {
	case err == nil:
	case errors.As(err, &unknown):
		last.Attempt = unknown.Attempt
		h.AddUnknown(last)
	case errors.Is(err, clerk.ErrAborted):
		h.count("gave up")
	default:
		h.count("unavailable")
	}
}

// fillReadVersions sets the versions that the updates with an unknown outcome have read. Their callers saw only the values.
func (h *history) fillReadVersions() {
	writers := h.writers()
	for _, t := range h.History() {
		for i, read := range t.Reads {
			if t.End == 0 && read.Present {
				t.Reads[i].Version = writers[string(*read.Bytes)]
			}
		}
	}
}

// injectFaults injects random faults for a while, and then heals the cluster.
func injectFaults(ctx context.Context, t *testing.T, w *world, h *history, duration time.Duration) {
	over := time.Now().Add(duration)
	time.Sleep(min(3*time.Second, duration/2))
	for time.Now().Before(over) {
		group := uint32(w.below(w.shards + 1))
		n := w.primary(group)
		if n == nil || w.below(4) == 0 {
			n = w.nodes[address(group, uint32(1+w.below(3)))]
		}
		faultDuration := w.between(50*time.Millisecond, 2*time.Second)
		kind := w.below(11)
		if kind == 10 && w.leases { // they assume that clocks do not stop
			kind = 6
		}
		h.count([]string{
			"isolate", "freeze", "stall", "restart", "sever", "transfer", "freeze and stall", "mute", "restart a group", "restart all",
			"suspend",
		}[kind])
		switch kind {
		case 0:
			w.nets[group].Isolate(replication.ReplicaID(n.id))
			time.Sleep(faultDuration)
			w.nets[group].Heal()
		case 1:
			w.set(w.frozen, n.address, faultDuration)
			time.Sleep(faultDuration)
		case 2:
			w.set(w.stalled, n.address, faultDuration)
			time.Sleep(faultDuration)
		case 3:
			n.stop()
			time.Sleep(faultDuration)
			n.start()
		case 4:
			w.clients.Reset(n.address)
		case 5:
			n.mu.Lock()
			replica := n.replica
			running := n.running
			n.mu.Unlock()
			if running {
				short, cancel := context.WithTimeout(ctx, time.Second)
				_ = replica.TransferPrimary(short, replication.ReplicaID(n.id%3+1))
				cancel()
			}
		case 6:
			w.set(w.frozen, n.address, faultDuration)
			w.set(w.stalled, n.address, faultDuration+w.between(0, 20*time.Millisecond))
			time.Sleep(faultDuration)
		case 7:
			w.mute(n.address, faultDuration)
			time.Sleep(faultDuration)
		case 8:
			w.restart(faultDuration, group)
		case 9:
			w.restart(faultDuration, 0, 1, 2)
		case 10:
			w.suspend(n, faultDuration)
			time.Sleep(faultDuration)
		}
		time.Sleep(w.between(0, 2*time.Second))
	}
}

// restart stops all replicas of these groups, almost at once, and starts them again after a delay.
func (w *world) restart(pause time.Duration, groups ...uint32) {
	var nodes []*node
	for _, group := range groups {
		for r := uint32(1); r <= 3; r++ {
			nodes = append(nodes, w.nodes[address(group, r)])
		}
	}
	for _, n := range nodes {
		n.stop()
		time.Sleep(w.between(0, 5*time.Millisecond))
	}
	time.Sleep(pause)
	for _, n := range nodes {
		n.start()
	}
}

// hasUnfinished reports whether a replica has a transaction that is in doubt or lacks its EndTxn.
func (w *world) hasUnfinished() bool {
	for _, n := range w.nodes {
		if n.shard == nil {
			continue
		}
		if status := statusOf(n.shard); status["prepared"]+status["unended"] > 0 {
			return true
		}
	}
	return false
}

// requireResolved checks that no transaction is in doubt after 30 seconds, and that no replica reports a contradiction.
// An idle cluster costs CPU time, so only the full size waits longer than necessary.
func (w *world) requireResolved(t *testing.T) {
	for waited := 0; waited < 30 && (testutil.Full() || w.hasUnfinished()); waited++ {
		time.Sleep(time.Second)
	}
	for _, n := range w.nodes {
		if n.shard == nil {
			continue
		}
		status := statusOf(n.shard)
		require.Zero(t, status["prepared"], n.address)
		require.Zero(t, status["unended"], n.address)
		require.Zero(t, status["invariant_breaks"], n.address)
		require.Zero(t, status["contradictions"], n.address)
	}
}

func statusOf(s *shardserver.Server) map[string]uint64 {
	status := &pb.ReplicaStatus{}
	s.Describe(status, false)
	return status.GetCounters()
}

// forEachSeed runs a test on two shards, for each seed that the flags select and for each backend.
func forEachSeed(t *testing.T, test func(t *testing.T, w *world, seed uint64)) {
	search.Run(t, search.Sample(1, 1), func(t *testing.T, seed uint64) {
		forEachBackend(t, seed, 2, func(t *testing.T, w *world) { test(t, w, seed) })
	})
}

func TestHistories(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	forEachSeed(t, runHistory)
}
