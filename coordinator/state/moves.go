package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
)

// FailureBytesMax limits Moves.Failure.
const FailureBytesMax = 1024

// partRatio limits how much larger a source may be than the part that a move takes. Every move iterates over all keys of its
// source, so with parts of a fixed size the time would be quadratic.
const partRatio = 16

// Errors of the operations that change slots, in addition to ErrLayout.
var (
	// ErrMovesDisabled means that the log's format is below FormatMoves.
	ErrMovesDisabled = errors.New("coordinator/state: moves are not enabled")
	// ErrMovesChanged means that the operation is based on an earlier version of Moves.
	ErrMovesChanged = errors.New("coordinator/state: another change of the slots came first")
)

// Moves is the replicated state of the moves of slots. It is immutable.
type Moves struct {
	// Version counts the changes of slots, the moves and their decisions. A move has the version at its beginning as its number.
	Version uint64
	// Goal is the shard that each slot should have, or nil if nothing is to move.
	Goal *[placement.SlotCount]uint32
	// Removing are the shards to remove when they are unused, ascending. They have no slots in the goal or, without
	// one, in the map.
	Removing []uint32
	// Current is the one move that has begun and not ended, or nil.
	Current *Move
	// Failure is why the last move was cancelled.
	Failure string
}

// Move transfers slots between two shards. Package txn/history describes their part.
type Move struct {
	Number         uint64
	Source, Target uint32
	Slots          []uint16 // ascending
	Decision       MoveDecision
}

// MoveDecision is the outcome of a move. Its values are part of the format.
type MoveDecision uint8

// The decisions.
const (
	MoveUndecided MoveDecision = iota
	MoveDone
	MoveCancelled
)

// SetGoal replaces Moves.Goal and Moves.Removing. An undecided move that the new goal does not contain will be
// cancelled. Seen is the version on which the change is based. It first adds the shards of Adding, whose ids must be at
// least NextShard.
type SetGoal struct {
	Seen             uint64
	Goal             *[placement.SlotCount]uint32
	Adding, Removing []uint32
}

// SetRanges splits or merges ranges, which renumbers the slots. Every key must keep its shard, so the shards need not know.
type SetRanges struct {
	Seen  uint64
	Plan  placement.Plan
	Slots [placement.SlotCount]uint32
}

// BeginMove starts a move of slots that the goal takes from Source to Target. Number must follow Moves.Version.
type BeginMove struct {
	Number         uint64
	Source, Target uint32
	Slots          []uint16 // ascending; empty means all of them
}

// DecideMove decides the current move. Done requires that the target's copy has reached the source's cut. Abandon also
// cancels the goal.
type DecideMove struct {
	Number        uint64
	Done, Abandon bool
	Failure       string
}

// EndMove ends the current move, which both shards have settled.
type EndMove struct{ Number uint64 }

// RemoveUnusedShard removes one of Moves.Removing. That shard must have no slots at version Seen, and no
// transaction record that another shard needs.
type RemoveUnusedShard struct {
	Seen uint64
	ID   uint32
}

// moveOperation is an Operation that changes Moves.
type moveOperation interface {
	Operation
	// applyTo may modify s and next, which are shallow copies of the state and its Moves. It returns the next map.
	applyTo(s *State, next *Moves) (*Map, error)
}

func (SetGoal) operation()           {}
func (SetRanges) operation()         {}
func (BeginMove) operation()         {}
func (DecideMove) operation()        {}
func (EndMove) operation()           {}
func (RemoveUnusedShard) operation() {}

// Moves returns the state of the moves; never nil.
func (s *State) Moves() *Moves {
	if s.moves == nil {
		return &Moves{}
	}
	return s.moves
}

// HasWork reports whether a move or the removal of a shard is pending.
func (m *Moves) HasWork() bool { return m.Current != nil || m.Goal != nil || len(m.Removing) > 0 }

// WantsCurrent reports whether the goal still contains the current move.
func (m *Moves) WantsCurrent() bool {
	return m.Current != nil && m.Goal != nil && !slices.ContainsFunc(m.Current.Slots, func(slot uint16) bool { return m.Goal[slot] != m.Current.Target })
}

// Next returns the first move that the goal needs and whose target is ready. Otherwise its Number is 0, and its Target a
// shard that is not ready, if there is one.
func (m *Moves) Next(current *Map, ready func(shard uint32) bool) (next BeginMove) {
	for slot := 0; m.Goal != nil && slot < placement.SlotCount; slot++ {
		source, target := current.Slots[slot], m.Goal[slot]
		if source == target || target == next.Target {
			continue
		}
		next.Target = target
		if current.Group(target) != nil && ready(target) {
			return BeginMove{Number: m.Version + 1, Source: source, Target: target}
		}
	}
	return next
}

