package vr_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// A replica that lost its directory rejoins as a new incarnation, and the old incarnation cannot return.
func TestWipedDirectoryRejoinsAsANewIncarnation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testWipedDirectoryRejoinsAsANewIncarnation)
}

func testWipedDirectoryRejoinsAsANewIncarnation(t *testing.T) {
	lost := -1
	g := newGroup(t, 3, func(options *vr.Options) {
		options.CheckpointEvery, options.StateMachine.(*journal).Gaps = 20, true
		if lost >= 0 && options.Self == replication.ReplicaID(lost+1) {
			options.Incarnation, options.Joining = 1, true
		}
	})
	g.mustCommit(1, 50)
	leader, _ := g.primary()
	lost = g.backups(leader)[0]
	g.stop(lost)
	old := g.directories[lost]
	files, err := os.ReadDir(old)
	require.NoError(t, err)
	for _, file := range files {
		if file.Name() != "OWNER" {
			require.NoError(t, os.RemoveAll(filepath.Join(old, file.Name())))
		}
	}
	_, err = g.open(lost)
	require.ErrorIs(t, err, storage.ErrNotFormatted)
	require.ErrorIs(t, storage.Create(old), storage.ErrFormatted, "OWNER says that there was a log")

	g.directories[lost] = tempdir.New(t)
	require.NoError(t, storage.Create(g.directories[lost]))
	g.start(lost)
	g.mustCommit(51, 60)
	g.eventually("it waits to become a member", func() bool { // it may first transfer a checkpoint
		return g.replicas[lost].Status().Protocol == "transitioning"
	})
	next := members(0, 1, 2)
	next[lost].Incarnation = 1
	g.reconfigureTo(next...)
	g.eventually("it is a member again", func() bool { return g.replicas[lost].Status().Protocol == "normal" })
	require.Equal(t, next, g.replicas[lost].Membership().Members)
	// It counts in the quorum: with one other replica down, it is needed.
	leader, _ = g.primary()
	for _, i := range g.backups(leader) {
		if i != lost {
			g.stop(i)
			break
		}
	}
	g.mustCommit(61, 70)
	g.stop(lost)
	g.start(lost)
	g.mustCommit(71, 75)
}

// A witness replaces one replica of a group of three, and counts in its quorums.
func TestWitnessReplacesAReplica(t *testing.T) { synctest.Test(t, testWitnessReplacesAReplica) }

func testWitnessReplacesAReplica(t *testing.T) {
	g := newChangingGroup(t, 3, func(options *vr.Options) {
		if options.CheckpointEvery = 20; options.Self == 4 {
			options.Witness, options.StateMachine = 4, nil
		}
	})
	g.mustCommit(1, 100)
	place := g.join()
	next := members(0, 1, 2, place)
	leader, _ := g.primary()
	_, err := g.replicas[leader].Reconfigure(t.Context(), replication.Change{Members: next, DryRun: true})
	require.Error(t, err, "it has no state")
	next[place].Witness = true
	g.reconfigureTo(next...)
	g.awaitEpoch(1, 0, 1, 2, place)
	leader, _ = g.primary()
	leaves := g.backups(leader)[0]
	require.NotEqual(t, place, leaves)
	g.reconfigureTo(append(next[:leaves], next[leaves+1:]...)...)
	g.left(leaves)
	g.mustCommit(101, 150)
	leader, _ = g.primary()
	for _, i := range g.backups(leader) {
		if i != place {
			g.stop(i)
		}
	}
	g.mustCommit(151, 160)
	require.Equal(t, replication.RoleWitness, g.replicas[place].Status().Role)
}
