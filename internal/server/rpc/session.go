package rpc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/access"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/frame"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// flushBytesMax limits the size of a frame, so that one large burst of answers does not delay later ones. A
	// larger answer gets its own frame.
	flushBytesMax = 1 << 20
	// creditBytes is how much gRPC buffers for a stream before it has sent anything. It accepts a message as long as
	// any of this is free, even a longer one.
	creditBytes = 64 << 10
	// sessionWatchesMax limits the unanswered watch requests of a session. They wait for seconds, so they do not count against
	// RequestsMax. Each shard has a limit of its own.
	sessionWatchesMax = 1 << 16
)

// sessionServer is the SessionService.
type sessionServer struct {
	pb.UnimplementedSessionServiceServer
	sessions *Sessions
}

// session is one client's stream. One goroutine reads it and passes requests on, the writer's goroutine writes the
// answers, and gRPC's own goroutine waits for the end.
type session struct {
	node   *Sessions
	stream pb.SessionService_SessionServer
	writer *frame.Writer[*pb.Response]
	caller *caller
	// restores: the client is a restore.
	isRestore bool
	openCount *int // the counter in the node's places that includes this session; guarded by the node's mu
	// ended ends with the session, and when the node closes. Its cause is the status for the client, or errFinished. end
	// ends it.
	ended context.Context
	end   context.CancelCauseFunc
	// aborted ends when answers exceed the limits or are not read for too long (cutOff).
	aborted      context.Context
	cancelWrites context.CancelFunc
	// handshakeTimer ends the session if there is no first frame, and late if a frame takes too long; late runs while a frame is
	// being sent.
	handshakeTimer, writeTimer env.Timer

	mu          sync.Mutex
	pending     map[uint64]struct{} // ids of unanswered requests; guarded by mu. Invariant: at most RequestsMax that are no watches.
	watches     int                 // how many of them are watches; guarded by mu. Invariant: at most sessionWatchesMax.
	unsent      int                 // requests whose answers are not on the stream yet; guarded by mu. Invariant: at most answersMax+sessionWatchesMax.
	queuedBytes [classCount]int     // size of these answers by kind; guarded by mu. Invariant: at most AnswerBytesMax in total.
	drained     chan struct{}       // closed when owed falls; nil when nothing waits for that; guarded by mu
	idle        chan struct{}       // closed when pending becomes empty; nil when nothing waits for that; guarded by mu
}

// errFinished: the client has sent its last request, and everything is answered.
var errFinished = errors.New("node: the session is finished")

// Session serves one client's stream until either side ends it.
func (s *sessionServer) Session(stream pb.SessionService_SessionServer) error {
	c, err := s.sessions.openSession(stream)
	if err != nil {
		return err
	}
	env.Receive(context.Background(), s.sessions.options.Env, c.ended.Done())
	s.sessions.closeSession(c)
	if err := context.Cause(c.ended); !errors.Is(err, errFinished) {
		return err
	}
	return nil
}

// sessionLimitError refuses a client because the node has no room. The status has a *pb.Error in its details, so that the
// client can try another node and report the reason.
func sessionLimitError(sessions int) error {
	message := fmt.Sprintf("this node has reached its limit of %d client sessions (sessions_max in its node.toml)", sessions)
	full, err := status.New(codes.ResourceExhausted, message).WithDetails(&pb.Error{
		Code: pb.Code_CODE_OVERLOADED, Message: message, LimitName: "sessions", Limit: uint64(sessions), Actual: uint64(sessions) + 1,
	})
	if err != nil {
		return status.Error(codes.ResourceExhausted, message)
	}
	return full.Err()
}

func shutdownError() error { return status.Error(codes.Unavailable, "the node is shutting down") }

// fromNode reports whether another node of the cluster opened the stream. Nodes of older versions count as clients.
func fromNode(ctx context.Context, who *caller) bool {
	if who != nil && who.identity.Kind != access.Node { // whatever it says of itself
		return false
	}
	return slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, "user-agent"), func(agent string) bool {
		return strings.HasPrefix(agent, NodeUserAgent)
	})
}

