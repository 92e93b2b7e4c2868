// Package roster is the part of the coordinator's replicated state that lists the nodes of a cluster, and the replicas
// that each must run. Package plan decides how it changes.
//
// A group's own log remains the authority on its members. An assignment only makes a node create a replica, which
// becomes a member when the group commits a membership with it.
package roster

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// The limits of a roster. They are part of the format.
const (
	// NodesMax includes removed nodes.
	NodesMax           = 16_384
	AssignmentsMax     = 65_536
	AddressBytesMax    = 255
	ZoneBytesMax       = 255
	ReplicasMax        = 7
	DeadAfterMillisMin = 1000
	DeadAfterMillisMax = 30 * 24 * 3600 * 1000
)

// ErrInvalid matches every error of this package.
var ErrInvalid = errors.New("invalid roster")

func invalid(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, arguments...))
}

// NodeID identifies the directory of a node. It is random, and not 0.
type NodeID uint64

// String returns 16 hexadecimal digits.
func (id NodeID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// Mode limits what the planner does. Each mode includes the lower ones.
type Mode uint8

// The modes, with their values in the format.
const (
	// Off only follows changes of address.
	Off Mode = iota + 1
	// Repair also replaces lost replicas, resizes groups and drains nodes.
	Repair
	// On also spreads replicas and primaries.
	On
)

// ShardMode says who adds and balances shards. The zero value is like ManualShards.
type ShardMode uint8

// The modes, with their values in the format.
const (
	ManualShards ShardMode = iota + 1
	AutoShards
)

// Policy holds the operator's settings for the planner.
type Policy struct {
	Mode Mode
	// Replicas is the size of every group.
	Replicas uint32
	// DeadAfterMillis is how long a node is suspect before its replicas are replaced.
	DeadAfterMillis uint64
	// Expect is the number of nodes for which a new cluster waits before it serves clients, or 0 once it has formed.
	Expect uint32
	// Shards is not part of Append, and old logs may lack it. So it must not influence whether a change is valid.
	Shards ShardMode
}

// Validate returns an error for the first invalid field, or nil.
func (p Policy) Validate() error {
	switch {
	case p.Mode < Off || p.Mode > On:
		return invalid("unknown mode %d", p.Mode)
	case p.Replicas%2 == 0 || p.Replicas > ReplicasMax:
		return invalid("a group needs 1, 3, 5 or 7 replicas, not %d", p.Replicas)
	case p.DeadAfterMillis < DeadAfterMillisMin || p.DeadAfterMillis > DeadAfterMillisMax:
		return invalid("the time until a suspect node is dead must be from 1 second to 30 days, not %d ms", p.DeadAfterMillis)
	}
	return nil
}

// Node is a registered node.
type Node struct {
	ID            NodeID
	Address, Zone string
	Draining      bool
	// Dead is the last verdict of the failure detector, which the next primary of the coordinator inherits.
	Dead bool
	// Displaced is set while another node has its address.
	Displaced bool
	// Removed is final: the id is never accepted again.
	Removed bool
	// HeldUntilMillis is the Unix time before which silence does not make the node dead.
	HeldUntilMillis uint64
}

// HasAddress reports whether Address still belongs to the node.
func (n Node) HasAddress() bool { return !n.Displaced && !n.Removed }

// Validate returns an error for the first invalid field, or nil.
func (n Node) Validate() error {
	switch {
	case n.ID == 0:
		return invalid("a node has id 0")
	case n.Address == "" || len(n.Address) > AddressBytesMax:
		return invalid("an address needs 1 to %d bytes, not %d", AddressBytesMax, len(n.Address))
	case n.Zone == "" || len(n.Zone) > ZoneBytesMax:
		return invalid("a zone needs 1 to %d bytes, not %d", ZoneBytesMax, len(n.Zone))
	}
	return nil
}

// Group is a group that has or had assignments, or a new shard that waits for its first.
type Group struct {
	ID uint32
	// LastReplica is the largest id ever assigned.
	LastReplica uint32
	// Removed is final: the shard's id is never used again.
	Removed bool
}

// Assignment places a replica on a node.
type Assignment struct {
	Group, Replica uint32
	Incarnation    uint64
	Node           NodeID
	// Retired is final: the replica can never be needed again, and its node deletes it.
	Retired bool
}

// Founds reports whether the replica is an initial member of its group. Any other joins as a learner.
func (a Assignment) Founds() bool { return a.Incarnation == 1 }

func compareAssignments(a, b Assignment) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
}

func compareNodes(a, b Node) int   { return cmp.Compare(a.ID, b.ID) }
func compareGroups(a, b Group) int { return cmp.Compare(a.ID, b.ID) }

// Roster is immutable. The zero value is the roster of a cluster in which no node has registered.
type Roster struct {
	// Version is the number of changes so far.
	Version     uint64
	Policy      Policy
	Nodes       []Node       // ascending by id
	Groups      []Group      // ascending by id
	Assignments []Assignment // ascending by group, and then by replica
	Tokens      []Token      // in the order of their creation
}

