package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Call is one request to a group.
type Call struct {
	// Group is the group whose primary receives the request: 0 for the coordinator, n for shard n.
	Group uint32
	// Request holds the body, and must not be modified after the call. The Router sets the id, group and remaining
	// time.
	Request *pb.Request
	// Deadline ends the retries; zero means no deadline.
	Deadline time.Time
	// Timeout also ends them, but starts again while the request or its response is in transit. Zero means none.
	Timeout time.Duration
	// Resend allows a retry even if an earlier attempt may have had an effect. Without it, a request fails with
	// ErrOutcomeUnknown if its stream breaks after it was written.
	Resend bool
	// Paced also applies the group's adaptive timeout. With Resend, that timeout applies to each attempt, until the
	// deadline.
	Paced bool
	// Keys are the keys at which a request with a priority may wait for its turn. They must never change.
	Keys []string
	// Waits is set if the group has just made the caller wait for another transaction, and the request continues that.
	Waits bool
	// OnHeld may be nil.
	OnHeld HoldObserver
}

// HoldObserver learns that a request waits in the Router, where no shard can see it.
type HoldObserver interface {
	// RequestHeld is called on another goroutine when the request is first held back behind others of its keys.
	RequestHeld()
}

// Primary is a group's primary, as far as known.
type Primary struct {
	Group   uint32
	Epoch   uint64
	View    uint64
	Replica uint32
	Address string
}

// Router sends requests to a cluster. Create it with Open and release it with Close.
type Router struct {
	options      Options
	env          env.Env
	start        time.Time
	retryBackoff backoff // between attempts of a request
	redial       backoff // between attempts to connect
	connecting   *connectTimeouts

	current atomic.Pointer[Map]
	bound   atomic.Uint64
	last    atomic.Pointer[issued]
	lag     atomic.Pointer[pace.Lag]
	clock   atomic.Pointer[clockReading]
	// timestampRTT is the round-trip time of a timestamp request.
	timestampRTT MinRTT
	timestamps   *batcher
	bounds       *batcher

	ctx    context.Context // cancelled when the Router is closed
	cancel context.CancelFunc
	work   env.Group
	opened chan struct{} // closed when the first map has arrived, or when it is certain that none will
	once   sync.Once     // guards the closing of opened
	// settled is closed when the subscription first stays with a replica, instead of moving on to the primary.
	settled    chan struct{}
	settleOnce sync.Once

	mu sync.Mutex
	// table holds all requests. calls and bytes are the number and size of those that a caller waits for. lastID
	// numbers the attempts that are written.
	table        table
	calls, bytes int
	lastID       uint64
	staleReads   uint64 // see StaleReads
	local        localCalls
	subscription subscription
	// lacksMap is set if the first update of the latest stream had no map.
	lacksMap bool
	// completed holds finished requests until unlock calls their done functions.
	completed queue
	// timer fires at timerDue, when the first request in the table is due. It is created with the first request.
	timer    env.Timer
	timerDue int64
	// timerMu is held while the timer's function runs, so that Close can wait for it.
	timerMu sync.Mutex

	groups  map[uint32]*group
	nodes   map[string]*node
	cluster [16]byte // all zero until it is known
	// failure is why there is no map, and fatal is set if there never will be one. probes holds the result for each
	// address.
	failure error
	fatal   bool
	probes  map[string]probeResult
	closed  bool
	// survey is nil if the addresses' cluster ids need not be compared. If wrongCluster is set, every request fails
	// with it.
	survey       *survey
	wrongCluster *Error
}

