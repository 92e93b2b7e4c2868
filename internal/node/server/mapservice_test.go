package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// stalledMapServer is a coordinator whose watcher does not read.
type stalledMapServer struct {
	pb.UnimplementedMapServiceServer
	watched, released chan struct{}
}

func (s *stalledMapServer) WatchMap(*pb.WatchMapRequest, grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	close(s.watched)
	<-s.released
	return nil
}

// A client that does not read its stream cannot prevent the coordinator's replica from closing while the node keeps running.
func TestStalledMapWatcherDoesNotBlockClose(t *testing.T) {
	var maps mapService
	require.Equal(t, codes.Unavailable, status.Code(maps.WatchMap(nil, nil)), "nothing is open yet")
	stuck := &stalledMapServer{watched: make(chan struct{}), released: make(chan struct{})}
	pb.RegisterMapServiceServer(&maps, stuck)
	ended := make(chan error, 1)
	go func() { ended <- maps.WatchMap(nil, nil) }()
	<-stuck.watched
	maps.close()
	require.Equal(t, codes.Unavailable, status.Code(<-ended))
	close(stuck.released)
	maps.close()
	require.Equal(t, codes.Unavailable, status.Code(maps.WatchMap(nil, nil)))
}
