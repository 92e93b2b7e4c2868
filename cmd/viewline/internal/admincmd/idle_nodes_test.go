package admincmd

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/manage"
)

func TestNoteOnIdleNodes(t *testing.T) {
	for name, test := range map[string]struct {
		zones            string // one letter for each node; the last node has only the coordinator
		replicas, shards int
		change           func(s *manage.Status, last *manage.Node)
		missing          int
	}{
		"six nodes":        {"aaaaaa", 3, 1, nil, 5},
		"seven nodes":      {"aaaaaaa", 3, 2, nil, 5},
		"ten nodes":        {"abcabcabca", 3, 2, nil, 8},
		"single replicas":  {"aaaa", 1, 2, nil, 2},
		"a large zone":     {"bcaaaa", 3, 2, nil, 4},
		"two zones":        {"baaaaa", 3, 2, nil, 4},
		"not yet balanced": {"aaaaaa", 3, 2, nil, 0},
		"not yet grown":    {"ab", 3, 2, nil, 0},
		"draining":         {"aaaaaaa", 3, 2, func(_ *manage.Status, n *manage.Node) { n.Draining = true }, 0},
		"suspect":          {"aaaaaaa", 3, 2, func(_ *manage.Status, n *manage.Node) { n.Health = manage.Suspect }, 0},
		"another is dead":  {"aaaaaaa", 3, 2, func(s *manage.Status, _ *manage.Node) { s.Nodes[0].Health = manage.Dead }, 0},
		"the plan is off":  {"aaaaaaa", 3, 2, func(s *manage.Status, _ *manage.Node) { s.Policy.Mode = manage.Off }, 0},
	} {
		status := &manage.Status{Policy: manage.Policy{Mode: manage.On, Replicas: test.replicas}}
		for _, zone := range test.zones {
			status.Nodes = append(status.Nodes, manage.Node{Zone: string(zone), Health: manage.Up, Address: "used:1"})
		}
		last := &status.Nodes[len(status.Nodes)-1]
		last.Address = "idle:1"
		groups := []operator.Group{{Members: []operator.Member{{Address: last.Address}}}}
		for id := range uint32(test.shards) {
			groups = append(groups, operator.Group{ID: 1 + id, Members: []operator.Member{{Address: "used:1"}}})
		}
		if test.change != nil {
			test.change(status, last)
		}
		note := noteOnIdleNodes(status, groups)
		if test.missing == 0 {
			require.Empty(t, note, name)
		} else {
			require.Regexp(t, fmt.Sprintf("shards: idle:1. .* --count %d$", test.missing), note, name)
		}
	}
}

func TestStatusSaysWhatBlocksAutoShards(t *testing.T) {
	step := manage.Step{Goal: "shards", State: manage.Blocked, Detail: "cannot grow: add 2 more nodes"}
	status := &manage.Status{Policy: manage.Policy{Shards: manage.AutoShards}, Steps: []manage.Step{step}}
	require.Equal(t, "The cluster cannot grow: add 2 more nodes.", noteOnIdleNodes(status, nil))
}
