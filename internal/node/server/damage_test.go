package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// makeUnreadable makes the reads of a file fail, until the function that it returns is called.
func makeUnreadable(f *fleet, path string) (restore func()) {
	aside := filepath.Join(f.root, "aside")
	require.NoError(f, os.Rename(path, aside))
	require.NoError(f, os.Mkdir(path, 0o700))
	return func() {
		require.NoError(f, os.Remove(path))
		require.NoError(f, os.Rename(aside, path))
	}
}

// A single node has no other copy, so it would lose whatever it discarded.
func TestUnreadableFileIsNoDamage(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		data := s.replica(1).config.Data
		patterns := []string{"*.db", "IDENTITY", "RAFT", "OWNER", "segment-*", "checkpoint-*", "snapshot-*", "file-*"}
		tried := 0
		for _, pattern := range patterns[:testutil.Size(1, len(patterns))] {
			require.NoError(s, s.stop(1))
			restore := func() {}
			paths, _ := filepath.Glob(filepath.Join(data, pattern))
			if len(paths) > 0 {
				restore, tried = makeUnreadable(s.fleet, paths[len(paths)-1]), tried+1
			}
			s.start(1)
			time.Sleep(3 * time.Second)
			if failure := s.shardStatus(1).Failure; len(paths) > 0 {
				require.ErrorContains(s, failure, "is a directory", pattern)
				require.NotRegexp(s, "damage|restore|do not", failure.Error(), pattern)
			}
			require.NoError(s, s.client.Put(s.ctx, "other shard", nil))
			restore()
			time.Sleep(3 * time.Second)
			require.NoError(s, s.shardStatus(1).Failure, pattern)
			s.requireKeys()
		}
		require.Equal(s, testutil.Size(1, 6), tried)
	})
}

// failFor makes an operation fail on all disks while a client uses the shard, and requires that all is well soon after.
func (s *spilledFleet) failFor(duration time.Duration, operation diskwatch.Operation) {
	s.Helper()
	before := map[int]*rpc.Replica{}
	for _, i := range s.all {
		before[i] = s.replica(i).hosted.Load()
	}
	s.failing.Store(&operation)
	for n, end := 0, time.Now().Add(duration); time.Now().Before(end); n++ {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		s.client.Get(ctx, spilledKey(n%spilledKeys))
		s.client.Put(ctx, "a/during", nil)
		<-ctx.Done()
		cancel()
		for _, i := range s.all {
			require.False(s, isDamaged(s.replica(i).failure()), "%v", s.replica(i).failure())
			require.Empty(s, s.files(i, filelink.VerifyName))
		}
	}
	s.failing.Store(nil)
	time.Sleep(5 * time.Second)
	hasRestarted := func(i int) bool { return before[i] != s.replica(i).hosted.Load() }
	require.True(s, slices.ContainsFunc(s.all, hasRestarted), "only a primary reads, but one must have failed")
	for _, i := range s.all {
		require.Equal(s, "normal", s.shardStatus(i).Protocol)
		require.Zero(s, s.shardStatus(i).Counters["checkpoint_fetches"])
	}
	s.requireKeys()
}

func TestReplicasRestartAfterDiskErrors(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, nodes := range testutil.Size([]int{1}, []int{1, 3}) {
		onSpilledFleets(t, nodes, func(s *spilledFleet) {
			s.failFor(testutil.Size(5*time.Second, 30*time.Second), diskwatch.Read)
			s.failFor(5*time.Second, diskwatch.Write)
		})
	}
}

// Without shutdown markers, all replicas would have to assume that they have lost operations.
func TestAsyncReplicasRestartAfterFailedCheckpoints(t *testing.T) {
	testutil.SkipUnlessFull(t)
	layout := spilledLayout()
	layout.Durability = "async"
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		withSpilledShard(3, func(s *spilledFleet) {
			require.NoError(s, s.client.Delete(s.ctx, spilledKey(0)))
			s.failing.Store(new(diskwatch.Read))
			time.Sleep(20 * time.Second) // the fold of a delete reads its row
			s.failing.Store(nil)
			time.Sleep(5 * time.Second)
			for _, i := range s.all {
				require.Equal(s, "normal", s.shardStatus(i).Protocol)
			}
			require.NoError(s, s.client.Put(s.ctx, spilledKey(0), spilledValue(0)))
			s.requireKeys()
		})(newFleet(t, layout))
	})
}

