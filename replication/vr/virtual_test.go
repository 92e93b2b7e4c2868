package vr_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// datagrams is a Transport between virtual machines. Checkpoints arrive at once.
type datagrams struct {
	*endpoint
	process  *virtual.Process
	machines []*virtual.Machine
}

func (d datagrams) Send(to core.ReplicaID, payload []byte) {
	d.process.Post(d.machines[to-1], func() { d.endpoint.Send(to, payload) })
}

// virtualGroup is a group of three on virtual machines.
type virtualGroup struct {
	*testing.T
	network  *network
	machines []*virtual.Machine
	disks    []*storage.Memory
	replicas [3]*vr.Replica
	journals [3]*journal
}

// start starts a replica, which proposes one operation after the other while it leads.
func (g *virtualGroup) start(i int) {
	p := g.machines[i].Start()
	p.Go(func() {
		g.journals[i] = &journal{}
		replica, err := vr.OpenIn(p, vr.Options{
			Self: replication.ReplicaID(i + 1), Members: []replication.ReplicaID{1, 2, 3}, CheckpointEvery: 20, StateMachine: g.journals[i],
			Storage: g.disks[i], Transport: datagrams{g.network.join(core.ReplicaID(i + 1)), p, g.machines},
		})
		require.NoError(g, err)
		g.replicas[i] = replica
		for {
			event, open := env.Receive(context.Background(), p, replica.Events())
			if !open {
				return
			}
			for err := error(nil); event.Leading && err == nil; {
				results := make(chan replication.Result, 1)
				replica.Submit(event.View, []byte(g.machines[i].Name()), func(r replication.Result) { results <- r })
				result, _ := env.Receive(context.Background(), p, results)
				err = result.Err
			}
		}
	})
}

// Replicas commit, crash, catch up and close in the cluster simulator, which runs one function at a time. The same seed
// always gives the same run.
func TestInVirtualTime(t *testing.T) {
	first := simulate(t, 1)
	require.Equal(t, first, simulate(t, 1))
	require.NotEqual(t, first, simulate(t, 2))
}

func simulate(t *testing.T, seed uint64) (hash uint64) {
	w := virtual.New(virtual.Options{Seed: seed, Network: virtual.Network{LatencyMin: time.Millisecond, LatencyMax: 5 * time.Millisecond, Loss: 10, Repeat: 10}})
	defer w.Close()
	g := &virtualGroup{T: t, network: newNetwork()}
	for i := range g.replicas {
		g.machines, g.disks = append(g.machines, w.Machine(fmt.Sprint(i+1), virtual.Clock{})), append(g.disks, storage.NewMemory())
	}
	for i := range g.machines {
		g.start(i)
	}
	for i, m := range g.machines {
		require.NoError(t, w.Run(time.Second))
		m.Crash()
		require.NoError(t, w.Run(time.Second))
		g.start(i)
	}
	require.NoError(t, w.Run(time.Second))
	closed := 0
	for i, m := range g.machines {
		m.Process().Go(func() {
			require.NoError(t, g.replicas[i].Checkpoint(context.Background()))
			require.NoError(t, g.replicas[i].Close())
			closed++
		})
	}
	require.NoError(t, w.Run(time.Second))
	require.Equal(t, 3, closed)
	fetches := uint64(0)
	for i := range g.replicas {
		applied, state := g.journals[i].State()
		require.Greater(t, applied, uint64(100))
		w.Fold(state)
		fetches += g.replicas[i].Status().Counters["checkpoint_fetches"]
	}
	require.NotZero(t, fetches)
	return w.Hash()
}
