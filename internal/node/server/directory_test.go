package server

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/pathtest"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// detach imitates the loss of a node's volume: the handles of its directories stop working. The same files are at the
// returned path, in other directories.
func (f *fleet) detach(i int) (away string) {
	bubble.Settle()
	from := f.directory(i)
	away = from + ".away"
	require.NoError(f, fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.Mkdir(filepath.Join(away, name), 0o700)
		}
		return os.Link(filepath.Join(from, name), filepath.Join(away, name))
	}))
	require.NoError(f, os.RemoveAll(from))
	return away
}

func (f *fleet) checkpointShard(i int) error {
	return f.nodes[i].node.localOf(1).hosted.Load().Replicator.Checkpoint(f.ctx)
}

// startIn starts node 1 in another directory than its own.
func (f *fleet) startIn(directory string) {
	options := f.options(1)
	options.Directory = directory
	require.NoError(f, f.launch(1, options)())
}

func TestStoreStaysInItsDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
				path := pathtest.New(f.T)
				f.startIn(path.Name)
				bubble.Settle()
				moved := path.Divert(change)
				f.put(1)
				require.NoError(f, f.checkpointShard(1))
				require.NoError(f, f.stop(1))
				f.startIn(moved)
				f.requireWrites(1)
			})
		})
	}
}

func TestSpilledShardReopensInARenamedStore(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onSpilledFleets(t, 1, func(s *spilledFleet) {
		bubble.Settle()
		moved := pathtest.Replace(s.T, s.directory(1))
		before := s.replica(1).hosted.Load()
		s.failing.Store(new(diskwatch.Write))
		time.AfterFunc(3*time.Second, func() { s.failing.Store(nil) })
		for n := range spilledKeys {
			require.NoError(s, s.client.Put(s.ctx, spilledKey(n), spilledValue(n)))
		}
		require.NotSame(s, before, s.replica(1).hosted.Load())
		require.NoError(s, s.checkpointShard(1))
		require.NoError(s, s.stop(1))
		s.startIn(moved)
		s.requireKeys()
	})
}

func TestRenamedNodeGetsReplicas(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		f.secure = func(_ int, o *StoreOptions) { o.Token = &enroll.Key{1} }
		f.start(1)
		require.Equal(f, provision.AdminIdentity(f.directory(1)), f.nodes[1].AdminIdentity)
		moved := pathtest.Replace(f.T, f.directory(1))
		f.identity = provision.AdminIdentity(moved)
		c := f.manager(1)
		_, err := c.AddShards(f.ctx, 1, manage.ChangeOptions{})
		require.NoError(f, err)
		testutil.Eventually(f, "the new shard is open", func() bool { return f.nodes[1].node.localOf(2) != nil })
		require.NoError(f, f.stop(1))
		cfg, err := config.ReadNodeConfig(filepath.Join(moved, config.NodeName(2, 1), config.NodeFile))
		require.NoError(f, err)
		require.Equal(f, provision.NodeIdentity(f.directory(1)), cfg.TLS.Directory, "a pinned path must not be stored")
	})
}

// A copy has the identity of the original, but may lack its writes.
func TestCopyDoesNotReplaceALostDirectory(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		var log strings.Builder
		f.logger = slog.New(slog.NewTextHandler(&log, nil))
		f.Chdir(f.root)
		f.startIn("1")
		f.put(1)
		pathtest.PutCopy(f.T, f.detach(1), f.directory(1))
		require.ErrorContains(f, f.checkpointShard(1), " 1/shard-1-1/data/")
		time.Sleep(5 * reopenInterval)
		f.requireWaiting(1)
		require.ErrorContains(f, f.shardStatus(1).Failure, " 1/shard-1-1/data is missing or has been replaced")
		require.NotContains(f, fmt.Sprint(f.stop(1)), "/proc/")
		require.Contains(f, log.String(), "data=1/shard-1-1/data")
		require.NotContains(f, log.String(), "/proc/")
	})
}

// A move to another file system deletes the original, whose open files keep working.
func TestDeletedStoreStopsAcknowledgingWrites(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		require.NoError(f, os.Remove(filepath.Join(f.directory(1), "shard-1-1/data/LOCK")))
		time.Sleep(2 * reopenInterval)
		f.put(1) // all its data is still there
		bubble.Settle()
		require.NoError(f, os.RemoveAll(f.directory(1)))
		time.Sleep(2 * reopenInterval)
		f.requireWaiting(1)
		_ = f.stop(1)
		require.NoDirExists(f, f.directory(1))
	})
}

func TestStoreIsCreatedAtItsCleanPath(t *testing.T) {
	withRaftInFull(t, provision.StoreLayout{}, func(f *fleet) {
		require.NoError(f, os.Symlink(tempdir.New(f), f.root+"/link"))
		f.startIn(f.root + "/link/../store")
		require.DirExists(f, f.root+"/store/shard-1-1")
	})
}

func TestRelativeDataMayLeaveTheStore(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.start(1)
		f.put(1)
		require.NoError(f, f.stop(1))
		shard := filepath.Join(f.directory(1), config.NodeName(1, 1))
		require.NoError(f, os.Rename(filepath.Join(shard, config.DataDirectory), filepath.Join(f.root, "outside")))
		file := filepath.Join(shard, config.NodeFile)
		text, err := config.ReadText(file)
		require.NoError(f, err)
		require.NoError(f, os.WriteFile(file, []byte(strings.Replace(text, `"data"`, `"../../outside"`, 1)), 0o600))
		f.start(1)
		f.requireWrites(1)
		require.NoError(f, f.stop(1))

		target := filepath.Join(tempdir.New(f), "store")
		require.NoError(f, os.Rename(f.directory(1), target))
		require.NoError(f, os.Symlink(target, f.directory(1)))
		f.start(1)
		f.requireWrites(1)
	})
}
