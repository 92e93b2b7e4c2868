package server

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

func TestClassify(t *testing.T) {
	errno := func(number syscall.Errno) error { return &fs.PathError{Op: "read", Path: "file", Err: number} }
	offer := func(err error) error {
		return &repair.Error{Err: err, Store: func([]byte, replication.ChunkReader) error { return nil }}
	}
	lostFile := errors.Join(raft.ErrDamaged, errno(syscall.ENOENT))
	running, lasting := failureFacts{running: true}, failureFacts{mayRepair: true, strikes: strikesMax}
	for name, c := range map[string]struct {
		failure error
		facts   failureFacts
		want    failureClass
	}{
		"none":                     {nil, lasting, noFailure},
		"an I/O error":             {errno(syscall.EIO), failureFacts{strikes: strikesMax - 1}, diskFailure},
		"a lasting one":            {errno(syscall.EIO), lasting, persistentFailure},
		"one without a number":     {fsutil.AsIOError(errors.New("fault")), lasting, persistentFailure},
		"no descriptors":           {errno(syscall.EMFILE), lasting, diskFailure},
		"no space":                 {errno(syscall.ENOSPC), lasting, diskFailure},
		"another owner":            {errno(syscall.EACCES), lasting, diskFailure},
		"a file is not created":    {errno(syscall.ENOENT), lasting, diskFailure},
		"a file is not found":      {lostFile, running, diskFailure},
		"nor by a start":           {lostFile, lasting, damageFailure},
		"nor its directory":        {lostFile, failureFacts{absent: true}, diskFailure},
		"an empty mount point":     {datadir.ErrNotInitialized, failureFacts{absent: true}, diskFailure},
		"a damaged checkpoint":     {offer(vr.ErrDamaged), failureFacts{mayRepair: true}, checkpointFailure},
		"without a repair":         {offer(vr.ErrDamaged), failureFacts{}, damageFailure},
		"a failed read of it":      {offer(errno(syscall.EIO)), failureFacts{mayRepair: true}, diskFailure},
		"an unreadable checkpoint": {offer(errno(syscall.EIO)), lasting, checkpointFailure},
		"lost operations":          {core.ErrForgotten, running, damageFailure},
		"an unknown error":         {errors.New("the state machine has panicked"), running, otherFailure},
		"a locked directory":       {datadir.ErrInUse, lasting, otherFailure},
	} {
		require.Equal(t, c.want, classify(c.failure, c.facts), name)
	}
}

// requireWaiting requires that a node's shard waits for its disk, and gives no advice for lost data.
func (f *fleet) requireWaiting(i int) {
	f.Helper()
	bubble.Settle()
	failure := f.shardStatus(i).Failure
	require.ErrorContains(f, failure, health.AwaitsDisk)
	require.NotRegexp(f, "damage|restore|do not|force", failure.Error())
	require.False(f, needsRebuild(f.nodes[i].node.localOf(1).hosted.Load().Replicator))
}

func TestReplicasWaitForAMissingDirectory(t *testing.T) {
	for _, nodes := range testutil.Size([]int{1}, []int{1, 3}) {
		onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
			all := []int{1}
			if nodes == 1 {
				f.start(1)
				f.put(1)
			} else {
				all, _ = f.foundWithData()
			}
			time.Sleep(time.Second)
			for _, i := range all {
				f.detach(i)
				_ = f.nodes[i].node.localOf(1).hosted.Load().Replicator.Checkpoint(f.ctx) // it needs a new file
			}
			time.Sleep(4 * strikesMax * time.Second)
			for _, i := range all {
				f.requireWaiting(i)
				require.NoDirExists(f, f.directory(i))
				data := f.nodes[i].node.localOf(1).config.Data
				require.NoError(f, os.MkdirAll(data, 0o700)) // a mount point
				time.Sleep(2 * time.Second)
				f.requireWaiting(i)
				require.NoError(f, os.Remove(data), "it must stay empty")
				require.NoError(f, os.RemoveAll(f.directory(i)))
			}
			for _, i := range all {
				require.NoError(f, os.Rename(f.directory(i)+".away", f.directory(i)))
			}
			f.requireWrites(all...)
		})
	}
}

func TestMissingDirectoryIsNotCreatedAgain(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		all, c := f.foundWithData()
		require.NoError(f, c.EnableMoves(f.ctx, manage.ChangeOptions{}))
		f.detach(1)
		_, err := c.AddShards(f.ctx, 1, manage.ChangeOptions{})
		require.NoError(f, err)
		time.Sleep(10 * time.Second)
		require.NoDirExists(f, f.directory(1))
		require.NoError(f, os.Rename(f.directory(1)+".away", f.directory(1)))
		f.settle(c)
		f.requireWrites(all...)
	})
}

// spoil makes the reads of a file fail, until it is replaced or restore is called.
func (f *fleet) spoil(path string) (restore func()) {
	aside, err := os.MkdirTemp(f.root, "aside")
	require.NoError(f, err)
	require.NoError(f, os.Rename(path, filepath.Join(aside, "file")))
	require.NoError(f, os.Symlink(aside, path))
	return func() {
		target, err := os.Readlink(path)
		require.NoError(f, err, "the file must be kept")
		require.NoError(f, os.Rename(filepath.Join(target, "file"), path))
	}
}

