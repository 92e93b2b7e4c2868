package server

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/replication"
)

// addressBook resolves the members of a replica's group to addresses. The group's Membership has the addresses of members that
// were added later; those of the initial members are only in node.toml.
type addressBook struct {
	// configured holds the addresses from node.toml. It is read-only.
	configured map[uint32]string
	group      atomic.Pointer[replication.Reconfigurer]
}

// attach makes lookups use the group's membership, if the backend supports membership changes.
func (a *addressBook) attach(group replication.Replicator) {
	if members, changes := group.(replication.Reconfigurer); changes {
		a.group.Store(&members)
	}
}

// membership returns the group's members, or none before the replica is open.
func (a *addressBook) membership() replication.Membership {
	if group := a.group.Load(); group != nil {
		return (*group).Membership()
	}
	return replication.Membership{}
}

// lookup returns the address of a member, or "" if the replica is not a member. It is safe for concurrent use.
func (a *addressBook) lookup(replica replication.ReplicaID) string {
	configured := a.configured[uint32(replica)]
	group := a.group.Load()
	if group == nil {
		return configured
	}
	for _, member := range (*group).Membership().Members {
		switch {
		case member.ID != replica:
		case member.Address != "":
			return member.Address
		default:
			return configured
		}
	}
	return ""
}

// otherAddresses returns the dialAddress of every member except self.
func (a *addressBook) otherAddresses(self uint32, overrides map[uint32]string) []string {
	members := slices.Collect(maps.Keys(a.configured))
	if group := a.group.Load(); group != nil {
		members = members[:0]
		for _, member := range (*group).Membership().Members {
			members = append(members, uint32(member.ID))
		}
	}
	var addresses []string
	for _, member := range members {
		if address := a.dialAddress(member, overrides); member != self && address != "" {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// dialAddress returns the address at which this node dials a member, or "". overrides are the [[peer]] entries of node.toml.
func (a *addressBook) dialAddress(member uint32, overrides map[uint32]string) string {
	if address, detour := overrides[member]; detour {
		return address
	}
	return a.lookup(replication.ReplicaID(member))
}

func addressesOf(members []config.Member) map[uint32]string {
	addresses := make(map[uint32]string, len(members))
	for _, member := range members {
		addresses[member.Replica] = member.Address
	}
	return addresses
}