// openSession adds a session, and begins to read it.
func (n *Sessions) openSession(stream pb.SessionService_SessionServer) (*session, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, shutdownError()
	}
	who := n.options.Guard.callerOf(stream.Context())
	taken, most := &n.openCounts.clients, n.options.SessionsMax
	if fromNode(stream.Context(), who) {
		taken, most = &n.openCounts.nodes, nodeSessionsMax
	}
	if *taken >= most {
		n.counters.sessionsRejected.Add(1)
		return nil, sessionLimitError(*taken)
	}
	*taken++
	n.counters.sessions.Add(1)
	s := &session{
		node: n, stream: stream, caller: who, isRestore: isRestore(stream.Context()), openCount: taken,
		pending: map[uint64]struct{}{},
	}
	n.sessions[s] = struct{}{}
	s.ended, s.end = context.WithCancelCause(n.stopping)
	s.aborted, s.cancelWrites = context.WithCancel(context.Background())
	// A client that opens sessions without sending anything must not use up the places of others.
	s.handshakeTimer = n.options.Env.AfterFunc(n.options.HandshakeTimeout, func() {
		s.end(status.Error(codes.DeadlineExceeded, "timed out waiting for the first frame"))
	})
	s.writeTimer = n.options.Env.AfterFunc(n.options.ResponseTimeout, s.abort)
	s.writeTimer.Stop()
	s.writer = frame.NewWriter(frame.Options[*pb.Response]{
		Env: n.options.Env, ItemsMax: n.options.responsesMax() + sessionWatchesMax, BytesMax: n.options.ResponseBytesMax,
		FlushBytesMax: flushBytesMax, Size: responseBytes,
	}, s.flush)
	// Recv returns only when the stream ends, and the stream ends only when its handler returns. Reading therefore has
	// its own goroutine, so that the node can end both when it closes.
	n.running.Go(n.options.Env, func() { s.end(s.receive()) })
	return s, nil
}

// closeSession lets the client read its remaining answers, and removes the session from the node. If the session
// was cut, its writer is blocked in a stream that is not read, until the handler, which is the caller, has
// returned; so another goroutine waits for it.
func (n *Sessions) closeSession(s *session) {
	s.handshakeTimer.Stop()
	n.running.Go(n.options.Env, s.release)
	env.Receive(s.aborted, n.options.Env, s.writer.Done())
	n.mu.Lock()
	defer n.mu.Unlock()
	*s.openCount--
	delete(n.sessions, s)
}

// release gives the session's resources back when nothing is written any more.
func (s *session) release() {
	s.writer.Close()
	s.cancelWrites()
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, bytes := range s.queuedBytes {
		s.node.budgets[k].release(bytes)
	}
	s.queuedBytes = [classCount]int{}
}