// Node returns the node with an id.
func (r *Roster) Node(id NodeID) (Node, bool) { return find(r.Nodes, Node{ID: id}, compareNodes) }

// NodeAt returns the node that has an address.
func (r *Roster) NodeAt(address string) (Node, bool) {
	for _, node := range r.Nodes {
		if node.Address == address && node.HasAddress() {
			return node, true
		}
	}
	return Node{}, false
}

// Group returns the group with an id.
func (r *Roster) Group(id uint32) (Group, bool) { return find(r.Groups, Group{ID: id}, compareGroups) }

// Assignment returns the assignment of a replica.
func (r *Roster) Assignment(group, replica uint32) (Assignment, bool) {
	return find(r.Assignments, Assignment{Group: group, Replica: replica}, compareAssignments)
}

// AssignmentsOf returns the assignments of a group. The slice must not be modified.
func (r *Roster) AssignmentsOf(group uint32) []Assignment {
	first, _ := slices.BinarySearchFunc(r.Assignments, Assignment{Group: group}, compareAssignments)
	end := first
	for end < len(r.Assignments) && r.Assignments[end].Group == group {
		end++
	}
	return r.Assignments[first:end]
}

func find[T any](sorted []T, key T, compare func(a, b T) int) (found T, ok bool) {
	if at, ok := slices.BinarySearchFunc(sorted, key, compare); ok {
		return sorted[at], true
	}
	return found, false
}

// put inserts or replaces an element in place.
func put[T any](sorted []T, element T, compare func(a, b T) int) []T {
	at, found := slices.BinarySearchFunc(sorted, element, compare)
	if !found {
		return slices.Insert(sorted, at, element)
	}
	sorted[at] = element
	return sorted
}

func ascending[T any](elements []T, compare func(a, b T) int) bool {
	for i := 1; i < len(elements); i++ {
		if compare(elements[i-1], elements[i]) >= 0 {
			return false
		}
	}
	return true
}

// Validate returns an error unless the roster could be the result of Apply.
func (r *Roster) Validate() error {
	switch {
	case r.Version == 0:
		return invalid("the version is 0")
	case len(r.Nodes) > NodesMax || len(r.Assignments) > AssignmentsMax:
		return invalid("%d nodes and %d assignments; the limits are %d and %d", len(r.Nodes), len(r.Assignments), NodesMax, AssignmentsMax)
	case !ascending(r.Nodes, compareNodes) || !ascending(r.Groups, compareGroups) || !ascending(r.Assignments, compareAssignments):
		return invalid("a list is out of order")
	}
	taken := map[string]bool{}
	for _, node := range r.Nodes {
		if err := node.Validate(); err != nil {
			return err
		}
		if node.HasAddress() && taken[node.Address] {
			return invalid("two nodes have address %s", node.Address)
		}
		taken[node.Address] = taken[node.Address] || node.HasAddress()
	}
	for _, a := range r.Assignments {
		group, _ := r.Group(a.Group)
		if _, known := r.Node(a.Node); !known || a.Replica == 0 || a.Incarnation == 0 || a.Replica > group.LastReplica || group.Removed && !a.Retired {
			return invalid("replica %d of group %d cannot be assigned to node %s", a.Replica, a.Group, a.Node)
		}
	}
	return cmp.Or(r.validateTokens(), r.Policy.Validate())
}

// Append writes the roster in a canonical form, for a hash. The zero roster adds nothing.
func (r *Roster) Append(bytes []byte) []byte {
	if r.Version == 0 {
		return bytes
	}
	numbers := func(values ...uint64) {
		for _, value := range values {
			bytes = binary.AppendUvarint(bytes, value)
		}
	}
	numbers(r.Version, uint64(r.Policy.Mode), uint64(r.Policy.Replicas), r.Policy.DeadAfterMillis, uint64(r.Policy.Expect))
	numbers(uint64(len(r.Nodes)), uint64(len(r.Groups)), uint64(len(r.Assignments)))
	for _, n := range r.Nodes {
		numbers(uint64(n.ID), flag(n.Draining), flag(n.Displaced), flag(n.Removed), flag(n.Dead), n.HeldUntilMillis, uint64(len(n.Address)), uint64(len(n.Zone)))
		bytes = append(append(bytes, n.Address...), n.Zone...)
	}
	for _, g := range r.Groups {
		numbers(uint64(g.ID), uint64(g.LastReplica), flag(g.Removed))
	}
	for _, a := range r.Assignments {
		numbers(uint64(a.Group), uint64(a.Replica), a.Incarnation, uint64(a.Node), flag(a.Retired))
	}
	for _, t := range r.Tokens {
		numbers(t.ID, t.ExpiresMillis, flag(t.Revoked))
		bytes = append(bytes, t.Key...)
	}
	return bytes
}

func flag(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
