package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/base/sys/transit"
	"github.com/viewline/viewline/internal/parts/access/forward"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// version is the version of the wire format.
const version = 1

const (
	streamWindowBytes     = 4 << 20
	connectionWindowBytes = 16 << 20
	bufferBytes           = 64 << 10
	// frameBytesMax limits the size of a frame, so that one large burst does not delay later requests. A larger
	// request gets its own frame.
	frameBytesMax = 1 << 20
	// A node that disappears without closing its connections is noticed after the sum of these times, unless a
	// request notices it earlier.
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	// reasonWait is how long to wait for the server's reason when a stream no longer accepts requests.
	reasonWait = 100 * time.Millisecond
)

// The reasons for which the Router ends a stream.
var (
	errMisdirected = errors.New("route: the stream seems to lead to another node")
	errStalled     = errors.New("route: stream stalled")
	errIdle        = errors.New("route: not in use")
)

// node is the connection to one address. The Router's lock guards it.
type node struct {
	address string
	// groups are the groups whose queued requests go to this node. The one at rotation fills the next frame first.
	groups   []*group
	rotation int
	// wake signals the writer goroutine that requests may be queued.
	wake chan struct{}

	// running is set while the node has a goroutine, and backingOff while that waits to reconnect after a number of
	// consecutive failures.
	running, backingOff bool
	failures            int
	// lastFailure is why the last connection ended or failed. A new connection clears it.
	lastFailure event
	// end cancels the current stream; nil: there is none.
	end context.CancelCauseFunc
	// heard is when the stream last received something, or began.
	heard int64
	// ignoring is set if a request has timed out, and the node has sent nothing since that was written.
	ignoring bool
	// sent holds the requests in flight by id. Invariant: watches is the number of long polls among them, and inFlight
	// counts the rest. taken counts those of the rest that take a slot.
	sent     map[uint64]*request
	watches  int
	inFlight slots
	taken    map[*group]slots
	// lanes may be nil; see isCrowded. Each node has its own, because requests that a hung node has not answered must
	// not hold back those for its successor.
	lanes lanes
	// The node announces these limits for watches, and for the rest.
	watchesMax, requestsMax int

	// frames counts the frames that were written to the stream, the last one at lastWrite. owesFrame is set if another
	// is due even without requests.
	frames    uint64
	lastWrite int64
	owesFrame bool
	// newestAnswered is when the newest request that has a response was written.
	newestAnswered int64
}

// isUnresponsive reports whether the node has failed to respond, and has shown no sign of life since.
func (n *node) isUnresponsive() bool { return n.ignoring || n.lastFailure.err != nil }

// hasQueued reports whether requests are queued for the node.
func (n *node) hasQueued() bool { return slices.ContainsFunc(n.groups, (*group).hasQueued) }

// connect makes one attempt to connect; the caller decides about retries.
func (r *Router) connect(address string, dial []grpc.DialOption) (Connection, error) {
	if r.options.Connect != nil {
		return r.options.Connect(address)
	}
	target, dial := forward.Resolve(address, dial)
	return grpc.NewClient("passthrough:///"+target, slices.Concat([]grpc.DialOption{
		grpc.WithTransportCredentials(transit.Plaintext()),
		grpc.WithNoProxy(),
		dialerFor(target),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connectionWindowBytes),
		grpc.WithReadBufferSize(bufferBytes),
		grpc.WithWriteBufferSize(bufferBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(txn.MessageBytesMax), grpc.MaxCallSendMsgSize(txn.MessageBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 2 * r.connecting.of(address)}), // the caller's timer expires first
	}, dial)...)
}

// disconnect closes a connection in the background, because gRPC waits for seconds if the node has stopped reading.
func (r *Router) disconnect(connection Connection) {
	r.work.Go(r.env, func() { _ = connection.Close() }) // the only possible error is that it is already closed
}