// idleSignal returns a channel that is closed when there are no unanswered requests.
func (s *session) idleSignal() <-chan struct{} {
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
func (s *session) signalIdle() {
	if s.idle != nil && len(s.pending) == 0 {
		close(s.idle)
		s.idle = nil
	}
}

// receive handles the client's frames in order. It returns why the session is over.
func (s *session) receive() error {
	for first := true; ; first = false {
		message, err := s.stream.Recv()
		if errors.Is(err, io.EOF) {
			env.Receive(s.ended, s.node.options.Env, s.idleSignal())
			return errFinished
		}
		if err != nil {
			return err
		}
		s.node.counters.frames.Add(1)
		if first {
			s.handshakeTimer.Stop()
			if err := s.handshake(message); err != nil {
				return err
			}
		}
		s.handle(message.GetRequests())
	}
}

// handshake sends the server's handshake before anything else, and refuses a client that meant to reach another
// cluster.
func (s *session) handshake(first *pb.SessionRequest) error {
	greeting := &pb.SessionResponse{Version: SessionVersion, Cluster: s.node.options.Cluster[:], WatchesMax: sessionWatchesMax}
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

// checkHandshake returns an error if a session with this first frame must be refused.
func (n *Sessions) checkHandshake(first *pb.SessionRequest) *pb.Error {
	if version := first.GetVersion(); version != SessionVersion {
		return &pb.Error{
			Code:    pb.Code_CODE_VERSION,
			Message: fmt.Sprintf("unsupported session version %d; this node supports %d", version, SessionVersion),
		}
	}
	if id := first.GetCluster(); len(id) > 0 && string(id) != string(n.options.Cluster[:]) {
		return &pb.Error{
			Code:    pb.Code_CODE_WRONG_CLUSTER,
			Message: "this is cluster " + hex.EncodeToString(n.options.Cluster[:]),
		}
	}
	return nil
}

// handle passes the requests of a frame on, in order, or refuses them.
func (s *session) handle(requests []*pb.Request) {
	now := s.node.options.Env.Now()
	// One allocation for all calls of a frame. The slice never grows, because there are pointers to its elements.
	calls := make([]call, 0, min(len(requests), s.node.options.RequestsMax))
	for _, request := range requests {
		if refusal := s.caller.authorizeRequest(request); refusal != nil {
			s.auditDenial(request, refusal)
			s.reject(request.GetId(), refusal)
			continue
		}
		host := s.admit(request)
		if host == nil {
			continue
		}
		if len(calls) == cap(calls) {
			calls = make([]call, 0, s.node.options.RequestsMax)
		}
		calls = append(calls, call{session: s, replica: host, id: request.GetId(), watch: request.GetWatch() != nil})
		var deadline time.Time
		if millis := request.GetRemainingMillis(); millis > 0 {
			deadline = now.Add(time.Duration(millis) * time.Millisecond)
		}
		s.node.counters.requests.Add(1)
		host.Handler.Handle(request, deadline, s.wrapRespond(request, calls[len(calls)-1].respond))
	}
}

// admit adds a request to the pending ones and returns its handler, or refuses it and returns nil.
func (s *session) admit(request *pb.Request) *Replica {
	host := s.node.replica(request.GetGroup())
	s.lockWithCapacity()
	defer s.mu.Unlock()
	s.unsent++
	if why := s.checkRequest(request, host); why != nil {
		s.enqueueRejection(request.GetId(), why)
		return nil
	}
	s.pending[request.GetId()] = struct{}{}
	if request.GetWatch() != nil {
		s.watches++
	}
	return host
}

// checkRequest returns the reason to refuse a request, or nil. The caller holds the lock.
func (s *session) checkRequest(request *pb.Request, host *Replica) *pb.Error {
	_, repeated := s.pending[request.GetId()]
	limit, pending, most := "requests_in_flight", len(s.pending)-s.watches, s.node.options.RequestsMax
	if request.GetWatch() != nil {
		limit, pending, most = wire.WatchLimit+" of a session", s.watches, sessionWatchesMax
	}
	switch {
	case repeated:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "a request with this id is already in flight"}
	case request.GetBody() == nil:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the request has no body, or a type that this node does not support"}
	case s.node.draining.Load():
		return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "the node is shutting down"}
	case host == nil:
		return &pb.Error{Code: pb.Code_CODE_UNKNOWN_GROUP, Message: fmt.Sprintf("this node has no replica of group %d", request.GetGroup())}
	case pending >= most:
		return &pb.Error{
			Code: pb.Code_CODE_OVERLOADED, Message: "too many requests in flight on one session",
			LimitName: limit, Limit: uint64(most), Actual: uint64(pending) + 1,
		}
	}
	return s.checkRestore(request)
}

// lockWithCapacity takes the lock when there is room for another answer. It thereby stops reading from a client that
// sends requests but does not read answers. When the session is over, it takes the lock at once.
func (s *session) lockWithCapacity() {
	s.mu.Lock()
	for s.unsent-s.watches >= s.node.options.responsesMax() && s.ended.Err() == nil {
		if s.drained == nil {
			s.drained = make(chan struct{})
		}
		room := s.drained
		s.mu.Unlock()
		env.Receive(s.ended, s.node.options.Env, room)
		s.mu.Lock()
	}
}

// reject answers a request without passing it on.
func (s *session) reject(id uint64, why *pb.Error) {
	s.lockWithCapacity()
	defer s.mu.Unlock()
	s.unsent++
	s.enqueueRejection(id, why)
}

// enqueueRejection queues a refusal. The caller holds the lock and has counted the refusal as owed.
func (s *session) enqueueRejection(id uint64, why *pb.Error) {
	s.node.counters.countRejection(why.GetCode())
	s.enqueue(&pb.Response{Id: id, Body: &pb.Response_Error{Error: why}})
}

// flush writes answers as one frame and returns when they have been sent, so that the counts in held are complete.
// It does so by sending a second, empty frame, which gRPC accepts only when nearly all of the first has left.
func (s *session) flush(responses []*pb.Response) error {
	var sent [classCount]int
	for _, response := range responses {
		sent[classOf(response)] += responseBytes(response)
	}
	bytes := sent[readClass] + sent[controlClass]
	s.writeTimer.Reset(s.node.options.ResponseTimeout * time.Duration(1+bytes>>20))
	defer s.writeTimer.Stop()
	err := s.stream.Send(&pb.SessionResponse{Responses: responses})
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
