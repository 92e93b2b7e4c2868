package servers_test

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/transit"
	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// sessions is a node's service, without its bounds.
type sessions struct {
	pb.UnimplementedSessionServiceServer
	node    *node
	group   uint32
	serving handler
	count   atomic.Uint64 // of the sessions so far
}

func (s *sessions) Session(stream grpc.BidiStreamingServer[pb.SessionRequest, pb.SessionResponse]) error {
	if time.Now().Before(s.node.w.until(s.node.w.full, s.node.address)) {
		return status.Error(codes.ResourceExhausted, "reached its limit of")
	}
	out, ended := make(chan *pb.Response, 1<<12), make(chan struct{})
	send := func(response *pb.Response) {
		select {
		case out <- response:
		case <-ended:
		}
	}
	handle := s.serving.Handle
	if shard, ok := s.serving.(*shardserver.Server); ok {
		caller := service.Caller{Session: s.count.Add(1)}
		defer shard.EndSession(caller.Session)
		handle = func(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
			from := caller
			from.Parker = parker{request.GetId(), send}
			shard.HandleFrom(from, request, deadline, respond)
		}
	}
	var writing sync.WaitGroup
	var frames atomic.Uint64
	slow := make(chan struct{}, 1) // a frame is arriving slowly, so a receipt is due
	meter := transit.Attach(stream.Context(), time.Now, func() { env.Notify(slow) })
	for {
		frame, err := transit.Receive(meter, stream.Recv)
		if err != nil {
			close(ended)
			writing.Wait()
			return nil // the client has gone
		}
		if frames.Add(1) == 1 {
			if err := stream.Send(greeting()); err != nil {
				close(ended)
				return err
			}
			writing.Go(func() { writeFrames(stream, out, slow, ended, &frames) })
		}
		now := time.Now()
		for _, request := range frame.GetRequests() {
			id, deadline := request.GetId(), time.Time{}
			if millis := request.GetRemainingMillis(); millis > 0 {
				deadline = now.Add(time.Duration(millis) * time.Millisecond)
			}
			respond := func(response *pb.Response) {
				response.Id = id
				send(response)
			}
			if request.GetGroup() != s.group {
				respond(&pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_UNKNOWN_GROUP}}})
				continue
			}
			handle(request, deadline, respond)
		}
	}
}

func greeting() *pb.SessionResponse {
	return &pb.SessionResponse{
		Version: 1, Cluster: clusterID[:], WatchesMax: 1 << 16, RequestsMax: 1 << 15, ShardFormat: wire.FormatServed,
	}
}

// parker reports that a request is parked, so that the client can reuse its slot.
type parker struct {
	id   uint64
	send func(*pb.Response)
}

func (p parker) Park(key string) *txn.LimitError {
	report := &pb.ParkedRequests{Ids: []uint64{p.id}, KeyHashes: []uint32{wire.KeyHash(key)}}
	p.send(&pb.Response{Body: &pb.Response_Parked{Parked: report}})
	return nil
}

// writeFrames sends responses and receipts until the session ends.
func writeFrames(
	stream pb.SessionService_SessionServer, out <-chan *pb.Response, slow, ended <-chan struct{}, frames *atomic.Uint64,
) {
	for {
		frame := &pb.SessionResponse{}
		select {
		case response := <-out:
			frame.Responses = []*pb.Response{response}
		case <-slow:
			frame.FramesReceived = frames.Load()
		case <-ended:
			return
		}
		if stream.Send(frame) != nil {
			return
		}
	}
}
