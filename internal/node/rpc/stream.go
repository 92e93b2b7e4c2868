package rpc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/transit"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/parts/wire/frame"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// flushBytesMax limits the size of a frame, so that a large burst of responses does not delay later ones. A larger response
	// gets its own frame.
	flushBytesMax = 1 << 20
	// creditBytes is gRPC's write quota for a stream. gRPC accepts a message of any size while some of the quota is left.
	creditBytes = 64 << 10
	// streamWatchesMax limits the watch requests in flight on a stream. They wait for seconds, so they do not count against
	// RequestsMax. Each shard has its own limit too.
	streamWatchesMax = 1 << 16
	// streamItemsExtra is the room in the writer's queue for watches, for spare requests with their rejections and
	// reports, and for a receipt.
	streamItemsExtra = streamWatchesMax + 4*streamSpareRequests + 1
)

// sessionServer is the SessionService.
type sessionServer struct {
	pb.UnimplementedSessionServiceServer
	streams *StreamServer
}

// clientStream is one client's stream. It uses three goroutines: the reader dispatches requests, the writer sends responses, and
// gRPC's handler goroutine waits for the stream to end.
type clientStream struct {
	id     uint64
	node   *StreamServer
	stream pb.SessionService_SessionServer
	writer *frame.Writer[*pb.Response]
	caller *caller
	name   string // see traceName; only the reader uses it
	// isRestore is set if the client is `viewline restore`.
	isRestore bool
	openCount *int // the field of node.openCounts that counts this stream; guarded by node.mu
	// ended is canceled by end, or when the node closes. Its cause is the status for the client, or errFinished.
	ended context.Context
	end   context.CancelCauseFunc
	// aborted is canceled when queued responses exceed the limits or are not read in time; see abort.
	aborted      context.Context
	cancelWrites context.CancelFunc
	// handshakeTimer ends the stream if no first frame arrives. writeTimer runs while a frame is being sent, and aborts the
	// stream if that takes too long.
	handshakeTimer, writeTimer env.Timer
	// framesReceived counts the client's frames. receiptQueued is set while the writer has a receipt; see queueReceipt.
	framesReceived atomic.Uint64
	receiptQueued  atomic.Bool

	mu          sync.Mutex
	pending     map[uint64]struct{} // ids of the requests in flight; at most requestsMax, not counting watches
	watches     int                 // watches among them; at most streamWatchesMax
	parked      int                 // parked requests among them; at most streamParkedMax
	unreported  []parkedRequest     // those of which the client does not know yet
	unsent      int                 // requests whose responses are not sent yet, and reports; see lockWithCapacity
	queuedBytes [classCount]int     // size of the queued responses by class; at most ResponseBytesMax in total
	drained     chan struct{}       // closed when unsent decreases; nil if nothing waits for that
	idle        chan struct{}       // closed when pending becomes empty; nil if nothing waits for that
}

// errFinished means that the client has closed its side of the stream, and all its requests have completed.
var errFinished = errors.New("node: the stream is finished")

// Session serves one client's stream until either side ends it.
func (s *sessionServer) Session(stream pb.SessionService_SessionServer) error {
	c, err := s.streams.openStream(stream)
	if err != nil {
		return err
	}
	env.Receive(context.Background(), s.streams.options.Env, c.ended.Done())
	s.streams.closeStream(c)
	if err := context.Cause(c.ended); !errors.Is(err, errFinished) {
		return err
	}
	return nil
}

// streamLimitError rejects a client at the stream limit.
func streamLimitError(streams int) error {
	message := fmt.Sprintf("this node has reached its limit of %d client streams (sessions_max in its node.toml)", streams)
	return clientLimitError(message, "sessions", streams)
}

// clientLimitError rejects a client. The status has a *pb.Error in its details, so that the client can try another node
// and report the reason.
func clientLimitError(message, name string, limit int) error {
	full, err := status.New(codes.ResourceExhausted, message).WithDetails(&pb.Error{
		Code: pb.Code_CODE_OVERLOADED, Message: message, LimitName: name, Limit: uint64(limit), Actual: uint64(limit) + 1,
	})
	if err != nil {
		return status.Error(codes.ResourceExhausted, message)
	}
	return full.Err()
}

func shutdownError() error { return status.Error(codes.Unavailable, "the node is shutting down") }

// fromNode reports whether another node of the cluster opened the stream. Nodes of older versions count as clients.
func fromNode(ctx context.Context, who *caller) bool {
	if who != nil && who.identity.Kind != access.Node { // the user agent is not authenticated
		return false
	}
	return slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, "user-agent"), func(agent string) bool {
		return strings.HasPrefix(agent, NodeUserAgent)
	})
}

