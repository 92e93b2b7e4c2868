package manage

import (
	"slices"

	"github.com/viewline/viewline/internal/base/text/keytext"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Layout describes the shards of a cluster, and the moves between them. Keys are in the notation of `--key-format text`.
type Layout struct {
	// MovesEnabled is set once EnableMoves has succeeded.
	MovesEnabled bool    `json:"moves_enabled"`
	Shards       []Shard `json:"shards"`
	// Ranges is empty unless keys are placed by range.
	Ranges []Range `json:"ranges"`
	// Moves run one at a time, and a large one in several parts. The part that has begun comes first, as a Move of its own.
	Moves []Move `json:"moves"`
	// Stage says, for people, what the first move, or else a removal, is doing or waiting for.
	// CopiedBytes is what it has copied.
	Stage       string `json:"stage,omitempty"`
	CopiedBytes uint64 `json:"copied_bytes"`
	// Failure is why the last move was cancelled. While there are Moves, the coordinator retries.
	Failure string `json:"failure,omitempty"`
	// Forecast is set in the result of Client.Balance.
	Forecast *Forecast `json:"forecast,omitempty"`
}

// Shard describes a shard. With range placement, it counts only the slots that have a range.
type Shard struct {
	ID uint32 `json:"id"`
	// Slots is how many slots it has now, and GoalSlots how many it has after all moves.
	Slots     int `json:"slots"`
	GoalSlots int `json:"goal_slots"`
	// Replicas is the size of its group, or 0 until the planner has founded it.
	Replicas int  `json:"replicas"`
	Removing bool `json:"removing"`
	// Bytes is the size of its keys and their newest values, and Load its requests per second. They are nil unless its
	// primary has reported them to the coordinator, which only joined nodes do.
	Bytes *uint64 `json:"bytes,omitempty"`
	Load  *uint64 `json:"load,omitempty"`
}

// Range is the range of keys of one slot, from From up to the next range.
type Range struct {
	Slot  int    `json:"slot"`
	From  string `json:"from"` // empty for the first
	Shard uint32 `json:"shard"`
}

// Move is a transfer of slots from one shard to another.
type Move struct {
	Source uint32 `json:"source"`
	Target uint32 `json:"target"`
	Slots  []int  `json:"slots"`
	// Pins are the pinned keys that move with the slots.
	Pins  []string `json:"pins,omitempty"`
	Begun bool     `json:"begun"`
}

// Moving reports whether any move has begun or is pending.
func (l *Layout) Moving() bool { return len(l.Moves) > 0 }

func (d *draft) layout() *Layout {
	l := &Layout{
		MovesEnabled: d.current.GetEnabled(), Ranges: []Range{}, Moves: d.moves(), Stage: d.current.GetStage(), CopiedBytes: d.current.GetCopiedBytes(),
		Failure: d.current.GetState().GetFailure(),
	}
	now, goal, replicas := map[uint32]int{}, d.counts(), map[uint32]int{}
	for slot, owner := range d.slots[:d.usedSlots()] {
		now[owner]++
		if slot > 0 && len(d.plan.Splits) > 0 {
			l.Ranges = append(l.Ranges, Range{Slot: slot, From: keytext.Format(d.plan.Splits[slot-1]), Shard: owner})
		} else if len(d.plan.Splits) > 0 {
			l.Ranges = append(l.Ranges, Range{Shard: owner})
		}
	}
	for _, group := range d.current.GetMap().GetShards() {
		replicas[group.GetId()] = len(group.GetMembers())
	}
	for _, id := range d.shards {
		l.Shards = append(l.Shards, Shard{ID: id, Slots: now[id], GoalSlots: goal[id], Replicas: replicas[id], Removing: slices.Contains(d.removing, id)})
	}
	for _, size := range d.current.GetSizes() {
		if at, found := slices.BinarySearch(d.shards, size.GetShard()); found {
			l.Shards[at].Bytes, l.Shards[at].Load = new(size.GetBytes()), new(size.GetLoad())
		}
	}
	return l
}

// moves returns the part that has begun, and the other slots that differ from the goal, grouped by source and target.
func (d *draft) moves() []Move {
	moves := []Move{}
	add := func(move *Move, slot int) {
		move.Slots = append(move.Slots, slot)
		for _, key := range d.pinsOf(slot) {
			move.Pins = append(move.Pins, keytext.Format(key))
		}
	}
	begun := d.current.GetState().GetCurrent()
	if begun != nil {
		moves = append(moves, Move{Source: begun.GetSource(), Target: begun.GetTarget(), Begun: true})
		for _, slot := range begun.GetSlots() {
			add(&moves[0], int(slot))
		}
	}
	for slot, source := range d.slots {
		target := d.goal[slot]
		if source == target || begun.GetDecision() == pb.MoveDecision_MOVE_DECISION_UNSPECIFIED && begun.GetTarget() == target && slices.Contains(begun.GetSlots(), uint32(slot)) {
			continue
		}
		at := slices.IndexFunc(moves, func(m Move) bool { return !m.Begun && m.Source == source && m.Target == target })
		if at < 0 {
			at, moves = len(moves), append(moves, Move{Source: source, Target: target})
		}
		add(&moves[at], slot)
	}
	return moves
}