// openTables returns a function that damages all tables of a replica, even after its node has stopped.
func (s *spilledFleet) openTables(i int) (damage func()) {
	var tables []*os.File
	for _, path := range s.files(i, "rows/*/*.sst") {
		table, err := os.OpenFile(path, os.O_WRONLY, 0)
		require.NoError(s, err)
		s.Cleanup(func() { table.Close() })
		tables = append(tables, table)
	}
	return func() {
		for _, table := range tables {
			table.WriteAt(make([]byte, 64), 100)
		}
	}
}

func TestStoreServesItsIntactShard(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		require.NoError(s, s.client.Put(s.ctx, "other shard", []byte("v")))
		s.openTables(1)()
		require.NoError(s, filelink.RequestVerification(s.replica(1).config.Data))
		require.NoError(s, s.stop(1))
		refusing := s.options(1)
		refusing.Node.RefuseDamage = true
		require.True(s, isDamaged(s.launch(1, refusing)()))

		s.start(1)
		require.True(s, isDamaged(s.shardStatus(1).Failure))
		value, err := s.client.Get(s.ctx, "other shard")
		require.NoError(s, err)
		require.Equal(s, "v", string(value))
	})
}

func TestDailyPassLeavesALoneReplicaServing(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		s.openTables(1)()
		time.Sleep(70 * time.Second)
		require.NoError(s, s.client.Put(s.ctx, spilledKey(spilledKeys), nil))
		require.Zero(s, s.replica(1).describe().GetCounters()["disk_verified_at"])
	})
}

// requireRepaired waits until the original replicas are healthy, and reads all keys from each.
func (s *spilledFleet) requireRepaired() {
	s.Helper()
	s.settle(s.manager(s.all...))
	for _, i := range s.all {
		require.LessOrEqual(s, int(s.shardStatus(i).Replica), len(s.all))
		require.Empty(s, s.files(i, filelink.VerifyName))
	}
	s.requireKeys()
	primary := s.primary()
	s.kill(primary)
	s.requireKeys()
}

func (s *spilledFleet) primary() int {
	return 1 + slices.IndexFunc(s.all, func(i int) bool { return s.shardStatus(i).Leading })
}

func TestDailyPassRepairsAnIdleBackup(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		backup := 1 + s.primary()%3
		s.openTables(backup)()
		time.Sleep(140 * time.Second)
		require.EqualValues(s, 1, s.replica(backup).repairs)
		for _, i := range s.all {
			require.NotZero(s, s.replica(i).describe().GetCounters()["disk_verified_at"])
		}
		s.requireRepaired()
	})
}

// A member of an earlier release sends no checkpoint either.
func TestGroupRecoversAReplicaThatGetsNoCheckpoint(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		damage := s.openTables(3)
		require.NoError(s, filelink.RequestVerification(s.replica(3).config.Data))
		require.NoError(s, s.stop(3))
		damage()
		options, healsAt := s.options(3, s.all...), time.Now().Add(10*time.Second)
		options.Node.Pass = func(group, _, _ uint32) bool { return group != 1 || time.Now().After(healsAt) }
		require.NoError(s, s.launch(3, options)())
		time.Sleep(time.Until(healsAt))
		s.requireCopy(3)
		require.Zero(s, s.replica(3).repairs)
	})
}

func TestDamagedMajorityIsRepairedWhileItRuns(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		primary := s.primary()
		s.openTables(primary)()
		s.openTables(1 + primary%3)()
		finish := s.load(s.all...)
		s.requireKeys()
		time.Sleep(70 * time.Second)
		s.requireRepaired()
		finish()
	})
}

