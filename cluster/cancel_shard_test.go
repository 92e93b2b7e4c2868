package cluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// clockRouter stands in for the coordinator of a single shard.
type clockRouter struct {
	shardserver.Router
	issued atomic.Uint64
}

func (r *clockRouter) Bound() txn.Timestamp {
	return txn.TimestampAt(uint64(time.Now().UnixMilli())) + txn.Timestamp(r.issued.Add(1))
}

func (r *clockRouter) Timestamp(context.Context) (txn.Timestamp, error) { return r.Bound(), nil }

func (r *clockRouter) Timestamps(_ context.Context, count int) (txn.Timestamp, error) {
	first := r.Bound()
	r.issued.Add(uint64(count))
	return first, nil
}

func (*clockRouter) Lag() pace.Lag { return pace.Lag{} }

func (r *clockRouter) RefreshBound(context.Context) (txn.Timestamp, error) { return r.Bound(), nil }

func (*clockRouter) ReportPrimary(context.Context, route.Primary, []route.Member) error { return nil }

func (*clockRouter) SlotsOf(txn.ShardID) (uint64, []uint16, placement.Plan) {
	return 1, []uint16{0}, placement.Plan{}
}

// ownEvents replaces the events of a replica, which its test group consumes.
type ownEvents struct {
	replication.Replicator
	events chan replication.Event
}

func (r ownEvents) Events() <-chan replication.Event { return r.events }

func openShard(t *testing.T, backend string) func(string) trial {
	return func(string) trial {
		var servers []*shardserver.Server
		router := &clockRouter{}
		g, replica, isolate := startGroup(backend, func() replication.StateMachine {
			id := replication.ReplicaID(len(servers) + 1)
			servers = append(servers, must(shardserver.New(shardserver.Options{Shard: 1, Replica: id, Router: router})))
			return servers[id-1].Machine()
		})
		id, view, err := g.Primary(t.Context())
		require.NoError(t, err)
		events := make(chan replication.Event, 1)
		events <- replication.Event{View: view, Leading: true}
		servers[id-1].Attach(ownEvents{replica(id), events})
		time.Sleep(100 * time.Millisecond) // its term begins
		finish := func([]any, error) {
			for _, s := range servers {
				require.NoError(t, s.Close())
			}
			require.NoError(t, g.Close())
		}
		hang := func() func() {
			isolate(id)
			return func() {}
		}
		return trial{target: servers[id-1], finish: finish, hang: hang, varies: true}
	}
}
