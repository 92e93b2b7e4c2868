package shardserver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// movePageSteps limits the keys and versions that one page of a move examines, because the shard does nothing else
	// meanwhile.
	movePageSteps = 4096
	// cutWait is how long an export waits for the transactions that were prepared before the cut.
	cutWait = 200 * time.Millisecond
	// importReserveRatio is the fraction of the memory limit that a move leaves free for the target's own writes.
	importReserveRatio = 8
	// crowdedMovesMax is the number of attempts after which a move to a crowded disk is abandoned.
	crowdedMovesMax = 3
)

// moveCall is one step of a move; package history describes the protocol. All its progress is in the replicated state,
// so any primary can serve the next step, and a repeated or late one does no harm.
type moveCall struct {
	*call
	request *pb.MoveRequest
	number  uint64
	own     history.AssignSlots
}

func (c *call) parseMove(request *pb.MoveRequest) (*moveCall, error) {
	if step := request.GetStep(); step < pb.MoveStep_MOVE_STEP_COPY || step > pb.MoveStep_MOVE_STEP_CHECK_UNNEEDED {
		return nil, fmt.Errorf("%w: unknown step %d of a move", wire.ErrMalformed, step)
	}
	own, err := parseAssignSlots(request.GetOwn())
	return &moveCall{call: c, request: request, number: request.GetMove(), own: own}, err
}

func (m *moveCall) begin() {
	s := m.server
	if err := m.checkServable(); err != nil {
		m.fail(err)
		return
	}
	switch m.request.GetStep() {
	case pb.MoveStep_MOVE_STEP_CHECK_UNNEEDED:
		s.loop.ReadBarrier(s.term.view, m.checkUnneeded)
	case pb.MoveStep_MOVE_STEP_COPY:
		m.fetchPage()
	case pb.MoveStep_MOVE_STEP_EXPORT:
		if len(m.own.Slots) == 0 {
			bytes := s.state.Bytes() + s.disk.stats.RowBytes + rowMemoryBytes*s.disk.stats.Rows
			m.replyMove(&pb.MoveResponse{Bytes: uint64(bytes), Requests: 1 + s.counters.requests()})
		} else {
			m.awaitCut()
		}
	case pb.MoveStep_MOVE_STEP_RELEASE:
		m.release()
	case pb.MoveStep_MOVE_STEP_TAKE, pb.MoveStep_MOVE_STEP_DROP:
		m.settle()
	default: // MOVE_STEP_CHECK_UNUSED
		s.loop.ReadBarrier(s.term.view, m.checkUnused) // a replaced primary may have the state from before the shard got slots
	}
}

// checkServable checks that this replica serves a shard whose slots can move safely.
func (m *moveCall) checkServable() error {
	s := m.server
	if err := cmp.Or(s.checkServing(), s.checkMovesEnabled()); err != nil {
		return err
	}
	if m.needsDurability() && s.loop.Replicator().Status().Durability == "async" {
		return errorf(pb.Code_CODE_LIMIT,
			"shard %d has durability async, so a power cut could undo a copy whose source is already deleted",
			s.options.Shard)
	}
	return nil
}

// needsDurability reports whether the step is one that a move takes before its decision. Later steps are never refused.
func (m *moveCall) needsDurability() bool {
	step := m.request.GetStep()
	return step == pb.MoveStep_MOVE_STEP_COPY || step == pb.MoveStep_MOVE_STEP_RELEASE
}

// waitingMax is how many transactions checkUnneeded lists.
const waitingMax = 3

// checkUnneeded lists the prepared transactions whose outcome may be recorded only at the request's source.
func (m *moveCall) checkUnneeded(barrier error) {
	if barrier != nil {
		m.failNotServing()
		return
	}
	var waiting []string
	m.server.state.Prepared(func(p history.Prepared) bool {
		if slices.Contains(p.Txn.Participants, txn.ShardID(m.request.GetSource())) {
			waiting = append(waiting, p.Txn.String())
		}
		return len(waiting) < waitingMax
	})
	m.replyMove(&pb.MoveResponse{Done: len(waiting) == 0, Waiting: waiting})
}

func (m *moveCall) checkUnused(barrier error) {
	if barrier != nil {
		m.failNotServing()
		return
	}
	// An unsettled move does not matter: the coordinator asks only after it has ended all moves.
	m.replyMove(&pb.MoveResponse{Done: m.server.state.SlotCount() == 0 && !m.hasRecords()})
}

// hasRecords reports whether a clerk or another shard may still need a decision from this shard.
func (m *moveCall) hasRecords() bool {
	return m.server.state.Counters().Decisions > 0 // rule: RemoveOnlyForgotten
}

func moveResponse(response *pb.MoveResponse) *pb.Response {
	return &pb.Response{Body: &pb.Response_Move{Move: response}}
}

func (m *moveCall) replyMove(response *pb.MoveResponse) { m.reply(moveResponse(response)) }

