package state

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/roster"
	"github.com/viewline/viewline/txn"
)

// ChangeRoster changes the nodes and their assignments. The first assignment of a shard that AddShard has added also
// adds that shard to the map, with this replica as its only member.
type ChangeRoster struct{ Change roster.Change }

// AddShard adds a shard without slots or replicas, which the planner then founds and grows. The id must be at least
// NextShard, so that a repeated operation has no effect.
type AddShard struct{ ID uint32 }

// RemoveShard removes a shard that has no slots from the map, and retires its replicas. The caller must know that no
// transaction needs the shard any more.
type RemoveShard struct{ ID uint32 }

func (ChangeRoster) operation() {}
func (AddShard) operation()     {}
func (RemoveShard) operation()  {}

var errNoRoster = errors.New("coordinator/state: the log has no roster yet")

// Roster returns the nodes and their assignments. Its version is 0 until a node has registered.
func (s *State) Roster() *roster.Roster {
	if s.roster == nil {
		return &roster.Roster{}
	}
	return s.roster
}

// RestoreRoster sets the roster of a state that is being restored from a checkpoint.
func (s *State) RestoreRoster(restored *roster.Roster) error {
	if s.format < FormatRoster || s.current == nil {
		return errNoRoster
	}
	if err := restored.Validate(); err != nil {
		return err
	}
	s.roster = restored
	return nil
}

// NextShard returns the smallest id above that of every past, present and planned shard.
func (s *State) NextShard() uint32 {
	var last uint32
	if s.current != nil {
		last = s.current.Shards[len(s.current.Shards)-1].ID
	}
	if groups := s.Roster().Groups; len(groups) > 0 {
		last = max(last, groups[len(groups)-1].ID)
	}
	return last + 1
}

func (s *State) changeRoster(change roster.Change) error {
	if s.format < FormatRoster || s.current == nil {
		return errNoRoster
	}
	before, layout := s.Roster(), s.current
	if change.Seen != before.Version { // rule: RosterSeen
		return fmt.Errorf("coordinator/state: the roster has version %d, not %d", before.Version, change.Seen)
	}
	next, err := before.Apply(change)
	if err != nil {
		return err
	}
	for _, a := range change.Assign {
		if layout.Group(a.Group) != nil {
			continue
		}
		if group, added := before.Group(a.Group); !added || group.LastReplica != 0 || !a.Founds() {
			return malformed("there is no group %d", a.Group)
		}
		node, _ := next.Node(a.Node)
		shards := append(slices.Clone(layout.Shards), Group{ID: a.Group, Members: []Member{{Replica: a.Replica, Address: node.Address}}})
		slices.SortFunc(shards, func(a, b Group) int { return compare(a.ID, b.ID) })
		if layout, err = layout.withShards(shards); err != nil {
			return err
		}
	}
	s.roster, s.current = next, layout
	return nil
}

func (s *State) addShard(id uint32) error {
	if s.roster == nil {
		return errNoRoster
	}
	if id < s.NextShard() { // rule: ShardIDIsNew
		return malformed("shard id %d may have been used before", id)
	}
	shards := len(s.current.Shards)
	for _, group := range s.roster.Groups {
		if !group.Removed && s.current.Group(group.ID) == nil {
			shards++
		}
	}
	if shards >= txn.ParticipantsMax || id == math.MaxUint32 {
		return malformed("cannot add shard %d to %d shards; the limit is %d", id, shards, txn.ParticipantsMax)
	}
	next, err := s.roster.AddShard(id)
	if err == nil {
		s.roster = next
	}
	return err
}

func (s *State) removeShard(id uint32) (err error) {
	if s.roster == nil {
		return errNoRoster
	}
	layout := s.current
	if group, known := s.roster.Group(id); id == 0 || group.Removed || !known && layout.Group(id) == nil {
		return malformed("there is no shard %d", id)
	}
	if layout.Group(id) != nil { // the map is invalid if the shard has a slot
		if layout, err = layout.withShards(slices.DeleteFunc(slices.Clone(layout.Shards), func(g Group) bool { return g.ID == id })); err != nil {
			return fmt.Errorf("coordinator/state: cannot remove shard %d: %w", id, err)
		}
	}
	next, err := s.roster.RemoveShard(id)
	if err != nil {
		return err
	}
	if at, found := s.findSettings(id); found {
		settings := slices.Delete(slices.Clone(s.Settings()), at, at+1)
		s.settings = &settings
	}
	s.roster, s.current = next, layout
	return nil
}

// withShards returns the next version of the map, with other shards.
func (m *Map) withShards(shards []Group) (*Map, error) {
	next := *m
	next.Version, next.Shards = m.Version+1, shards
	return &next, next.Validate()
}
