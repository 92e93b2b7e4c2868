package rpc

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// scriptedStream is a stream's stream that delivers given frames and records the responses. Its other methods are never
// called.
type scriptedStream struct {
	grpc.ServerStream
	frames  []*pb.SessionRequest
	answers []*pb.Response
}

func (*scriptedStream) Context() context.Context { return context.Background() }

func (s *scriptedStream) Recv() (*pb.SessionRequest, error) {
	if len(s.frames) == 0 {
		return nil, io.EOF
	}
	next := s.frames[0]
	s.frames = s.frames[1:]
	return next, nil
}

func (s *scriptedStream) Send(frame *pb.SessionResponse) error {
	s.answers = append(s.answers, frame.GetResponses()...)
	return nil
}

// immediateHandler answers every request immediately, and those with an odd id with nil.
type immediateHandler struct{ replication.Replicator }

func (immediateHandler) Status() replication.Status { return replication.Status{} }

func (immediateHandler) Describe(*pb.ReplicaStatus, bool) {}

func (immediateHandler) Handle(r *pb.Request, _ time.Time, respond func(*pb.Response)) {
	if r.GetId()%2 == 1 {
		respond(nil)
		return
	}
	respond(&pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{}}})
}

// FuzzSession uses any bytes as a client's first and second frame. There must be no panic and no hang, and every
// request must get exactly one response with its own id.
func FuzzSession(f *testing.F) {
	n, err := Open(Options{Listen: "127.0.0.1:0", Cluster: [16]byte{1}, RequestsMax: 4})
	require.NoError(f, err)
	f.Cleanup(func() { require.NoError(f, n.Close()) })
	require.NoError(f, n.AddReplica(Replica{Group: 5, Replica: 1, Handler: immediateHandler{}, Replicator: immediateHandler{}}))
	request := &pb.Request{Id: 1, Group: 5, Body: &pb.Request_Bound{Bound: &pb.BoundRequest{}}}
	for _, frame := range []*pb.SessionRequest{
		{Version: StreamVersion, Requests: []*pb.Request{request, request, {Id: 2, Group: 5}, {Id: 3, Group: 6, Body: request.GetBody()}}},
		{Version: StreamVersion, Cluster: []byte{1}, Requests: []*pb.Request{request}},
		{Version: StreamVersion + 1, Requests: []*pb.Request{request, request}},
		{},
	} {
		seed, err := proto.Marshal(frame)
		require.NoError(f, err)
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		first, second := &pb.SessionRequest{}, &pb.SessionRequest{}
		if proto.Unmarshal(data, first) != nil || proto.Unmarshal(data, second) != nil {
			return
		}
		stream := &scriptedStream{frames: []*pb.SessionRequest{first, second}}
		unanswered := map[uint64]int{}
		taken := []*pb.SessionRequest{first, second}
		if n.checkHandshake(first) != nil {
			taken = taken[:1]
		}
		for _, frame := range taken {
			for _, request := range frame.GetRequests() {
				unanswered[request.GetId()]++
			}
		}
		err := (&sessionServer{streams: n.StreamServer}).Session(stream)
		require.Equal(t, len(taken) == 1, err != nil)
		for _, answer := range stream.answers {
			require.NotNil(t, answer.GetBody())
			if unanswered[answer.GetId()]--; unanswered[answer.GetId()] == 0 {
				delete(unanswered, answer.GetId())
			}
		}
		require.Empty(t, unanswered)
	})
}