func (m *moveCall) failMismatch() {
	move := m.server.state.Move()
	m.failf(pb.Code_CODE_STALE,
		"shard %d cannot take this step of move %d: its slots differ from the map's, or it is in phase %d of move %d",
		m.server.options.Shard, m.number, move.Phase, move.Number)
}

// fetchPage requests the next page from the source.
func (m *moveCall) fetchPage() {
	s := m.server
	from, importing := s.state.CopyPosition(m.number)
	if !importing {
		m.failMismatch()
		return
	}
	export := &pb.Request{Body: &pb.Request_Move{Move: &pb.MoveRequest{
		Move: m.number, Step: pb.MoveStep_MOVE_STEP_EXPORT, Share: m.request.GetShare(), Own: m.request.GetOwn(), From: positionMessage(from),
	}}}
	deadline := cmp.Or(m.deadline, s.loop.Now().Add(s.options.CallTimeout))
	s.loop.Then(func() {
		s.options.Router.Send(txn.ShardID(m.request.GetSource()), export, deadline, func(response *pb.Response, err error) {
			page, malformed := parseImport(response.GetMove().GetPage())
			encoded, unencodable := encodeOperation(importOperation(response.GetMove().GetPage()))
			s.loop.Step(func() {
				if err := cmp.Or(err, malformed, unencodable); err != nil {
					m.failExport(err)
					return
				}
				m.importPage(response.GetMove(), page, encoded)
			})
		})
	})
}

// failExport passes on the error of the source.
func (m *moveCall) failExport(err error) {
	code := pb.Code_CODE_DEADLINE
	if refusal := (*route.Error)(nil); errors.As(err, &refusal) && (refusal.Code == pb.Code_CODE_STALE || refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD) {
		code = refusal.Code
	}
	m.failf(code, "cannot read from the source: %v", err)
}

// nextPage returns the keys that the step will examine, or nil.
func (m *moveCall) nextPage() *history.Scan {
	from, move := parsePosition(m.request.GetFrom()), m.server.state.Move()
	switch step := m.request.GetStep(); {
	case step == pb.MoveStep_MOVE_STEP_EXPORT && len(m.own.Slots) > 0 && !from.AllKeys:
		if rest := placement.RangesFrom(placement.Cover(&m.own.Plan, m.moving()), from.Key); len(rest) > 0 {
			return &history.Scan{Range: txn.Range(rest[0]), NamesOnly: true}
		}
	case step == pb.MoveStep_MOVE_STEP_DROP && move.Phase == history.MoveDropping:
		return &history.Scan{Range: txn.Range{From: move.Position.Key}, NamesOnly: true}
	}
	return nil
}

// moving returns a test for the slots of the request.
func (m *moveCall) moving() func(slot uint16) bool {
	var moving [placement.SlotCount]bool
	for _, slot := range m.own.Slots {
		moving[slot] = true
	}
	return func(slot uint16) bool { return moving[slot] }
}

// crowding counts the moves that have stopped at a crowded disk since the shard has had its share. Time would not do,
// because each cancellation frees the space again.
type crowding struct {
	share, lastMove uint64
	moves           int
}

// persists counts a move, and reports whether to give up.
func (c *crowding) persists(share, move uint64) bool {
	if share != c.share || (move != c.lastMove && c.moves == crowdedMovesMax) {
		*c = crowding{share: share}
	}
	if move != c.lastMove {
		c.lastMove = move
		c.moves++
	}
	return c.moves == crowdedMovesMax
}

// checkRoom checks that the shard can import a page of some size. It stops before the clients run out of disk space.
func (m *moveCall) checkRoom(bytes int64) error {
	s := m.server
	status, limit := s.primary.SpillStatus(), s.options.MemoryMax-s.options.MemoryMax/importReserveRatio
	fits := limit == 0 || s.state.DataBytes()+bytes <= limit
	// Once the horizon has reached the copy, only the next page lets the shard compact.
	frees := status.Frozen || s.primary.HorizonForMemory(s.state.Move().Position.UpTo) != 0
	crowded := s.disk.space.room.Crowded
	givesUp := crowded && s.disk.space.crowding.persists(s.state.Share(), m.number)
	switch {
	case s.disk.isLogFull():
		return errorf(pb.Code_CODE_OVERLOADED, "%s", rows.Slowed)
	case fits && s.disk.store == nil && s.disk.space.current < rows.DiskFull && !crowded:
	case !fits && !s.disk.canSpill():
		return errorf(pb.Code_CODE_LIMIT, "shard %d is full: a move may fill it to %d bytes, "+
			"seven eighths of its memory setting; raise that, or move fewer slots",
			s.options.Shard, limit)
	case givesUp, s.disk.space.settled >= rows.DiskFull,
		!fits && s.disk.store == nil && s.disk.space.room.IfSpilled >= rows.DiskFull:
		return errorf(pb.Code_CODE_LIMIT, "the disk of shard %d is nearly full; free some space, or move fewer slots",
			s.options.Shard)
	case crowded:
		return errorf(pb.Code_CODE_OVERLOADED, "a member of shard %d has no disk space for the move", s.options.Shard)
	case status.SpillDue, status.Saturated && frees, s.disk.space.current >= rows.DiskFull:
		return errorf(pb.Code_CODE_OVERLOADED, "%s", rows.Slowed)
	}
	return nil
}

