package coordinator

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/memnet"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// network connects to the members of a group by their addresses. Each has a minimal stream service in primary of its
// server.
type network struct {
	*memnet.Network
	servers map[string]*grpc.Server
}

func newNetwork(t *testing.T, g *group) *network {
	n := &network{Network: memnet.New(), servers: map[string]*grpc.Server{}}
	n.SetLatency(0)
	var serving sync.WaitGroup
	for i, m := range g.members {
		address := []string{"c1", "c2", "c3"}[i]
		listener, err := n.Listen(address)
		require.NoError(t, err)
		server := grpc.NewServer()
		m.server.RegisterMapService(server)
		pb.RegisterSessionServiceServer(server, &sessions{server: m.server})
		serving.Go(func() { _ = server.Serve(listener) })
		n.servers[address] = server
	}
	t.Cleanup(func() {
		for _, server := range n.servers {
			server.Stop()
		}
		serving.Wait()
	})
	return n
}

func (n *network) router(t *testing.T, coordinators ...string) *route.Router {
	r, err := route.Open(t.Context(), route.Options{Coordinators: coordinators, Dial: []grpc.DialOption{n.DialOption("")}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}

// watch opens a watcher's stream; the channel returns its messages, and is closed when the stream ends.
func (n *network) watch(t *testing.T, address string, request *pb.WatchMapRequest) (<-chan *pb.WatchMapResponse, <-chan error) {
	connection, err := grpc.NewClient("passthrough:///"+address, n.DialOption(""), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connection.Close()) })
	stream, err := pb.NewMapServiceClient(connection).WatchMap(t.Context(), request)
	require.NoError(t, err)
	update, end := make(chan *pb.WatchMapResponse, 1000), make(chan error, 1)
	go func() {
		defer close(update)
		for {
			one, err := stream.Recv()
			if err != nil {
				end <- err
				return
			}
			update <- one
		}
	}()
	return update, end
}

// streams is the stream service, with one response in each frame; the first frame is the handshake.
type sessions struct {
	pb.UnimplementedSessionServiceServer
	server *Server
}

func (s *sessions) Session(stream grpc.BidiStreamingServer[pb.SessionRequest, pb.SessionResponse]) error {
	var sending sync.Mutex
	for {
		frame, err := stream.Recv()
		if err != nil {
			return err
		}
		if frame.GetVersion() != 0 {
			_ = stream.Send(&pb.SessionResponse{Version: 1, Cluster: theCluster[:], RequestsMax: 1 << 15})
		}
		for _, request := range frame.GetRequests() {
			s.server.Handle(request, time.Time{}, func(response *pb.Response) {
				response.Id = request.GetId()
				sending.Lock()
				defer sending.Unlock()
				_ = stream.Send(&pb.SessionResponse{Responses: []*pb.Response{response}})
			})
		}
	}
}

func TestWatchMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2, nil)
		n := newNetwork(t, g)
		primary := g.members[0]
		onBackup, _ := n.watch(t, "c2", &pb.WatchMapRequest{Version: 1})
		first := <-onBackup
		require.Equal(t, theCluster[:], first.GetCluster())
		require.Nil(t, first.GetMap(), "there is none yet")
		require.Empty(t, first.GetCoordinatorPrimary())
		g.elect(primary, false)
		<-primary.ask(report(1, 4, 2, "a2"), time.Time{})

		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1, Cluster: theCluster[:]})
		all := <-update
		require.Equal(t, uint64(1), all.GetMap().GetVersion())
		require.Len(t, all.GetMap().GetSlots(), 1024)
		require.Equal(t, "c1", all.GetCoordinatorPrimary())
		require.Len(t, all.GetPrimaries(), 2, "the coordinator's and the shard's")
		require.Equal(t, uint32(0), all.GetPrimaries()[0].GetGroup())
		require.Equal(t, "a2", all.GetPrimaries()[1].GetAddress())
		require.Positive(t, all.GetBound())

		<-primary.ask(report(1, 4, 3, "a3"), time.Time{}) // nothing new, because a view has one primary
		<-primary.ask(report(2, 7, 1, "b1"), time.Time{})
		one := <-update
		require.Nil(t, one.GetMap(), "only what changed")
		require.Len(t, one.GetPrimaries(), 1)
		require.Equal(t, "b1", one.GetPrimaries()[0].GetAddress())

		time.Sleep(3 * time.Second) // the high-water mark is raised meanwhile
		raised := false
		for len(update) > 0 {
			next := <-update
			require.GreaterOrEqual(t, next.GetBound(), one.GetBound())
			raised = raised || next.GetBound() > one.GetBound()
		}
		require.True(t, raised)
		last := &pb.WatchMapResponse{}
		for len(onBackup) > 0 {
			last = <-onBackup
		}
		require.Equal(t, "c1", last.GetCoordinatorPrimary(), "a backup reports the primary's address")
	})
}

