package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// alone is a group of one replica, which completes every request immediately.
type alone struct {
	replication.Replicator
	machine replication.StateMachine
	events  chan replication.Event
	last    replication.OpNumber
}

func (a *alone) Events() <-chan replication.Event { return a.events }

func (a *alone) Status() replication.Status {
	return replication.Status{Replica: 1, Primary: 1, View: 1, Leading: true}
}

func (a *alone) ReadBarrier(_ replication.ViewNumber, done func(error)) { done(nil) }

func (a *alone) Submit(_ replication.ViewNumber, operation []byte, done func(replication.Result)) {
	a.last++
	done(replication.Result{Op: a.last, Value: a.machine.Apply(a.last, [][]byte{operation})[0]})
}

// simulate runs a coordinator and a Router in virtual time, and returns the timestamps that the clients got.
func simulate(t *testing.T, seed uint64) (stamps []txn.Timestamp, hash uint64) {
	w := virtual.New(virtual.Options{Seed: seed, Network: virtual.Network{LatencyMin: time.Millisecond, LatencyMax: 3 * time.Millisecond}})
	defer w.Close()
	here, there := w.Machine("c1", virtual.Clock{}).Start(), w.Machine("client", virtual.Clock{}).Start()
	options := newOptions()
	options.Env = here
	s, err := New(options)
	require.NoError(t, err)
	group := &alone{machine: s.StateMachine(), events: make(chan replication.Event, 1)}
	group.events <- replication.Event{Leading: true, View: 1}
	sessions, err := rpc.NewStreamServer(rpc.Options{Cluster: theCluster, Env: here})
	require.NoError(t, err)
	require.NoError(t, sessions.AddReplica(rpc.Replica{Replica: 1, Handler: s, Replicator: group}))
	here.Go(func() {
		s.Attach(group)
		s.RegisterMapService(here)
		sessions.RegisterSessionService(here)
	})
	there.Go(func() {
		connect := func(address string) (route.Connection, error) { return there.Connect(address), nil }
		r, err := route.Open(t.Context(), route.Options{Coordinators: []string{"c1"}, Env: there, Connect: connect})
		require.NoError(t, err)
		var clients env.Group
		for range 5 {
			clients.Go(there, func() {
				for range 10 {
					stamp, err := r.Timestamp(t.Context())
					require.NoError(t, err)
					stamps = append(stamps, stamp)
					require.NoError(t, env.Sleep(t.Context(), there, time.Duration(there.Uint64()%uint64(time.Second))))
				}
			})
		}
		clients.Wait(there)
		here.Go(func() {
			require.NoError(t, s.Close())
			require.NoError(t, sessions.Close())
			w.Stop()
		})
	})
	require.NoError(t, w.Run(time.Hour))
	require.Less(t, w.Now(), time.Minute)
	return stamps, w.Hash()
}

func TestInTheSimulator(t *testing.T) {
	for seed := range uint64(20) {
		stamps, hash := simulate(t, seed)
		again, same := simulate(t, seed)
		require.Equal(t, stamps, again)
		require.Equal(t, hash, same)
		slices.Sort(stamps)
		require.Len(t, slices.Compact(stamps), 50, "each is issued once")
	}
}