// Open connects to a cluster and returns once it has the first map. ctx bounds only Open, not the lifetime of the
// Router. Errors are ErrOptions; ErrWrongCluster and ErrNoCoordinator, once the addresses have responded; and the
// context's error, or ErrNotConnected after Options.RefusedTimeout, with the result for each address.
func Open(ctx context.Context, options Options) (*Router, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	r := &Router{
		options: options, env: options.Env, start: options.Env.Now(), cluster: options.Cluster,
		retryBackoff: backoff{min: options.BackoffMin, max: options.BackoffMax},
		redial:       backoff{min: options.BackoffMin, max: options.ReconnectMax},
		connecting:   newConnectTimeouts(options.ConnectTimeout),
		opened:       make(chan struct{}),
		settled:      make(chan struct{}),
		groups: map[uint32]*group{CoordinatorGroup: {
			epoch: options.CoordinatorsEpoch, members: slices.Clone(options.Coordinators),
		}},
		nodes: map[string]*node{}, timerDue: never,
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.timestamps = newTimestampBatcher(r)
	r.bounds = newBoundBatcher(r)
	r.startSurvey()
	r.work.Go(r.env, r.watchMap)
	env.Receive(ctx, r.env, r.opened)
	if r.current.Load() != nil && r.awaitSurvey(ctx) == nil {
		return r, nil
	}
	failure := r.watchFailure(ctx)
	return nil, errors.Join(fmt.Errorf("route: open: %w", failure), r.Close())
}

func (r *Router) watchFailure(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch cause := ctxerr.Cause(ctx); {
	case r.fatal || cause == nil:
		return r.failure
	case r.lacksMap && r.current.Load() == nil:
		return fmt.Errorf("%w: %w", cause, ErrNoMap)
	case r.failure == nil:
		return cause
	default:
		return fmt.Errorf("%w: %w", cause, r.failure)
	}
}

// Map returns the newest map; never nil.
func (r *Router) Map() *Map { return r.current.Load() }

// Cluster returns the id of the cluster.
func (r *Router) Cluster() [16]byte { return r.current.Load().Cluster }

// Primaries returns the known primaries, ascending by group.
func (r *Router) Primaries() []Primary {
	r.mu.Lock()
	defer r.mu.Unlock()
	var primaries []Primary
	for id, g := range r.groups {
		if g.hasPrimary() {
			primary := g.primary
			primary.Group = id
			primaries = append(primaries, primary)
		}
	}
	slices.SortFunc(primaries, func(a, b Primary) int { return int(int64(a.Group) - int64(b.Group)) })
	return primaries
}

// Send sends a request to the primary of its group. It follows redirects and retries rejections that had no effect,
// until the deadline. done is called exactly once, on another goroutine, and must not block. It receives a successful
// response or an error; see Certain.
//
// Requests from one goroutine to one node arrive in order, except that requests that end a transaction may overtake
// queued ones, those for a key with many in flight may be overtaken, and a retry goes to the back of the queue.
func (r *Router) Send(call Call, done func(*pb.Response, error)) Sent {
	return r.submit(call, newRequest(call, r.sinceStart(call.Deadline), receiverFunc(done)))
}

// Receiver gets the result of a request; see Send.
type Receiver interface {
	Complete(response *pb.Response, err error)
}

type receiverFunc func(*pb.Response, error)

func (f receiverFunc) Complete(response *pb.Response, err error) { f(response, err) }

// Start is Send without two allocations: it needs no closure, and takes over call.Request instead of copying it. The
// caller must not use that message again.
func (r *Router) Start(call Call, done Receiver) Sent {
	q := newRequest(call, r.sinceStart(call.Deadline), done)
	q.ownsBody = true
	return r.submit(call, q)
}

// submit admits and queues the request of a call.
func (r *Router) submit(call Call, q *request) Sent {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.group = r.groups[call.Group]
	now := r.now()
	if q.anywhere && q.group != nil {
		q.group = q.group.nearest(now, r.random())
	}
	if call.Paced && !call.Resend && q.group != nil {
		q.limit = min(q.limit, int64(q.group.estimator.timeout(q.size)))
	}
	q.limitFrom = now
	r.updateDeadline(q)
	if q.err = r.admissionError(q, call.Group, now); q.err != nil {
		r.respondIfRemoved(q, call.Group)
		refused := func() { q.done.Complete(q.response, q.err) }
		if r.closed {
			r.env.Go(refused)
		} else {
			r.work.Go(r.env, refused)
		}
		return Sent{router: r, request: q}
	}
	if limit, limited := wire.QueueLimit(q.body); limited {
		q.queueUntil, q.impatient = now+int64(limit), limit == 0
	}
	r.count(q, 1)
	q.noteLoad()
	r.add(q, q.deadline)
	if !r.tryLocal(q, now) {
		r.enqueueAt(q, now)
	}
	return Sent{router: r, request: q}
}

// count adjusts the number of requests that callers wait for, by 1 or -1. Watches do not count against CallsMax and
// CallBytesMax, because they are long polls that their callers limit.
func (r *Router) count(q *request, change int) {
	if !q.watch {
		r.calls, r.bytes = r.calls+change, r.bytes+change*q.size
		q.group.calls, q.group.bytes = q.group.calls+change, q.group.bytes+change*q.size
	}
	if q.group.calls == 0 {
		q.group.answeredAt = 0
	}
	if q.isLoad() {
		q.group.gate.AddPending(change)
	}
}

// admissionError returns an error if the Router cannot accept a request. All unreachable groups together may use half
// of CallsMax and CallBytesMax. Each group always has an equal share, and at least one request.
func (r *Router) admissionError(q *request, group uint32, now int64) error {
	switch {
	case q.size > messageBytesMax:
		return &Error{Code: pb.Code_CODE_LIMIT, LimitName: "longest message in bytes", Limit: messageBytesMax, Actual: uint64(q.size)}
	case r.closed:
		return fmt.Errorf("%s: %w", groupname.Label(group), ErrClosed)
	case r.wrongCluster != nil:
		return r.wrongCluster
	case q.group == nil:
		return fmt.Errorf("%s: %w: the map has no group %d", groupname.Label(group), ErrUnknownGroup, group)
	case q.deadline <= now:
		return fmt.Errorf("%s: %w", groupname.Label(group), ErrDeadline)
	case q.watch:
		return nil
	}
	calls, bytes, mostCalls, mostBytes := q.group.calls+1, q.group.bytes+q.size, r.options.CallsMax, r.options.CallBytesMax
	allCalls, allBytes, groups := r.calls+1, r.bytes+q.size, len(r.groups)
	if q.group.unreachable(now) {
		allCalls, allBytes, mostCalls, mostBytes = 1, q.size, mostCalls/2, mostBytes/2
		for _, g := range r.groups {
			if g.unreachable(now) {
				allCalls, allBytes = allCalls+g.calls, allBytes+g.bytes
			}
		}
	}
	if calls > 1 && (allCalls > mostCalls && calls > mostCalls/groups || allBytes > mostBytes && bytes > mostBytes/groups) {
		return fmt.Errorf("%w: %d requests of %d bytes are pending in this client for the %s", ErrOverloaded, calls, bytes, groupname.Label(group))
	}
	return nil
}

// Sent is a request that was passed to Send.
type Sent struct {
	router  *Router
	request *request
}

// Cancel expires the request's deadline. If done has not been called, it is called promptly with what is known. Cancel
// does not block.
func (s Sent) Cancel() {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	s.router.expire(s.request)
	if s.request.slot >= 0 && !s.router.closed {
		s.router.timer.Reset(0) // the caller's deadline may have passed, so it does not wait for the next tick
	}
}

// Held returns how long a completed request was held back behind others of its keys.
func (s Sent) Held() time.Duration { return time.Duration(s.request.heldFor) }

// Withdraw cancels the request if no attempt can have had an effect, and then returns a Certain error, which done also
// receives. Otherwise it does nothing and returns nil.
func (s Sent) Withdraw() error {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	q := s.request
	switch {
	case q.slot < 0 && Certain(q.err):
		return q.err
	case q.slot < 0 || q.node != nil || q.retry.unknown:
		return nil
	default:
		s.router.expire(q)
		return q.failure(ErrDeadline, "")
	}
}

// pendingError describes why the request has no response yet.
func (s Sent) pendingError() error {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	s.request.noteNodeFailure()
	return s.request.failure(errWaiting, s.request.address())
}

// sinceStart converts a time to nanoseconds since the Router's start; the zero time becomes never.
func (r *Router) sinceStart(at time.Time) int64 {
	if at.IsZero() {
		return never
	}
	return int64(at.Sub(r.start))
}

// Do is a blocking Send. If ctx ends first, the error also wraps the context's error.
func (r *Router) Do(ctx context.Context, call Call) (*pb.Response, error) {
	if until, ok := ctx.Deadline(); ok && (call.Deadline.IsZero() || until.Before(call.Deadline)) {
		call.Deadline = until
	}
	type outcome struct {
		response *pb.Response
		err      error
	}
	outcomes := make(chan outcome, 1)
	sent := r.Send(call, func(response *pb.Response, err error) { outcomes <- outcome{response, err} })
	o, ended := env.Receive(ctx, r.env, outcomes)
	if ended {
		return o.response, o.err
	}
	sent.Cancel()
	o, _ = env.Receive(context.Background(), r.env, outcomes)
	if o.err != nil {
		return nil, fmt.Errorf("%w: %w", ctxerr.Cause(ctx), o.err)
	}
	return o.response, nil
}

// Timeout returns the adaptive timeout for a request of this size to a group.
func (r *Router) Timeout(group uint32, bytes int) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[group]; g != nil {
		return g.estimator.timeout(bytes)
	}
	return timeouts.RequestMin
}

