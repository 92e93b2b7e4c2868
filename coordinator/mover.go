package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

const (
	// stepTimeout limits a request to a shard, and copyTimeout the time without progress before the release.
	stepTimeout = 2 * time.Second
	copyTimeout = 10 * time.Second
	// Clients wait for the moving keys from the release on. So the rest of the copy may take only releaseTimeout, or on a
	// slow network releaseRounds times as long as a page, up to releaseTimeoutMax.
	releaseTimeout    = 700 * time.Millisecond
	releaseTimeoutMax = 5 * time.Second
	releaseRounds     = 8
	// pollInterval is the pause while the copy waits for the source to resolve timestamps.
	pollInterval = 10 * time.Millisecond
	// idleTicks is the pause while no move can begin, and backoffTicksMax limits that after cancelled moves. Their unit is
	// Options.tickInterval.
	idleTicks       = 3
	backoffTicksMax = 50
	// moverLifetime is longer than any term.
	moverLifetime = 10 * 365 * 24 * time.Hour
)

var (
	errNotWanted = errors.New("the goal has changed")
	errInherited = errors.New("the coordinator's primary has changed")
	errWriteRate = errors.New("clients write to the moving slots faster than they are copied; move fewer slots, or wait for less load")
	errAsync     = errors.New("the coordinator has durability async, " +
		"so a power cut could undo a move whose source is already deleted")
)

// mover moves slots until the map has reached the goal. It runs on a goroutine of the primary, and takes every step from
// the replicated state of the coordinator and the shards. Safety does not depend on there being only one: the first
// decision in the log counts, and only that is told to the shards. Until then, any failure cancels the move.
type mover struct {
	server     *Server
	term       *term
	env        env.Env
	replicator replication.Replicator
	// moves and layout are the applied state at the last refresh.
	moves  *state.Moves
	layout *state.Map
	began  uint64 // the last move that this mover has proposed
	ticks  int    // the pause after the current move
	sizing partSizing
	need   clientNeed
	// refusal is why the move that it has proposed does not fit, or nil. Only a move that has begun can abandon a goal.
	refusal error

	// Only steps may use these fields; see pb.MovesResponse.
	stage       string
	copiedBytes uint64
}

// startMover starts the term's mover if it is needed and does not run.
func (s *Server) startMover(t *term) {
	if t.mover != nil || !t.serving || s.options.CallShard == nil || !s.state.Moves().HasWork() {
		return
	}
	m := &mover{server: s, term: t, env: s.options.Env, replicator: s.run.Replicator(), ticks: 1}
	t.mover = m
	s.run.Call(moverLifetime, func(ctx context.Context) func() {
		m.run(ctx)
		return func() {
			t.mover = nil
			s.refreshWithin(s.options.tickInterval)
		}
	})
}

func (m *mover) run(ctx context.Context) {
	for ctx.Err() == nil && m.refresh() && m.moves.HasWork() {
		switch move := m.moves.Current; {
		case move == nil:
			m.beginNext(ctx)
		case move.Decision != state.MoveUndecided:
			m.settle(ctx, move)
		case move.Number != m.began: // the source may have released the slots a while ago
			m.decide(ctx, move, errInherited)
		default:
			m.began = 0
			m.decide(ctx, move, m.transfer(ctx, move))
		}
	}
}

// refresh reads the applied state, and reports whether the term lasts.
func (m *mover) refresh() (leads bool) {
	s := m.server
	s.run.Step(func() { m.moves, m.layout, leads = s.state.Moves(), s.state.Map(), s.term == m.term })
	return leads
}

func (m *mover) report(copied uint64, format string, arguments ...any) {
	m.server.run.Step(func() {
		m.stage, m.copiedBytes = fmt.Sprintf(format, arguments...), m.copiedBytes+copied
		m.server.counts.movedBytes += copied
	})
}

func (m *mover) pause(ctx context.Context, wait time.Duration) {
	_ = env.Sleep(ctx, m.env, wait) // run checks ctx
}

// propose logs an operation, and reports whether it took effect. After a failure it pauses.
func (m *mover) propose(ctx context.Context, operation state.Operation) bool {
	s, result := m.server, make(chan bool, 1)
	s.run.Step(func() {
		if s.term != m.term {
			result <- false
			return
		}
		s.propose(m.term, operation, func(applied bool) { result <- applied })
	})
	applied, _ := env.Receive(ctx, m.env, result)
	if !applied {
		m.pause(ctx, s.options.tickInterval)
	}
	return applied
}

// request sends one step of a move to a shard.
func (m *mover) request(ctx context.Context, shard uint32, timeout time.Duration, request *pb.MoveRequest) (*pb.MoveResponse, error) {
	ctx, cancel := env.WithTimeout(ctx, m.env, timeout)
	defer cancel()
	response, err := m.server.options.CallShard(ctx, shard, &pb.Request{Body: &pb.Request_Move{Move: request}})
	return response.GetMove(), err
}

