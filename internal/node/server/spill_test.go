package server

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

const spilledKeys = 48

// spilledFleet is a fleet whose first shard has several times its memory in data. The second shard has the keys of
// fleet.load.
type spilledFleet struct {
	*fleet
	all    []int
	client *clerk.Clerk
	free   atomic.Uint64 // on each disk; 0: all of it
	// failing is the operation that fails on each disk, or nil.
	failing atomic.Pointer[diskwatch.Operation]
}

// Measure implements replication.DiskMeter for all nodes.
func (s *spilledFleet) Measure(string) (free, total uint64, known bool) {
	return cmp.Or(s.free.Load(), 10<<30), 10 << 30, true
}

// Inject implements diskwatch.Faults for all nodes.
func (s *spilledFleet) Inject(operation diskwatch.Operation) error {
	if failing := s.failing.Load(); failing != nil && *failing == operation {
		return syscall.EIO
	}
	return nil
}

func spilledKey(n int) string { return fmt.Sprintf("a/%03d", n) }

func spilledValue(n int) []byte {
	value := make([]byte, 16<<10)
	rand.NewChaCha8([32]byte{byte(n)}).Read(value)
	return value
}

func onSpilledFleets(t *testing.T, nodes int, scenario func(*spilledFleet)) {
	onBothBackends(t, spilledLayout(), withSpilledShard(nodes, scenario))
}

func spilledLayout() provision.StoreLayout {
	return provision.StoreLayout{Shards: 2, Placement: "range", Splits: []string{"b"}}
}

func withSpilledShard(nodes int, scenario func(*spilledFleet)) func(*fleet) {
	return func(f *fleet) {
		s := &spilledFleet{fleet: f, all: []int{1}}
		f.history = 4 * time.Second
		f.adjust = func(o *NodeOptions) {
			o.test.memoryBudget, o.test.diskSpace, o.test.diskFaults = 256<<10, s, s
			o.test.tableBytes = 256 << 10 // too small for merges, which would replace the tables that a test damages
		}
		if nodes == 1 {
			f.start(1)
		} else {
			s.all = f.found(nodes)
			f.settle(f.manager(s.all...))
		}
		s.client = f.clerk(clerk.Hooks{}, s.all...)
		for n := range spilledKeys {
			require.NoError(f, s.client.Put(f.ctx, spilledKey(n), spilledValue(n)))
		}
		time.Sleep(2 * f.history)
		scenario(s)
	}
}

func (s *spilledFleet) requireKeys() {
	s.Helper()
	for n := range spilledKeys {
		value, err := s.client.Get(s.ctx, spilledKey(n))
		require.NoError(s, err)
		require.True(s, slices.Equal(spilledValue(n), value), "key %d", n)
	}
}

func (s *spilledFleet) files(i int, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(s.replica(i).config.Data, pattern))
	require.NoError(s, err)
	return paths
}

func (s *spilledFleet) replica(i int) *localReplica { return s.nodes[i].node.localOf(1) }

// openTable opens a table of a node, so that it can be damaged even after the node has stopped.
func (s *spilledFleet) openTable(i int) (table *os.File, size int64) {
	table, err := os.OpenFile(s.files(i, "rows/*/*.sst")[0], os.O_WRONLY, 0)
	require.NoError(s, err)
	s.Cleanup(func() { table.Close() })
	status, err := table.Stat()
	require.NoError(s, err)
	return table, status.Size()
}

// requireCopy waits until the cluster has settled, and a node has a healthy, spilled replica.
func (s *spilledFleet) requireCopy(i int) {
	s.Helper()
	s.await(s.manager(s.all...), "the replica has its data", func(status *manage.Status) bool {
		r := s.replica(i)
		return status.Settled() && r != nil && r.describe().GetCounters()["disk_rows"] > spilledKeys/2 &&
			r.hosted.Load().Replicator.Status().Counters["checkpoint_fetches"] > 0
	})
	require.Empty(s, s.files(i, "VERIFY"))
}

func TestSpilledReplicaIsReplacedUnderLoad(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		finish := s.load(s.all...)
		s.wipe(3)
		s.start(3, s.all...)
		for n := range spilledKeys {
			require.NoError(s, s.client.Put(s.ctx, spilledKey(n), spilledValue(n)))
		}
		s.requireCopy(3)
		s.requireKeys()
		finish()
	})
}

func TestDamagedTableStopsOnlyItsReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		primary := 1 + slices.IndexFunc(s.all, func(i int) bool { return s.shardStatus(i).Leading })
		before, other := s.replica(primary), s.nodes[primary].node.localOf(2).hosted.Load()
		finish := s.load(s.all...)
		table, size := s.openTable(primary)
		table.WriteAt(make([]byte, size), 0)
		s.requireKeys()
		s.settle(s.manager(s.all...))
		require.Same(s, before, s.replica(primary))
		require.Greater(s, int(before.describe().GetCounters()["disk_rows"]), spilledKeys/2)
		require.Empty(s, s.files(primary, "VERIFY"))
		require.Same(s, other, s.nodes[primary].node.localOf(2).hosted.Load())
		finish()
	})
}