// importPage logs a page, if the shard has room for it.
func (m *moveCall) importPage(exported *pb.MoveResponse, page history.Import, encoded []byte) {
	s, term := m.server, m.server.servingTerm()
	if term == nil {
		m.failNotServing()
		return
	}
	if err := m.checkRoom(int64(len(encoded))); err != nil && len(page.Objects) > 0 {
		m.fail(err)
		return
	}
	s.propose(term.view, encoded, page, func(result outcome) {
		if result.Err != nil {
			m.failReplication(result.Err)
			return
		}
		position, _ := s.state.CopyPosition(m.number)
		m.replyMove(&pb.MoveResponse{
			Done: exported.GetDone() && result.tookEffect, Newest: exported.GetNewest(), Position: positionMessage(position), Bytes: uint64(len(encoded)),
		})
	})
}

// awaitCut exports a page. After the release, when clients wait for the part, it first has the remaining prepared
// transactions decided.
func (m *moveCall) awaitCut() {
	s := m.server
	s.resolver.activate()
	var blockers []txn.Attempt
	s.state.Prepared(func(p history.Prepared) bool {
		below := p.Txn.TS <= s.state.Move().Cut
		if below {
			blockers = append(blockers, p.Txn.Attempt)
		}
		return below
	})
	if len(blockers) > 0 {
		m.awaitDecisions(blockers, cutWait, m.export, m.export)
	} else {
		m.export()
	}
}

// export needs no read barrier: the versions up to the resolved timestamp are the same on every replica.
func (m *moveCall) export() {
	s, moving := m.server, m.moving()
	page, err := s.state.Export(history.Export{
		Move: m.number, Share: m.request.GetShare(), Within: placement.Cover(&m.own.Plan, moving),
		InPart: func(oid string) bool { return moving(m.own.Plan.Slot(oid)) },
		From:   parsePosition(m.request.GetFrom()), Bytes: (s.options.PageBytesMax + 3) / 4, Steps: movePageSteps,
	})
	switch {
	case errors.Is(err, history.ErrNotSource):
		m.failMismatch()
	case errors.Is(err, history.ErrSnapshotTooOld):
		m.failf(pb.Code_CODE_SNAPSHOT_TOO_OLD, "the copy has fallen behind the history of shard %d", s.options.Shard)
	case err != nil:
		m.failf(pb.Code_CODE_UNAVAILABLE, "%v", err)
	default:
		done, newest := page.To.UpTo == s.state.Resolved(), uint64(s.primary.MaxObserved())
		m.replyWith(func() *pb.Response {
			return moveResponse(&pb.MoveResponse{Done: done, Newest: newest, Page: importMessage(&page)})
		})
	}
}

func (m *moveCall) release() {
	switch s := m.server; {
	case s.state.InMove(m.number, history.MoveReleased):
		m.replyMove(&pb.MoveResponse{Done: true, Cut: uint64(s.state.Move().Cut)})
	case s.state.Share() != m.request.GetShare():
		m.failMismatch()
	default:
		m.reassign(false)
	}
}

// reassign changes the slots with a new term, and then handles the request again.
func (m *moveCall) reassign(final bool) {
	s, change := m.server, reassignment(m.number, final, &m.own)
	if !s.state.MayReassign(change) {
		m.failMismatch()
		return
	}
	s.view.reassign = change
	s.restartTerm(func(err error) {
		if err != nil {
			m.failNotServing()
			return
		}
		m.begin()
	})
}

// settle takes the next step towards the end of a decided move.
func (m *moveCall) settle() {
	s := m.server
	move, takes := s.state.Move(), m.request.GetStep() == pb.MoveStep_MOVE_STEP_TAKE
	switch {
	case m.isSettled():
		m.replyMove(&pb.MoveResponse{Done: true})
	case takes && move.Number == m.number:
		m.reassign(true)
	// A target that has lost its copy, as `viewline force` can cause, must not let the source drop the keys.
	case move.Number < m.number && (move.Phase != history.MoveSettled || takes && s.state.Share() != m.own.Plan.Share(m.own.Slots)):
		m.failMismatch()
	default: // a source that never released the part drops nothing, but must refuse a late release
		drop := s.state.NextDrop(m.number, movePageSteps)
		s.proposeInternal(s.term.view, dropOperation(drop), drop, func(_ bool, err error) {
			if err != nil {
				m.failReplication(err)
				return
			}
			m.replyMove(&pb.MoveResponse{Done: m.isSettled()})
		})
	}
}

func (m *moveCall) isSettled() bool {
	state := m.server.state
	return state.Move().Number > m.number || state.InMove(m.number, history.MoveSettled)
}
