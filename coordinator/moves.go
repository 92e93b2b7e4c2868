package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// movesResponse reads the primary's state without a read barrier, because a change names the version that it has seen. It
// returns nil if this replica is not the primary.
func (s *Server) movesResponse() *pb.Response {
	if s.term == nil || !s.isMigrated() {
		return nil
	}
	response := &pb.MovesResponse{Enabled: s.state.Format() >= state.FormatMoves, Map: mapMessage(s.state.Map()), State: movesMessage(s.state.Moves())}
	if s.state.Roster().Version > 0 {
		response.Planned, response.NextShard = s.state.PlannedShards(), s.state.NextShard()
		totals := s.planning().planner.Totals(s.cluster())
		for _, id := range slices.Sorted(maps.Keys(totals)) {
			bytes, load := uint64(totals[id][balance.Bytes]), uint64(totals[id][balance.Load])
			response.Sizes = append(response.Sizes, &pb.ShardSize{Shard: id, Bytes: bytes, Load: load})
		}
	}
	if m := s.term.mover; m != nil && s.state.Moves().HasWork() {
		response.Stage, response.CopiedBytes = validText(m.stage), m.copiedBytes
	}
	return &pb.Response{Body: &pb.Response_Moves{Moves: response}}
}

// changeSlots replicates a new goal or new ranges. Only one such operation is in flight at a time.
func (s *Server) changeSlots(w *waiter, request *pb.ChangeSlotsRequest) {
	operation, err := parseChangeSlots(request)
	if err == nil {
		err = cmp.Or(s.state.CheckMoves(operation), s.checkRemoval(request.GetRemoving()))
	}
	if goal, isGoal := operation.(state.SetGoal); isGoal && err == nil {
		err = s.checkRoom(goal.Goal, nil)
	}
	switch t := s.term; {
	case t == nil || s.state.Map() == nil:
	case errors.Is(err, state.ErrMovesDisabled):
		w.response = s.refusal(pb.Code_CODE_VERSION, "moves are not enabled; run `viewline upgrade --moves`")
	case errors.Is(err, state.ErrMovesChanged):
		w.response = s.refusal(pb.Code_CODE_STALE, err.Error())
	case err != nil:
		w.response = invalid("%v", err)
	case t.changingSlots:
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, "another change of the slots is in flight")
	default:
		t.changingSlots = true
		s.propose(t, operation, func(applied bool) {
			t.changingSlots = false
			if applied {
				t.forced = slices.DeleteFunc(slices.Concat(t.forced, request.GetForced()), func(id uint32) bool {
					return !slices.Contains(s.state.Moves().Removing, id)
				})
				t.forced = slices.Compact(slices.Sorted(slices.Values(t.forced)))
			}
			if p := t.planning; applied && p != nil {
				p.auto.Pause(s.run.Now())
				p.auto.steps = nil
			}
			if w.response = s.movesResponse(); !applied || w.response == nil {
				w.response = errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the change of the slots"})
			}
			s.respond(w)
		})
		return
	}
	s.respond(w)
}

// validText makes an error text fit for a protobuf string and for state.Moves.
func validText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), state.FailureBytesMax)], "")
}

// encodeMoves sets the body of an operation on the moves, and reports whether the operation is one.
func encodeMoves(operation state.Operation, into *pb.CoordinatorOperation) bool {
	switch o := operation.(type) {
	case state.SetGoal:
		into.Body = &pb.CoordinatorOperation_ChangeSlots{ChangeSlots: &pb.ChangeSlotsRequest{Seen: o.Seen, Slots: goalNumbers(o.Goal), Adding: o.Adding, Removing: o.Removing}}
	case state.SetRanges:
		into.Body = &pb.CoordinatorOperation_ChangeSlots{ChangeSlots: &pb.ChangeSlotsRequest{Seen: o.Seen, Slots: o.Slots[:], Placement: wire.Placement(&o.Plan)}}
	case state.BeginMove:
		into.Body = &pb.CoordinatorOperation_BeginMove{BeginMove: &pb.SlotMove{Number: o.Number, Source: o.Source, Target: o.Target, Slots: wire.Slots(o.Slots)}}
	case state.DecideMove:
		into.Body = &pb.CoordinatorOperation_DecideMove{DecideMove: &pb.DecideMove{Number: o.Number, Done: o.Done, Abandon: o.Abandon, Failure: validText(o.Failure)}}
	case state.EndMove:
		into.Body = &pb.CoordinatorOperation_EndMove{EndMove: o.Number}
	case state.RemoveUnusedShard:
		into.Body = &pb.CoordinatorOperation_RemoveUnusedShard{RemoveUnusedShard: &pb.RemoveUnusedShard{Seen: o.Seen, Shard: o.ID}}
	default:
		return false
	}
	return true
}

