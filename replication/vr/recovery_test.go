package vr_test

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// killableStorage can simulate a killed process, which skips the clean shutdown.
type killableStorage struct {
	vr.Storage
	dead bool // read when its replica is closed
	// volatile makes later writes get lost, as in a power failure.
	volatile atomic.Bool
}

func (s *killableStorage) Write(batch vr.Batch) error {
	if s.volatile.Load() {
		return nil
	}
	return s.Storage.Write(batch)
}

func (s *killableStorage) WriteFileCheckpoint(meta core.CheckpointMeta, write func(io.Writer, replication.FileWriter) error) error {
	return s.Storage.(vr.FileStorage).WriteFileCheckpoint(meta, write)
}

func (s *killableStorage) ReadFileCheckpoint(read func(core.CheckpointMeta, io.Reader, replication.FileReader) error) error {
	return s.Storage.(vr.FileStorage).ReadFileCheckpoint(read)
}

func (s *killableStorage) MarkClean() error {
	if s.dead {
		return nil
	}
	return s.Storage.MarkClean()
}

// lossyGroup is a group on disk, in a durability mode in which a crash loses data.
type lossyGroup struct {
	*group
	killable []*killableStorage
}

func newLossyGroup(t *testing.T, n int, durability vr.Durability) *lossyGroup {
	t.Helper()
	g := &lossyGroup{killable: make([]*killableStorage, n)}
	directories := make([]string, n)
	for i := range directories {
		directories[i] = tempdir.New(t) // removed after the group is closed
		require.NoError(t, storage.Create(directories[i]))
	}
	g.group = newGroupOver(t, make([]vr.Storage, 0), nil)
	g.directories, g.storages = directories, make([]vr.Storage, n)
	g.machines, g.replicas = make([]*journal, n), make([]*vr.Replica, n)
	g.change = func(options *vr.Options) { options.Durability, options.CheckpointEvery = durability, 50 }
	for i := range n {
		g.open(i, durability)
	}
	return g
}

func (g *lossyGroup) open(i int, durability vr.Durability) {
	g.t.Helper()
	disk, err := storage.Open(g.directories[i], storage.Options{Durability: durability})
	require.NoError(g.t, err)
	g.killable[i] = &killableStorage{Storage: disk}
	g.storages[i] = g.killable[i]
	g.start(i)
}

// kill stops a replica as if its process were killed, without a clean shutdown.
func (g *lossyGroup) kill(i int) {
	g.t.Helper()
	g.killable[i].dead = true
	g.stop(i)
}

func (g *lossyGroup) protocol(i int) string { return g.replicas[i].Status().Protocol }

// All stop cleanly and start again: no replica has to recover, and nothing is missing.
func TestCleanStopNeedsNoRecovery(t *testing.T) {
	for _, durability := range []vr.Durability{vr.DurabilityAsync, vr.DurabilityMemory} {
		testutil.RunVirtual(t, durability.String(), func(t *testing.T) {
			g := newLossyGroup(t, 3, durability)
			g.mustCommit(1, 120)
			for i := range 3 {
				g.stop(i)
			}
			for i := range 3 {
				g.open(i, durability)
				require.NotEqual(t, "recovering", g.protocol(i))
			}
			g.mustCommit(121, 121)
			g.converged(121)
			for n := 1; n <= 121; n++ {
				require.NotZero(t, g.machines[0].Times(fmt.Appendf(nil, "operation %d", n)))
			}
		})
	}
}

// If more than f replicas have lost data at once, the group stays unavailable and reports why.
func TestTooManyRecovering(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testTooManyRecovering)
}

