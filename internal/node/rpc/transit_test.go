package rpc_test

import (
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	slowNode, slowClient = "127.0.0.1:7001", "client"
	slowBytesPerSecond   = 62_500
	// The replica of hungShard never responds.
	healthyShard, hungShard = 1, 2
)

// slowLink is a router and a node with 0.5 Mbit/s between them.
type slowLink struct {
	pb.UnimplementedMapServiceServer
	network *memnet.Network
	node    *rpc.Node
	router  *route.Router
	handled atomic.Int32 // by healthyShard
}

func newSlowLink(t *testing.T) *slowLink {
	l := &slowLink{network: memnet.New()}
	l.network.SetBandwidth(slowClient, 8*slowBytesPerSecond)
	listener, err := l.network.Listen(slowNode)
	require.NoError(t, err)
	l.node, err = rpc.Open(rpc.Options{Listener: listener, Cluster: clusterOne, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	healthy := newHoldingHandler()
	healthy.answer(l.respond)
	for group, handler := range map[uint32]*holdingHandler{healthyShard: healthy, hungShard: newHoldingHandler()} {
		replica := rpc.Replica{Group: group, Replica: 1, Replicator: &replicator{}, Handler: handler}
		require.NoError(t, l.node.AddReplica(replica))
	}
	pb.RegisterMapServiceServer(l.node.Registrar(), l)
	go l.node.Serve()
	t.Cleanup(func() { require.NoError(t, l.node.Close()) })
	dial := []grpc.DialOption{l.network.DialOption(slowClient)}
	l.router, err = route.Open(t.Context(), route.Options{Coordinators: []string{slowNode}, Dial: dial})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.router.Close()) })
	require.NoError(t, l.do(t, transferCall(0, 0)))
	l.handled.Store(0)
	return l
}

func (l *slowLink) WatchMap(_ *pb.WatchMapRequest, stream pb.MapService_WatchMapServer) error {
	members := []*pb.Member{{Replica: 1, Address: slowNode}}
	slots := placement.Even([]uint32{healthyShard, hungShard})
	update := &pb.WatchMapResponse{Cluster: clusterOne[:], CoordinatorPrimary: slowNode, Map: &pb.ShardMap{
		Version: 1, Technique: pb.Technique_TECHNIQUE_HASH, Slots: slots[:], Coordinator: &pb.Group{Members: members},
		Shards: []*pb.Group{{Id: healthyShard, Members: members}, {Id: hungShard, Members: members}},
	}}
	for stream.Send(update) == nil && env.Pause(stream.Context(), time.Second) {
		update.Map = nil
	}
	return nil
}

// transferCall returns a call whose request and response occupy the link for some time each. Its claim is the size of
// the response.
func transferCall(up, down time.Duration) route.Call {
	key := make([]byte, up*slowBytesPerSecond/time.Second)
	read := &pb.ReadRequest{Oids: [][]byte{key}, Claim: uint64(down * slowBytesPerSecond / time.Second)}
	return route.Call{Group: healthyShard, Paced: true, Request: &pb.Request{Body: &pb.Request_Read{Read: read}}}
}

func (l *slowLink) respond(request *pb.Request) *pb.Response {
	l.handled.Add(1)
	values := []*pb.Value{{Value: make([]byte, request.GetRead().GetClaim())}}
	return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: values}}}
}

func (l *slowLink) do(t *testing.T, call route.Call) error {
	call.Deadline = time.Now().Add(5 * time.Minute)
	_, err := l.router.Do(t.Context(), call)
	return err
}

// inBothDirections runs a test with a large request, and with a large response.
func inBothDirections(t *testing.T, takes time.Duration, test func(*testing.T, *slowLink, route.Call)) {
	for name, call := range map[string]route.Call{"up": transferCall(takes, 0), "down": transferCall(0, takes)} {
		testutil.RunVirtual(t, name, func(t *testing.T) { test(t, newSlowLink(t), call) })
	}
}