// step returns a request for a step of a move, with some slots of the current map.
func (m *mover) step(move *state.Move, step pb.MoveStep, slots []uint16) *pb.MoveRequest {
	own := &pb.OwnOperation{MapVersion: m.layout.Version, Placement: wire.Placement(&m.layout.Plan), Slots: wire.Slots(slots)}
	share := m.layout.Plan.Share(m.layout.SlotsOf(move.Source))
	return &pb.MoveRequest{Move: move.Number, Step: step, Source: move.Source, Share: share, Own: own}
}

func (m *mover) beginNext(ctx context.Context) {
	unready := m.unready()
	if m.replaceLostTarget(ctx, unready) {
		return
	}
	next := m.moves.Next(m.layout, func(shard uint32) bool { return unready[shard].Missing == "" })
	if next.Number != 0 {
		m.beginPart(ctx, next)
		return
	}
	removed, stage := m.removeUnused(ctx, unready)
	if next.Target != 0 {
		m.reportUnready(next.Target, unready)
	} else {
		m.report(0, "%s", stage)
	}
	if !removed {
		m.pause(ctx, idleTicks*m.server.options.tickInterval)
	}
}

// beginPart asks the source for its size, and begins the move of one part. That bounds the keys that both shards have, and
// the work that a failure wastes.
func (m *mover) beginPart(ctx context.Context, next state.BeginMove) {
	size, err := m.describeShard(ctx, next.Source, stepTimeout)
	if err != nil {
		m.report(0, "%s", waitingFor(next.Source, err))
		m.pause(ctx, m.server.options.tickInterval)
		return
	}
	next.Slots = m.moves.Part(m.layout, next.Source, next.Target, size.GetBytes(), uint64(m.server.options.MovePartBytes))
	count, refusal := m.fitPart(ctx, next)
	if count == 0 && refusal == nil {
		m.report(0, "waiting for disk space at shard %d", next.Target)
		m.pause(ctx, idleTicks*m.server.options.tickInterval)
		return
	}
	next.Slots = next.Slots[:max(count, 1)]
	m.refusal = refusal
	m.began = next.Number
	m.report(0, "starting")
	m.propose(ctx, next)
}

// transfer copies the slots, has the source release them, and copies the rest. It returns nil if the move can be done.
func (m *mover) transfer(ctx context.Context, move *state.Move) error {
	if m.replicator.Status().Durability == "async" { // the shards check their own
		return errAsync
	}
	if m.refusal != nil {
		return &route.Error{Code: pb.Code_CODE_LIMIT, Message: m.refusal.Error()}
	}
	m.server.options.Logger.Info("moving slots", "move", move.Number, "slots", len(move.Slots), "from", move.Source, "to", move.Target)
	page := m.step(move, pb.MoveStep_MOVE_STEP_COPY, move.Slots)
	round, err := m.catchUp(ctx, move, page)
	if err != nil {
		return err
	}
	m.report(0, "switching")
	timeout := min(max(releaseTimeout, releaseRounds*round), releaseTimeoutMax)
	ctx, cancel := env.WithTimeout(ctx, m.env, timeout)
	defer cancel()
	kept := slices.DeleteFunc(m.layout.SlotsOf(move.Source), func(slot uint16) bool { return slices.Contains(move.Slots, slot) })
	released, err := m.request(ctx, move.Source, timeout, m.step(move, pb.MoveStep_MOVE_STEP_RELEASE, kept))
	for err == nil {
		var copied *pb.MoveResponse
		if copied, err = m.request(ctx, move.Target, timeout, page); err == nil && m.reachesCut(copied, released) {
			return nil
		}
	}
	return fmt.Errorf("the copy did not finish within %v of the release: %w", timeout, err)
}

func (m *mover) reachesCut(copied, released *pb.MoveResponse) bool {
	return copied.GetPosition().GetUpTo() >= released.GetCut() // rule: CopyReachesCut (true)
}

// catchUp copies all keys, and then the changes up to the time at which that was finished and the target had all its
// replicas. It returns how long the last page took.
func (m *mover) catchUp(ctx context.Context, move *state.Move, page *pb.MoveRequest) (round time.Duration, _ error) {
	progress, goal := copyProgress{at: m.env.Now()}, uint64(0)
	for m.refresh() && m.moves.WantsCurrent() {
		began := m.env.Now()
		copied, err := m.request(ctx, move.Target, copyTimeout, page)
		if err != nil {
			return 0, err
		}
		now, next := m.env.Now(), copied.GetPosition()
		round = now.Sub(began)
		m.report(copied.GetBytes(), "copying")
		if err := progress.observe(copied, now); err != nil {
			return 0, fmt.Errorf("shard %d: %w", move.Source, err)
		}
		switch {
		case !copied.GetDone(): // the copy is behind the writes, so a pause would only add to its work
		case !next.GetAllKeys():
			m.yield(ctx, round)
		case next.GetUpTo() < cmp.Or(goal, copied.GetNewest()):
			goal = cmp.Or(goal, copied.GetNewest())
			m.pause(ctx, pollInterval)
		default:
			unready := m.unready() // the target may have lost a replica during the copy
			if unready[move.Target].Missing == "" {
				return round, nil
			}
			m.reportUnready(move.Target, unready)
			m.pause(ctx, m.server.options.tickInterval)
			progress.at, goal = m.env.Now(), 0
		}
	}
	return 0, errNotWanted
}

