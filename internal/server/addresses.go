package server

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/replication"
)

// addressBook finds the addresses of the members of a node's group. The group's Membership lists the members with
// their addresses. It has no addresses for the initial members; these are in the node's configuration.
type addressBook struct {
	// configured holds the addresses from the node's file. It is not changed after the node has begun to start.
	configured map[uint32]string
	group      atomic.Pointer[replication.Reconfigurer]
}

// attach uses the membership of the group from now on, if its backend supports membership changes.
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

// otherAddresses returns the addresses at which this node reaches the members other than one, including those configured as
// Peers.
func (a *addressBook) otherAddresses(self uint32, detours map[uint32]string) []string {
	members := slices.Collect(maps.Keys(a.configured))
	if group := a.group.Load(); group != nil {
		members = members[:0]
		for _, member := range (*group).Membership().Members {
			members = append(members, uint32(member.ID))
		}
	}
	var addresses []string
	for _, member := range members {
		if address := a.dialAddress(member, detours); member != self && address != "" {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// dialAddress returns the address at which this node reaches a member, or "".
func (a *addressBook) dialAddress(member uint32, detours map[uint32]string) string {
	if address, detour := detours[member]; detour {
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
