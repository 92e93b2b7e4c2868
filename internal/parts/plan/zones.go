package plan

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/roster"
)

// IsExplicitZone reports whether a node's zone is other than the default, which is its host.
func IsExplicitZone(address, zone string) bool {
	host := address[:max(strings.LastIndexByte(address, ':'), 0)]
	return zone != strings.Trim(host, "[]")
}

// ZoneDependents returns, for each zone, how many groups would have no majority without it. It returns nil unless some
// zone is explicit; a node without one could then be in any.
//
// It reads the members from the map, so that a new term has the result at once.
func (p *Planner) ZoneDependents(c Cluster) map[string]int {
	isExplicit := func(n roster.Node) bool { return n.HasAddress() && IsExplicitZone(n.Address, n.Zone) }
	if !slices.ContainsFunc(c.Roster.Nodes, isExplicit) {
		return nil
	}
	r := p.survey(c)
	dependents := map[string]int{}
	var zones []string
	for _, h := range r.hosts {
		if isExplicit(h.Node) && !slices.Contains(zones, h.Zone) {
			zones = append(zones, h.Zone)
		}
	}
	for _, g := range r.groups {
		known := c.Map.Group(g.ID)
		if known == nil || r.isEmpty(g) {
			continue
		}
		var working []seat
		for _, member := range known.Members {
			a, assigned := c.Roster.Assignment(g.ID, member.Replica)
			if !assigned { // its zone is unknown
				return nil
			}
			if h := r.host(a.Node); isExplicit(h.Node) && h.health <= Up && !r.lost(a) && !h.report.fails(a) {
				working = append(working, seat{host: h})
			}
		}
		for _, zone := range zones {
			dependents[zone] += rank(len(working)-neighbors(working, -1, zone) <= len(known.Members)/2)
		}
	}
	return dependents
}