// Part returns the first slots that the goal takes from source to target: about partBytes, or 1/partRatio of the source if that
// is more. It assumes that the slots in use have equal sizes, which add up to sourceBytes.
func (m *Moves) Part(current *Map, source, target uint32, sourceBytes, partBytes uint64) []uint16 {
	used := uint16(placement.SlotCount)
	if splits := len(current.Plan.Splits); splits > 0 {
		used = uint16(splits + 1) // the others have no range, and join the last part
	}
	owned, _ := slices.BinarySearch(current.SlotsOf(source), used)
	fraction := max(float64(partBytes)/float64(max(sourceBytes, partBytes, 1)), 1.0/partRatio)
	slots, count := m.pending(current, source, target), int(math.Ceil(fraction*float64(owned)))
	if count < len(slots) && slots[count] < used {
		return slots[:count]
	}
	return slots
}

// pending returns the slots that the goal takes from source to target, ascending.
func (m *Moves) pending(current *Map, source, target uint32) []uint16 {
	return slices.DeleteFunc(current.SlotsOf(source), func(slot uint16) bool { return m.Goal[slot] != target })
}

// SlotsOf returns the slots of a shard, ascending.
func (m *Map) SlotsOf(shard uint32) (slots []uint16) {
	for slot, owner := range m.Slots {
		if owner == shard {
			slots = append(slots, uint16(slot))
		}
	}
	return slots
}

// CheckMoves returns why an operation on the moves would have no effect, or nil.
func (s *State) CheckMoves(operation Operation) error {
	scratch := *s
	return scratch.Apply(operation)
}

func (s *State) applyMoves(operation moveOperation) error {
	if s.format < FormatMoves || s.current == nil {
		return ErrMovesDisabled
	}
	scratch, next := *s, *s.Moves()
	layout, err := operation.applyTo(&scratch, &next)
	if err != nil {
		return err
	}
	if next.Goal != nil && *next.Goal == layout.Slots {
		next.Goal = nil
	}
	if next.Goal == nil { // a cancelled goal has left slots behind
		next.Removing = slices.DeleteFunc(slices.Clone(next.Removing), func(id uint32) bool { return slices.Contains(layout.Slots[:], id) })
	}
	*s = scratch
	s.current, s.moves = layout, &next
	return nil
}

func (o SetGoal) applyTo(s *State, next *Moves) (*Map, error) {
	if o.Seen != next.Version {
		return nil, ErrMovesChanged
	}
	for _, id := range o.Adding {
		if err := s.addShard(id); err != nil {
			return nil, err
		}
	}
	next.Version, next.Goal, next.Removing, next.Failure = next.Version+1, o.Goal, o.Removing, ""
	err := s.validateGoal(next)
	if err == nil && len(o.Removing) > 0 && s.roster == nil {
		err = errNoRoster
	}
	return s.current, err
}

// validateGoal returns an ErrLayout unless the goal and the removals name existing shards, and no shard is in both.
func (s *State) validateGoal(m *Moves) error {
	for i, id := range m.Removing {
		if !s.hasShard(id) || i > 0 && m.Removing[i-1] >= id {
			return malformed("shard %d cannot be removed: it does not exist, or is repeated or out of order", id)
		}
	}
	for slot := 0; m.Goal != nil && slot < placement.SlotCount; slot++ {
		if id := m.Goal[slot]; !s.hasShard(id) || slices.Contains(m.Removing, id) {
			return malformed("slot %d cannot go to shard %d, which does not exist or is being removed", slot, id)
		}
	}
	return nil
}

func (s *State) hasShard(id uint32) bool {
	group, added := s.Roster().Group(id)
	return id != 0 && (s.current.Group(id) != nil || added && !group.Removed)
}

// PlannedShards returns the shards that were added and are not in the map yet, ascending.
func (s *State) PlannedShards() (ids []uint32) {
	for _, group := range s.Roster().Groups {
		if !group.Removed && s.current.Group(group.ID) == nil {
			ids = append(ids, group.ID)
		}
	}
	return ids
}

func (o RemoveUnusedShard) applyTo(s *State, next *Moves) (*Map, error) {
	if o.Seen != next.Version || next.Current != nil || !slices.Contains(next.Removing, o.ID) {
		return nil, ErrMovesChanged
	}
	next.Version, next.Removing = next.Version+1, slices.DeleteFunc(slices.Clone(next.Removing), func(id uint32) bool { return id == o.ID })
	err := s.removeShard(o.ID)
	return s.current, err
}

func (o SetRanges) applyTo(s *State, next *Moves) (*Map, error) {
	switch {
	case o.Seen != next.Version:
		return nil, ErrMovesChanged
	case next.Current != nil || next.Goal != nil:
		return nil, malformed("ranges cannot change while slots move")
	case len(s.current.Plan.Splits) == 0 || len(o.Plan.Splits) == 0:
		return nil, malformed("only range placement has ranges, and it needs at least two")
	}
	layout := *s.current
	layout.Version, layout.Plan, layout.Slots = layout.Version+1, o.Plan, o.Slots
	if err := layout.Validate(); err != nil {
		return nil, err
	}
	next.Version++
	return &layout, s.checkSameOwners(&layout)
}

