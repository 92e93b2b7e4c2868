package vr_test

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// slowMachine is a state machine with delays. Its state is the number of executed operations.
type slowMachine struct {
	apply, snapshot, restore time.Duration // for each operation; for each call
	done                     atomic.Uint64
}

func (s *slowMachine) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	if s.apply > 0 {
		time.Sleep(time.Duration(len(operations)) * s.apply)
	}
	s.done.Add(uint64(len(operations)))
	return make([][]byte, len(operations))
}

func (s *slowMachine) Snapshot() (replication.Snapshot, error) {
	time.Sleep(s.snapshot)
	return count(s.done.Load()), nil
}

func (s *slowMachine) Restore(from io.Reader) error {
	time.Sleep(s.restore)
	var done uint64
	err := binary.Read(from, binary.BigEndian, &done)
	s.done.Store(done)
	return err
}

type count uint64

func (c count) WriteTo(w io.Writer) (int64, error) {
	return 8, binary.Write(w, binary.BigEndian, uint64(c))
}

func (count) Release() {}

// slowGroup is a group of three in virtual time.
type slowGroup struct {
	*vrtest.Group
	*testing.T
}

// inVirtualTime runs a test with a group that leads.
func inVirtualTime(t *testing.T, link vrtest.Link, machine func() replication.StateMachine, change func(*vr.Options), test func(g slowGroup)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g, err := vrtest.StartWith(3, machine, change)
		require.NoError(t, err)
		g.Network.SetLinks(link)
		defer func() { require.NoError(t, g.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, g.Propose(ctx, nil).Err)
		test(slowGroup{g, t})
	})
}

// load runs closed-loop callers with operations of one size for a duration, and returns the number completed.
func (g slowGroup) load(callers, bytes int, duration time.Duration) int {
	ctx, cancel := context.WithTimeout(g.Context(), duration)
	defer cancel()
	var done atomic.Int64
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for ctx.Err() == nil {
				if g.Group.Propose(ctx, make([]byte, bytes)).Err == nil {
					done.Add(1)
				}
			}
		})
	}
	all.Wait()
	return int(done.Load())
}

// sum adds up a counter of all replicas.
func (g slowGroup) sum(counter string) (total uint64) {
	for id := replication.ReplicaID(1); id <= 3; id++ {
		total += g.Replica(id).Status().Counters[counter]
	}
	return total
}

func quick() replication.StateMachine { return &slowMachine{} }

func defaultOptions(*vr.Options) {}

// A load above the link's capacity gets the link's full throughput, because queued messages are not resent.
func TestAFullLinkCarriesEachOperationOnce(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const speed = 6_300_000
	for name, load := range map[string]struct{ callers, bytes int }{
		"many small": {500, 10_000},
		"few large":  {4, 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, vrtest.Link{Delay: time.Millisecond, BytesPerSecond: speed}, quick, defaultOptions, func(g slowGroup) {
				sent := g.sum("bytes_sent")
				done := g.load(load.callers, load.bytes, 10*time.Second)
				g.Logf("%d operations, %d bytes sent", done, g.sum("bytes_sent")-sent)
				require.Greater(g, done*load.bytes, 10*speed*8/10)
				require.Less(g, g.sum("bytes_sent")-sent, uint64(2*10*speed*11/10), "to two backups")
			})
		})
	}
}

// TestASlowMachineKeepsThePrimary: however long an Apply or a Snapshot takes, heartbeats do not wait for it, and the
// view stays.
func TestASlowMachineKeepsThePrimary(t *testing.T) {
	for name, test := range map[string]struct {
		machine *slowMachine
		callers int
		least   int
	}{
		"many callers, 1 ms each": {&slowMachine{apply: time.Millisecond}, 1000, 9000},
		"2 s each":                {&slowMachine{apply: 2 * time.Second}, 1, 4},
		"a snapshot of 1 s":       {&slowMachine{snapshot: time.Second}, 50, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			machine := func() replication.StateMachine {
				return &slowMachine{apply: test.machine.apply, snapshot: test.machine.snapshot}
			}
			often := func(o *vr.Options) { o.CheckpointEvery = 300 }
			inVirtualTime(t, vrtest.Link{Delay: time.Millisecond}, machine, often, func(g slowGroup) {
				changes := g.sum("view_changes")
				done := g.load(test.callers, 100, 10*time.Second)
				g.Logf("%d operations", done)
				require.GreaterOrEqual(g, done, test.least)
				require.Equal(g, changes, g.sum("view_changes"))
			})
		})
	}
}

