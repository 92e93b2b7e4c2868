package route

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/text/groupname"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// gateTick is how often a gate checks its waiting calls, besides after each response.
const gateTick = 4 * time.Millisecond

// NewCall describes a caller's work that has not sent a request yet.
type NewCall struct {
	Began time.Time
	// Deadline is when the call must have finished, and StartBy the last time at which it may start. Both
	// may be zero.
	Deadline, StartBy time.Time
	// Reads and Commits are the expected rounds of requests.
	Reads, Commits int
}

// BusyError is the ErrOverloaded of a call that a gate has refused. An overloaded client returns very many, so the text is
// formatted only on demand.
type BusyError struct {
	group   uint32
	pending int
}

// Error names the group.
func (e *BusyError) Error() string {
	return fmt.Sprintf("%s is busy with %d requests of this client, so the call could not finish in time",
		groupname.Phrase(e.group), e.pending)
}

// Unwrap returns ErrOverloaded.
func (e *BusyError) Unwrap() error { return ErrOverloaded }

// Admit waits until a group has room for a new call; see gate. It returns a *BusyError if the call cannot finish in
// time. If ctx ends first, the error wraps its cause.
func (r *Router) Admit(ctx context.Context, group uint32, call NewCall) error {
	g, t, err := r.arrive(group, call)
	if t == nil {
		return err
	}
	admitted, inTime := env.Receive(ctx, r.env, t.admitted)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case admitted:
		g.gate.starting--
		return nil
	case inTime:
		return &BusyError{group, g.gate.pending}
	}
	g.gate.cancel(t)
	if now := r.now(); !g.gate.mayRefuse(t.timeout(), r.stateOf(g, now), now) {
		return fmt.Errorf("%w: %s does not respond", ctxerr.Cause(ctx), groupname.Phrase(group))
	}
	return fmt.Errorf("%w: %w", ctxerr.Cause(ctx), &BusyError{group, g.gate.pending})
}

// AdmitCommit returns a *BusyError if a group's overload leaves too little time for a commit.
func (r *Router) AdmitCommit(group uint32, began, deadline time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.groups[group], r.now()
	if g == nil || g.gate.admitCommit(int64(deadline.Sub(began)), r.sinceStart(deadline)-now, r.stateOf(g, now), now) {
		return nil
	}
	return &BusyError{group, g.gate.pending}
}

// arrive returns the ticket of a call that has to wait, or else the result of Admit.
func (r *Router) arrive(id uint32, call NewCall) (*group, *ticket, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.groups[id], r.now()
	t := ticket{
		began: max(r.sinceStart(call.Began), 0), deadline: r.sinceStart(call.Deadline), startBy: r.sinceStart(call.StartBy),
		reads: int64(call.Reads), commits: int64(call.Commits),
	}
	if g == nil { // its first request fails
		return nil, nil, nil
	}
	switch g.gate.arrive(&t, r.stateOf(g, now), now) {
	case arrivalStarts:
		return nil, nil, nil
	case arrivalRefused:
		return nil, nil, &BusyError{id, g.gate.pending}
	default:
		waiting := t // only this copy is allocated
		g.gate.enqueue(&waiting)
		r.tick(g)
		return g, &waiting, nil
	}
}

func (r *Router) stateOf(g *group, now int64) groupState {
	return groupState{
		down: r.closed || !g.hasPrimary() || g.unreachable(now), room: r.options.OutstandingMax - g.others.length,
	}
}

// advance admits the waiting calls for which a group has room.
func (r *Router) advance(g *group, now int64) {
	if len(g.gate.waiting) > 0 {
		g.gate.advance(r.stateOf(g, now), now)
	}
}

// tick checks a gate periodically while calls wait at it.
func (r *Router) tick(g *group) {
	if g.gate.ticking || len(g.gate.waiting) == 0 {
		return
	}
	g.gate.ticking = true
	r.env.AfterFunc(gateTick, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		now := r.now()
		g.gate.expire(r.stateOf(g, now), now)
		r.advance(g, now)
		g.gate.ticking = false
		r.tick(g)
	})
}

// isLoad reports whether a request counts at its group's gate.
func (r *request) isLoad() bool { return !r.watch && !r.endsTxn && !r.anywhere }

// noteLoad stores the load that a new read or commit meets. Other requests are not measured.
func (r *request) noteLoad() {
	switch r.body.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot:
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		r.isCommit = true
	default:
		return
	}
	if r.isLoad() {
		r.load = r.group.gate.pending
	}
}

// measure passes the latency of a response to the gate, if that shows the group's load.
func (r *request) measure(response *pb.Response, now int64) {
	switch refusal := response.GetError(); {
	case r.load == 0: // see noteLoad
	case r.last != nil: // rule: SkipRetried
	case r.heldFor > 0: // rule: SkipHeld
	case r.size > sampleBytesMax: // rule: SkipLarge
	case response.GetAwaitedDecision(): // rule: SkipAwaitedDecision
	case refusal != nil && refusal.GetCode() != pb.Code_CODE_DEADLINE: // rule: SkipErrors, MeasureExpired
	default:
		queued := int64(response.GetQueuedMicros()) * int64(time.Microsecond) // rule: SubtractTurnWait
		r.group.gate.observe(r.isCommit, now-r.enqueued-queued, r.load, now)
	}
}

// CountRefusal notes that the caller has refused a call because a group is overloaded. The next request reports it.
func (r *Router) CountRefusal(group uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[group]; g != nil {
		g.gate.unreported++
	}
}
