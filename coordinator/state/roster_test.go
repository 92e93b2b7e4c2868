package state

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/roster"
)

// withNode returns a state with one shard and one node.
func withNode(omitted omit.Set) (*State, error) {
	s, members := omit.In(omitted, New()), []Member{{Replica: 1, Address: "a:1"}}
	layout := &Map{Version: 1, Technique: Hash, Coordinator: Group{Members: members}, Shards: []Group{{ID: 1, Members: members}}, Slots: placement.Even([]uint32{1})}
	return s, errors.Join(s.Apply(Bootstrap{Map: layout, Format: FormatRoster}), s.Apply(ChangeRoster{roster.Change{
		Policy: &roster.Policy{Mode: roster.On, Replicas: 3, DeadAfterMillis: 1000}, Nodes: []roster.Node{{ID: 7, Address: "a:1", Zone: "a"}},
	}}))
}

func staleChangeOfTheRoster(omitted omit.Set) error {
	s, err := withNode(omitted)
	if s.Apply(ChangeRoster{roster.Change{Nodes: []roster.Node{{ID: 7, Address: "b:1", Zone: "a"}}}}) == nil {
		return errors.New("a change that was based on an older roster took effect")
	}
	return err
}

func lateAdditionOfAShard(omitted omit.Set) error {
	s, err := withNode(omitted)
	err = errors.Join(err, s.addShard(2), s.removeShard(2))
	if s.addShard(2) == nil {
		return errors.New("a removed shard is back")
	}
	return err
}

func TestAShardIsAddedFoundedAndRemoved(t *testing.T) {
	s, err := withNode("")
	require.NoError(t, err)
	assign := func(group, replica uint32, incarnation uint64) error {
		return s.Apply(ChangeRoster{roster.Change{
			Seen: s.Roster().Version, Assign: []roster.Assignment{{Group: group, Replica: replica, Incarnation: incarnation, Node: 7}},
		}})
	}
	require.Error(t, assign(2, 1, 1), "it was not added")
	require.NoError(t, s.addShard(s.NextShard()))
	require.Nil(t, s.Map().Group(2))
	require.Error(t, assign(2, 1, 5), "a learner cannot found it")
	require.NoError(t, assign(2, 1, 1))
	require.Equal(t, &Group{ID: 2, Members: []Member{{Replica: 1, Address: "a:1"}}}, s.Map().Group(2))
	require.NoError(t, s.Apply(RecordSettings{GroupSettings{Group: 2}}))

	before := s.Hash()
	require.ErrorContains(t, s.removeShard(1), "slot 0 belongs to shard 1")
	require.Error(t, s.removeShard(0))
	require.Error(t, s.removeShard(3))
	require.Equal(t, before, s.Hash())
	require.NoError(t, s.removeShard(2))
	require.EqualValues(t, 3, s.Map().Version)
	require.Nil(t, s.Map().Group(2))
	require.Empty(t, s.Settings())
	require.True(t, s.Roster().AssignmentsOf(2)[0].Retired)
	require.Error(t, assign(2, 2, 1), "it is never founded again")
	require.EqualValues(t, 3, s.NextShard())
}

func TestTheRosterNeedsItsFormat(t *testing.T) {
	registered, err := withNode("")
	require.NoError(t, err)
	s := New()
	require.NoError(t, s.Apply(Bootstrap{Map: registered.Map(), Format: FormatSettings}))
	change := ChangeRoster{roster.Change{Policy: &registered.Roster().Policy, Nodes: registered.Roster().Nodes}}
	require.Error(t, s.Apply(change))
	require.Error(t, s.addShard(2))
	require.NoError(t, s.Apply(RaiseFormat{Format: FormatRoster}))
	require.NotEqual(t, registered.Hash(), s.Hash())
	require.NoError(t, s.Apply(change))
	require.Equal(t, registered.Hash(), s.Hash())
}
