package server

import (
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// mapService is the node's service for the coordinator's map. gRPC takes services only before a node serves, and the
// coordinator's replica may be opened later, or again: it registers its own service here.
type mapService struct {
	pb.UnimplementedMapServiceServer
	current atomic.Pointer[mapServer] // nil until the replica is open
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

// WatchMap passes a watcher on to the coordinator's replica.
func (m *mapService) WatchMap(request *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	present := m.current.Load()
	if present == nil {
		return status.Error(codes.Unavailable, "this coordinator replica is starting")
	}
	// While a watcher does not read, the replica's own service is blocked in its stream until this function returns.
	ended := make(chan error, 1)
	go func() { ended <- present.WatchMap(request, stream) }()
	select {
	case err := <-ended:
		return err
	case <-present.closing:
		return status.Error(codes.Unavailable, "this coordinator replica is shutting down")
	}
}