// spoilStopped stops a node, and spoils the files of its first shard that match a pattern.
func (s *spilledFleet) spoilStopped(i int, pattern string) (restores []func()) {
	data := s.replica(i).config.Data
	require.NoError(s, s.stop(i))
	paths, err := filepath.Glob(filepath.Join(data, pattern))
	require.NoError(s, err)
	for _, path := range paths {
		restores = append(restores, s.spoil(path))
	}
	return restores
}

const checkpointPattern = "[cs][hn][ea][cp]*-*" // checkpoint-* or snapshot-*

func TestUnreadableMajorityIsRepaired(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, pattern := range []string{"file-*", checkpointPattern} {
		onSpilledFleets(t, 3, func(s *spilledFleet) {
			for i := 1; i <= 2; i++ {
				require.NotEmpty(s, s.spoilStopped(i, pattern))
			}
			for i := 1; i <= 2; i++ {
				s.start(i, s.all...)
				s.requireWaiting(i)
			}
			s.requireRepaired()
		})
	}
}

// No replica is intact, so none may discard anything.
func TestUnreadableCheckpointsAreKept(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		var restores []func()
		for _, i := range s.all {
			restores = append(restores, s.spoilStopped(i, "file-*")...)
		}
		for _, i := range s.all {
			s.start(i, s.all...)
		}
		time.Sleep(30 * time.Second)
		for _, i := range s.all {
			require.Equal(s, repairReason, s.shardStatus(i).Reason)
		}
		for _, restore := range restores {
			restore()
		}
		s.requireRepaired()
	})
}

func TestReplicaWithAnUnreadableFileIsRebuilt(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		c := s.manager(s.all...)
		for n, pattern := range []string{"*.db", "segment-*", "IDENTITY", "[OR][WA][NF][ET]*"} { // OWNER or RAFT
			i := 1 + n%3
			before := s.replica(i).config
			require.NotEmpty(s, s.spoilStopped(i, pattern), pattern)
			s.start(i, s.all...)
			s.requireWaiting(i)
			time.Sleep(30 * time.Second)
			s.settle(c)
			require.Greater(s, s.replica(i).config.Replica, before.Replica, pattern)
			require.NoDirExists(s, before.Data)
		}
		s.requireKeys()
	})
}

func TestLoneReplicaOutlastsAnUnreadableFile(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		restores := s.spoilStopped(1, "file-*")
		s.start(1)
		time.Sleep(20 * time.Second)
		require.ErrorContains(s, s.shardStatus(1).Failure, "restore a backup")
		for _, restore := range restores {
			restore()
		}
		s.requireKeys()
	})
}

func TestDailyPassRepairsUnreadableTables(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSpilledFleets(t, 3, func(s *spilledFleet) {
		backup := 1 + s.primary()%3
		for _, pattern := range []string{"rows/*/*.sst", "file-*"} {
			for _, path := range s.files(backup, pattern) {
				s.spoil(path)
			}
		}
		time.Sleep(90 * time.Second)
		require.EqualValues(s, 1, s.replica(backup).repairs)
		s.requireRepaired()
	})
}

// A start reads only the size of a table, so it would never find a bad sector in one.
func TestSecondStrikeRequestsAVerification(t *testing.T) {
	r := &localReplica{config: &config.NodeConfig{Data: t.TempDir()}}
	r.data = datadir.NewPlace(r.config.Data, r.config.Data)
	r.options.Logger = slog.New(slog.DiscardHandler)
	for _, r.closedBy = range []error{syscall.EIO, syscall.EMFILE, syscall.EIO} {
		require.NoFileExists(t, filepath.Join(r.config.Data, filelink.VerifyName))
		r.countStrike()
	}
	require.FileExists(t, filepath.Join(r.config.Data, filelink.VerifyName))
}

// The replica opens after each failure, and fails again when it reads the bad sector.
func TestRecurringErrorBecomesPersistent(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onBothBackends(t, spilledLayout(), func(f *fleet) {
		f.ctx = f.Context() // without a deadline
		withSpilledShard(1, func(s *spilledFleet) {
			failOnce := func() (rebuilds bool) {
				s.failing.Store(new(diskwatch.Read))
				limited, cancel := context.WithTimeout(s.ctx, reopenInterval/2)
				defer cancel()
				for n := range spilledKeys {
					s.client.Get(limited, spilledKey(n))
				}
				s.failing.Store(nil)
				require.ErrorIs(s, s.replica(1).failure(), syscall.EIO)
				defer time.Sleep(2 * strikesMax * reopenInterval)
				return needsRebuild(s.replica(1).hosted.Load().Replicator)
			}
			for range strikesMax {
				require.False(s, failOnce())
			}
			require.True(s, failOnce())
			time.Sleep(strikeExpiryChecks * reopenInterval)
			require.False(s, failOnce())
			s.requireKeys()
		})(f)
	})
}