// openStream registers a stream and starts its reader.
func (srv *StreamServer) openStream(stream pb.SessionService_SessionServer) (*clientStream, error) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if srv.closed {
		return nil, shutdownError()
	}
	who := srv.options.Guard.callerOf(stream.Context())
	taken, limit := &srv.openCounts.clients, srv.options.SessionsMax
	if fromNode(stream.Context(), who) {
		taken, limit = &srv.openCounts.nodes, nodeStreamsMax
	}
	if *taken >= limit {
		srv.counters.streamsRejected.Add(1)
		return nil, streamLimitError(*taken)
	}
	if taken == &srv.openCounts.clients && *taken >= srv.clientsForMemory() {
		srv.counters.streamsRejected.Add(1)
		return nil, srv.memoryLimitError()
	}
	*taken++
	s := &clientStream{
		id: srv.counters.streams.Add(1), node: srv, stream: stream, caller: who, isRestore: isRestore(stream.Context()), openCount: taken,
		pending: map[uint64]struct{}{},
	}
	srv.streams[s] = struct{}{}
	s.ended, s.end = context.WithCancelCause(srv.stopping)
	s.aborted, s.cancelWrites = context.WithCancel(context.Background())
	// A client that opens streams and sends nothing must not exhaust the stream limit.
	s.handshakeTimer = srv.options.Env.AfterFunc(srv.options.HandshakeTimeout, func() {
		s.end(status.Error(codes.DeadlineExceeded, "timed out waiting for the first frame"))
	})
	s.writeTimer = srv.options.Env.AfterFunc(srv.options.ResponseTimeout, s.abort)
	s.writeTimer.Stop()
	s.writer = frame.NewWriter(frame.Options[*pb.Response]{
		Env: srv.options.Env, ItemsMax: srv.options.responsesMax() + streamItemsExtra,
		BytesMax: srv.options.ResponseBytesMax, FlushBytesMax: flushBytesMax, Size: itemBytes,
	}, s.flush)
	// Recv returns only when the stream ends, and the stream ends only when its handler returns. Reading therefore has
	// its own goroutine, so that the node can end both when it closes.
	srv.running.Go(srv.options.Env, func() {
		s.end(s.receive())
		s.notifyHandlers()
	})
	return s, nil
}

// notifyHandlers tells the replicas that the stream has ended.
func (s *clientStream) notifyHandlers() {
	replicas := *s.node.replicas.Load()
	for _, group := range slices.Sorted(maps.Keys(replicas)) {
		if handler := replicas[group].StreamHandler; handler != nil {
			handler.EndSession(s.id)
		}
	}
}

// closeStream lets the client read its remaining responses, and removes the stream. The writer of an aborted stream is
// blocked on the stream until the gRPC handler, which calls closeStream, returns; so another goroutine waits for the writer.
func (srv *StreamServer) closeStream(s *clientStream) {
	s.handshakeTimer.Stop()
	srv.running.Go(srv.options.Env, s.release)
	env.Receive(s.aborted, srv.options.Env, s.writer.Done())
	srv.mu.Lock()
	defer srv.mu.Unlock()
	*s.openCount--
	delete(srv.streams, s)
}

// release waits for the writer to stop, and returns the stream's bytes to the node's budgets.
func (s *clientStream) release() {
	s.writer.Close()
	s.cancelWrites()
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, bytes := range s.queuedBytes {
		s.node.budgets[k].release(bytes)
	}
	s.queuedBytes = [classCount]int{}
}

// idleSignal returns a channel that is closed once no request is in flight.
func (s *clientStream) idleSignal() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle == nil {
		s.idle = make(chan struct{})
	}
	idle := s.idle
	s.signalIdle()
	return idle
}

// signalIdle closes idle if nothing is pending. The caller holds the lock.
func (s *clientStream) signalIdle() {
	if s.idle != nil && len(s.pending) == 0 {
		close(s.idle)
		s.idle = nil
	}
}

// receive handles the client's frames in order. It returns why the stream is over.
func (s *clientStream) receive() error {
	var meter *transit.Meter
	for {
		message, err := transit.Receive(meter, s.stream.Recv)
		if errors.Is(err, io.EOF) {
			env.Receive(s.ended, s.node.options.Env, s.idleSignal())
			return errFinished
		}
		if err != nil {
			return err
		}
		s.node.counters.frames.Add(1)
		if s.framesReceived.Add(1) == 1 {
			s.handshakeTimer.Stop()
			meter = transit.Attach(s.stream.Context(), s.node.options.Env.Now, s.queueReceipt)
			if err := s.handshake(message); err != nil {
				return err
			}
		}
		s.handle(message.GetRequests())
	}
}

