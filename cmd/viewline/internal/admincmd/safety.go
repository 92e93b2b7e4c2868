package admincmd

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/manage"
)

// stays reports whether a node can have replicas once the plan is carried out.
func stays(n *manage.Node) bool {
	return n.Health != manage.Dead && !n.Draining && !n.Displaced && !n.Removed
}

// hasZones reports whether the operator has put the nodes into several zones.
func hasZones(s *manage.Status) bool {
	return slices.ContainsFunc(s.Nodes, func(n manage.Node) bool { return plan.IsExplicitZone(n.Address, n.Zone) }) &&
		slices.ContainsFunc(s.Nodes, func(n manage.Node) bool { return n.Zone != s.Nodes[0].Zone })
}

// zonesWarning says why the groups will depend on one zone once the plan is carried out, or returns "".
func zonesWarning(s *manage.Status) string {
	const lost = "the cluster will not survive the loss of a zone: "
	sizes, seats := map[string]int{}, 0
	for i := range s.Nodes {
		if n := &s.Nodes[i]; stays(n) && plan.IsExplicitZone(n.Address, n.Zone) && sizes[n.Zone] < s.Policy.Replicas/2 {
			sizes[n.Zone]++
			seats++
		}
	}
	isCrowded := func(step manage.Step) bool { return step.Goal == "zones" && step.State == manage.Blocked }
	switch {
	case !hasZones(s):
	case s.Policy.Replicas == 1:
		return lost + "each group has only one replica"
	case seats < s.Policy.Replicas:
		return lost + fmt.Sprintf("that needs %d nodes, with at most %d in each zone; start nodes with another --zone",
			s.Policy.Replicas, s.Policy.Replicas/2)
	case slices.ContainsFunc(s.Steps, isCrowded):
		return lost + "no node in another zone can take a replica; see viewline plan"
	}
	return ""
}

// warnOfZones prints the zonesWarning, and reports whether there is one. status is nil if a change has failed.
func (a *app) warnOfZones(status *manage.Status) bool {
	if status == nil || zonesWarning(status) == "" {
		return false
	}
	fmt.Fprintln(a.Err, "warning:", a.WithProgramName(zonesWarning(status)))
	return true
}

// checkPolicy returns an error unless a settled cluster has all that its policy asks for. In the mode off, no step
// says that the nodes are too few.
func checkPolicy(s *manage.Status) error {
	nodes := len(slices.DeleteFunc(slices.Clone(s.Nodes), func(n manage.Node) bool { return !stays(&n) }))
	switch {
	case len(s.Steps) > 0:
		return fmt.Errorf("%w: %s", errPolicyNotMet, blocker(s))
	case nodes < s.Policy.Replicas:
		return fmt.Errorf("%w: %d replicas need as many nodes, and the cluster has %d",
			errPolicyNotMet, s.Policy.Replicas, nodes)
	}
	return nil
}
