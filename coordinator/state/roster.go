package state

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/txn"
)

// ChangeRoster changes the nodes and their assignments. The first assignment of a shard that SetGoal has added also
// adds that shard to the map, with this replica as its only member.
type ChangeRoster struct{ Change roster.Change }

func (ChangeRoster) operation() {}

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

// addShard adds a shard without slots or replicas, which the planner then founds and grows.
func (s *State) addShard(id uint32) error {
	if s.roster == nil {
		return errNoRoster
	}
	if id < s.NextShard() { // rule: ShardIDIsNew
		return malformed("shard id %d may have been used before", id)
	}
	shards := len(s.current.Shards) + len(s.PlannedShards())
	if shards >= txn.ParticipantsMax || id == math.MaxUint32 {
		return malformed("cannot add shard %d to %d shards; the limit is %d", id, shards, txn.ParticipantsMax)
	}
	next, err := s.roster.AddShard(id)
	if err == nil {
		s.roster = next
	}
	return err
}

// removeShard removes a shard that has no slots from the map, and retires its replicas.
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
		layout.Removed = slices.Sorted(slices.Values(append(slices.Clip(layout.Removed), id)))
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
