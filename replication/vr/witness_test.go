package vr_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// withWitness makes the third replica of three the witness.
func withWitness(options *vr.Options) {
	options.CheckpointEvery = 10
	if options.Witness = 3; options.Self == 3 {
		options.StateMachine = nil
	}
}

// applied waits until replicas have applied so many operations.
func (g *group) applied(count uint64, replicas ...int) {
	g.t.Helper()
	g.eventually("everything is applied", func() bool {
		for _, i := range replicas {
			if applied, _ := g.machines[i].State(); applied != count {
				return false
			}
		}
		return true
	})
}

// Two active replicas and a witness survive the loss of either active one. The witness keeps the entries that were
// committed while it was down.
func TestWitnessKeepsEntriesForADownMember(t *testing.T) {
	t.Parallel()
	for name, make := range map[string]func(t *testing.T) *group{
		"disk":   func(t *testing.T) *group { return newGroup(t, 3, withWitness) },
		"memory": func(t *testing.T) *group { return newMemoryGroup(t, 3, withWitness) },
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			g := make(t)
			g.mustCommit(1, 50)
			g.applied(50, 0, 1)
			g.eventually("the witness drops what both have checkpoints of", func() bool { return g.replicas[2].Status().Checkpoint >= 20 })
			first, view := g.primary()
			require.NotEqual(t, 2, first)
			second := 1 - first
			witness := g.replicas[2].Status()
			require.Equal(t, replication.RoleWitness, witness.Role)

			require.ErrorIs(t, replication.Propose(t.Context(), g.replicas[2], view, []byte("x")).Err, replication.ErrNotPrimary)
			require.ErrorIs(t, replication.AwaitReadBarrier(t.Context(), g.replicas[2], view), replication.ErrNotPrimary)
			_, err := g.replicas[2].ReadStale(t.Context(), 0)
			require.ErrorIs(t, err, vr.ErrWitness)
			require.NoError(t, g.replicas[2].Checkpoint(t.Context()), "there is nothing to do")
			_, _, err = g.transfer(3)
			require.ErrorIs(t, err, replication.ErrNoMember)
			require.ErrorContains(t, err, "replica 3 is a witness")

			g.stop(second)
			g.mustCommit(51, 120)
			g.stop(2)
			g.start(2) // the witness comes back with its log
			g.eventually("the witness has all entries", func() bool { return g.replicas[2].Status().Op >= 120 })
			g.stop(first)
			g.start(second)
			g.mustCommit(121, 130)
			applied, _ := g.machines[second].State()
			require.EqualValues(t, 130, applied, "70 of them came from the witness")
			g.start(first)
			g.applied(130, first, second)
		})
	}
}

// A witness that was down for long restarts its log at a checkpoint's position, without fetching the state.
func TestLaggingWitnessCatchesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLaggingWitnessCatchesUp)
}

func testLaggingWitnessCatchesUp(t *testing.T) {
	g := newGroup(t, 3, withWitness)
	g.mustCommit(1, 5)
	g.stop(2)
	for last := 20; last <= 100; last += 20 { // the log is kept back to the second newest checkpoint
		g.mustCommit(max(6, last-19), last)
		g.applied(uint64(last), 0, 1)
		require.NoError(t, g.replicas[0].Checkpoint(t.Context()))
		require.NoError(t, g.replicas[1].Checkpoint(t.Context()))
		time.Sleep(time.Second) // heartbeats tell each member about the other's checkpoint
	}
	g.start(2)
	g.eventually("the witness is there again", func() bool { return g.replicas[2].Status().Commit >= 100 })
	g.eventually("the witness has written its checkpoint", func() bool { return g.replicas[2].Status().Checkpoint >= 70 })
	require.Positive(t, g.replicas[2].Status().Counters["checkpoint_fetches"], "it adopted a position")
	first, _ := g.primary()
	g.stop(1 - first)
	g.mustCommit(101, 110)
	g.stop(2)
	g.start(2)
	g.mustCommit(111, 115)
	g.start(1 - first)
	g.applied(115, 0, 1)
}

// A witness's storage has no state: no other replica can be opened with it, and a witness cannot be opened with
// another replica's storage.
func TestAWitnessHasItsOwnStorage(t *testing.T) { synctest.Test(t, testAWitnessHasItsOwnStorage) }

func testAWitnessHasItsOwnStorage(t *testing.T) {
	g := newGroup(t, 3, withWitness)
	g.mustCommit(1, 1)
	g.stop(2)
	g.change = func(*vr.Options) {}
	_, err := g.open(2)
	require.ErrorIs(t, err, vr.ErrOwner)
	g.stop(1)
	g.change = func(options *vr.Options) { options.Witness, options.StateMachine = 2, nil }
	_, err = g.open(1)
	require.ErrorIs(t, err, vr.ErrOwner)
}

func TestOptionsOfAWitness(t *testing.T) {
	good := vr.Options{
		Self: 3, Witness: 3, Members: []replication.ReplicaID{1, 2, 3}, Transport: newNetwork().join(3), Storage: storage.NewMemory(),
	}
	require.NoError(t, good.Validate())
	for name, spoil := range map[string]func(options *vr.Options){
		"a witness with a state":                 func(options *vr.Options) { options.StateMachine = &journal{} },
		"a state without a machine":              func(options *vr.Options) { options.Self = 2 },
		"a witness that is not a member":         func(options *vr.Options) { options.Witness, options.StateMachine = 4, &journal{} },
		"no active member":                       func(options *vr.Options) { options.Members = []replication.ReplicaID{3} },
		"more than three members with a witness": func(options *vr.Options) { options.Members = []replication.ReplicaID{1, 2, 3, 4, 5} },
	} {
		options := good
		spoil(&options)
		require.ErrorIs(t, options.Validate(), vr.ErrOptions, name)
	}
}