// queueReceipt tells the client that a frame is arriving slowly. In the writer's queue, a receipt is a nil response.
func (s *clientStream) queueReceipt() {
	if !s.receiptQueued.Swap(true) {
		s.writer.Put(nil)
	}
}

// itemBytes returns the size of a response or a receipt.
func itemBytes(response *pb.Response) int {
	if response == nil {
		return 0
	}
	return responseBytes(response)
}

// newFrame returns the frame for some items of the writer's queue.
func (s *clientStream) newFrame(items []*pb.Response) *pb.SessionResponse {
	at := slices.Index(items, nil)
	if at < 0 {
		return &pb.SessionResponse{Responses: items}
	}
	s.receiptQueued.Store(false)
	return &pb.SessionResponse{Responses: slices.Delete(items, at, at+1), FramesReceived: s.framesReceived.Load()}
}

// handshake sends the server's first frame, and rejects a client with another protocol version or cluster id.
func (s *clientStream) handshake(first *pb.SessionRequest) error {
	greeting := &pb.SessionResponse{Version: StreamVersion, Cluster: s.node.options.Cluster[:], WatchesMax: streamWatchesMax}
	greeting.ShardFormat = wire.FormatServed
	greeting.RequestsMax = uint32(s.requestsMax())
	if err := s.stream.Send(greeting); err != nil {
		return err
	}
	bad := s.node.checkHandshake(first)
	if bad == nil {
		return nil
	}
	for _, request := range first.GetRequests() {
		s.reject(request.GetId(), bad)
	}
	return status.Error(codes.FailedPrecondition, bad.GetMessage())
}

// checkHandshake returns an error if a stream with this first frame must be refused.
func (srv *StreamServer) checkHandshake(first *pb.SessionRequest) *pb.Error {
	if version := first.GetVersion(); version != StreamVersion {
		return &pb.Error{
			Code:    pb.Code_CODE_VERSION,
			Message: fmt.Sprintf("unsupported stream version %d; this node supports %d", version, StreamVersion),
		}
	}
	if id := first.GetCluster(); len(id) > 0 && string(id) != string(srv.options.Cluster[:]) {
		return &pb.Error{
			Code:    pb.Code_CODE_WRONG_CLUSTER,
			Message: "this is cluster " + hex.EncodeToString(srv.options.Cluster[:]),
		}
	}
	return nil
}

// handle dispatches the requests of a frame to their handlers in order, or rejects them.
func (s *clientStream) handle(requests []*pb.Request) {
	now, from := s.node.options.Env.Now(), s.caller.describe(s.id)
	// One allocation for all calls of a frame. The slice never grows, because there are pointers to its elements.
	calls := make([]call, 0, min(len(requests), s.node.options.RequestsMax))
	var arrival *trace.Arrival
	for _, request := range requests {
		if rejection := s.caller.authorizeRequest(request); rejection != nil {
			s.auditDenial(request, rejection)
			s.reject(request.GetId(), rejection)
			continue
		}
		bytes := budgetedBytes(request)
		host := s.admit(request, bytes)
		if host == nil {
			continue
		}
		if len(calls) == cap(calls) {
			calls = make([]call, 0, s.node.options.RequestsMax)
		}
		calls = append(calls, call{
			clientStream: s, replica: host, id: request.GetId(), watch: request.GetWatch() != nil, bytes: int32(bytes),
		})
		var deadline time.Time
		if millis := request.GetRemainingMillis(); millis > 0 {
			deadline = now.Add(time.Duration(millis) * time.Millisecond)
		}
		s.node.counters.requests.Add(1)
		c := &calls[len(calls)-1]
		if observer := s.node.options.RequestObserver; observer != nil {
			c.observe, c.received = observer(request), now
		}
		if host.Trace.Active() {
			if arrival == nil {
				arrival = host.Trace.Arrive(s.traceName())
			}
			c.arrival, c.request = arrival, request
		}
		from.Parker = c
		respond := s.wrapRespond(request, c.respond)
		if host.StreamHandler != nil {
			host.StreamHandler.HandleFrom(from, request, deadline, respond)
		} else {
			host.Handler.Handle(request, deadline, respond)
		}
	}
}

