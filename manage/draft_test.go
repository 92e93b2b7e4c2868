package manage

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func draftOf(t require.TestingT, shards int, plan *placement.Plan) *draft {
	current := &pb.MovesResponse{Enabled: true, NextShard: uint32(shards + 1), Map: &pb.ShardMap{Placement: wire.Placement(plan)}}
	var ids []uint32
	for id := range uint32(shards) {
		ids, current.Map.Shards = append(ids, id+1), append(current.Map.Shards, &pb.Group{Id: id + 1})
	}
	current.Map.Slots = new(placement.Even(ids))[:]
	d, err := newDraft(current)
	require.NoError(t, err)
	return d
}

func movedSlots(l *Layout) (count int) {
	for _, move := range l.Moves {
		count += len(move.Slots)
	}
	return count
}

func TestAddingAndRemovingBalancesWithTheFewestSlots(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		shards, changed := rapid.IntRange(2, 40).Draw(t, "shards"), rapid.IntRange(1, 40).Draw(t, "changed")
		d := draftOf(t, shards, &placement.Plan{})
		if rapid.Bool().Draw(t, "add") {
			require.NoError(t, d.add(changed))
		} else {
			require.NoError(t, d.remove(d.shards[:min(changed, shards-1)]))
		}
		l, gained, staying := d.layout(), 0, len(d.staying())
		for _, s := range l.Shards {
			if gained += max(s.GoalSlots-s.Slots, 0); s.Removing {
				require.Zero(t, s.GoalSlots)
			} else {
				require.InDelta(t, float64(placement.SlotCount)/float64(staying), s.GoalSlots, 0.999)
			}
		}
		require.Equal(t, gained, movedSlots(l))
		require.Less(t, len(l.Moves), len(l.Shards))
	})
}

func TestPinnedKeysStayInARebalanceAndAreNamedInAMove(t *testing.T) {
	d := draftOf(t, 1, &placement.Plan{Pins: []placement.Pin{{OID: "pinned", Slot: 1023}}})
	require.NoError(t, d.add(1))
	require.Equal(t, 512, movedSlots(d.layout()))
	require.Empty(t, d.layout().Moves[0].Pins)
	require.NoError(t, d.remove([]uint32{1}))
	require.Equal(t, []string{"pinned"}, d.layout().Moves[0].Pins)
}

func TestRefusedChanges(t *testing.T) {
	for want, change := range map[string]func(*draft) error{
		"the last shard cannot be removed": func(d *draft) error { return d.remove([]uint32{1, 2, 1}) },
		"there is no shard 0":              func(d *draft) error { return d.remove([]uint32{0}) },
		"there is no shard 3":              func(d *draft) error { return d.move([]int{1}, 3) },
		"there is no slot 1024":            func(d *draft) error { return d.move([]int{1024}, 1) },
		"there is no slot -1":              func(d *draft) error { return d.move([]int{-1}, 1) },
		"a cluster has at most 1024":       func(d *draft) error { return d.add(1023) },
		"cannot add 0 shards":              func(d *draft) error { return d.add(0) },
		"placed by hash":                   func(d *draft) error { return d.changeRanges((*placement.Plan).Split, "m") },
		"viewline start --join": func(d *draft) error {
			d.current.NextShard = 0
			return d.add(1)
		},
		"shard 2 is being removed": func(d *draft) error {
			require.NoError(t, d.remove([]uint32{2}))
			return d.move([]int{1}, 2)
		},
	} {
		require.ErrorContains(t, change(draftOf(t, 2, &placement.Plan{})), want)
	}
}

func TestTheMaximumNumberOfShards(t *testing.T) {
	for used, plan := range map[int]*placement.Plan{placement.SlotCount: {}, 2: {Splits: []string{"m"}}} {
		d := draftOf(t, 1, plan)
		require.ErrorContains(t, d.add(txn.ParticipantsMax), "a cluster has at most 1024")
		require.NoError(t, d.add(txn.ParticipantsMax-1))
		require.Len(t, d.counts(), used, "each slot in use has its own shard")
		require.Len(t, d.layout().Moves, used-1)

		d.slots = slices.Clone(d.goal)
		d.rebalance()
		require.False(t, d.layout().Moving())
		require.NoError(t, d.remove(d.shards[:txn.ParticipantsMax-1]))
		require.Equal(t, slices.Repeat([]uint32{txn.ParticipantsMax}, placement.SlotCount), d.request().GetSlots())
	}
}
