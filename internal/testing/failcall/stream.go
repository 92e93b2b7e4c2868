package failcall

import (
	"context"
	"math"
	"sync"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func (in *Injector) intercept(
	ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, disconnect := context.WithCancel(ctx)
	opened, err := open(ctx, desc, connection, method, options...)
	if err != nil {
		disconnect()
		return nil, err
	}
	return &stream{ClientStream: opened, injector: in, disconnect: disconnect}, nil
}

// stream injects faults into the session stream of a clerk.
type stream struct {
	grpc.ClientStream
	injector   *Injector
	disconnect context.CancelFunc
	// replacements holds a *pb.Response for the id of each failed request in flight. If it is nil, the connection breaks
	// instead.
	replacements sync.Map
}

// SendMsg sends a frame. A request that must have no effect is replaced with one for a group that does not exist, so
// that it still takes a round trip and has a response to replace.
func (s *stream) SendMsg(message any) error {
	frame, isSession := message.(*pb.SessionRequest)
	if !isSession {
		return s.ClientStream.SendMsg(message)
	}
	sent := &pb.SessionRequest{Version: frame.GetVersion(), Cluster: frame.GetCluster()}
	for _, next := range frame.GetRequests() {
		r := describe(next)
		f := s.injector.faultOf(r, r.faults())
		if f != nil && !f.cancels {
			s.replacements.Store(next.GetId(), f.response(r, next.GetId()))
		}
		if f != nil && !f.executes {
			next = &pb.Request{Id: next.GetId(), Group: math.MaxUint32, Body: next.GetBody()}
		}
		sent.Requests = append(sent.Requests, next)
	}
	return s.ClientStream.SendMsg(sent)
}

// RecvMsg receives a frame, and replaces the responses of failed requests.
func (s *stream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, isSession := message.(*pb.SessionResponse)
	if err != nil || !isSession {
		return err
	}
	for i, response := range frame.GetResponses() {
		replacement, failed := s.replacements.LoadAndDelete(response.GetId())
		if !failed {
			continue
		}
		frame.Responses[i] = replacement.(*pb.Response)
		if frame.GetResponses()[i] == nil {
			s.disconnect()
			return ErrInjected
		}
	}
	return nil
}