// dialerFor leaves Unix sockets to gRPC's dialer.
func dialerFor(address string) grpc.DialOption {
	if strings.HasPrefix(address, "unix:") {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := fastio.Dial(ctx, address, keepaliveTimeout)
		if err != nil {
			return nil, err
		}
		return transit.Wrap(conn), nil // a caller's own credentials would not do it
	})
}

// run connects to a node as long as requests wait for it. It is the node's goroutine.
func (r *Router) run(n *node) {
	for {
		lived, err := r.runStream(n)
		if r.ctx.Err() == nil {
			r.options.Logger.Debug("stream to node ended", "node", n.address, "error", err)
		}
		_ = env.Sleep(r.ctx, r.env, r.disconnected(n, lived, err)) // the only error is that the Router is closed
		r.mu.Lock()
		n.backingOff, n.running = false, n.hasQueued() && !r.closed
		alive := n.running
		r.mu.Unlock()
		if !alive {
			return
		}
	}
}

// runStream connects once, and exchanges requests and responses until the stream ends. It reports whether a response
// was received.
func (r *Router) runStream(n *node) (lived bool, err error) {
	connection, err := r.connect(n.address, r.options.Dial)
	if err != nil {
		return false, err
	}
	defer r.disconnect(connection)
	ctx, end := context.WithCancelCause(r.ctx)
	defer end(nil)
	stream, greeting, err := r.handshake(ctx, end, n.address, connection)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return false, err
	}
	r.mu.Lock()
	n.end, n.heard, n.watchesMax = end, r.now(), int(greeting.GetWatchesMax())
	n.requestsMax = int(greeting.GetRequestsMax())
	n.lastFailure, n.ignoring = event{}, false
	n.frames = 1 // the handshake
	for _, g := range n.groups {
		g.moved = n.heard
	}
	r.mu.Unlock()
	var writer env.Group
	writer.Go(r.env, func() {
		if err := r.write(ctx, n, stream); err != nil {
			end(err)
		}
	})
	meter := transit.Attach(stream.Context(), r.env.Now, func() { r.noteReceiving(n) })
	for {
		var response *pb.SessionResponse
		if response, err = transit.Receive(meter, stream.Recv); err != nil {
			break
		}
		lived = true
		r.receive(n, response)
	}
	r.mu.Lock()
	n.end = nil // nothing more is written
	r.mu.Unlock()
	end(err)
	writer.Wait(r.env)
	return lived, context.Cause(ctx)
}

// handshake opens a stream and exchanges handshakes within the connect timeout. No request is sent earlier, because its
// outcome would be unknown if the server belongs to another cluster or rejects the stream.
func (r *Router) handshake(
	ctx context.Context, end context.CancelCauseFunc, address string, connection Connection,
) (pb.SessionService_SessionClient, *pb.SessionResponse, error) {
	began, timeout := r.now(), r.connecting.of(address)
	late := r.env.AfterFunc(timeout, func() {
		r.connecting.observe(address, timeout, false)
		end(context.DeadlineExceeded)
	})
	defer late.Stop()
	stream, err := pb.NewSessionServiceClient(connection).Session(ctx, grpc.ForceCodecV2(wire.NewCodec()))
	if err != nil {
		return nil, nil, err
	}
	cluster := r.clusterBytes()
	// After an error of Send, Recv returns the reason for which the server has ended the stream.
	_ = stream.Send(&pb.SessionRequest{Version: version, Cluster: cluster, AcceptsParked: true})
	greeting, err := stream.Recv()
	switch {
	case status.Code(err) == codes.ResourceExhausted:
		return nil, nil, fmt.Errorf("%w: %s", ErrFull, status.Convert(err).Message())
	case status.Code(err) == codes.Unauthenticated, status.Code(err) == codes.PermissionDenied:
		return nil, nil, &Error{Code: pb.Code_CODE_DENIED, Message: status.Convert(err).Message(), Unauthenticated: status.Code(err) == codes.Unauthenticated}
	case err != nil:
		return nil, nil, err
	case greeting.GetVersion() != version:
		return nil, nil, fmt.Errorf("%w: the server uses version %d", ErrVersion, greeting.GetVersion())
	case len(cluster) > 0 && string(greeting.GetCluster()) != string(cluster):
		return nil, nil, fmt.Errorf("%w: %x", ErrWrongCluster, greeting.GetCluster())
	case !late.Stop():
		return nil, nil, context.DeadlineExceeded
	default:
		r.connecting.observe(address, time.Duration(r.now()-began), true)
		return stream, greeting, nil
	}
}

