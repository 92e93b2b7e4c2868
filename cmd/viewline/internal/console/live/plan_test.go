package live

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/manage"
)

type fixedManager struct{ statusErr, layoutErr error }

func (m fixedManager) Status(context.Context) (*manage.Status, error) {
	return &manage.Status{Policy: manage.Policy{Replicas: 5}, Nodes: []manage.Node{
		{Address: "a:1", Health: manage.Up},
		{Address: "b:1", Health: manage.Suspect},
		{Address: "c:1", Health: manage.Dead},
		{Address: "d:1", Health: manage.Up},
		{Address: "e:1", Health: manage.Up, Draining: true},
	}}, m.statusErr
}

func (m fixedManager) Layout(context.Context) (*manage.Layout, error) {
	return &manage.Layout{
		Shards: []manage.Shard{{ID: 1, Slots: 1024, Removing: true}, {ID: 2}},
		Moves:  []manage.Move{{Source: 1, Target: 2, Slots: []int{4, 5, 6}, Begun: true}},
	}, m.layoutErr
}

func TestThePlanHasWhatTheCoordinatorProvides(t *testing.T) {
	for name, test := range map[string]struct {
		manager                        fixedManager
		nodes, moves, warnings, errors int
	}{
		"joined nodes":    {fixedManager{}, 5, 1, 1, 0},
		"made by init":    {fixedManager{statusErr: manage.ErrNotManaged}, 0, 1, 0, 0},
		"a missing grant": {fixedManager{layoutErr: manage.ErrRefused}, 0, 0, 0, 0},
		"no primary":      {fixedManager{layoutErr: manage.ErrUnavailable}, 0, 0, 0, 1},
	} {
		var s Summary
		s.setPlan(pollPlan(t.Context(), test.manager, true))
		require.Equal(t, []int{test.nodes, test.moves, test.warnings, test.errors}, []int{len(s.Plan.Nodes), len(s.Plan.Moves), len(s.Warnings), len(s.Errors)}, name)
	}
}

func TestThePlanMarksGroups(t *testing.T) {
	group := func(id uint32, replicas int) Group {
		return Group{Group: id, Health: operator.Healthy, Replicas: make([]Replica, replicas)}
	}
	s := Summary{Health: operator.Healthy, Groups: []Group{group(0, 3), group(1, 3), group(2, 1)}}
	s.setPlan(pollPlan(t.Context(), fixedManager{}, true))
	require.Equal(t, operator.Reduced, s.Health)
	require.Contains(t, s.Sentence, "One group has fewer than 3 replicas.")
	for i, note := range []string{"", "being removed", "no slots"} {
		require.Equal(t, note, s.Groups[i].Note)
		require.Equal(t, i == 2, s.Groups[i].Health == operator.Reduced)
	}

	s = Summary{Health: operator.Healthy, Groups: []Group{group(2, 1)}}
	s.setPlan(pollPlan(t.Context(), fixedManager{statusErr: manage.ErrNotManaged}, true))
	require.Equal(t, operator.Healthy, s.Health, "a cluster that is placed by hand has no policy")
}
