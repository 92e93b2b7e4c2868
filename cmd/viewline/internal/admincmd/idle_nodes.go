package admincmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/manage"
)

// idleNodesNote returns the noteOnIdleNodes of the cluster. It is only advice, so it is "" after any error: the user
// may be no administrator, or the replicas may be placed manually.
func (a *app) idleNodesNote(ctx context.Context, groups []operator.Group) string {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	c, err := a.DialManager(ctx)
	if err != nil {
		return ""
	}
	defer c.Close() //nolint:errcheck // it has only read
	status, err := c.Status(ctx)
	if err != nil {
		return ""
	}
	return noteOnIdleNodes(status, groups)
}

// noteOnIdleNodes lists the nodes that have no data because there are too few shards, or returns "". It advises as many
// shards as nodes, which lets every node have a primary and an equal share. With AutoShards, it only says what
// blocks that.
func noteOnIdleNodes(status *manage.Status, groups []operator.Group) string {
	if status.Policy.Shards == manage.AutoShards {
		for _, step := range status.Steps {
			if step.Goal == "shards" && step.State == manage.Blocked {
				return "The cluster " + step.Detail + "."
			}
		}
		return ""
	}
	shards, hasData := 0, map[string]bool{}
	for _, g := range groups {
		if g.ID != route.CoordinatorGroup {
			shards++
			for _, member := range g.Members {
				hasData[member.Address] = true
			}
		}
	}
	var idle []string
	nodes, zoneSizes := 0, map[string]int{}
	for i := range status.Nodes {
		n := &status.Nodes[i]
		if !stays(n) {
			continue
		}
		nodes++
		zoneSizes[n.Zone]++
		if !hasData[n.Address] && n.Health == manage.Up {
			idle = append(idle, n.Address)
		}
	}
	if len(idle) == 0 || shards >= groupsToFill(zoneSizes, status.Policy.Replicas) || status.Policy.Mode == manage.Off {
		return ""
	}
	return fmt.Sprintf("Nodes without data, because there are too few shards: %s. "+
		"To use them: viewline shard add --count %d", strings.Join(idle, ", "), nodes-shards)
}

// groupsToFill returns the number of groups that give every node a replica. The planner spreads each group evenly over
// the zones, so a large zone may need more groups than the number of nodes suggests.
func groupsToFill(zoneSizes map[string]int, replicas int) int {
	// membersWith returns how many members a group can have with a limit for each zone.
	membersWith := func(perZone int) (members int) {
		for _, size := range zoneSizes {
			members += min(size, perZone)
		}
		return members
	}
	perZone := 1
	for perZone < replicas && membersWith(perZone) < replicas {
		perZone++
	}
	var nodes, largest int
	for _, size := range zoneSizes {
		nodes, largest = nodes+size, max(largest, size)
	}
	return max((nodes+replicas-1)/max(replicas, 1), (largest+perZone-1)/perZone)
}
