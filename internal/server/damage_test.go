package server

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/filelink"
	"github.com/viewline/viewline/internal/testutil"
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

// zeroTables overwrites the tables of a node's replica.
func (s *spilledFleet) zeroTables(i int) (damage func()) {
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
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		require.NoError(s, s.client.Put(s.ctx, "other shard", []byte("v")))
		s.zeroTables(1)()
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
		s.zeroTables(1)()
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
		s.zeroTables(backup)()
		time.Sleep(140 * time.Second)
		require.EqualValues(s, 1, s.replica(backup).repairs)
		for _, i := range s.all {
			require.NotZero(s, s.replica(i).describe().GetCounters()["disk_verified_at"])
		}
		s.requireRepaired()
	})
}

func TestDamagedMajorityIsRepairedWhileItRuns(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		primary := s.primary()
		s.zeroTables(primary)()
		s.zeroTables(1 + primary%3)()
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
	onSpilledFleets(t, 3, func(s *spilledFleet) {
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
			damage := s.zeroTables(i)
			require.NoError(s, filelink.RequestVerification(s.replica(i).config.Data))
			s.kill(i)
			damage()
		}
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
	})
}
