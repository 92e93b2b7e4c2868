package live

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/manage"
)

type fixedManager struct{ statusErr, layoutErr error }

func (m fixedManager) Status(context.Context) (*manage.Status, error) {
	return &manage.Status{Nodes: []manage.Node{
		{Address: "a:1", Health: manage.Up}, {Address: "b:1", Health: manage.Suspect}, {Address: "c:1", Health: manage.Dead},
	}}, m.statusErr
}

func (m fixedManager) Layout(context.Context) (*manage.Layout, error) {
	return &manage.Layout{Moves: []manage.Move{{Source: 1, Target: 2, Slots: []int{4, 5, 6}, Begun: true}}}, m.layoutErr
}

func TestThePlanHasWhatTheCoordinatorProvides(t *testing.T) {
	for name, test := range map[string]struct {
		manager                        fixedManager
		nodes, moves, warnings, errors int
	}{
		"joined nodes":       {fixedManager{}, 3, 1, 1, 0},
		"made by init":       {fixedManager{statusErr: manage.ErrNotManaged}, 0, 1, 0, 0},
		"an earlier release": {fixedManager{layoutErr: manage.ErrRefused}, 0, 0, 0, 0},
		"no primary":         {fixedManager{layoutErr: manage.ErrUnavailable}, 0, 0, 0, 1},
	} {
		var s Summary
		s.setPlan(pollPlan(t.Context(), test.manager, true))
		require.Equal(t, []int{test.nodes, test.moves, test.warnings, test.errors}, []int{len(s.Plan.Nodes), len(s.Plan.Moves), len(s.Warnings), len(s.Errors)}, name)
	}
}