// If one operation takes longer to transmit than any timeout, operations still complete and the view stays: heartbeats
// overtake them, and nothing is sent twice.
func TestLargeOperationsKeepThePrimary(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const bytes, speed = 8 << 20, 6_300_000
	inVirtualTime(t, vrtest.Link{Delay: time.Millisecond, BytesPerSecond: speed}, quick, defaultOptions, func(g slowGroup) {
		changes, sent := g.sum("view_changes"), g.sum("bytes_sent")
		done := g.load(4, bytes, 30*time.Second)
		require.GreaterOrEqual(g, done, 30*speed/bytes-4)
		require.Equal(g, changes, g.sum("view_changes"))
		require.Less(g, g.sum("bytes_sent")-sent, uint64(2*(done+4)*bytes+1<<20), "to two backups")
	})
}

// stallEvery is how often a disk stalls.
const stallEvery = 3 * time.Second

// slowDisk delays each fsync and stalls periodically. All disks stall at the same time, as on a busy machine.
type slowDisk struct {
	vr.Storage
	sync, stall time.Duration
}

func (d slowDisk) Write(batch vr.Batch) error {
	if batch.Sync {
		time.Sleep(max(d.sync, d.stall-time.Duration(time.Now().UnixNano())%stallEvery))
	}
	return d.Storage.Write(batch)
}

// With the default options, a group elects and keeps a primary even if some or all round trips or fsyncs exceed the
// minimum timeout.
func TestSlowLinksAndDisksHaveAPrimary(t *testing.T) {
	for name, test := range map[string]struct {
		trip, sync, stall time.Duration
	}{
		"round trips of 400 ms":      {trip: 400 * time.Millisecond},
		"fsyncs of 400 ms":           {sync: 400 * time.Millisecond},
		"disks that stall for 0.7 s": {sync: 50 * time.Millisecond, stall: 700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			slow := func(o *vr.Options) { o.Storage = slowDisk{o.Storage, test.sync, test.stall} }
			inVirtualTime(t, vrtest.Link{Delay: test.trip / 2}, quick, slow, func(g slowGroup) {
				g.load(10, 100, 20*time.Second)
				changes := g.sum("view_changes")
				done := g.load(10, 100, time.Minute)
				g.Logf("%d operations, %d changes of view before", done, changes)
				require.GreaterOrEqual(g, done, 500)
				require.Equal(g, changes, g.sum("view_changes"))
			})
		})
	}
}

// A lagging replica catches up with a single checkpoint fetch, although the group writes 4 MB/s, checkpoints every 6
// MB, and Restore takes 14 s.
func TestARestoreUnderLoadCatchesUp(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	lazy := func() replication.StateMachine { return &slowMachine{restore: 14 * time.Second} }
	often := func(o *vr.Options) { o.CheckpointBytes = 6 << 20 }
	inVirtualTime(t, vrtest.Link{Delay: time.Millisecond, BytesPerSecond: 20_000_000}, lazy, often, func(g slowGroup) {
		primary, _, err := g.Primary(g.Context())
		require.NoError(g, err)
		behind := primary%3 + 1
		require.NoError(g, g.Kill(behind))
		g.loadSteadily(4, 5*time.Second)
		require.NoError(g, g.Restart(behind))
		g.loadSteadily(4, 10*time.Second)
		require.Equal(g, "transferring", g.Replica(behind).Status().Protocol, "it says that it restores")
		g.loadSteadily(4, 15*time.Second)
		status, present := g.Replica(behind).Status(), g.Replica(primary).Status()
		require.Equal(g, "normal", status.Protocol)
		require.EqualValues(g, 1, status.Counters["checkpoint_fetches"])
		require.Greater(g, status.Applied+10, present.Applied)
	})
}