// The transfers outlast the keepalive timeouts of both sides. Small requests wait behind them.
func TestBytesInTransitAreProgress(t *testing.T) {
	inBothDirections(t, 20*time.Second, func(t *testing.T, l *slowLink, large route.Call) {
		var calls sync.WaitGroup
		for _, resend := range []bool{false, true} {
			for _, call := range []route.Call{large, transferCall(0, 0)} {
				call.Resend = resend
				calls.Go(func() { assert.NoError(t, l.do(t, call)) })
				time.Sleep(100 * time.Millisecond)
			}
		}
		calls.Wait()
		require.EqualValues(t, 4, l.handled.Load())
		require.EqualValues(t, 1, l.node.Counters()["sessions"])
		require.Equal(t, timeouts.RequestMin, l.router.Timeout(healthyShard, 0), "the group is not slow")

		l.network.Partition(slowClient, slowNode)
		began := time.Now()
		require.ErrorIs(t, l.do(t, transferCall(0, 0)), route.ErrDeadline)
		require.WithinDuration(t, began.Add(timeouts.RequestMin), time.Now(), time.Millisecond)
	})
}

func TestManyShortTransfersAreProgress(t *testing.T) {
	inBothDirections(t, 60*time.Millisecond, func(t *testing.T, l *slowLink, call route.Call) {
		var calls sync.WaitGroup
		for i := range 400 {
			own := call
			own.Keys = []string{strconv.Itoa(i)} // like commits, they are not held back behind reads of one key
			calls.Go(func() { assert.NoError(t, l.do(t, own)) })
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
	})
}

func TestSilenceEndsATransfer(t *testing.T) {
	const early = 800 * time.Millisecond // the timeout of a request of this size
	for cutAfter, limit := range map[time.Duration]time.Duration{
		0: early, 400 * time.Millisecond: early, 10 * time.Second: timeouts.Stall,
	} {
		inBothDirections(t, 20*time.Second, func(t *testing.T, l *slowLink, call route.Call) {
			cut := time.Now().Add(cutAfter)
			time.AfterFunc(cutAfter, func() { l.network.Partition(slowClient, slowNode) })
			require.ErrorIs(t, l.do(t, call), route.ErrDeadline)
			require.WithinRange(t, time.Now(), cut, cut.Add(limit))

			time.Sleep(time.Until(cut.Add(timeouts.Stall + 10*time.Millisecond)))
			l.network.Heal()
			require.NoError(t, l.do(t, transferCall(0, 0)))
			require.EqualValues(t, 2, l.node.Counters()["sessions"], "the stream was replaced")
		})
	}
}

func TestATransferMayPauseForRetransmissions(t *testing.T) {
	inBothDirections(t, 10*time.Second, func(t *testing.T, l *slowLink, call route.Call) {
		time.AfterFunc(3*time.Second, func() { l.network.Partition(slowClient, slowNode) })
		time.AfterFunc(5*time.Second, l.network.Heal)
		require.NoError(t, l.do(t, call))
	})
}

func TestProgressDoesNotExtendADeadline(t *testing.T) {
	inBothDirections(t, 10*time.Second, func(t *testing.T, l *slowLink, call route.Call) {
		call.Deadline = time.Now().Add(2 * time.Second)
		_, err := l.router.Do(t.Context(), call)
		require.ErrorIs(t, err, route.ErrDeadline)
		require.WithinDuration(t, call.Deadline, time.Now(), time.Millisecond)
	})
}

func TestOtherTransfersDoNotHideAHungReplica(t *testing.T) {
	const takes = 150 * time.Millisecond
	inBothDirections(t, takes, func(t *testing.T, l *slowLink, other route.Call) {
		var load sync.WaitGroup
		defer load.Wait()
		load.Go(func() {
			for range 50 {
				assert.NoError(t, l.do(t, other))
			}
		})
		time.Sleep(time.Second)
		call := transferCall(0, 0)
		call.Group = hungShard
		began := time.Now()
		require.ErrorIs(t, l.do(t, call), route.ErrDeadline)
		require.Less(t, time.Since(began), timeouts.RequestMin+3*takes)
	})
}

// blockingHandler blocks the reader of a stream until it is closed.
type blockingHandler struct {
	*holdingHandler
	closed chan struct{}
}

func (h blockingHandler) Handle(*pb.Request, time.Time, func(*pb.Response)) { <-h.closed }

func TestABlockedReaderSendsNoReceipts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newSlowLink(t)
		handler := blockingHandler{newHoldingHandler(), make(chan struct{})}
		defer close(handler.closed)
		replica := rpc.Replica{Group: healthyShard, Replica: 1, Replicator: &replicator{}, Handler: handler}
		require.NoError(t, l.node.ReplaceReplica(replica))
		require.ErrorIs(t, l.do(t, transferCall(0, 0)), route.ErrDeadline)
		began := time.Now()
		require.ErrorIs(t, l.do(t, transferCall(20*time.Second, 0)), route.ErrDeadline)
		require.Less(t, time.Since(began), time.Second)
	})
}
