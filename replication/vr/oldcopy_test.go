package vr_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr/core"
)

// A directory is replaced with an old copy while the only other replica with the newest write is down. No running
// replica knows of the write, so the group continues without it. When the replica with the write returns, it must stop
// and report the loss, because following the others would delete what may be the last copy.
func TestTheReplicaWithTheNewerHistoryStops(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		more         int
		checkpointed bool
	}{
		"the others have less":             {0, false},
		"the others have other operations": {5, false},
		"its checkpoint has the write":     {5, true},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			g := newGroup(t, 3, nil)
			g.mustCommit(1, 3)
			g.stop(2)
			copied := tempdir.New(t)
			require.NoError(t, os.CopyFS(copied, os.DirFS(g.directories[2])))
			g.start(2)
			g.stop(0)
			g.commit([]byte("new"))
			if row.checkpointed {
				require.NoError(t, g.replicas[1].Checkpoint(t.Context()))
			}
			g.stop(1)
			g.stop(2)
			require.NoError(t, os.RemoveAll(g.directories[2]))
			g.directories[2] = copied
			g.start(0)
			g.start(2)
			g.mustCommit(4, 3+row.more)
			g.primary()
			g.start(1)
			g.eventually("the replica stops", func() bool { return g.replicas[1].Status().Failure != nil })
			failure := g.replicas[1].Status().Failure
			require.ErrorIs(t, failure, core.ErrReplaced)
			var lost *core.ReplacedError
			require.True(t, errors.As(failure, &lost))
			t.Log(failure)
			require.LessOrEqual(t, lost.First, lost.Last)
			require.Zero(t, g.machines[1].Times([]byte("operation 4")),
				"it does not overwrite its committed operations")
		})
	}
}

// A directory is replaced with an old copy while the other replicas run. They remember its reported state, so it stops
// at their first message, although it could catch up.
func TestRunningMembersDetectAnOldCopy(t *testing.T) {
	synctest.Test(t, testRunningMembersDetectAnOldCopy)
}

func testRunningMembersDetectAnOldCopy(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.mustCommit(1, 3)
	g.converged(3)
	g.stop(2)
	copied := tempdir.New(t)
	require.NoError(t, os.CopyFS(copied, os.DirFS(g.directories[2])))
	g.start(2)
	g.mustCommit(4, 6)
	g.converged(6)
	g.stop(2)
	newest := g.directories[2]
	g.directories[2] = copied
	g.start(2)
	g.eventually("the replica stops", func() bool { return g.replicas[2].Status().Failure != nil })
	require.ErrorIs(t, g.replicas[2].Status().Failure, core.ErrForgotten)
	t.Log(g.replicas[2].Status().Failure)
	g.stop(2)
	g.directories[2] = newest
	g.start(2)
	g.mustCommit(7, 8)
	g.converged(8)
}