// TestWatchersLearnOfANewPrimary: watchers learn of a new primary immediately, even if nothing else has changed.
func TestWatchersLearnOfANewPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2, nil)
		n := newNetwork(t, g)
		g.elect(g.members[0], false)
		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		require.Equal(t, "c1", (<-update).GetCoordinatorPrimary())
		g.mu.Lock()
		g.primary = g.members[1]
		g.view++
		g.mu.Unlock()
		g.members[0].tell(false, g.view)
		began := time.Now()
		next := <-update
		require.Equal(t, "c2", next.GetCoordinatorPrimary())
		require.Equal(t, uint64(2), next.GetPrimaries()[0].GetView())
		require.LessOrEqual(t, time.Since(began), defaultTickInterval)
	})
}

// TestABackupNamesThePrimary: a backup gets no event when the primary changes, and polls only while it has watchers.
// Its first watcher still learns the current primary at once, and the next one soon after a change.
func TestABackupNamesThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		n := newNetwork(t, g)
		replace := func(primary int) {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.primary = g.members[primary]
		}
		g.elect(g.members[0], false)
		replace(1)
		time.Sleep(time.Hour)
		update, _ := n.watch(t, "c3", &pb.WatchMapRequest{Version: 1})
		require.Equal(t, "c2", (<-update).GetCoordinatorPrimary())
		replace(0)
		time.Sleep(defaultTickInterval)
		synctest.Wait()
		last := &pb.WatchMapResponse{}
		for len(update) > 0 {
			last = <-update
		}
		require.Equal(t, "c1", last.GetCoordinatorPrimary())
	})
}

// TestWatchersLearnOfAPrimaryDespiteALateStatus: the group's status shows the new primary only after the event.
// Watchers still learn of it soon, even without further requests.
func TestWatchersLearnOfAPrimaryDespiteALateStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		n, m := newNetwork(t, g), g.members[0]
		g.mu.Lock()
		g.primary, g.view = m, 1
		g.mu.Unlock()
		m.events <- replication.Event{Leading: true, View: 1}
		time.Sleep(time.Millisecond)
		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		require.Empty(t, (<-update).GetCoordinatorPrimary())
		m.mu.Lock()
		m.claimsPrimary, m.view = true, 1
		m.mu.Unlock()
		time.Sleep(defaultTickInterval)
		synctest.Wait()
		last := &pb.WatchMapResponse{}
		for len(update) > 0 {
			last = <-update
		}
		require.Equal(t, "c1", last.GetCoordinatorPrimary())
	})
}

// TestWatchersGetHeartbeats: watchers get heartbeats while nothing changes, so that they can recognise a dead
// coordinator.
func TestWatchersGetHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, newGroup(t, 1, nil)) // there is no primary, so nothing changes
		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		time.Sleep(10*time.Second + time.Millisecond)
		require.Len(t, update, 11)
	})
}

func TestWatchRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, func(o *Options) { o.watchersMax = 1 })
		n := newNetwork(t, g)
		for _, c := range []struct {
			request *pb.WatchMapRequest
			code    codes.Code
		}{
			{&pb.WatchMapRequest{Version: 2}, codes.Unimplemented},
			{&pb.WatchMapRequest{Version: 1, Cluster: make([]byte, 16)}, codes.FailedPrecondition},
			{&pb.WatchMapRequest{Version: 1, Cluster: theCluster[:5]}, codes.FailedPrecondition},
		} {
			_, end := n.watch(t, "c1", c.request)
			require.Equal(t, c.code, status.Code(<-end))
		}
		update, end := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		<-update
		_, turned := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		require.Equal(t, codes.ResourceExhausted, status.Code(<-turned))
		require.NoError(t, g.members[0].server.Close())
		require.Error(t, <-end, "the stream ends")
		_, late := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		require.Equal(t, codes.Unavailable, status.Code(<-late))
	})
}

// TestRouterAndCoordinator: a real Router and a real coordinator together, across a change of primary.
func TestRouterAndCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		n := newNetwork(t, g)
		g.elect(g.members[0], false)
		r := n.router(t, "c2")
		require.Equal(t, theCluster, r.Cluster())
		last := txn.Timestamp(0)
		for round := range 9 {
			g.elect(g.members[round%3], round%2 == 0) // every other time, the old primary does not learn of it
			var working sync.WaitGroup
			got := make(chan txn.Timestamp, 20)
			for range 20 {
				working.Go(func() {
					timestamp, err := r.Timestamp(t.Context())
					require.NoError(t, err)
					got <- timestamp
				})
			}
			working.Wait()
			bound, err := r.RefreshBound(t.Context())
			require.NoError(t, err)
			seen, most := map[txn.Timestamp]bool{}, last
			for range 20 {
				timestamp := <-got
				require.Greater(t, timestamp, last)
				require.LessOrEqual(t, timestamp, bound)
				require.False(t, seen[timestamp])
				seen[timestamp], most = true, max(most, timestamp)
			}
			last = most
			require.NoError(t, r.ReportPrimary(t.Context(), route.Primary{Group: 1, View: uint64(round + 1), Replica: 1, Address: "a1"}, nil))
			time.Sleep(3 * time.Second) // a client that watches an old primary first gets its next heartbeat
			require.Equal(t, uint64(round+1), r.Primaries()[1].View)
		}
	})
}
