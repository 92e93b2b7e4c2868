package manage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// draft is the coordinator's state of the slots, with the edits of one change. It has no I/O.
type draft struct {
	current *pb.MovesResponse
	plan    placement.Plan
	// slots has the shard of each slot now, and goal after all moves.
	slots, goal []uint32
	// shards are ascending, and include those that are being added or removed.
	shards, added, removing, forced []uint32
	rangesChanged                   bool
}

func newDraft(current *pb.MovesResponse) (*draft, error) {
	state := current.GetState()
	plan, err := wire.ParsePlacement(current.GetMap().GetPlacement())
	d := &draft{
		current: current, plan: plan, slots: current.GetMap().GetSlots(), goal: state.GetGoal(), removing: state.GetRemoving(), shards: current.GetPlanned(),
	}
	if len(d.goal) == 0 {
		d.goal = slices.Clone(d.slots)
	}
	if err != nil || len(d.slots) != placement.SlotCount || len(d.goal) != placement.SlotCount {
		return nil, errors.Join(fmt.Errorf("%w: its map is malformed", ErrUnavailable), err)
	}
	for _, shard := range current.GetMap().GetShards() {
		d.shards = append(d.shards, shard.GetId())
	}
	slices.Sort(d.shards)
	return d, nil
}

func (d *draft) request() *pb.ChangeSlotsRequest {
	request := &pb.ChangeSlotsRequest{Seen: d.current.GetState().GetVersion(), Slots: d.goal, Removing: d.removing, Adding: d.added}
	request.Forced = d.forced
	if d.rangesChanged {
		request.Placement = wire.Placement(&d.plan)
	}
	return request
}

// reaches reports whether the slots that an earlier draft was to move are at their goal. A target that is gone may have
// been replaced by the coordinator, and then it is enough that a slot has left its source.
func (d *draft) reaches(requested *draft) bool {
	staying := d.staying()
	for slot, target := range requested.goal {
		source, now := requested.slots[slot], d.slots[slot]
		if source != target && now != target && (now == source || slices.Contains(staying, target)) {
			return false
		}
	}
	return true
}

// usedSlots returns how many slots can have keys that are not pinned. With range placement the others have no range.
func (d *draft) usedSlots() int {
	if len(d.plan.Splits) > 0 {
		return len(d.plan.Splits) + 1
	}
	return placement.SlotCount
}

// staying returns the shards that are not being removed.
func (d *draft) staying() []uint32 {
	return slices.DeleteFunc(slices.Clone(d.shards), func(id uint32) bool { return slices.Contains(d.removing, id) })
}

func (d *draft) checkManaged() error {
	if d.current.GetNextShard() == 0 {
		return errors.New("only a cluster whose nodes run with viewline start --join can add and remove shards")
	}
	return nil
}

func (d *draft) checkTarget(shard uint32) error {
	switch {
	case !slices.Contains(d.shards, shard):
		return fmt.Errorf("there is no shard %d", shard)
	case slices.Contains(d.removing, shard):
		return fmt.Errorf("shard %d is being removed; viewline shard cancel ends that", shard)
	}
	return nil
}

func (d *draft) add(count int) error {
	if count < 1 || count > txn.ParticipantsMax-len(d.shards) {
		return fmt.Errorf("cannot add %d shards to %d: add at least one, and a cluster has at most %d",
			count, len(d.shards), txn.ParticipantsMax)
	}
	for i := range uint32(count) {
		d.added = append(d.added, d.current.GetNextShard()+i)
	}
	d.shards = append(d.shards, d.added...)
	d.rebalance()
	return d.checkManaged()
}

func (d *draft) remove(shards []uint32) error {
	for _, id := range shards {
		if !slices.Contains(d.shards, id) {
			return fmt.Errorf("there is no shard %d", id)
		}
	}
	d.removing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(d.removing, shards))))
	if len(d.staying()) == 0 {
		return errors.New("the last shard cannot be removed")
	}
	d.vacate()
	return d.checkManaged()
}

// vacate gives the slots of the shards that are being removed to the others.
func (d *draft) vacate() {
	for slot, owner := range d.goal {
		if slices.Contains(d.removing, owner) {
			d.goal[slot] = 0
		}
	}
	d.assignFree()
}

func (d *draft) move(slots []int, to uint32) error {
	for _, slot := range slots {
		if slot < 0 || slot >= placement.SlotCount {
			return fmt.Errorf("there is no slot %d; they are numbered from 0 to %d", slot, placement.SlotCount-1)
		}
		d.goal[slot] = to
	}
	return d.checkTarget(to)
}

func (d *draft) isMoving() bool {
	return !slices.Equal(d.slots, d.goal) || d.current.GetState().GetCurrent() != nil
}

// changeRanges applies Plan.Split or Plan.Merge.
func (d *draft) changeRanges(change func(*placement.Plan, string, []uint32) error, key string) error {
	if d.isMoving() {
		return errors.New("ranges cannot change while slots move; wait, or run viewline shard cancel")
	}
	err := change(&d.plan, key, d.goal)
	d.slots, d.rangesChanged = slices.Clone(d.goal), true
	return err
}

// counts returns the number of used slots of each shard in the goal.
func (d *draft) counts() map[uint32]int {
	counts := map[uint32]int{}
	for _, owner := range d.goal[:d.usedSlots()] {
		counts[owner]++
	}
	return counts
}

// rebalance frees the slots that exceed a shard's equal part, and assigns them again. The largest shards keep the remainder.
func (d *draft) rebalance() {
	shards, excess, used := d.staying(), d.counts(), d.usedSlots()
	slices.SortStableFunc(shards, func(a, b uint32) int { return cmp.Compare(excess[b], excess[a]) })
	for i, id := range shards {
		excess[id] -= used / len(shards)
		if i < used%len(shards) {
			excess[id]--
		}
	}
	for slot := used - 1; slot >= 0; slot-- {
		if owner := d.goal[slot]; excess[owner] > 0 && len(d.pinsOf(slot)) == 0 {
			d.goal[slot] = 0
			excess[owner]--
		}
	}
	d.assignFree()
}

// assignFree gives the slots whose goal is 0 to the shards with the fewest. Each shard gets consecutive ones, which keeps the
// number of moves small.
func (d *draft) assignFree() {
	shards, counts, gains := d.staying(), d.counts(), map[uint32]int{}
	for range counts[0] {
		gains[slices.MinFunc(shards, func(a, b uint32) int { return cmp.Compare(counts[a]+gains[a], counts[b]+gains[b]) })]++
	}
	for slot, owner := range d.goal {
		if owner != 0 {
			continue
		}
		for len(shards) > 1 && gains[shards[0]] <= 0 {
			shards = shards[1:]
		}
		d.goal[slot] = shards[0]
		gains[shards[0]]--
	}
}

func (d *draft) pinsOf(slot int) (keys []string) {
	for _, pin := range d.plan.Pins {
		if int(pin.Slot) == slot {
			keys = append(keys, pin.OID)
		}
	}
	return keys
}