// Silence returns for how long a group has answered none of its requests, and whether it has a primary that is not
// suspected.
func (r *Router) Silence(group uint32) (silence time.Duration, hasPrimary bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.groups[group]
	if g == nil {
		return 0, false
	}
	if since := cmp.Or(g.answeredAt, g.silentSince); since != 0 {
		silence = time.Duration(r.now() - since)
	}
	return silence, g.hasPrimary()
}

// Unreachable reports whether a group has left its requests unanswered for timeouts.Unreachable.
func (r *Router) Unreachable(group uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.groups[group]
	return g != nil && g.unreachable(r.now())
}

// ReportPrimary tells the coordinator the primary of a shard and the members of its epoch (nil: those in the map).
// It returns when the map contains them.
func (r *Router) ReportPrimary(ctx context.Context, primary Primary, members []Member) error {
	report := &pb.ReportPrimaryRequest{Primary: &pb.Primary{
		Group: primary.Group, Epoch: primary.Epoch, View: primary.View, Replica: primary.Replica, Address: primary.Address,
	}}
	if members != nil {
		report.Group = &pb.Group{Id: primary.Group, Epoch: primary.Epoch}
		for _, member := range members {
			report.Group.Members = append(report.Group.Members, &pb.Member{
				Replica: member.Replica, Address: member.Address, Witness: member.Witness,
			})
		}
	}
	request := &pb.Request{Body: &pb.Request_ReportPrimary{ReportPrimary: report}}
	_, err := r.Do(ctx, Call{Group: CoordinatorGroup, Request: request, Resend: true})
	return err
}