// parseMovesOperation parses an operation on the moves, or returns nil.
func parseMovesOperation(message *pb.CoordinatorOperation) (state.Operation, error) {
	switch body := message.GetBody().(type) {
	case *pb.CoordinatorOperation_ChangeSlots:
		return parseChangeSlots(body.ChangeSlots)
	case *pb.CoordinatorOperation_BeginMove:
		b := body.BeginMove
		return state.BeginMove{Number: b.GetNumber(), Source: b.GetSource(), Target: b.GetTarget(), Slots: parseSlotNumbers(b.GetSlots())}, nil
	case *pb.CoordinatorOperation_DecideMove:
		d := body.DecideMove
		return state.DecideMove{Number: d.GetNumber(), Done: d.GetDone(), Abandon: d.GetAbandon(), Failure: validText(d.GetFailure())}, nil
	case *pb.CoordinatorOperation_EndMove:
		return state.EndMove{Number: body.EndMove}, nil
	case *pb.CoordinatorOperation_RemoveUnusedShard:
		return state.RemoveUnusedShard{Seen: body.RemoveUnusedShard.GetSeen(), ID: body.RemoveUnusedShard.GetShard()}, nil
	default:
		return nil, nil
	}
}

func parseChangeSlots(request *pb.ChangeSlotsRequest) (state.Operation, error) {
	slots, err := parseGoal(request.GetSlots())
	if err != nil || request.GetPlacement() == nil {
		return state.SetGoal{Seen: request.GetSeen(), Goal: slots, Adding: request.GetAdding(), Removing: request.GetRemoving()}, err
	}
	ranges := state.SetRanges{Seen: request.GetSeen()}
	if slots != nil {
		ranges.Slots = *slots
	}
	ranges.Plan, err = wire.ParsePlacement(request.GetPlacement())
	return ranges, err
}

func parseSlotNumbers(numbers []uint32) (slots []uint16) {
	for _, number := range numbers {
		slots = append(slots, uint16(min(number, placement.SlotCount))) // an invalid one stays invalid
	}
	return slots
}

func goalNumbers(goal *[placement.SlotCount]uint32) []uint32 {
	if goal == nil {
		return nil
	}
	return goal[:]
}

func parseGoal(slots []uint32) (*[placement.SlotCount]uint32, error) {
	switch len(slots) {
	case 0:
		return nil, nil
	case placement.SlotCount:
		return new([placement.SlotCount]uint32(slots)), nil
	default:
		return nil, fmt.Errorf("%w: %d slots instead of %d", state.ErrLayout, len(slots), placement.SlotCount)
	}
}

func movesMessage(m *state.Moves) *pb.MoveState {
	message := &pb.MoveState{Version: m.Version, Goal: goalNumbers(m.Goal), Removing: m.Removing, Failure: m.Failure}
	if move := m.Current; move != nil {
		message.Current = &pb.SlotMove{Number: move.Number, Source: move.Source, Target: move.Target, Slots: wire.Slots(move.Slots), Decision: pb.MoveDecision(move.Decision)}
	}
	return message
}

// restoreMoves adds the moves of a checkpoint, if it has any, to the restored state.
func restoreMoves(into *state.State, message *pb.MoveState) error {
	if message == nil {
		return nil
	}
	goal, err := parseGoal(message.GetGoal())
	if err != nil {
		return err
	}
	m := &state.Moves{Version: message.GetVersion(), Goal: goal, Removing: message.GetRemoving(), Failure: message.GetFailure()}
	if move := message.GetCurrent(); move != nil {
		decision := min(uint32(move.GetDecision()), uint32(state.MoveCancelled+1)) // an invalid one stays invalid
		m.Current = &state.Move{
			Number: move.GetNumber(), Source: move.GetSource(), Target: move.GetTarget(), Slots: parseSlotNumbers(move.GetSlots()), Decision: state.MoveDecision(decision),
		}
	}
	return into.RestoreMoves(m)
}

// describeMoves adds the counters of moves, once they are enabled.
func (s *Server) describeMoves(counters map[string]uint64) {
	if s.state.Format() < state.FormatMoves || s.state.Map() == nil {
		return
	}
	var current []uint16 // they count until both shards have settled the move
	if move := s.state.Moves().Current; move != nil {
		current = move.Slots
	}
	pending := len(current)
	for slot, goal := range goalNumbers(s.state.Moves().Goal) {
		if _, counted := slices.BinarySearch(current, uint16(slot)); !counted && goal != s.state.Map().Slots[slot] {
			pending++
		}
	}
	counters["slots_to_move"], counters["moved_bytes"] = uint64(pending), s.counts.movedBytes
	counters["moves.done"], counters["moves.cancelled"] = s.counts.moves[state.MoveDone], s.counts.moves[state.MoveCancelled]
}