// write sends the waiting requests in frames until the stream ends.
func (r *Router) write(ctx context.Context, n *node, stream pb.SessionService_SessionClient) error {
	var frame []*pb.Request
	for {
		env.Yield(r.env) // let runnable goroutines add their requests to this frame
		r.timestamps.shareFrame(n)
		var due bool
		if frame, due = r.fill(n, frame[:0]); !due {
			if _, woken := env.Receive(ctx, r.env, n.wake); !woken {
				return nil
			}
			continue
		}
		if err := stream.Send(&pb.SessionRequest{Requests: frame}); err != nil {
			_ = env.Sleep(ctx, r.env, reasonWait) // the receiving goroutine gets the reason, if the server sent one
			return err
		}
		clear(frame)
	}
}

// fill moves queued requests into the next frame, up to the in-flight limit. From now on they count as written. It
// reports whether the frame must be sent.
func (r *Router) fill(n *node, frame []*pb.Request) ([]*pb.Request, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.end == nil {
		return frame, false
	}
	now, size := r.now(), 0
	n.rotation++
	for i := range n.groups {
		g := n.groups[(n.rotation+i)%len(n.groups)]
		for {
			q := r.pick(n, g)
			if q == nil || size > 0 && size+q.size > frameBytesMax {
				break
			}
			size += q.size
			r.lastID++
			if q.anywhere {
				r.staleReads++
			}
			q.queue.remove(q)
			q.node, q.id, q.written, q.enqueued = n, r.lastID, now, max(q.enqueued, g.moved)
			q.frame = n.frames + 1
			n.addInFlight(q)
			frame = append(frame, q.takeMessage(now))
		}
		for _, observer := range g.onHeld {
			r.work.Go(r.env, observer.RequestHeld)
		}
		g.onHeld = nil
	}
	n.groups = slices.DeleteFunc(n.groups, func(g *group) bool {
		if !g.hasQueued() {
			g.node = nil
		}
		return g.node == nil
	})
	if len(frame) == 0 && !n.owesFrame {
		return frame, false
	}
	n.frames++
	n.lastWrite = now
	n.owesFrame = false
	return frame, true
}

// sentInOrder returns the requests in flight in a fixed order, so that a seed replays.
func (n *node) sentInOrder() []*request {
	return slices.SortedFunc(maps.Values(n.sent), func(a, b *request) int { return cmp.Compare(a.id, b.id) })
}

// addInFlight assigns a slot at the node to a request.
func (n *node) addInFlight(q *request) {
	n.sent[q.id] = q
	n.count(q, 1)
}

// free releases a request's slot at its node.
func (r *Router) free(q *request) {
	delete(q.node.sent, q.id)
	q.node.count(q, -1)
	q.node = nil
	q.group.release(q)
	r.dispatch(q.group)
}

// abandon detaches a request from its attempt in flight, which keeps its slot at the node.
func (r *Router) abandon(q *request) {
	rest := &request{group: q.group, endsTxn: q.endsTxn, watch: q.watch, keys: q.keys, priority: q.priority, node: q.node, id: q.id, written: q.written, deadline: never}
	// Its late response is still a measurement, and in an overload the most telling one.
	rest.load, rest.isCommit, rest.size = q.load, q.isCommit, q.size
	rest.wait = q.wait
	rest.last, rest.enqueued, rest.heldFor = q.last, q.enqueued, q.heldFor
	rest.node.sent[rest.id], q.node = rest, nil
	r.add(rest, stalledAt(rest.written, rest.node.heard, int64(r.options.StallTimeout)))
}

