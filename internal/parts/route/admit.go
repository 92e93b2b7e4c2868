package route

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/route/gate"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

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

// waitingCall is a call in the queue of a gate.
type waitingCall struct {
	gate.Ticket
	decision chan bool
}

// Wake implements gate.Waiter.
func (w *waitingCall) Wake(admitted bool) { w.decision <- admitted }

// Admit waits until a group has room for a new call; see package gate. It returns a *BusyError if the call cannot
// finish in time. If ctx ends first, the error wraps its cause.
func (r *Router) Admit(ctx context.Context, group uint32, call NewCall) error {
	g, t, err := r.arrive(group, call)
	if t == nil {
		return err
	}
	admitted, inTime := env.Receive(ctx, r.env, t.decision)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case admitted:
		g.gate.Started()
		return nil
	case inTime:
		return &BusyError{group, g.gate.Pending()}
	}
	g.gate.Cancel(&t.Ticket)
	if now := r.now(); !g.gate.MayRefuse(t.Timeout(), r.stateOf(g, now), now) {
		return fmt.Errorf("%w: %s does not respond", ctxerr.Cause(ctx), groupname.Phrase(group))
	}
	return fmt.Errorf("%w: %w", ctxerr.Cause(ctx), &BusyError{group, g.gate.Pending()})
}

// AdmitCommit returns a *BusyError if a group's overload leaves too little time for a commit.
func (r *Router) AdmitCommit(group uint32, began, deadline time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.groups[group], r.now()
	if g == nil || g.gate.AdmitCommit(int64(deadline.Sub(began)), r.sinceStart(deadline)-now, r.stateOf(g, now), now) {
		return nil
	}
	return &BusyError{group, g.gate.Pending()}
}

// arrive returns a call that has to wait, or else the result of Admit.
func (r *Router) arrive(id uint32, call NewCall) (*group, *waitingCall, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.groups[id], r.now()
	t := gate.Ticket{
		Began:    max(r.sinceStart(call.Began), 0),
		Deadline: r.sinceStart(call.Deadline), StartBy: r.sinceStart(call.StartBy),
		Reads: int64(call.Reads), Commits: int64(call.Commits),
	}
	if g == nil { // its first request fails
		return nil, nil, nil
	}
	switch g.gate.Arrive(&t, r.stateOf(g, now), now) {
	case gate.Starts:
		return nil, nil, nil
	case gate.Refused:
		return nil, nil, &BusyError{id, g.gate.Pending()}
	default:
		waiting := &waitingCall{Ticket: t, decision: make(chan bool, 1)} // only this copy is allocated
		g.gate.Enqueue(&waiting.Ticket, waiting)
		r.tick(g)
		return g, waiting, nil
	}
}

func (r *Router) stateOf(g *group, now int64) gate.GroupState {
	return gate.GroupState{
		Down: r.closed || !g.hasPrimary() || g.unreachable(now), Room: r.options.OutstandingMax - g.others.length,
	}
}

// advance admits the waiting calls for which a group has room.
func (r *Router) advance(g *group, now int64) {
	if g.gate.Waiting() > 0 {
		g.gate.Advance(r.stateOf(g, now), now)
	}
}

// tick checks a gate periodically while calls wait at it.
func (r *Router) tick(g *group) {
	if g.gateTicks || g.gate.Waiting() == 0 {
		return
	}
	g.gateTicks = true
	r.env.AfterFunc(time.Duration(gate.Tick), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		now := r.now()
		g.gate.Expire(r.stateOf(g, now), now)
		r.advance(g, now)
		g.gateTicks = false
		r.tick(g)
	})
}

// isLoad reports whether a request counts at its group's gate.
func (r *request) isLoad() bool { return !r.watch && !r.endsTxn && !r.anywhere && r.wait != longWait }

// noteLoad stores the load that a new read or commit meets. Other requests are not measured.
func (r *request) noteLoad() {
	isMeasured := r.isCommit || r.body.GetRead() != nil || r.body.GetSnapshot() != nil
	if isMeasured && r.isLoad() {
		r.load = r.group.gate.Pending()
	}
}

// measure passes the response to a read or a commit to the gate.
func (r *request) measure(response *pb.Response, now int64) {
	if r.load != 0 { // see noteLoad
		r.group.gate.Measure(r.describeForGate(response, now), now)
	}
}

func (r *request) describeForGate(response *pb.Response, now int64) gate.Response {
	return gate.Response{
		Load:            r.load,
		Latency:         now - r.enqueued,
		TurnWait:        int64(response.GetQueuedMicros()) * int64(time.Microsecond),
		IsCommit:        r.isCommit,
		Retried:         r.last != nil,
		Held:            r.heldFor > 0,
		Large:           r.size > sampleBytesMax,
		AwaitedDecision: response.GetAwaitedDecision(),
		Failed:          response.GetError() != nil,
		Expired:         response.GetError().GetCode() == pb.Code_CODE_DEADLINE,
	}
}

// CountRefusal notes that the caller has refused a call because a group is overloaded. The next request reports it.
func (r *Router) CountRefusal(group uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[group]; g != nil {
		g.gate.CountRefusal()
	}
}
