package operator

import (
	"fmt"
	"slices"
)

// ForeignClusterWarning returns one line that names both cluster ids if a node of another cluster has a member's address, or "".
func ForeignClusterWarning(replicas []Replica) string {
	foreign := slices.IndexFunc(replicas, func(r Replica) bool { return r.foreignCluster != "" })
	own := slices.IndexFunc(replicas, func(r Replica) bool { return r.Cluster != "" })
	if foreign < 0 || own < 0 {
		return ""
	}
	return fmt.Sprintf("This is cluster %s, but the node at %s belongs to cluster %s.", replicas[own].Cluster, replicas[foreign].Address, replicas[foreign].foreignCluster)
}
