package server

import (
	"errors"
	"iter"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// readerSite has three nodes and two shards, which are split at "b". Its reader has a cache, and outlasts restarts.
type readerSite struct {
	*incrementSite
	reader *clerk.Clerk
}

func newReaderSite(f *fleet) *readerSite {
	s := &readerSite{incrementSite: &incrementSite{fleet: f, counts: map[string]int{}}}
	s.connect(s.found(3))
	var err error
	s.reader, err = clerk.Dial(s.ctx, clerk.Options{
		Coordinators: s.addresses(1, 2, 3), Insecure: true, DialOptions: DialThrough(s.network, ""),
		CacheBytes: 1 << 20,
	})
	require.NoError(s, err)
	s.Cleanup(func() { s.reader.Close() })
	return s
}

// keyReader is a snapshot of a key, and a watch that began there.
type keyReader struct {
	site       *readerSite
	key, value string
	at         txn.Timestamp
	next       func() (clerk.Event, error, bool)
}

// follow writes a key, and starts to read it.
func (s *readerSite) follow(key, value string) *keyReader {
	require.NoError(s, s.reader.Put(s.ctx, key, []byte(value)))
	r := &keyReader{site: s, key: key, value: value}
	require.NoError(s, s.reader.View(s.ctx, func(snapshot *clerk.Snapshot) error {
		r.at = snapshot.Timestamp()
		return nil
	}))
	next, stop := iter.Pull2(s.reader.Watch(s.ctx, r.at, clerk.WatchOptions{}, clerk.Key(key)))
	s.Cleanup(stop)
	r.next = next
	r.requireAlive("first change")
	return r
}

func (r *keyReader) readSnapshot() error {
	s := r.site
	return s.reader.ViewAt(s.ctx, r.at, func(snapshot *clerk.Snapshot) error {
		value, err := snapshot.Get(s.ctx, r.key)
		if err == nil {
			require.Equal(s, r.value, string(value))
		}
		return err
	})
}

// requireAlive checks that the snapshot is unchanged, and that the next event of the watch is a new write.
func (r *keyReader) requireAlive(after string) {
	s := r.site
	require.NoError(s, s.reader.Put(s.ctx, r.key, []byte(after)))
	require.NoError(s, r.readSnapshot(), after)
	event, err, _ := r.next()
	require.NoError(s, err, after)
	require.Equal(s, after, string(event.Bytes))
}

// disturb checks that the readers of the key "a" survive a failover, a restart, and a move to shard 2.
func (s *readerSite) disturb() {
	r := s.follow("a", "current")
	for _, i := range s.all() {
		if s.nodes[i].node.localOf(1).hosted.Load().Replicator.Status().Leading {
			s.kill(i)
			r.requireAlive("failover")
			s.start(i, 1, 2, 3)
			s.count("failover")
			break
		}
	}
	require.Equal(s, 1, s.counts["failover"])
	s.settle(s.admin)
	s.restartAll()
	r.requireAlive("restart")
	require.NoError(s, s.admin.EnableMoves(s.ctx, manage.ChangeOptions{}))
	s.moved(s.admin)(s.admin.Split(s.ctx, "a", 2, manage.ChangeOptions{}))
	r.requireAlive("move")
	require.EqualValues(s, 2, s.reader.ShardOf("a"))
}

// crashAndForce leaves the replicas that match a pattern as a crash would, stops the others, and forces the group.
func (s *readerSite) crashAndForce(pattern string) {
	image := tempdir.New(s.T)
	synctest.Wait()
	require.NoError(s, os.CopyFS(image, os.DirFS(s.root)))
	nodes := s.stopAll()
	directories := s.glob(s.root, pattern)
	for _, directory := range directories {
		require.NoError(s, os.RemoveAll(directory))
		require.NoError(s, os.CopyFS(directory, os.DirFS(image+directory[len(s.root):])))
	}
	plan, err := provision.PlanForce(directories)
	require.NoError(s, err)
	require.True(s, plan.Needed)
	require.NoError(s, errors.Join(plan.Execute(time.Now()), plan.Close()))
	s.startAll(nodes)
}

func TestReadersSurviveFailoversRestartsAndMoves(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, spilledLayout(), func(f *fleet) { newReaderSite(f).disturb() })
}

func TestForceEndsEarlierReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		layout := spilledLayout()
		layout.Durability = "memory"
		s := newReaderSite(newFleet(t, layout))
		require.NoError(t, s.reader.Put(s.ctx, "a", []byte("saved")))
		s.saveMemoryLogs()
		lost := s.follow("a", "lost")
		elsewhere := s.follow("z", "kept")
		s.crashAndForce("*/shard-1-*")

		require.ErrorIs(t, lost.readSnapshot(), clerk.ErrSnapshotTooOld)
		_, err, _ := lost.next()
		require.ErrorIs(t, err, clerk.ErrSnapshotTooOld)
		elsewhere.requireAlive("force of another shard")
		var seen []string
		require.NoError(t, s.reader.Update(s.ctx, func(tx *clerk.Txn) error {
			value, err := tx.Get(s.ctx, "a")
			seen = append(seen, string(value))
			return err
		}))
		require.Equal(t, []string{"first change", "saved"}, seen, "the cached value fails validation")

		s.disturb()
		require.ErrorIs(t, lost.readSnapshot(), clerk.ErrSnapshotTooOld, "the horizon moves with the key")
	})
}

func TestForceEndsReadersOfASpilledShard(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, spilledLayout())
		f.layout.Durability = "async"
		f.adjust = func(o *NodeOptions) { o.test.memoryBudget = 256 << 10 }
		s := newReaderSite(f)
		for n := range spilledKeys {
			require.NoError(t, s.reader.Put(s.ctx, spilledKey(n), spilledValue(n)))
		}
		time.Sleep(10 * time.Second)
		require.NotEmpty(t, s.glob(s.root, "1/shard-1-*/data/*/*/*.sst"))
		earlier := s.follow("a", "earlier")
		s.crashAndForce("*/shard-1-*")
		require.ErrorContains(t, earlier.readSnapshot(), "shard 1 was forced", "and has not just shortened its history")
		(&spilledFleet{fleet: f, client: s.reader}).requireKeys()
	})
}

// The shards have lost nothing.
func TestReadersSurviveAForcedCoordinator(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, spilledLayout())
		f.layout.Durability = "memory"
		s := newReaderSite(f)
		s.saveMemoryLogs()
		r := s.follow("a", "kept")
		s.crashAndForce("*/coordinator*")
		r.requireAlive("force of the coordinator")
	})
}
