package route

import (
	"fmt"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// CoordinatorGroup is the number of the coordinator's group. Every other group has the number of its shard.
const CoordinatorGroup = 0

// Member is one replica of a group and the address of its node. A witness never becomes primary and serves no
// clients.
type Member struct {
	Replica uint32
	Address string
	Witness bool
}

// Map assigns keys to shards and lists the members of the groups. It is only a hint: the shards' own logs decide what
// they serve. A Map is immutable; Router.Map returns the newest one.
type Map struct {
	// Version increases with every change.
	Version uint64
	// Cluster is the id of the cluster.
	Cluster [16]byte

	plan    placement.Plan
	slots   [placement.SlotCount]txn.ShardID
	groups  map[uint32]*membership
	shards  []txn.ShardID
	removed []uint32
	shares  func() placement.Shares // computed at the first call

	slotCounts func() map[txn.ShardID]int // likewise
}

// membership is the members of a group in an epoch, ascending by replica.
type membership struct {
	epoch   uint64
	members []Member
}

// Locate returns the shard that serves a key.
func (m *Map) Locate(oid string) txn.ShardID {
	if len(m.shards) == 1 { // it has every slot
		return m.shards[0]
	}
	return m.slots[m.plan.Slot(oid)]
}

// Owner returns the shard that serves a slot.
func (m *Map) Owner(slot uint16) txn.ShardID { return m.slots[slot] }

// Plan returns the mapping from keys to slots. It must not be modified.
func (m *Map) Plan() *placement.Plan { return &m.plan }

// Holding returns, in ascending order and a new slice, the shards that may hold keys in [from, to). An empty to means
// no upper bound.
func (m *Map) Holding(from, to string) []txn.ShardID {
	if to == txn.Successor(from) { // a single key has one shard, even with hash placement
		return []txn.ShardID{m.Locate(from)}
	}
	if placement.Scatters(&m.plan, from, to) {
		return m.Serving()
	}
	slots := m.plan.Between(from, to)
	shards := make([]txn.ShardID, len(slots))
	for i, slot := range slots {
		shards[i] = m.slots[slot]
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// Share returns the fingerprint of the slots that a shard serves. A request about a range carries it, because only the
// shards of Holding with these shares together have the whole range.
func (m *Map) Share(shard txn.ShardID) uint64 { return m.shares().Of(uint32(shard)) }

// Has reports whether the shard exists.
func (m *Map) Has(shard txn.ShardID) bool {
	return shard != CoordinatorGroup && m.groups[uint32(shard)] != nil
}

// WasRemoved reports whether a shard once existed.
func (m *Map) WasRemoved(shard txn.ShardID) bool { return slices.Contains(m.removed, uint32(shard)) }

// Shards returns all shards, ascending. The slice must not be changed.
func (m *Map) Shards() []txn.ShardID { return m.shards }

// Serving returns the shards that have slots, ascending, in a new slice.
func (m *Map) Serving() []txn.ShardID {
	return slices.DeleteFunc(slices.Clone(m.shards), func(shard txn.ShardID) bool { return m.SlotCount(shard) == 0 })
}

// SlotCount returns the number of slots that a shard serves.
func (m *Map) SlotCount(shard txn.ShardID) int { return m.slotCounts()[shard] }

func (m *Map) countSlots() map[txn.ShardID]int {
	counts := map[txn.ShardID]int{}
	for _, shard := range &m.slots {
		counts[shard]++
	}
	return counts
}

// Slots returns the slots that a shard serves, ascending, in a new slice.
func (m *Map) Slots(shard txn.ShardID) []uint16 {
	var slots []uint16
	for slot, owner := range m.slots {
		if owner == shard {
			slots = append(slots, uint16(slot))
		}
	}
	return slots
}

// Members returns a group's members, ascending by replica, or nil if there is no such group. The slice must not
// be changed.
func (m *Map) Members(group uint32) []Member {
	if known := m.groups[group]; known != nil {
		return known.members
	}
	return nil
}

// Epoch returns the number of membership changes of a group, or 0 if there is no such group.
func (m *Map) Epoch(group uint32) uint64 {
	if known := m.groups[group]; known != nil {
		return known.epoch
	}
	return 0
}

// newMap validates and converts a map from the wire format.
func newMap(cluster [16]byte, message *pb.ShardMap) (*Map, error) {
	if message.GetVersion() == 0 {
		return nil, fmt.Errorf("route: map without a version")
	}
	plan, err := planOf(message)
	if err != nil {
		return nil, err
	}
	if len(message.GetSlots()) != placement.SlotCount {
		return nil, fmt.Errorf("route: map with %d slots instead of %d", len(message.GetSlots()), placement.SlotCount)
	}
	m := &Map{Version: message.GetVersion(), Cluster: cluster, plan: plan, groups: map[uint32]*membership{}, removed: message.GetRemoved()}
	for i, group := range append([]*pb.Group{message.GetCoordinator()}, message.GetShards()...) {
		if i > 0 && group.GetId() == CoordinatorGroup || i == 0 && group.GetId() != CoordinatorGroup || m.groups[group.GetId()] != nil {
			return nil, fmt.Errorf("route: map with group %d out of place", group.GetId())
		}
		known, err := newMembership(group)
		if err != nil {
			return nil, err
		}
		m.groups[group.GetId()] = known
		if i > 0 {
			m.shards = append(m.shards, txn.ShardID(group.GetId()))
		}
	}
	slices.Sort(m.shards)
	last := txn.ShardID(CoordinatorGroup)
	for slot, owner := range message.GetSlots() {
		shard := txn.ShardID(owner)
		if (shard != last || slot == 0) && !m.Has(shard) { // most slots belong to the shard of the one before
			return nil, fmt.Errorf("route: map gives slot %d to shard %d, which it does not have", slot, shard)
		}
		m.slots[slot], last = shard, shard
	}
	owners := [placement.SlotCount]uint32(message.GetSlots())
	m.slotCounts = sync.OnceValue(m.countSlots)
	m.shares = sync.OnceValue(func() placement.Shares { return m.plan.Shares(&owners) })
	return m, nil
}

// planOf returns a map's mapping from keys to slots.
func planOf(message *pb.ShardMap) (placement.Plan, error) {
	plan, err := wire.ParsePlacement(message.GetPlacement())
	switch {
	case err != nil:
		return plan, fmt.Errorf("route: map with a bad placement: %w", err)
	case message.GetTechnique() != wire.Technique(&plan):
		return plan, fmt.Errorf("route: map with placement technique %v, which is not known here", message.GetTechnique())
	default:
		return plan, nil
	}
}

func newMembership(group *pb.Group) (*membership, error) {
	known := &membership{epoch: group.GetEpoch()}
	serving := false
	for _, member := range group.GetMembers() {
		if member.GetReplica() == 0 || member.GetAddress() == "" {
			return nil, fmt.Errorf("route: map with a member of group %d that has no number or no address", group.GetId())
		}
		known.members = append(known.members, Member{Replica: member.GetReplica(), Address: member.GetAddress(), Witness: member.GetWitness()})
		serving = serving || !member.GetWitness()
	}
	if !serving {
		return nil, fmt.Errorf("route: map with no members of group %d that can serve", group.GetId())
	}
	slices.SortFunc(known.members, func(a, b Member) int { return int(int64(a.Replica) - int64(b.Replica)) })
	return known, nil
}
