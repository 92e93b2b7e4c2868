package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/viewline/viewline/internal/node/config"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// A group stores the addresses of its members, and can change them only with a majority. So a node keeps the location
// of each replica that it talks to: the address of the one process that runs it. The transport sends only there, and
// accepts messages only from there, so a copy of the replica's directory counts in no quorum.
//
// A location comes from the coordinator, which names the registered nodes that are up. While that is unreachable, it
// comes from the --join addresses, by which the operator says where the nodes are. Without either, it is the address
// that the group has.

// locations are addresses by group and replica.
type locations map[uint32]map[uint32]string

func (l locations) set(group, replica uint32, address string) {
	if l[group] == nil {
		l[group] = map[uint32]string{}
	}
	l[group][replica] = address
}

// ownLocations returns the locations of the node's replicas.
func (n *RunningNode) ownLocations() (own []*pb.ReplicaLocation) {
	for _, r := range n.local() {
		own = append(own, &pb.ReplicaLocation{
			Group: r.config.Group, Replica: r.config.Replica, Address: n.process.Address,
		})
	}
	return own
}

// ownMoves returns the former addresses by which the node's groups know it.
func (n *RunningNode) ownMoves() (moves []*pb.AddressChange) {
	for _, r := range n.local() {
		known := r.addresses.lookup(replication.ReplicaID(r.config.Replica))
		isKnown := func(m *pb.AddressChange) bool { return m.GetFrom() == known }
		if known != "" && known != n.process.Address && !slices.ContainsFunc(moves, isKnown) {
			moves = append(moves, &pb.AddressChange{From: known, To: n.process.Address})
		}
	}
	return moves
}

// storedAddress returns the address that a group has for a member, as far as this node knows it, or "".
func (n *RunningNode) storedAddress(group, replica uint32) string {
	if r := n.localOf(group); r != nil {
		return r.addresses.lookup(replication.ReplicaID(replica))
	}
	if router := n.router.connected(); router != nil {
		for _, member := range router.Map().Members(group) {
			if member.Replica == replica {
				return member.Address
			}
		}
	}
	return ""
}

// locateFromCoordinator takes the locations from the response to a heartbeat. Of the others, it keeps those that differ
// from the stored address: their nodes may be part of the coordinator's majority before they are registered.
func (a *agent) locateFromCoordinator(response *pb.HeartbeatResponse) {
	next := locations{}
	for group, replicas := range a.locations {
		for replica, address := range replicas {
			if stored := a.node.storedAddress(group, replica); stored != "" && stored != address {
				next.set(group, replica, address)
			}
		}
	}
	for _, l := range response.GetLocations() {
		next.set(l.GetGroup(), l.GetReplica(), l.GetAddress())
	}
	a.locations = next
	a.applyLocations(append(response.GetMoves(), a.node.ownMoves()...))
}

// locateFromProbes takes the locations that the probeAddresses report, and returns the responses of this cluster's
// nodes. A replica keeps its location while a process runs it there.
func (a *agent) locateFromProbes(ctx context.Context) []probeResult {
	probed := a.probeAddresses()
	results := a.probeCluster(ctx, probed)
	var former []string
	for _, claim := range a.claims(results) {
		address := a.location(claim.GetGroup(), claim.GetReplica())
		if address != "" && !slices.Contains(probed, address) && !slices.Contains(former, address) {
			former = append(former, address)
		}
	}
	all, claimed := append(a.probeCluster(ctx, former), results...), map[[2]uint32][]string{}
	for _, claim := range a.claims(all) {
		key := [2]uint32{claim.GetGroup(), claim.GetReplica()}
		claimed[key] = append(claimed[key], claim.GetAddress())
	}
	for key, addresses := range claimed {
		if len(slices.Compact(addresses)) == 1 {
			a.locations.set(key[0], key[1], addresses[0])
		}
	}
	moves := append(a.node.ownMoves(), a.moves...)
	for _, result := range results {
		moves = slices.Concat(result.response.GetMoves(), moves)
	}
	a.applyLocations(slices.DeleteFunc(moves, func(m *pb.AddressChange) bool {
		return slices.ContainsFunc(all, func(r probeResult) bool { return r.address == m.GetFrom() })
	}))
	return results
}

// probeAddresses returns the --join addresses, and those of the coordinator in the shard map. The map can be newer than
// the last heartbeat, whose locations would then lead every request to an address that a replica has left.
func (a *agent) probeAddresses() []string {
	addresses := slices.Clone(a.store.options.Join)
	if router := a.node.router.connected(); router != nil {
		for _, member := range router.Map().Members(config.CoordinatorGroup) {
			addresses = append(addresses, member.Address)
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// probeCluster returns the responses of the other nodes of this cluster among addresses, except outdated ones.
func (a *agent) probeCluster(ctx context.Context, addresses []string) []probeResult {
	results := a.store.probeAll(ctx, a.dialer, addresses, &pb.ProbeRequest{})
	return slices.DeleteFunc(results, func(r probeResult) bool {
		return fmt.Sprintf("%x", r.response.GetCluster()) != a.store.Cluster ||
			r.response.GetProcess() == a.node.processID || a.node.isLeftBehind(r.response)
	})
}

// claims returns the locations in the responses to probes, of the coordinator and of this node's groups.
func (a *agent) claims(results []probeResult) (claims []*pb.ReplicaLocation) {
	for _, result := range results {
		claims = append(claims, result.response.GetLocations()...)
	}
	return slices.DeleteFunc(claims, func(l *pb.ReplicaLocation) bool {
		return l.GetGroup() != config.CoordinatorGroup && a.node.localOf(l.GetGroup()) == nil
	})
}

func (a *agent) location(group, replica uint32) string {
	return cmp.Or(a.locations[group][replica], a.node.storedAddress(group, replica))
}

// applyLocations passes the locations to the transport, and moves to the dialer. One address can mean different nodes
// in different groups. The coordinator's meaning wins, because it can then correct the other groups.
func (a *agent) applyLocations(moves []*pb.AddressChange) {
	n := a.node
	for _, own := range n.ownLocations() {
		a.locations.set(own.GetGroup(), own.GetReplica(), own.GetAddress())
	}
	for _, r := range n.local() {
		if group := r.transport.Load(); group != nil {
			group.Locate(a.locations[r.config.Group])
		}
	}
	redirects := map[string]string{n.process.Address: n.process.Address}
	a.moves = nil
	for _, move := range moves {
		if redirects[move.GetFrom()] == "" {
			redirects[move.GetFrom()], a.moves = move.GetTo(), append(a.moves, move)
		}
	}
	if router := n.router.connected(); router != nil {
		for _, member := range router.Map().Members(config.CoordinatorGroup) {
			address := a.locations[config.CoordinatorGroup][member.Replica]
			// If the group has moved this node's replica without it, the node is a copy. It must reach its original,
			// which may be the primary that tells it so.
			movedAway := address == n.process.Address &&
				member.Address != n.storedAddress(config.CoordinatorGroup, member.Replica)
			if address != "" && !movedAway {
				redirects[member.Address] = address
			}
		}
	}
	maps.DeleteFunc(redirects, func(from, to string) bool { return from == to })
	n.redirects.set(redirects)
}