func TestLoneReplicaWithADamagedTableAsksForABackup(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		table, size := s.openTable(1)
		require.NoError(s, s.stop(1))
		table.WriteAt([]byte("damage"), size-6) // the footer, which is read soon after the start
		err := s.launch(1, s.options(1))()
		if err == nil {
			time.Sleep(3 * time.Second)
			err = s.shardStatus(1).Failure
		}
		require.ErrorContains(s, err, "restore a backup")
		require.True(s, isDamaged(err))
	})
}

func TestNearlyFullDiskAcceptsOnlyDeletes(t *testing.T) {
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		require.NoError(s, s.stop(1))
		s.free.Store(900 << 20)
		s.start(1)
		time.Sleep(2 * time.Second)
		require.ErrorIs(s, s.client.Put(s.ctx, spilledKey(spilledKeys), spilledValue(0)), txn.ErrDiskFull)
		require.NoError(s, s.client.Put(s.ctx, spilledKey(0), spilledValue(0)))
		s.free.Store(700 << 20)
		time.Sleep(2 * time.Second)
		require.ErrorIs(s, s.client.Put(s.ctx, spilledKey(0), spilledValue(0)), txn.ErrDiskFull)
		s.requireKeys()
		for n := range spilledKeys {
			require.NoError(s, s.client.Delete(s.ctx, spilledKey(n)))
		}
		time.Sleep(30 * time.Second)
		var stored int64
		for _, path := range append(s.files(1, "file-*"), s.files(1, "rows/*/*")...) {
			if status, err := os.Stat(path); err == nil {
				stored += status.Size()
			}
		}
		require.Less(s, stored, int64(32<<10))
	})
}

func TestOverwrittenValuesFreeTheirSpaceOnAnIdleShard(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, free := range map[string]uint64{"ample disk": 0, "nearly full disk": 900 << 20} {
		t.Run(name, func(t *testing.T) {
			onSpilledFleets(t, 1, func(s *spilledFleet) {
				const kept = spilledKeys / 4
				time.Sleep(4 * s.history)
				s.free.Store(free)
				for n := kept; n < spilledKeys; n++ {
					require.NoError(s, s.client.Put(s.ctx, spilledKey(n), []byte("small")))
				}
				time.Sleep(6 * s.history)
				var stored int64
				for _, path := range s.files(1, "file-*") {
					if status, err := os.Stat(path); err == nil {
						stored += status.Size()
					}
				}
				// Up to a third of a young store may be dead. Keys, small values and indexes are live too, and need less than
				// one large value.
				live := (kept + 1) * len(spilledValue(0))
				require.Less(s, stored, int64(live*3/2))
				require.NoError(s, s.stop(1))
				s.start(1)
				for n, want := range map[int][]byte{0: spilledValue(0), kept: []byte("small")} {
					value, err := s.client.Get(s.ctx, spilledKey(n))
					require.NoError(s, err)
					require.Equal(s, want, value)
				}
			})
		})
	}
}

func TestRefuseDamageEndsANodeWithADamagedTable(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		table, size := s.openTable(1)
		require.NoError(s, s.stop(1))
		options := s.options(1)
		options.Node.RefuseDamage = true
		require.NoError(s, s.launch(1, options)())
		table.WriteAt(make([]byte, size), 0)
		ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
		defer cancel()
		var err error
		for n := 0; n < spilledKeys && err == nil; n++ {
			_, err = s.client.Get(ctx, spilledKey(n))
		}
		<-ctx.Done()
		require.True(s, isDamaged(s.stop(1)))
	})
}

func TestASmallerNodeGetsAShardOnceItsDataCanSpill(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.history = 4 * time.Second
		f.found(2)
		s := &spilledFleet{fleet: f, client: f.clerk(clerk.Hooks{}, 1)}
		for n := range spilledKeys {
			require.NoError(f, s.client.Put(f.ctx, spilledKey(n), spilledValue(n)))
		}
		time.Sleep(f.history) // until a heartbeat has reported them
		f.adjust = func(o *NodeOptions) { o.test.memoryBudget = 256 << 10 }
		f.start(3, 1)
		time.Sleep(f.history)
		require.Zero(f, f.nodes[3].node.memory.Shards(), "the data are too recent")
		f.await(f.manager(1), "the small node has spilled the shard", func(*manage.Status) bool {
			r := f.nodes[3].node.localOf(1)
			return r != nil && r.describe().GetCounters()["spilled"] == 1
		})
		s.requireKeys()
	})
}
