package raft_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
)

// filteredTransport drops the outgoing messages that its function rejects.
type filteredTransport struct {
	raft.Transport
	pass func(to replication.ReplicaID, m *pb.RaftMessage) bool
}

func (f filteredTransport) Send(to replication.ReplicaID, payload []byte) {
	if m := new(pb.RaftMessage); proto.Unmarshal(payload, m) == nil && f.pass(to, m) {
		f.Transport.Send(to, payload)
	}
}

func TestALearnerVotesForAnotherWhosePromotionItHasMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var frozen atomic.Bool
		g := newChanging(t, 1, func(o *raft.Options) {
			o.Transport = filteredTransport{o.Transport, func(to replication.ReplicaID, m *pb.RaftMessage) bool {
				return to != 3 || !frozen.Load() || len(m.GetEntries()) == 0
			}}
		})
		g.commit("before")
		g.join()
		g.join()
		g.has("before", 1, 2)
		time.Sleep(time.Second)
		frozen.Store(true)
		g.change(0, 1, 2)
		g.eventually("replica 2 knows three voters", func() bool { // it is also settled before it hears of the change
			return g.replicas[1].Status().Protocol == "normal" && g.replicas[1].Settled()
		})
		g.stop(0)
		frozen.Store(false)
		g.commit("after")
		g.has("before", 1, 2)
	})
}

func TestARecoveringFounderDoesNotElectItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directories := []string{tempdir.New(t), tempdir.New(t), tempdir.New(t)}
		for _, directory := range directories {
			require.NoError(t, raft.Create(directory, raft.DurabilityMemory))
		}
		var stores [3]*raft.Storage
		var limited atomic.Bool // the founder receives only the first entry, in which it is the only voter
		g := newChanging(t, 1, func(o *raft.Options) {
			store, err := raft.OpenStorage(directories[o.Self-1], raft.DurabilityMemory)
			require.NoError(t, err)
			stores[o.Self-1], o.Storage, o.Durability, o.BatchEntriesMax = store, store, raft.DurabilityMemory, 1
			o.Transport = filteredTransport{o.Transport, func(to replication.ReplicaID, m *pb.RaftMessage) bool {
				return to != 1 || !limited.Load() || m.GetIndex() != 1
			}}
		})
		g.commit("alone")
		g.join()
		g.join()
		g.become(0, 1, 2)
		g.commit("together")
		stores[0].Crash()
		g.stop(0)
		limited.Store(true)
		g.start(0)
		g.eventually("it has the first entry", func() bool { return g.replicas[0].Status().Op == 1 })
		g.network.Isolate(1)
		time.Sleep(3 * time.Second)
		require.False(t, g.replicas[0].Status().Leading)
		require.Equal(t, "recovering", g.replicas[0].Status().Protocol)
		limited.Store(false)
		g.network.Heal()
		g.has("together", 0)
		g.protocol(0, "normal")
	})
}

// fakeDisk is empty, or has only a part of its reserve left.
type fakeDisk struct{ full atomic.Bool }

func (d *fakeDisk) Measure(string) (free, total uint64, known bool) {
	if d.full.Load() {
		return 6 << 20, 512 << 20, true
	}
	return 512 << 20, 512 << 20, true
}

func TestAGroupWithFullDisksElectsALeaderAndServesReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]fakeDisk
		g := newChanging(t, 3, func(o *raft.Options) { o.DiskSpace = &disks[o.Self-1] })
		g.commit("before")
		g.has("before", 0, 1, 2)
		leader, view := g.primary()
		fillFollowers := func(full bool, wait time.Duration) {
			for i := range disks {
				disks[i].full.Store(full && i != leader)
			}
			time.Sleep(wait)
		}
		propose := func() error {
			ctx, cancel := context.WithTimeout(g.ctx, 2*time.Second)
			defer cancel()
			return replication.Propose(ctx, g.replicas[leader], view, []byte("x")).Err
		}
		// Heartbeats come at random times, and may tell the leader of the full disks before it accepts the operation.
		err := replication.ErrOverloaded
		for attempt := 0; attempt < 20 && errors.Is(err, replication.ErrOverloaded); attempt++ {
			fillFollowers(false, 500*time.Millisecond)
			g.commit(fmt.Sprint("attempt ", attempt))
			fillFollowers(true, 25*time.Millisecond)
			err = propose()
		}
		require.NoError(t, err, "an operation that was accepted completes, from the reserve")
		require.ErrorIs(t, propose(), replication.ErrOverloaded)

		g.stop(leader)
		leader, view = g.primary()
		require.NoError(t, replication.AwaitReadBarrier(g.ctx, g.replicas[leader], view))
		require.ErrorContains(t, propose(), "the disk is full")
		time.Sleep(time.Minute)
		fillFollowers(false, 500*time.Millisecond)
		require.NoError(t, propose())
	})
}

func TestAFullFollowerCatchesUpFromASnapshotOnceItHasSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [3]fakeDisk
		g := newChanging(t, 3, func(o *raft.Options) { o.DiskSpace = &disks[o.Self-1] })
		leader, _ := g.primary()
		follower := (leader + 1) % 3
		g.stop(follower)
		for _, operation := range []string{"a", "b", "c"} {
			g.commit(operation)
			require.NoError(t, g.replicas[leader].Checkpoint(g.ctx))
		}
		disks[follower].full.Store(true)
		g.start(follower)
		time.Sleep(20 * time.Second)
		require.Contains(t, g.replicas[follower].Status().Reason, "the disk is full")
		require.NotContains(t, g.machines[follower].read(), "c")
		disks[follower].full.Store(false)
		time.Sleep(time.Second)
		require.Contains(t, g.machines[follower].read(), "c")
	})
}

func TestALeaderReplacesADamagedSnapshotThatAFollowerNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory := tempdir.New(t)
		require.NoError(t, raft.Create(directory, raft.DurabilitySync))
		store, err := raft.OpenStorage(directory, raft.DurabilitySync)
		require.NoError(t, err)
		g := newChanging(t, 1, func(o *raft.Options) {
			if o.Self == 1 {
				o.Storage = store
			}
		})
		for _, operation := range []string{"a", "b", "c"} {
			g.commit(operation)
			require.NoError(t, g.replicas[0].Checkpoint(g.ctx))
		}
		files, err := filepath.Glob(filepath.Join(directory, "snapshot-*"))
		require.NoError(t, err)
		data, err := os.ReadFile(files[0])
		require.NoError(t, err)
		data[len(data)-13]++ // the last byte of the state
		require.NoError(t, os.WriteFile(files[0], data, 0o600))
		g.has("c", g.join())
	})
}
