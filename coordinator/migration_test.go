package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

func TestAnOldLogIsMigratedBeforeAnyRequest(t *testing.T) {
	for _, format := range []uint32{formatBeforeUsers, state.FormatUsers, state.FormatSettings} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 2, nil)
			g.op++
			for _, m := range g.members {
				m.server.StateMachine().Apply(g.op, [][]byte{bootstrapBytesIn(t, format)})
			}
			m := g.members[0]
			m.holdsOps(true)
			g.elect(m, false)
			addRoot := func() *pb.Response { return <-m.ask(changeUser(0, root(), false), time.Time{}) }
			require.Equal(t, pb.Code_CODE_UNAVAILABLE, addRoot().GetError().GetCode())

			m.fails(replication.ErrOutcomeUnknown) // it must propose the format again
			m.holdsOps(false)
			time.Sleep(time.Second)
			synctest.Wait()
			require.EqualValues(t, state.FormatRoster, g.members[1].state().Format())
			require.EqualValues(t, 1, addRoot().GetChangeUser().GetVersion())
		})
	}
}

func TestUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		m := g.members[0]
		g.elect(m, false)
		view := m.server.term.view
		upgrade := func(view replication.ViewNumber, format uint32) error {
			done := make(chan error, 1)
			m.server.Upgrade(view, format, func(err error) { done <- err })
			return <-done
		}
		require.ErrorIs(t, upgrade(view+1, state.FormatMoves), ErrNotServing)
		require.ErrorIs(t, upgrade(view, state.FormatNewest+1), ErrFormat)
		for _, format := range []uint32{state.FormatMoves, state.FormatMoves, state.FormatRoster} {
			require.NoError(t, upgrade(view, format))
			require.EqualValues(t, state.FormatMoves, m.state().Format())
		}
	})
}
