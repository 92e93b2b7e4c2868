package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// TestHandoverSelectsLiveSuccessor checks that a stopping primary transfers leadership to a live replica within a
// second, although another replica has just died.
func TestHandoverSelectsLiveSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := rafttest.Start(3, func() replication.StateMachine { return &lineMachine{} })
		require.NoError(t, err)
		defer func() { require.NoError(t, g.Close()) }()
		for round := range replication.ReplicaID(12) {
			require.NoError(t, g.Propose(t.Context(), []byte("a")).Err)
			primary, view, err := g.Primary(t.Context())
			require.NoError(t, err)
			dead := (primary+round%2)%3 + 1
			time.Sleep(time.Second + time.Duration(round)*7*time.Millisecond)
			g.Network.Isolate(dead)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.NoError(t, g.Replica(primary).TransferPrimary(ctx, 0), "round %d", round)
			cancel()
			require.NoError(t, g.Propose(t.Context(), []byte("b")).Err)
			now, later, err := g.Primary(t.Context())
			require.NoError(t, err)
			require.Greater(t, later, view)
			require.Equal(t, 6-primary-dead, now)
			g.Network.Heal()
			time.Sleep(time.Second)
		}
	})
}
