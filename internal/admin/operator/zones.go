package operator

import (
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/health/counters"
)

// Zones describes the explicit zones of a cluster.
type Zones struct {
	All []string `json:"all"`
	// Critical are those whose loss would stop a group.
	Critical []string `json:"critical"`
}

// ZonesOf returns what the coordinator's primary reports, or nil.
func ZonesOf(replicas []Replica) *Zones {
	for i := range replicas {
		if dependents := counters.OfCoordinator(replicas[i].Counters).Zones; replicas[i].Serving && len(dependents) > 0 {
			all := slices.Sorted(maps.Keys(dependents))
			isSpare := func(zone string) bool { return dependents[zone] == 0 }
			return &Zones{All: all, Critical: slices.DeleteFunc(slices.Clone(all), isSpare)}
		}
	}
	return nil
}

// Note says whether the cluster survives the loss of a zone, or is "" for nil. The coordinator notices a fault later
// than a survey does, so its promise holds only for a healthy cluster.
func (z *Zones) Note(assessment Assessment) string {
	switch {
	case z == nil:
		return ""
	case len(z.Critical) > 0:
		return "The cluster would not survive the loss of zone " + strings.Join(z.Critical, " or ") +
			". Every group needs working replicas in at least three zones, on nodes with --zone; " +
			"viewline plan on spreads them."
	case assessment.Health != Healthy:
		return "The cluster may not survive the loss of a zone until all replicas are healthy."
	default:
		return "The cluster survives the loss of any one zone."
	}
}