// Env returns Options.Env.
func (r *Router) Env() env.Env { return r.env }

// Closed reports whether the Router is closed.
func (r *Router) Closed() bool { return r.ctx.Err() != nil }

// Done returns a channel that is closed when the Router is closed.
func (r *Router) Done() <-chan struct{} { return r.ctx.Done() }

// Close fails all pending requests with ErrClosed, and also with ErrOutcomeUnknown if they may have had an effect. When
// it returns, done has been called for every Send that has returned. Close is idempotent, and must not be called from a
// done function.
func (r *Router) Close() error {
	r.mu.Lock()
	r.closed = true
	r.failPending(ErrClosed)
	if r.timer != nil {
		r.timer.Stop()
	}
	r.cancel()
	r.unlock()
	r.timerMu.Lock()
	r.timerMu.Unlock() //nolint:staticcheck // after this, the timer's function does nothing
	r.work.Wait(r.env)
	return nil
}

// failPending fails every request that a caller waits for. The caller holds the lock.
func (r *Router) failPending(err error) {
	for _, q := range slices.Clone(r.table) {
		if q.done != nil {
			r.handleEvent(q, event{kind: eventClosed, address: q.address(), err: err, written: q.node != nil})
		}
	}
}

// now returns the time since the Router's start, in nanoseconds.
func (r *Router) now() int64 { return int64(env.Since(r.env, r.start)) }

func (r *Router) random() uint64 { return r.env.Uint64() }
