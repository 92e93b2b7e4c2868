package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// The limits of a layout. They keep a map within one message, and a group within the limits of replication.
const (
	membersMax      = 63
	addressBytesMax = 255
)

// Technique is the way in which keys are assigned to shards.
type Technique uint8

const (
	// Hash assigns keys by their hash.
	Hash Technique = 1
	// Names assigns keys by the map's Plan: by range, or pinned to a shard. Older releases refuse such a map.
	Names Technique = 2
	// Tags assigns keys by the map's Plan, which has hash tags. Releases up to 9fa2822 refuse such a map.
	Tags Technique = 3
)

// Member is one replica of a group. A witness never becomes primary and serves no clients.
type Member struct {
	Replica uint32
	Address string
	Witness bool
}

// Group is the coordinator's group (ID 0) or a shard's, in one epoch.
type Group struct {
	ID      uint32
	Epoch   uint64   // the number of membership changes so far
	Members []Member // ascending by replica
}

// Member returns the member with the given replica number.
func (g *Group) Member(replica uint32) (Member, bool) {
	at, found := slices.BinarySearchFunc(g.Members, replica, func(m Member, replica uint32) int { return compare(m.Replica, replica) })
	if !found {
		return Member{}, false
	}
	return g.Members[at], true
}

// Map assigns slots to shards and lists the members of all groups. It is immutable after validation.
type Map struct {
	Version     uint64
	Technique   Technique
	Coordinator Group
	Shards      []Group // ascending by ID, from 1
	Slots       [placement.SlotCount]uint32
	// Plan maps keys to slots. With Hash it is zero.
	Plan placement.Plan
	// Removed are the former shards, ascending.
	Removed []uint32
}

// Locate returns the shard that serves a key.
func (m *Map) Locate(oid string) uint32 { return m.Slots[m.Plan.Slot(oid)] }

// Group returns a group by its number, or nil.
func (m *Map) Group(id uint32) *Group {
	if id == m.Coordinator.ID {
		return &m.Coordinator
	}
	at, found := slices.BinarySearchFunc(m.Shards, id, func(g Group, id uint32) int { return compare(g.ID, id) })
	if !found {
		return nil
	}
	return &m.Shards[at]
}

// Validate returns an error for the first problem of the map, or nil. Every error is an ErrLayout.
func (m *Map) Validate() error {
	switch {
	case m.Version == 0:
		return malformed("the version is 0")
	case m.Technique < Hash || m.Technique > Tags:
		return malformed("unknown placement technique %d", m.Technique)
	case m.Plan.ByHash() != (m.Technique == Hash) || m.Plan.Tags != (m.Technique == Tags):
		return malformed("%d splits and %d pins with placement technique %d (tags: %t)", len(m.Plan.Splits), len(m.Plan.Pins), m.Technique, m.Plan.Tags)
	case m.Coordinator.ID != 0:
		return malformed("the coordinator's group is 0, not %d", m.Coordinator.ID)
	case len(m.Shards) == 0 || len(m.Shards) > txn.ParticipantsMax:
		return malformed("%d shards instead of 1 to %d", len(m.Shards), txn.ParticipantsMax)
	}
	if err := m.Plan.Validate(); err != nil {
		return malformed("%v", err)
	}
	if err := m.Coordinator.Validate(); err != nil {
		return err
	}
	last := uint32(0)
	for i := range m.Shards {
		if m.Shards[i].ID <= last {
			return malformed("shards are not ascending from 1: %d after %d", m.Shards[i].ID, last)
		}
		last = m.Shards[i].ID
		if err := m.Shards[i].Validate(); err != nil {
			return err
		}
	}
	last = 0
	for slot, shard := range m.Slots {
		if shard == last && shard != 0 {
			continue // most slots belong to the same shard as the previous one
		}
		if shard == 0 || m.Group(shard) == nil {
			return malformed("slot %d belongs to shard %d, which does not exist", slot, shard)
		}
		last = shard
	}
	return nil
}

// withGroup returns a new map with one group replaced. The new group must be valid, and a group with its number must
// exist.
func (m *Map) withGroup(group Group) *Map {
	next := *m
	next.Version++
	next.Shards = slices.Clone(m.Shards)
	*next.Group(group.ID) = group
	return &next
}

// Validate returns an error for the first problem of the group, or nil. Every error is an ErrLayout.
func (g *Group) Validate() error {
	if len(g.Members) == 0 || len(g.Members) > membersMax {
		return malformed("group %d has %d members instead of 1 to %d", g.ID, len(g.Members), membersMax)
	}
	last, serving := uint32(0), false
	for _, member := range g.Members {
		serving = serving || !member.Witness
		if member.Replica <= last {
			return malformed("the members of group %d are not ascending from 1: %d after %d", g.ID, member.Replica, last)
		}
		last = member.Replica
		if member.Address == "" || len(member.Address) > addressBytesMax {
			return malformed("replica %d of group %d has an address of %d bytes", member.Replica, g.ID, len(member.Address))
		}
	}
	if !serving {
		return malformed("all members of group %d are witnesses", g.ID)
	}
	return nil
}

func compare(a, b uint32) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	default:
		return 0
	}
}

// ErrLayout matches every error of Map.Validate.
var ErrLayout = errors.New("coordinator/state: malformed layout")

func malformed(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrLayout, fmt.Sprintf(format, arguments...))
}