// The intact replica has missed the last write, so that exists only in the logs of the damaged ones. Its checkpoint is
// too old for them, and it has restarted without a primary.
func TestDamagedMajorityIsRepairedFromALaggingReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	layout := spilledLayout()
	layout.Log = "bbolt" // a VR wal keeps its whole first segment, so any checkpoint would do
	onBothBackends(t, layout, withSpilledShard(3, func(s *spilledFleet) {
		for n := range 3 {
			require.NoError(s, s.client.Put(s.ctx, "a/early", []byte{byte(n)}))
			time.Sleep(time.Second)
			for i := 1; i <= 2; i++ {
				require.NoError(s, s.replica(i).hosted.Load().Replicator.Checkpoint(s.ctx))
			}
		}
		time.Sleep(time.Second)
		require.NoError(s, s.stop(3))
		require.NoError(s, s.client.Put(s.ctx, "a/last", []byte("acknowledged")))
		for i := 1; i <= 2; i++ {
			damage := s.openTables(i)
			require.NoError(s, filelink.RequestVerification(s.replica(i).config.Data))
			s.kill(i)
			damage()
		}
		refusing := s.options(1, s.all...)
		refusing.Node.RefuseDamage = true
		err := s.launch(1, refusing)()
		require.True(s, isDamaged(err))
		require.NotContains(s, err.Error(), "do not")

		s.start(1, s.all...)
		s.start(2, s.all...)
		time.Sleep(15 * time.Second)
		require.Equal(s, repairReason, s.shardStatus(1).Reason)
		limited, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		require.Error(s, s.client.Put(limited, "a/refused", nil))

		s.start(3, s.all...)
		limited, cancel = context.WithTimeout(s.ctx, 15*time.Second)
		defer cancel()
		value, err := s.clerk(clerk.Hooks{}, s.all...).Get(limited, "a/last")
		require.NoError(s, err)
		require.Equal(s, "acknowledged", string(value))
		s.requireRepaired()
	}))
}

// Each replica has a damaged table, and the third serves its checkpoint before it has noticed.
func TestFailedRepairKeepsTheIntactTables(t *testing.T) {
	testutil.SkipUnlessFull(t)
	layout := spilledLayout()
	layout.Log = "bbolt" // a VR wal keeps its whole first segment, from which it could be forced
	onBothBackends(t, layout, withSpilledShard(3, func(s *spilledFleet) {
		for n := range 2 * spilledKeys { // a fetch must fail after its first chunk
			require.NoError(s, s.client.Put(s.ctx, spilledKey(spilledKeys+n), spilledValue(spilledKeys+n)))
		}
		time.Sleep(5 * s.history) // until all rows are folded: a later fold would drop a damaged delta file
		directories, stored := map[int]string{}, map[int][]string{}
		for _, i := range s.all {
			require.NoError(s, s.replica(i).hosted.Load().Replicator.Checkpoint(s.ctx))
			directories[i], stored[i] = s.replica(i).config.Data, s.files(i, "file-*")
		}
		var tables []string // of all replicas
		for _, path := range stored[1] {
			copies, _ := filepath.Glob(filepath.Join(s.root, "*", "shard-1-*", "data", filepath.Base(path)))
			if status, _ := os.Stat(path); len(copies) == 3 && status.Size() > 16<<10 {
				tables = append(tables, filepath.Base(path))
			}
		}
		require.GreaterOrEqual(s, len(tables), 2)
		last := len(tables) - 1 // a fetch that gets as far as a damaged table replaces it
		damaged := map[int]string{1: tables[last], 2: tables[last], 3: tables[last-1]}
		for _, i := range s.all {
			if i < 3 {
				require.NoError(s, filelink.RequestVerification(directories[i]))
				s.kill(i)
			}
			table, err := os.OpenFile(filepath.Join(directories[i], damaged[i]), os.O_WRONLY, 0)
			require.NoError(s, err)
			table.WriteAt(make([]byte, 64), 100)
			require.NoError(s, table.Close())
		}
		for range 2 {
			s.start(1, s.all...)
			s.start(2, s.all...)
			time.Sleep(15 * time.Second)
			require.Equal(s, repairReason, s.shardStatus(1).Reason)
			s.await(s.manager(s.all...), "the plan names the damage", func(status *manage.Status) bool {
				return strings.Contains(fmt.Sprint(status.Steps), health.CheckpointRemedy)
			})
			s.kill(1)
			s.kill(2)
		}
		s.kill(3)
		_, err := provision.PlanForce([]string{
			filepath.Dir(directories[1]), filepath.Dir(directories[2]), filepath.Dir(directories[3]),
		})
		require.Regexp(s, "uses backend raft|usable data: keep all directories", err)
		for _, path := range slices.Concat(stored[1], stored[2]) {
			require.FileExists(s, path)
		}

		for to, from := range map[int]int{1: 3, 2: 3, 3: 1} {
			intact, err := os.ReadFile(filepath.Join(directories[from], damaged[to]))
			require.NoError(s, err)
			require.NoError(s, os.WriteFile(filepath.Join(directories[to], damaged[to]), intact, 0o600))
		}
		for _, i := range s.all {
			s.start(i, s.all...)
		}
		s.requireRepaired()
	}))
}