// remaining returns the time until a deadline in milliseconds, at least 1; or 0 if there is no deadline.
func remaining(deadline, now int64) uint32 {
	if deadline == never {
		return 0
	}
	return uint32(min(max((deadline-now+int64(time.Millisecond)-1)/int64(time.Millisecond), 1), math.MaxUint32))
}

// receive passes responses to their requests, and ignores unknown ids.
func (r *Router) receive(n *node, frame *pb.SessionResponse) {
	r.mu.Lock()
	defer r.unlock()
	n.heard, n.ignoring = r.now(), false
	if received := frame.GetFramesReceived(); received > 0 {
		r.noteSending(n, received)
	}
	for _, response := range frame.GetResponses() {
		q := n.sent[response.GetId()]
		if q == nil {
			r.noteParked(n, response.GetParked())
			continue
		}
		r.free(q)
		n.newestAnswered = max(n.newestAnswered, q.written)
		q.measure(response, n.heard)
		if q.done == nil {
			r.remove(q)
			continue
		}
		q.group.answeredAt = n.heard
		e := event{kind: eventResponse, address: n.address, anywhere: q.anywhere}
		switch body := response.GetBody().(type) {
		case *pb.Response_Error:
			e.kind, e.refusal = eventRejected, serverError(body.Error)
			e.isHandedBack = response.GetAwaitedDecision() && e.refusal.Code == pb.Code_CODE_DEADLINE
		case nil:
			e.kind, e.refusal = eventRejected, &Error{Code: pb.Code_CODE_INTERNAL, Message: "a response without a body"}
		default:
			q.response = response
			if lag := response.GetLag(); lag != nil {
				r.recordLag(wire.ParseLag(lag), 0)
			}
			if !q.anywhere {
				q.group.noteServed(n, n.heard)
			}
			if q.measuresGroup(n.heard) {
				q.group.estimator.observe(time.Duration(n.heard-q.enqueued), n.heard)
			}
		}
		if e.kind == eventRejected {
			e.err = e.refusal
		}
		if q.group.noteDenial(e, n.heard) >= r.options.StallTimeout {
			q.group.deniedSince = n.heard
			n.end(errMisdirected)
		}
		r.handleEvent(q, e)
		r.advance(q.group, n.heard)
	}
	if len(n.groups) > 0 {
		env.Notify(n.wake)
	}
}

// disconnected handles the end or failure of a connection, and returns the backoff before the next one. Queued requests
// are sent elsewhere.
func (r *Router) disconnected(n *node, lived bool, err error) time.Duration {
	r.mu.Lock()
	defer r.unlock()
	if lived {
		n.failures = 0
	}
	n.failures++
	n.backingOff = true
	// The requests below may be enqueued for this node again, and then get lastFailure as their event.
	n.lastFailure = event{kind: eventNoStream, address: n.address, err: err}
	if !errors.Is(err, ErrFull) && !errors.Is(err, ErrDenied) && !errors.Is(err, ErrVersion) {
		cause := fmt.Errorf("%w: %s: %w", ErrNotConnected, r.describeAddress(n.address), err)
		n.lastFailure = event{kind: eventBroken, address: n.address, err: cause}
	}
	groups := slices.Clone(n.groups)
	for _, q := range n.sentInOrder() {
		r.free(q)
		if q.done == nil {
			r.remove(q)
			continue
		}
		r.handleEvent(q, event{kind: eventBroken, address: n.address, err: fmt.Errorf("route: the stream to %s broke: %w", n.address, err)})
	}
	for _, g := range groups {
		for q := g.first(); q != nil && (n.lastFailure.kind == eventNoStream || g.single != nil); q = g.first() {
			r.handleEvent(q, n.lastFailure)
		}
		g.failed(n.address)
		r.dispatch(g)
	}
	return r.redial.delay(n.failures-1, r.random())
}
