package provision

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/vrtest"
)

// counterMachine is a state machine that counts its operations.
type counterMachine struct {
	mu    sync.Mutex
	count uint64
}

// Apply counts the operations.
func (m *counterMachine) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count += uint64(len(operations))
	return make([][]byte, len(operations))
}

// Snapshot captures the count.
func (m *counterMachine) Snapshot() (replication.Snapshot, error) {
	return counterSnapshot(m.applied()), nil
}

// Restore reads the count.
func (m *counterMachine) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil || len(data) != 8 {
		return fmt.Errorf("%d bytes: %w", len(data), err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count = binary.BigEndian.Uint64(data)
	return nil
}

func (m *counterMachine) applied() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.count
}

type counterSnapshot uint64

// WriteTo writes the count.
func (s counterSnapshot) WriteTo(to io.Writer) (int64, error) {
	n, err := to.Write(binary.BigEndian.AppendUint64(nil, uint64(s)))
	return int64(n), err
}

// Release does nothing.
func (counterSnapshot) Release() {}

// crashingStorage is a storage whose replica stops as in a crash.
type crashingStorage struct{ vr.Storage }

// MarkClean does nothing, as after a crash.
func (crashingStorage) MarkClean() error { return nil }

// storedGroup is a group of replicas that use the directories of nodes.
type storedGroup struct {
	t        *testing.T
	layout   *config.Layout
	network  *vrtest.Network
	replicas map[uint32]*vr.Replica // the running ones
	machines map[uint32]*counterMachine
}

// newStoredGroup returns the first shard of a layout, running.
func newStoredGroup(t *testing.T, durability string, witness bool) *storedGroup {
	t.Helper()
	layout, err := config.LayoutOn(memnet.New(), t.TempDir(), 3, 1, 3)
	require.NoError(t, err)
	if layout.Durability = durability; witness {
		layout.MarkWitnesses()
	}
	_, err = Initialise(layout)
	require.NoError(t, err)
	g := &storedGroup{t: t, layout: layout, network: vrtest.NewNetwork(), replicas: map[uint32]*vr.Replica{}, machines: map[uint32]*counterMachine{}}
	t.Cleanup(g.stop)
	g.start(true, 1, 2, 3)
	return g
}

func (g *storedGroup) directory(replica uint32) string {
	return filepath.Join(g.layout.Directory, config.NodeName(1, replica))
}

// start opens replicas. Those without a clean stop end as in a crash.
func (g *storedGroup) start(clean bool, replicas ...uint32) {
	g.t.Helper()
	for _, replica := range replicas {
		cfg, err := config.ReadNodeConfig(filepath.Join(g.directory(replica), config.NodeFile))
		require.NoError(g.t, err)
		durability, err := vr.ParseDurability(cfg.Durability)
		require.NoError(g.t, err)
		require.NoError(g.t, CreateStorage(cfg, cfg.Data))
		disk, err := storage.Open(cfg.Data, storage.Options{Durability: durability})
		require.NoError(g.t, err)
		id, err := cfg.ClusterID()
		require.NoError(g.t, err)
		options := vr.Options{
			Group: 1, Cluster: id, Self: replication.ReplicaID(replica), Members: []replication.ReplicaID{1, 2, 3}, Joining: replica > 3,
			Transport: g.network.Join(replication.ReplicaID(replica)), Storage: disk, Durability: durability,
			Witness: replication.ReplicaID(config.WitnessOf(g.layout.Shards[0].Replicas)), CheckpointEvery: 10,
		}
		if !clean {
			options.Storage = crashingStorage{disk}
		}
		if !config.IsWitness(cfg) {
			g.machines[replica] = &counterMachine{}
			options.StateMachine = g.machines[replica]
		}
		g.replicas[replica], err = vr.Open(options)
		require.NoError(g.t, err)
	}
}

// join starts a new replica with its own directory.
func (g *storedGroup) join(clean bool, replica uint32) {
	g.t.Helper()
	cfg, err := config.ReadNodeConfig(filepath.Join(g.directory(1), config.NodeFile))
	require.NoError(g.t, err)
	cfg.Replica, cfg.Data, cfg.Listen = replica, config.DataDirectory, ""
	cfg.Members = append(cfg.Members, config.Member{Replica: replica, Address: fmt.Sprintf("127.0.0.1:%d", replica+100)})
	require.NoError(g.t, createNode(g.directory(replica), cfg, datadir.FormatNewest, false))
	g.start(clean, replica)
}