func TestLoneReplicaExplainsItsDamage(t *testing.T) {
	testutil.SkipUnlessFull(t)
	layout := spilledLayout()
	layout.Log = "bbolt"
	onBothBackends(t, layout, withSpilledShard(1, func(s *spilledFleet) {
		var log strings.Builder
		require.NoError(s, s.stop(1))
		s.logger = slog.New(slog.NewTextHandler(&log, nil))
		s.start(1)
		s.openTables(1)()
		limited, cancel := context.WithTimeout(s.ctx, 10*time.Second)
		defer cancel()
		for n := range spilledKeys {
			s.client.Get(limited, spilledKey(n))
		}
		failure, directory := s.shardStatus(1).Failure, filepath.Dir(s.replica(1).config.Data)
		require.NoError(s, s.stop(1))
		require.ErrorContains(s, failure, "restore a backup")
		require.NotRegexp(s, "recovers from|when its disk works", log.String())
		preview, err := provision.PlanForce([]string{directory})
		if !errors.Is(err, provision.ErrForceBackend) {
			require.NoError(s, err)
			require.NoError(s, preview.Close())
			require.Contains(s, preview.Loss, "ALL DATA of shard 1 is lost: it restarts empty.")
		}
	}))
}

// The intact replica has crashed before the others wrote their checkpoints, and perhaps before they changed the view.
// So its log lacks the last entry of those.
func TestDamagedMajorityIsRepairedFromACrashedReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for log, wasPrimary := range map[string]bool{"bbolt": true, "wal": true, "": false} {
		layout := spilledLayout()
		layout.Log = log
		onBothBackends(t, layout, withSpilledShard(3, func(s *spilledFleet) {
			time.Sleep(5 * s.history) // until all rows are folded, which takes checkpoints
			intact := s.primary()
			if !wasPrimary {
				intact = 1 + intact%3
			}
			others := []int{1 + intact%3, 1 + (intact+1)%3}
			for range 2 { // each of the others truncates its log up to its previous checkpoint
				require.NoError(s, s.client.Put(s.ctx, "a/early", nil))
				time.Sleep(time.Second)
				for _, i := range others {
					require.NoError(s, s.replica(i).hosted.Load().Replicator.Checkpoint(s.ctx))
				}
			}
			require.NoError(s, s.client.Put(s.ctx, "a/in all logs", nil))
			time.Sleep(2 * time.Second)
			crashedAt := s.replica(intact).hosted.Load().Replicator.Status().Op
			s.kill(intact)
			require.NoError(s, s.client.Put(s.ctx, "a/last", []byte("acknowledged")))
			time.Sleep(time.Second)
			for _, i := range others {
				// A second checkpoint since the crash would truncate entries that no intact replica has.
				if replicator := s.replica(i).hosted.Load().Replicator; replicator.Status().Checkpoint <= crashedAt {
					require.NoError(s, replicator.Checkpoint(s.ctx))
				}
				damage := s.openTables(i)
				require.NoError(s, filelink.RequestVerification(s.replica(i).config.Data))
				s.kill(i)
				damage()
			}
			for _, i := range s.all {
				s.start(i, s.all...)
			}
			limited, cancel := context.WithTimeout(s.ctx, 20*time.Second)
			defer cancel()
			value, err := s.clerk(clerk.Hooks{}, s.all...).Get(limited, "a/last")
			require.NoError(s, err, "log %q", log)
			require.Equal(s, "acknowledged", string(value))
			s.requireRepaired()
		}))
	}
}