func testTooManyRecovering(t *testing.T) {
	g := newLossyGroup(t, 3, vr.DurabilityMemory)
	g.mustCommit(1, 10)
	g.converged(10) // a replica that was never normal has acknowledged nothing, and would not have to recover
	g.kill(0)
	g.kill(1)
	g.open(0, vr.DurabilityMemory)
	g.open(1, vr.DurabilityMemory)
	g.eventually("the third stops leading", func() bool { return !g.replicas[2].Status().Leading })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for ctx.Err() == nil {
		for i := range 2 {
			require.Equal(t, "recovering", g.protocol(i))
			result := replication.Propose(t.Context(), g.replicas[i], g.replicas[i].Status().View, []byte("x"))
			require.True(t, replication.DidNotHappen(result.Err), result.Err)
		}
		_ = env.Sleep(ctx, env.Machine(), 20*time.Millisecond)
	}
	// A replica that is closed during recovery must still recover after a restart.
	g.stop(0)
	g.open(0, vr.DurabilityMemory)
	require.Equal(t, "recovering", g.protocol(0))
}

// Open refuses a storage with weaker durability than the replica's, and leaves the shutdown marker intact.
func TestStorageWithWeakerDurabilityIsRefused(t *testing.T) {
	synctest.Test(t, testStorageWithWeakerDurabilityIsRefused)
}

func testStorageWithWeakerDurabilityIsRefused(t *testing.T) {
	for _, wrong := range []struct{ promised, kept vr.Durability }{
		{vr.DurabilitySync, vr.DurabilityAsync}, {vr.DurabilitySync, vr.DurabilityMemory}, {vr.DurabilityAsync, vr.DurabilityMemory},
	} {
		g := newLossyGroup(t, 1, wrong.kept)
		g.mustCommit(1, 3)
		g.stop(0)
		kept, err := storage.Open(g.directories[0], storage.Options{Durability: wrong.kept})
		require.NoError(t, err)
		_, err = vr.Open(vr.Options{
			Self: 1, Members: []replication.ReplicaID{1}, Storage: kept, StateMachine: &journal{}, Durability: wrong.promised,
		})
		require.ErrorIs(t, err, vr.ErrOptions)
		require.ErrorContains(t, err, fmt.Sprintf("%v, but the Storage only provides %v", wrong.promised, wrong.kept))
		require.NoError(t, kept.Close())
		g.open(0, wrong.kept)
		g.mustCommit(4, 4)
		require.NotZero(t, g.machines[0].Times([]byte("operation 3")))
	}
}

func TestParseDurability(t *testing.T) {
	for _, durability := range []vr.Durability{vr.DurabilitySync, vr.DurabilityAsync, vr.DurabilityMemory} {
		read, err := vr.ParseDurability(durability.String())
		require.NoError(t, err)
		require.Equal(t, durability, read)
	}
	_, err := vr.ParseDurability("")
	require.ErrorIs(t, err, vr.ErrOptions)
	require.ErrorContains(t, err, "sync, async or memory")
	require.Equal(t, "durability 9", core.Durability(9).String())
}

// A power failure in async mode loses acknowledged entries that were not synced. They are recovered from the other
// replicas.
func TestRecoveryAfterAPowerCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testRecoveryAfterAPowerCut)
}

func testRecoveryAfterAPowerCut(t *testing.T) {
	memories := make([]*storage.Memory, 3)
	killable := make([]*killableStorage, 3)
	storages := make([]vr.Storage, 3)
	for i := range storages {
		memories[i] = storage.NewMemory()
		killable[i] = &killableStorage{Storage: memories[i]}
		storages[i] = killable[i]
	}
	g := newGroupOver(t, storages, func(options *vr.Options) { options.Durability = vr.DurabilityAsync })
	g.mustCommit(1, 50)
	lost := 0
	for i := range 3 {
		killable[i].volatile.Store(true)
		g.mustCommit(51+20*i, 60+20*i)
		g.converged(uint64(60 + 20*i))
		had := int(g.replicas[i].Status().Op)
		killable[i].dead = true
		g.stop(i)
		memories[i].PowerCut()
		loaded, err := memories[i].Load()
		require.NoError(t, err)
		require.False(t, loaded.Clean)
		lost += had - len(loaded.Entries)
		killable[i].dead = false
		killable[i].volatile.Store(false)
		g.start(i)
		g.eventually("it has recovered", func() bool { return g.replicas[i].Status().Protocol == "normal" })
		g.mustCommit(61+20*i, 70+20*i)
	}
	g.converged(110)
	require.Positive(t, lost)
}