// copyProgress detects a copy that will not finish.
type copyProgress struct {
	position *pb.CopyPosition
	at       time.Time // of the last progress
	// lag is the smallest distance to the source's newest timestamp since the copy last had all changes, or 0 if it has them.
	lag uint64
}

// observe returns an error if for copyTimeout the pages have not advanced, or have not gained on the writes.
func (p *copyProgress) observe(copied *pb.MoveResponse, now time.Time) error {
	next, lag := copied.GetPosition(), uint64(0)
	if !copied.GetDone() {
		lag = max(copied.GetNewest(), next.GetUpTo()+1) - next.GetUpTo()
	}
	advanced := !proto.Equal(next, p.position)
	p.position = next
	switch {
	case advanced && (p.lag == 0 || lag < p.lag):
		p.at, p.lag = now, lag
	case now.Sub(p.at) <= copyTimeout:
	case advanced:
		return errWriteRate
	default:
		return fmt.Errorf("a transaction has been undecided for %v", copyTimeout)
	}
	return nil
}

// decide logs the move as done if failure is nil, and otherwise as cancelled.
func (m *mover) decide(ctx context.Context, move *state.Move, failure error) {
	decision := state.DecideMove{Number: move.Number, Done: failure == nil, Abandon: errors.Is(failure, errAsync)}
	m.ticks = min(2*m.ticks, backoffTicksMax)
	if failure == nil || errors.Is(failure, errNotWanted) || errors.Is(failure, errInherited) {
		m.ticks = 1
	}
	if failure != nil && !errors.Is(failure, errNotWanted) {
		if refusal := (*route.Error)(nil); errors.As(failure, &refusal) && refusal.Code == pb.Code_CODE_LIMIT {
			decision.Abandon, failure = true, errors.New(refusal.Message)
		}
		decision.Failure = failure.Error()
		m.server.options.Logger.Warn("cancelling a move", "move", move.Number, "from", move.Source, "to", move.Target, "error", failure)
	}
	m.propose(ctx, decision)
}

// settle tells both shards the logged decision, and ends the move when they have carried it out. It returns early to be
// called again.
func (m *mover) settle(ctx context.Context, move *state.Move) {
	owner, other := move.Target, move.Source
	if move.Decision == state.MoveCancelled {
		owner, other = other, owner
	}
	taken, err := m.request(ctx, owner, stepTimeout, m.step(move, pb.MoveStep_MOVE_STEP_TAKE, m.layout.SlotsOf(owner)))
	// The source keeps its keys until the target serves them. A target must drop its copy in any case, because it cannot
	// compact meanwhile.
	dropped := false
	if taken.GetDone() || move.Decision == state.MoveCancelled {
		dropped = m.givesUp(ctx, other) || m.drop(ctx, move, other, taken.GetDone())
	}
	if err != nil {
		m.report(0, "%s", waitingFor(owner, err))
	}
	if !taken.GetDone() || !dropped {
		m.pause(ctx, pollInterval)
	} else if m.propose(ctx, state.EndMove{Number: move.Number}) {
		m.server.run.Step(func() {
			m.server.counts.moves[move.Decision]++
			m.stage, m.copiedBytes = "", 0
		})
		m.pause(ctx, time.Duration(m.ticks)*m.server.options.tickInterval)
	}
}

// drop has a shard delete one page of the keys that it does not get, or all pages, and reports whether none is left.
func (m *mover) drop(ctx context.Context, move *state.Move, shard uint32, all bool) bool {
	for page := m.step(move, pb.MoveStep_MOVE_STEP_DROP, nil); m.refresh(); {
		began := m.env.Now()
		response, err := m.request(ctx, shard, stepTimeout, page)
		if err != nil {
			m.report(0, "%s", waitingFor(shard, err))
			return false
		}
		m.report(0, "deleting the keys at shard %d", shard)
		if response.GetDone() || !all {
			return response.GetDone()
		}
		m.yield(ctx, m.env.Now().Sub(began))
	}
	return false
}

// unready returns the shards that may not get slots. Without a planner there are none.
func (m *mover) unready() (shards map[uint32]plan.Shard) {
	s := m.server
	s.run.Step(func() {
		if p := s.planning(); p != nil && s.state.Roster().Version > 0 {
			shards = p.planner.Shards(s.cluster())
		}
	})
	return shards
}

func (m *mover) reportUnready(shard uint32, unready map[uint32]plan.Shard) {
	reason := cmp.Or(unready[shard].Missing, "viewline plan shows the progress")
	m.report(0, "waiting until shard %d has all its replicas: %s", shard, reason)
}

func waitingFor(shard uint32, err error) string {
	return fmt.Sprintf("waiting for shard %d: %v; viewline status says what it needs", shard, err)
}