// A replica in a long Restore cannot serve. If it becomes primary, it yields to another replica, and the group soon
// serves again.
func TestRestoringPrimaryYields(t *testing.T) {
	lazy := func() replication.StateMachine { return &slowMachine{restore: time.Minute} }
	often := func(o *vr.Options) { o.CheckpointEvery = 20 }
	inVirtualTime(t, vrtest.Link{Delay: time.Millisecond}, lazy, often, func(g slowGroup) {
		primary, _, err := g.Primary(g.Context())
		require.NoError(g, err)
		next := primary%3 + 1
		g.Network.Isolate(next)
		g.load(5, 100, time.Second)
		g.Network.Heal()
		g.load(5, 100, time.Second)
		require.Equal(g, "transferring", g.Replica(next).Status().Protocol)
		require.NoError(g, g.Kill(primary))
		began := time.Now()
		require.NoError(g, g.Group.Propose(g.Context(), nil).Err)
		require.Less(g, time.Since(began), 5*time.Second)
		leads, _, err := g.Primary(g.Context())
		require.NoError(g, err)
		require.Equal(g, next%3+1, leads)
	})
}

// loadSteadily runs callers that write 1 MB/s each.
func (g slowGroup) loadSteadily(callers int, duration time.Duration) {
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for range duration / (100 * time.Millisecond) {
				time.Sleep(100 * time.Millisecond)
				require.NoError(g, g.Group.Propose(g.Context(), make([]byte, 100_000)).Err)
			}
		})
	}
	all.Wait()
}

// A read that is cancelled while the state machine is busy keeps its queue slot until the state machine continues.
func TestStaleReadsOfASlowMachineAreBounded(t *testing.T) {
	busy := func() replication.StateMachine { return &slowMachine{apply: 20 * time.Second} }
	few := func(o *vr.Options) { o.ReadsMax = 2 }
	inVirtualTime(t, vrtest.Link{Delay: time.Millisecond}, busy, few, func(g slowGroup) {
		go g.Propose(g.Context(), nil)
		time.Sleep(time.Second)
		read := func() error {
			ctx, cancel := context.WithTimeout(g.Context(), time.Second)
			defer cancel()
			_, err := g.Replica(1).ReadStale(ctx, 0)
			return err
		}
		for range 2 {
			require.ErrorIs(g, read(), replication.ErrTooStale)
		}
		require.ErrorIs(g, read(), replication.ErrOverloaded)
		time.Sleep(30 * time.Second)
		require.NoError(g, read())
		require.Zero(g, g.Replica(1).Measure().Values["queue_stale_reads"])
	})
}

// Both backups are slow, so each commit needs one of them.
func TestBackupsAcceptEntriesAsFastAsTheyApplyThem(t *testing.T) {
	for bytesMax, bounded := range map[int]bool{0: false, 100_000: true} {
		machines := map[replication.ReplicaID]*slowMachine{}
		limit := func(o *vr.Options) {
			machines[o.Self] = &slowMachine{apply: 10 * time.Millisecond}
			if o.Self == 2 { // the primary of the first view
				machines[o.Self].apply = 0
			}
			o.StateMachine, o.BacklogBytesMax = machines[o.Self], bytesMax
		}
		inVirtualTime(t, vrtest.Link{Delay: time.Millisecond}, quick, limit, func(g slowGroup) {
			var largest uint64
			for range 100 {
				require.NoError(g, g.Group.Propose(g.Context(), make([]byte, 10_000)).Err)
				largest = max(largest, machines[2].done.Load()-max(machines[1].done.Load(), machines[3].done.Load()))
			}
			require.Equal(g, bounded, largest < 20, "%d operations have waited", largest)
			time.Sleep(5 * time.Second)
			for _, machine := range machines {
				require.EqualValues(g, 101, machine.done.Load())
			}
		})
	}
}