// traceName names the client in traces: "node" or the user's name, if any, and the address.
func (s *clientStream) traceName() string {
	if s.name != "" {
		return s.name
	}
	ctx := s.stream.Context()
	if fromNode(ctx, s.caller) {
		s.name = "node"
	} else if s.caller != nil {
		s.name = s.caller.identity.Name
	}
	if from, ok := peer.FromContext(ctx); ok && from.Addr != nil {
		s.name = strings.TrimPrefix(s.name+"@"+from.Addr.String(), "@")
	}
	return s.name
}

// admit registers a request as in flight and returns its replica, or rejects it and returns nil. bytes are its
// budgetedBytes.
func (s *clientStream) admit(request *pb.Request, bytes int) *Replica {
	host := s.node.replica(request.GetGroup())
	s.lockWithCapacity()
	defer s.mu.Unlock()
	s.unsent++
	reason := s.checkRequest(request, host)
	if reason == nil && bytes > 0 {
		reason = s.node.requests.acquire(host.Group, bytes)
	}
	if reason != nil {
		s.enqueueRejection(request.GetId(), reason)
		return nil
	}
	s.pending[request.GetId()] = struct{}{}
	if request.GetWatch() != nil {
		s.watches++
	}
	return host
}

// checkRequest returns the reason to reject a request, or nil. The caller holds the lock.
func (s *clientStream) checkRequest(request *pb.Request, host *Replica) *pb.Error {
	_, repeated := s.pending[request.GetId()]
	limit, pending, most := "requests_in_flight", len(s.pending)-s.watches, s.requestsMax()
	if request.GetWatch() != nil {
		limit, pending, most = wire.WatchLimit+" of a stream", s.watches, streamWatchesMax
	}
	switch unavailable := s.node.checkHost(request.GetGroup(), host); {
	case repeated:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "a request with this id is already in flight"}
	case request.GetBody() == nil:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the request has no body, or a type that this node does not support"}
	case unavailable != nil:
		return unavailable
	case pending >= most:
		return &pb.Error{
			Code: pb.Code_CODE_OVERLOADED, Message: "too many requests in flight on one stream",
			LimitName: limit, Limit: uint64(most), Actual: uint64(pending) + 1,
		}
	case needsAudit(request):
		return s.node.CheckAudit()
	}
	return s.checkRestore(request)
}

// lockWithCapacity takes the lock once the stream can queue another response, or has ended. This applies backpressure to a
// client that sends requests but does not read responses.
func (s *clientStream) lockWithCapacity() {
	s.mu.Lock()
	for s.unsent-s.watches >= 2*s.requestsMax() && s.ended.Err() == nil {
		if s.drained == nil {
			s.drained = make(chan struct{})
		}
		slots := s.drained
		s.mu.Unlock()
		env.Receive(s.ended, s.node.options.Env, slots)
		s.mu.Lock()
	}
}

// reject responds to a request with an error, without dispatching it.
func (s *clientStream) reject(id uint64, reason *pb.Error) {
	s.lockWithCapacity()
	defer s.mu.Unlock()
	s.unsent++
	s.enqueueRejection(id, reason)
}

// enqueueRejection queues an error response. The caller holds the lock and has incremented unsent.
func (s *clientStream) enqueueRejection(id uint64, reason *pb.Error) {
	s.node.counters.countRejection(reason.GetCode())
	s.enqueue(&pb.Response{Id: id, Body: &pb.Response_Error{Error: reason}})
}

// flush sends responses as one frame, and returns only when gRPC has released most of it, so that queuedBytes covers gRPC's
// buffer too. To wait for that, it follows a large frame with an empty one, which gRPC accepts only when nearly all of the
// first has been sent.
func (s *clientStream) flush(items []*pb.Response) error {
	message := s.newFrame(items)
	responses := message.GetResponses()
	var sent [classCount]int
	for _, response := range responses {
		sent[classOf(response)] += responseBytes(response)
	}
	bytes := sent[readClass] + sent[controlClass]
	s.writeTimer.Reset(s.node.options.ResponseTimeout * time.Duration(1+bytes>>20))
	defer s.writeTimer.Stop()
	err := s.stream.Send(message)
	if err == nil && bytes > creditBytes {
		err = s.stream.Send(&pb.SessionResponse{})
	}
	if err != nil {
		s.end(err)
		return err
	}
	s.node.counters.framesSent.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, bytes := range sent {
		s.node.budgets[k].release(bytes)
		s.queuedBytes[k] -= bytes
	}
	s.unsent -= len(responses)
	if s.drained != nil {
		close(s.drained)
		s.drained = nil
	}
	return nil
}
