package coordinator

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// wires connect the replicas of a group; one at a time may be partitioned.
type wires struct {
	mu   sync.Mutex
	ends map[core.ReplicaID]*cable
	off  core.ReplicaID
}

// cable is one replica's vr.Transport.
type cable struct {
	wires *wires
	id    core.ReplicaID

	mu      sync.RWMutex
	deliver func(core.ReplicaID, []byte)
}

func (c *cable) Send(to core.ReplicaID, payload []byte) {
	c.wires.mu.Lock()
	other := c.wires.ends[to]
	if c.wires.off == to || c.wires.off == c.id {
		other = nil
	}
	c.wires.mu.Unlock()
	if other == nil {
		return
	}
	other.mu.RLock()
	defer other.mu.RUnlock()
	if other.deliver != nil {
		other.deliver(c.id, payload)
	}
}

func (c *cable) Receive(deliver func(core.ReplicaID, []byte)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deliver = deliver
}

func (c *cable) Reach([]core.Member) {}

func (c *cable) ServeCheckpoints(vr.OpenFunc) {}

func (c *cable) FetchCheckpoint(context.Context, core.ReplicaID, replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	return nil, nil, errors.ErrUnsupported
}

func (w *wires) cut(id core.ReplicaID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.off = id
}

// vrGroup is three coordinators over Viewstamped Replication.
type vrGroup struct {
	wires    *wires
	servers  []*Server
	replicas []*vr.Replica
}

func newVRGroup(t *testing.T, lease time.Duration) *vrGroup {
	g := &vrGroup{wires: &wires{ends: map[core.ReplicaID]*cable{}}}
	for id := core.ReplicaID(1); id <= 3; id++ {
		g.wires.ends[id] = &cable{wires: g.wires, id: id}
	}
	for id := core.ReplicaID(1); id <= 3; id++ {
		skew := time.Duration(id) * -time.Minute
		options := newOptions()
		options.Now = func() time.Time { return time.Now().Add(skew) }
		s, err := New(options)
		require.NoError(t, err)
		r, err := vr.Open(vr.Options{
			Self: replication.ReplicaID(id), Members: []replication.ReplicaID{1, 2, 3}, Transport: g.wires.ends[id],
			Storage: storage.NewMemory(), StateMachine: s.StateMachine(), Seed: uint64(id),
			LeaseDuration: lease,
		})
		require.NoError(t, err)
		s.Attach(r)
		g.servers, g.replicas = append(g.servers, s), append(g.replicas, r)
	}
	t.Cleanup(func() {
		for i := range g.servers {
			require.NoError(t, g.servers[i].Close())
			require.NoError(t, g.replicas[i].Close())
		}
	})
	return g
}

// timestamps requests timestamps from one replica, and returns 0 if the request is rejected.
func (g *vrGroup) timestamps(server *Server) uint64 {
	answers := make(chan *pb.Response, 1)
	server.Handle(timestamps(10), time.Now().Add(100*time.Millisecond), func(response *pb.Response) { answers <- response })
	return (<-answers).GetTimestamps().GetFirst()
}

// serving waits until a replica issues timestamps, and returns the timestamps and the replica.
func (g *vrGroup) serving(t *testing.T) (first uint64, id core.ReplicaID) {
	for range 1000 {
		for i, s := range g.servers {
			if first := g.timestamps(s); first > 0 {
				return first, core.ReplicaID(i + 1)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	require.Fail(t, "no replica serves timestamps")
	return 0, 0
}

// TestOverViewstampedReplication: timestamps increase across view changes in which the primary is cut off, returns,
// and is cut off again, with clocks that differ by minutes. A primary that was cut off issues no timestamps once
// its successor has issued some.
func TestOverViewstampedReplication(t *testing.T) {
	t.Run("rounds", func(t *testing.T) { testViewChanges(t, 0) })
	t.Run("leases", func(t *testing.T) { testViewChanges(t, 200*time.Millisecond) })
}

func testViewChanges(t *testing.T, lease time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		g := newVRGroup(t, lease)
		last, primaries := uint64(0), map[core.ReplicaID]bool{}
		for range 6 {
			first, primary := g.serving(t)
			require.Greater(t, first, last)
			last = first + 9
			primaries[primary] = true
			g.wires.cut(primary)
			for {
				var next core.ReplicaID
				if first, next = g.serving(t); next != primary {
					break
				}
				require.Greater(t, first, last, "its lease has not expired, and no other replica serves")
				last = first + 9
				time.Sleep(time.Millisecond) // a response under a lease takes no time
			}
			require.Greater(t, first, last)
			last = first + 9
			require.Zero(t, g.timestamps(g.servers[primary-1]), "it is left behind")
			g.wires.cut(0)
		}
		require.Greater(t, len(primaries), 1)
		require.True(t, g.agree(t), "equal states at equal operations")
	})
}

// agree waits until all replicas have applied the same operations, and reports whether their states are equal.
func (g *vrGroup) agree(t *testing.T) bool {
	for range 1000 {
		var all [3]pb.ReplicaStatus
		for i, s := range g.servers {
			s.Describe(&all[i], true)
		}
		if all[0].GetApplied() == all[1].GetApplied() && all[0].GetApplied() == all[2].GetApplied() {
			return string(all[0].GetStateHash()) == string(all[1].GetStateHash()) && string(all[0].GetStateHash()) == string(all[2].GetStateHash())
		}
		time.Sleep(10 * time.Millisecond)
	}
	require.Fail(t, "the replicas do not converge")
	return false
}
