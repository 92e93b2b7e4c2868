package server

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/replication"
)

// common returns the settings that a new node shares with this one.
func (r *localReplica) common() node.Common {
	check := func(members []replication.Member) error {
		if err := r.config.checkMembers(members); err != nil || r.of.standalone == nil {
			return err
		}
		return r.of.standalone.checkMembers(r.config.Replica, members)
	}
	return node.Common{Placement: r.config.Placement, Leases: r.config.usesLeases(), Settings: r.settings(), Check: check}
}

// checkMembers checks a group's members by the rules of a layout. All of them need addresses, so that a replica
// that has only heard of the change can reach the others.
func (c *NodeConfig) checkMembers(members []replication.Member) error {
	group := make([]Member, len(members))
	for i, member := range members {
		group[i] = Member{Replica: uint32(member.ID), Address: member.Address, Witness: member.Witness}
	}
	slices.SortStableFunc(group, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
	return c.group(group).validate()
}