// checkSameOwners returns an ErrLayout if another map gives any key to another shard.
func (s *State) checkSameOwners(other *Map) error {
	before, after := s.current.Plan.Shares(&s.current.Slots), other.Plan.Shares(&other.Slots)
	for _, shard := range other.Shards {
		if before.Of(shard.ID) != after.Of(shard.ID) { // rule: RangesKeepOwners
			return malformed("the new ranges would change the keys of shard %d without a move", shard.ID)
		}
	}
	return nil
}

func (o BeginMove) applyTo(s *State, next *Moves) (*Map, error) {
	if o.Number != next.Version+1 || next.Current != nil || next.Goal == nil {
		return nil, ErrMovesChanged
	}
	slots := next.pending(s.current, o.Source, o.Target)
	if len(o.Slots) > 0 {
		slots = slices.DeleteFunc(slots, func(slot uint16) bool { return !slices.Contains(o.Slots, slot) })
		if !slices.Equal(slots, o.Slots) {
			return nil, malformed("the slots of move %d are out of order, or the goal does not take them from shard %d to shard %d", o.Number, o.Source, o.Target)
		}
	}
	next.Version, next.Current = o.Number, &Move{Number: o.Number, Source: o.Source, Target: o.Target, Slots: slots}
	return s.current, s.validateMove(next)
}

// validateMove returns an ErrLayout unless the current move fits the map.
func (s *State) validateMove(m *Moves) error {
	move := m.Current
	owner := move.Source
	if move.Decision == MoveDone {
		owner = move.Target
	}
	misplaced := func(slot uint16) bool { return slot >= placement.SlotCount || s.current.Slots[slot] != owner }
	if move.Number == 0 || move.Number > m.Version || move.Decision > MoveCancelled || move.Source == move.Target || len(move.Slots) == 0 ||
		!slices.IsSorted(move.Slots) || slices.ContainsFunc(move.Slots, misplaced) || s.current.Group(move.Source) == nil || s.current.Group(move.Target) == nil {
		return malformed("move %d from shard %d to shard %d does not fit the map", move.Number, move.Source, move.Target)
	}
	return nil
}

func (o DecideMove) applyTo(s *State, next *Moves) (*Map, error) {
	if next.Current == nil || next.Current.Number != o.Number || s.isDecided() {
		return nil, ErrMovesChanged
	}
	move, done := *next.Current, o.Done && next.WantsCurrent()
	next.Version, next.Current = next.Version+1, &move // a goal that is based on the earlier map would undo the move
	if !done {
		move.Decision, next.Failure = MoveCancelled, o.Failure[:min(len(o.Failure), FailureBytesMax)]
		if o.Abandon {
			next.Goal = nil
		}
		return s.current, nil
	}
	layout := *s.current
	layout.Version++
	for _, slot := range move.Slots {
		layout.Slots[slot] = move.Target
	}
	move.Decision, next.Failure = MoveDone, ""
	return &layout, nil
}

// isDecided reports whether the current move has a decision, on which the shards may already have acted.
func (s *State) isDecided() bool {
	return s.moves.Current.Decision != MoveUndecided // rule: FirstDecision
}

func (o EndMove) applyTo(s *State, next *Moves) (*Map, error) {
	if next.Current == nil || next.Current.Number != o.Number || next.Current.Decision == MoveUndecided {
		return nil, ErrMovesChanged
	}
	next.Current = nil
	return s.current, nil
}

// RestoreMoves sets the moves of a checkpoint, after its map and format. The error is an ErrLayout or ErrMovesDisabled.
func (s *State) RestoreMoves(m *Moves) error {
	if s.format < FormatMoves || s.current == nil {
		return ErrMovesDisabled
	}
	if len(m.Failure) > FailureBytesMax {
		return fmt.Errorf("%w: a failure of %d bytes", ErrLayout, len(m.Failure))
	}
	if m.Current != nil {
		if err := s.validateMove(m); err != nil {
			return err
		}
	}
	s.moves = m
	return s.validateGoal(m)
}

// appendMoves writes the moves in a canonical form, for Hash. It writes nothing before the first change.
func (s *State) appendMoves(bytes []byte) []byte {
	m := s.Moves()
	if m.Version == 0 {
		return bytes
	}
	bytes = binary.BigEndian.AppendUint64(append(bytes, 'M'), m.Version)
	return fmt.Appendf(bytes, "%v %v %v %q", m.Goal, m.Removing, m.Current, m.Failure)
}
