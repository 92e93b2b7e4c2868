package server

import (
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// mapService forwards the MapService to the coordinator's replica. gRPC accepts services only before it starts serving, but the
// replica may be opened later or reopened, so the replica registers its service here instead.
type mapService struct {
	pb.UnimplementedMapServiceServer
	current atomic.Pointer[mapServer] // nil until the replica is open
	// redirect, if set, answers while there is no replica.
	redirect pb.MapServiceServer
}

// mapServer is the service of an open replica.
type mapServer struct {
	pb.MapServiceServer
	closing chan struct{} // closed when the replica is about to close
}

var _ grpc.ServiceRegistrar = (*mapService)(nil)

// RegisterService sets the service of the coordinator's replica.
func (m *mapService) RegisterService(_ *grpc.ServiceDesc, service any) {
	if present, is := service.(pb.MapServiceServer); is {
		m.current.Store(&mapServer{present, make(chan struct{})})
	}
}

// close ends the streams of all watchers, until another service is registered.
func (m *mapService) close() {
	if present := m.current.Swap(nil); present != nil {
		close(present.closing)
	}
}

// WatchMap forwards the stream to the coordinator's replica.
func (m *mapService) WatchMap(request *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	present := m.current.Load()
	if present == nil && m.redirect != nil {
		return m.redirect.WatchMap(request, stream)
	}
	if present == nil {
		return status.Error(codes.Unavailable, "this coordinator replica is starting")
	}
	// If the client does not read, the replica's service blocks on the stream until this handler returns. So it runs in its own
	// goroutine.
	ended := make(chan error, 1)
	go func() { ended <- present.WatchMap(request, stream) }()
	select {
	case err := <-ended:
		return err
	case <-present.closing:
		return status.Error(codes.Unavailable, "this coordinator replica is shutting down")
	}
}
