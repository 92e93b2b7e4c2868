package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/logging/lograte"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// StreamServer serves client streams. It has no listener or gRPC server, so that it also runs in the simulator. It is safe for
// concurrent use.
type StreamServer struct {
	options  Options
	counters counters
	budgets  *[classCount]budget
	requests requestBudget
	memory   atomic.Int64 // see SetMemory
	denials  lograte.Limiter
	replicas atomic.Pointer[map[uint32]*Replica] // by group; the map is immutable and is replaced as a whole
	draining atomic.Bool                         // new requests are refused
	// restoring is set while the node serves only the streams of a restore.
	restoring atomic.Bool
	// forming is set while a new cluster waits for its nodes.
	forming atomic.Bool

	// stopping is canceled at shutdown. Its cause is the status that clients get.
	stopping context.Context
	stop     context.CancelCauseFunc
	running  env.Group

	mu     sync.Mutex
	closed bool // guarded by mu; once it is set, no streams are added
	// streams are the open streams. openCounts counts those of clients (at most SessionsMax) and of nodes (at most
	// nodeStreamsMax). Guarded by mu.
	streams    map[*clientStream]struct{}
	openCounts struct{ clients, nodes int }
}

// NewStreamServer returns a StreamServer without replicas. Options for listeners, connections and the transport have no
// effect. Every error is an ErrOptions.
func NewStreamServer(options Options) (*StreamServer, error) {
	if err := options.validateStreams(); err != nil {
		return nil, err
	}
	return newStreamServer(options.withDefaults()), nil
}

func newStreamServer(options Options) *StreamServer {
	s := &StreamServer{
		options: options, streams: map[*clientStream]struct{}{}, budgets: newBudgets(options.ResponseBytesTotal),
	}
	s.stopping, s.stop = context.WithCancelCause(context.Background())
	s.replicas.Store(&map[uint32]*Replica{})
	s.restoring.Store(options.EndRestore != nil)
	s.forming.Store(options.Forming)
	s.SetMemory(options.Memory)
	return s
}

// RegisterSessionService registers the service for clients' requests.
func (srv *StreamServer) RegisterSessionService(registrar grpc.ServiceRegistrar) {
	pb.RegisterSessionServiceServer(registrar, &sessionServer{streams: srv})
}

// AddReplica adds a replica. Errors are ErrOptions and ErrDuplicate.
func (srv *StreamServer) AddReplica(r Replica) error { return srv.setReplica(r, false) }

// ReplaceReplica routes a group's further requests to a replica that was reopened. Every error is an ErrOptions.
func (srv *StreamServer) ReplaceReplica(r Replica) error { return srv.setReplica(r, true) }

func (srv *StreamServer) setReplica(r Replica, again bool) error {
	if err := r.validate(); err != nil {
		return err
	}
	if r.AddressOf == nil {
		r.AddressOf = func(replication.ReplicaID) string { return "" }
	}
	srv.mu.Lock()
	defer srv.mu.Unlock()
	replicas := maps.Clone(*srv.replicas.Load())
	if replicas[r.Group] != nil && !again {
		return fmt.Errorf("%w: group %d", ErrDuplicate, r.Group)
	}
	replicas[r.Group] = &r
	srv.replicas.Store(&replicas)
	srv.options.Logger.Info("hosting a replica", "group", r.Group, "replica", r.Replica, "incarnation", r.Incarnation)
	return nil
}

// RemoveReplica makes the node reject a group's further requests. The caller then closes the replica.
func (srv *StreamServer) RemoveReplica(group uint32) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	replicas := maps.Clone(*srv.replicas.Load())
	delete(replicas, group)
	srv.replicas.Store(&replicas)
}

// EndFormation makes a node that was opened with Options.Forming serve all requests.
func (srv *StreamServer) EndFormation() { srv.forming.Store(false) }

// replica returns the hosted replica of a group, or nil.
func (srv *StreamServer) replica(group uint32) *Replica { return (*srv.replicas.Load())[group] }

// checkHost returns why the node serves no request for a group, or nil. host is the result of replica.
func (srv *StreamServer) checkHost(group uint32, host *Replica) *pb.Error {
	switch {
	case srv.draining.Load():
		return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "the node is shutting down"}
	case host == nil:
		message := fmt.Sprintf("this node has no replica of group %d", group)
		return &pb.Error{Code: pb.Code_CODE_UNKNOWN_GROUP, Message: message}
	case host.CurrentCondition().Refuses:
		problem := cmp.Or(host.CurrentCondition().Problem, "may no longer be the primary")
		return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "this replica has withdrawn: it " + problem}
	}
	return nil
}

// Handle serves the node's own requests for timestamps without a stream. It implements route.LocalNode.
func (srv *StreamServer) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	host := srv.replica(request.GetGroup())
	if reason := srv.checkHost(request.GetGroup(), host); reason != nil { // rule: LocalChecksHost
		respond(&pb.Response{Body: &pb.Response_Error{Error: reason}})
		return
	}
	host.Handler.Handle(request, deadline, respond)
}

// Close ends all streams, abandoning requests in flight, and waits for their goroutines. It may be called repeatedly.
func (srv *StreamServer) Close() error {
	srv.end()
	srv.running.Wait(srv.options.Env)
	return nil
}

// end refuses new streams and ends the present ones.
func (srv *StreamServer) end() {
	srv.mu.Lock()
	srv.closed = true
	srv.mu.Unlock()
	srv.stop(shutdownError())
}

// counters are totals since the start.
type counters struct {
	streams                              atomic.Uint64 // opened
	streamsRejected                      atomic.Uint64 // rejected at the limit
	requests, frames, framesSent         atomic.Uint64
	duplicateResponses, droppedResponses atomic.Uint64
	// rejected counts the requests that the node itself rejected, by code. Unknown codes count as code 0.
	rejected [codesMax]atomic.Uint64
}

const codesMax = 32

func (c *counters) countRejection(code pb.Code) {
	if code < 0 || code >= codesMax {
		code = 0
	}
	c.rejected[code].Add(1)
}

// Counters returns the totals since the start, and the number of open streams, by name.
func (srv *StreamServer) Counters() map[string]uint64 {
	c := &srv.counters
	srv.mu.Lock()
	open := uint64(srv.openCounts.clients)
	srv.mu.Unlock()
	counters := map[string]uint64{
		"sessions_open":        open,
		"sessions":             c.streams.Load(),
		"sessions_max":         uint64(srv.clientsMax()),
		"sessions_refused":     c.streamsRejected.Load(),
		"requests":             c.requests.Load(),
		"request_frames":       c.frames.Load(),
		"response_frames":      c.framesSent.Load(),
		"answers_repeated":     c.duplicateResponses.Load(),
		"answers_lost":         c.droppedResponses.Load(),
		"large_request_bytes":  srv.requests.inFlight(),
		"answer_bytes_waiting": uint64(srv.budgets[readClass].used.Load() + srv.budgets[controlClass].used.Load()),
	}
	for code := range c.rejected {
		if count, known := c.rejected[code].Load(), pb.Code_name[int32(code)]; count > 0 || known != "" {
			name := strings.TrimPrefix(pb.Code(code).String(), "CODE_")
			counters["refused_"+strings.ToLower(name)] = count
		}
	}
	return counters
}