func (g *storedGroup) stop() {
	for replica := range g.replicas {
		g.end(replica)
	}
}

func (g *storedGroup) end(replica uint32) {
	require.NoError(g.t, g.replicas[replica].Close())
	delete(g.replicas, replica)
}

// primary returns the current primary.
func (g *storedGroup) primary() (leader *vr.Replica) {
	g.t.Helper()
	testutil.Eventually(g.t, "somebody leads", func() bool {
		for _, replica := range g.replicas {
			if replica.Status().Leading {
				leader = replica
				return true
			}
		}
		return false
	})
	return leader
}

// commit commits this many operations, and waits until all running members have applied them.
func (g *storedGroup) commit(count int) {
	g.t.Helper()
	for done := 0; done < count; {
		ctx, cancel := context.WithTimeout(g.t.Context(), 30*time.Second)
		leader := g.primary()
		if result := replication.Propose(ctx, leader, leader.Status().View, []byte("operation")); result.Err == nil {
			done++
		} else {
			require.True(g.t, replication.DidNotHappen(result.Err), result.Err)
		}
		cancel()
	}
	testutil.Eventually(g.t, "all have it", func() bool {
		leader := g.primary().Status()
		for _, replica := range g.replicas {
			status := replica.Status()
			gone := status.Protocol == "left" || status.Protocol == "leaving" || status.Protocol == "transitioning"
			if !gone && status.Applied < leader.Op {
				return false
			}
		}
		return true
	})
}

// reconfigure changes the members, and waits until all of them have begun the epoch.
func (g *storedGroup) reconfigure(ids ...uint32) {
	g.t.Helper()
	change := replication.Change{}
	for _, id := range ids {
		change.Members = append(change.Members, replication.Member{ID: replication.ReplicaID(id)})
	}
	var refusal error
	testutil.Within(g.t, func() bool {
		_, refusal = g.primary().Reconfigure(g.t.Context(), change)
		return refusal == nil
	}, 30*time.Second, 5*time.Millisecond, "%v", refusal)
	testutil.Eventually(g.t, "the epoch has begun", func() bool {
		for _, id := range ids {
			if status := g.replicas[id].Status(); status.Epoch == 0 || status.Protocol != "normal" {
				return false
			}
		}
		return true
	})
}

func (g *storedGroup) paths(replicas ...uint32) (paths []string) {
	for _, replica := range replicas {
		paths = append(paths, g.directory(replica))
	}
	return paths
}

// The members of a group have changed, and then all of them crash. The directories, and not the group's original
// configuration, show who the members are. In durability memory, no disk has the change itself any more, only the
// fact that it happened.
func TestForceUsesNewestEpoch(t *testing.T) {
	for _, durability := range []string{"async", "memory"} {
		testutil.RunVirtual(t, durability, func(t *testing.T) {
			g := newStoredGroup(t, durability, false)
			g.commit(15)
			g.stop()
			g.start(false, 1, 2, 3)
			g.commit(10)
			g.join(false, 4)
			g.join(false, 5)
			g.reconfigure(3, 4, 5)
			g.commit(12)
			g.stop() // as in a crash
			g.start(false, 3, 4, 5)
			testutil.Eventually(g.t, "all of them recover, for ever", func() bool {
				for _, replica := range g.replicas {
					if replica.Status().Protocol != "recovering" {
						return false
					}
				}
				return true
			})
			g.stop()

			_, err := PlanForce(g.paths(1, 2, 3))
			require.ErrorIs(t, err, ErrForce)
			require.ErrorContains(t, err, "2 of the group's 3 replicas are required, but only 1 of the given ones")
			require.ErrorContains(t, err, "replica 1 is not a member of this epoch")
			plan := forced(t, g.paths(1, 2, 3, 4, 5))
			g.requireMembersForced(plan)
			if durability == "async" {
				require.EqualValues(t, 38, plan.Op, "nothing was lost: what was written is on the disks")
			} else {
				require.EqualValues(t, 15, plan.Op, "the last clean end")
			}

			g.start(true, 3, 4, 5)
			g.commit(5)
			// If the epoch began after the end of the remaining logs, it begins again at their end. Otherwise no
			// replica could write a checkpoint before that point.
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			require.NoError(t, g.replicas[3].Checkpoint(ctx))
			require.EqualValues(t, plan.Op+5, g.replicas[3].Status().Checkpoint)
			g.commit(20)
			for _, replica := range []uint32{3, 4, 5} {
				status := g.replicas[replica].Status()
				require.Equal(t, []replication.ReplicaID{3, 4, 5}, status.Members)
				require.EqualValues(t, 1, status.Epoch)
				want := uint64(62) // the membership change is not an operation of the state machine
				if durability == "memory" {
					want = 40
				}
				require.Equal(t, want, g.machines[replica].applied())
			}
			g.start(true, 1)
			testutil.Eventually(g.t, "one of the first members hears that it is none", func() bool { return g.replicas[1].Status().Protocol == "left" })
			g.commit(5)
		})
	}
}

