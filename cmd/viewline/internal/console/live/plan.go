package live

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/manage"
)

// planRowsMax limits the steps and the moves of a Plan.
const planRowsMax = 100

// Manager is the part of manage.Client that a Source uses.
type Manager interface {
	Status(ctx context.Context) (*manage.Status, error)
	Layout(ctx context.Context) (*manage.Layout, error)
}

// Plan is what the coordinator knows about nodes, repairs and moves. Nodes and Steps are empty unless nodes have joined.
type Plan struct {
	Nodes []manage.Node `json:"nodes,omitempty"`
	Steps []manage.Step `json:"steps,omitempty"`
	Moves []Move        `json:"moves,omitempty"`
	// Stage, CopiedBytes and Failure are as in manage.Layout.
	Stage       string `json:"stage,omitempty"`
	CopiedBytes uint64 `json:"copied_bytes,omitempty"`
	Failure     string `json:"failure,omitempty"`

	shards    []manage.Shard
	groupSize int // see Group.Wanted
}

// Move is a manage.Move with only the number of its slots.
type Move struct {
	Source uint32 `json:"source"`
	Target uint32 `json:"target"`
	Slots  int    `json:"slots"`
	Begun  bool   `json:"begun"`
}

// pollPlan returns the parts of the plan that the coordinator provides. A refusal is no error: the user may lack the grant.
func pollPlan(ctx context.Context, manager Manager, withNodes bool) (plan Plan, _ error) {
	layout, err := manager.Layout(ctx)
	if err == nil {
		plan.Stage, plan.CopiedBytes, plan.Failure = layout.Stage, layout.CopiedBytes, layout.Failure
		plan.shards = layout.Shards
		for _, move := range layout.Moves[:min(len(layout.Moves), planRowsMax)] {
			plan.Moves = append(plan.Moves, Move{move.Source, move.Target, len(move.Slots), move.Begun})
		}
	}
	if err == nil && withNodes {
		var status *manage.Status
		if status, err = manager.Status(ctx); err == nil {
			plan.Nodes, plan.Steps = status.Nodes, status.Steps[:min(len(status.Steps), planRowsMax)]
			plan.groupSize = groupSize(status)
		}
	}
	if errors.Is(err, manage.ErrRefused) || errors.Is(err, manage.ErrNotManaged) {
		return plan, nil
	}
	return plan, err
}

// groupSize returns the size to which the planner grows groups: that of the policy, or the largest odd one that the nodes allow.
func groupSize(status *manage.Status) int {
	size := 0
	for _, node := range status.Nodes {
		if !node.Removed && !node.Displaced && !node.Draining && size < status.Policy.Replicas {
			size++
		}
	}
	return max(0, size-1+size%2)
}

// markGroups adds what the plan says about each group. A group that has fewer replicas than it should is not healthy, even if all
// of them work.
func (s *Summary) markGroups() {
	notes := map[uint32]string{}
	for _, shard := range s.Plan.shards {
		if shard.Removing {
			notes[shard.ID] = "being removed"
		} else if shard.Slots == 0 {
			notes[shard.ID] = "no slots"
		}
	}
	short := 0
	for i := range s.Groups {
		g := &s.Groups[i]
		g.Wanted, g.Note = s.Plan.groupSize, notes[g.Group]
		if len(g.Replicas) < g.Wanted && g.Health == operator.Healthy {
			g.Health = operator.Reduced
			short++
		}
	}
	if short == 0 {
		return
	}
	subject := "One group has"
	if short > 1 {
		subject = fmt.Sprintf("%d groups have", short)
	}
	s.Sentence += fmt.Sprintf(" %s fewer than %d replicas.", subject, s.Plan.groupSize)
	if s.Health == operator.Healthy {
		s.Health = operator.Reduced
	}
}

// setPlan adds a plan, and a warning for each node that the failure detector suspects.
func (s *Summary) setPlan(plan Plan, err error) {
	s.Plan = plan
	if err != nil {
		s.setError(PanelPlan, PanelError{Text: "the coordinator has not responded"})
	}
	s.markGroups()
	for _, node := range plan.Nodes {
		switch {
		case node.Removed:
		case node.Health == manage.Suspect:
			s.Warnings = append(s.Warnings, fmt.Sprintf("Node %s is suspect: it has missed its heartbeats.", node.Address))
		case node.Health == manage.Dead && node.Replicas > 0:
			s.Warnings = append(s.Warnings, fmt.Sprintf("Node %s is dead, and its replicas are not replaced yet.", node.Address))
		}
	}
}