// requireMembersForced checks that exactly two of the three members are forced.
func (g *storedGroup) requireMembersForced(plan *ForcePlan) {
	g.t.Helper()
	require.EqualValues(g.t, 1, plan.Epoch)
	require.Equal(g.t, 3, plan.Members)
	chosen := 0
	for _, r := range plan.Replicas {
		require.Equal(g.t, r.Replica > 2, r.Member, r.Standing)
		require.False(g.t, r.Chosen && !r.Member)
		if r.Chosen {
			chosen++
		}
		_, err := os.Stat(filepath.Join(g.directory(r.Replica), config.DataDirectory, "FORCED"))
		require.Equal(g.t, r.Chosen, err == nil)
	}
	require.Equal(g.t, 2, chosen)
}

// forced makes a plan, executes it, and checks that nothing more is needed.
func forced(t *testing.T, paths []string) (first *ForcePlan) {
	t.Helper()
	for n, needed := range []bool{true, false} {
		plan, err := PlanForce(paths)
		require.NoError(t, err)
		require.Equal(t, needed, plan.Needed, "run %d: %+v", n, plan.Replicas)
		require.NoError(t, plan.Execute(time.Now()))
		require.NoError(t, plan.Close())
		if first == nil {
			first = plan
		}
	}
	return first
}

// A witness stopped cleanly, so its log begins after everything that the other, crashed replicas of its group still
// have. It cannot be joined to their logs, and starts with nothing. If their logs reach its own, the witness keeps
// the entries that only it has.
func TestForceWithAWitness(t *testing.T) {
	for _, durability := range []string{"async", "memory"} {
		testutil.RunVirtual(t, durability, func(t *testing.T) {
			g := newStoredGroup(t, durability, true)
			g.commit(15)
			g.stop()
			g.start(false, 1, 2)
			g.start(true, 3)
			for g.replicas[3].Status().Checkpoint < 40 {
				g.commit(10)
			}
			known := g.replicas[3].Status().Op
			g.stop()

			_, err := PlanForce(g.paths(3))
			require.ErrorIs(t, err, ErrForce)
			require.ErrorContains(t, err, "replica 3 is a witness, which has no state")
			plan := forced(t, g.paths(1, 2, 3))
			for _, r := range plan.Replicas {
				require.Equal(t, r.Replica == 3, r.Witness)
				require.Equal(t, durability == "memory" && r.Replica == 3, r.Nothing)
				require.False(t, r.Nothing && !r.Chosen)
			}
			loss := strings.Join(plan.Loss, " ")
			require.Equal(t, durability == "memory", strings.Contains(loss, "The log of the witness, replica 3, starts after"), loss)
			if durability == "memory" {
				require.EqualValues(t, 15, plan.Op)
			} else {
				require.EqualValues(t, known, plan.Op)
			}
			g.start(true, 1, 2, 3)
			g.commit(25)
			require.Equal(t, plan.Op+25, g.machines[1].applied())
			require.Equal(t, plan.Op+25, g.machines[2].applied())
		})
	}
}
