package rpc_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// network is in memory for the tests that run in virtual time.
var network = memnet.NewHybrid()

func TestMain(m *testing.M) { testutil.Main(m) }

const testTimeout = 20 * time.Second

var clusterOne = [16]byte{1, 15: 1}

// replicator is a replica whose state is set by a test.
type replicator struct {
	mu     sync.Mutex
	status replication.Status
	// checkpoint, if set, is the implementation of Checkpoint.
	checkpoint func(context.Context) error
}

func (r *replicator) set(status replication.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func (r *replicator) Status() replication.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

func (*replicator) Submit(replication.ViewNumber, []byte, func(replication.Result)) {}

func (*replicator) ReadBarrier(replication.ViewNumber, func(error)) {}

func (*replicator) Events() <-chan replication.Event { return nil }

func (*replicator) Close() error { return nil }

func (r *replicator) Checkpoint(ctx context.Context) error {
	if r.checkpoint == nil {
		return errors.New("none")
	}
	return r.checkpoint(ctx)
}

// heldRequest is one request that a handler received.
type heldRequest struct {
	request  *pb.Request
	deadline time.Time
	respond  func(*pb.Response)
}

// holdingHandler is a handler that holds requests until the test responds. With an echo function, it responds immediately.
type holdingHandler struct {
	mu      sync.Mutex
	echo    func(*pb.Request) *pb.Response
	arrived sync.Cond
	kept    []heldRequest
}

func newHoldingHandler() *holdingHandler {
	k := &holdingHandler{}
	k.arrived.L = &k.mu
	return k
}

func (h *holdingHandler) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.echo != nil {
		respond(h.echo(request))
		return
	}
	h.kept = append(h.kept, heldRequest{request, deadline, respond})
	h.arrived.Broadcast()
}

func (h *holdingHandler) Describe(status *pb.ReplicaStatus, _ bool) {
	status.Serving = true
	status.Counters["handled"] = 7
	status.StateHash = []byte{1, 2, 3}
}

// answer makes the handler answer all further requests immediately.
func (h *holdingHandler) answer(echo func(*pb.Request) *pb.Response) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.echo = echo
}

// take waits for this many requests and returns them.
func (h *holdingHandler) take(count int) []heldRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.kept) < count {
		h.arrived.Wait()
	}
	taken := slices.Clone(h.kept[:count])
	h.kept = h.kept[count:]
	return taken
}

// host is a test node with one replica, of group 5.
type host struct {
	*rpc.Node
	handler    *holdingHandler
	replicator *replicator
	served     chan error
}

// known returns an AddressOf that never changes.
func known(addresses map[replication.ReplicaID]string) func(replication.ReplicaID) string {
	return func(id replication.ReplicaID) string { return addresses[id] }
}

func start(t *testing.T, change func(*rpc.Options)) *host {
	t.Helper()
	options := rpc.Options{Listen: "127.0.0.1:0", Cluster: clusterOne, Version: "test", Logger: slog.New(slog.DiscardHandler)}
	if change != nil {
		change(&options)
	}
	if options.Listener == nil {
		listener, err := network.Listen(options.Listen)
		require.NoError(t, err)
		options.Listen, options.Listener = "", listener
	}
	options.Transport.Dial = append(options.Transport.Dial, network.DialOption())
	n, err := rpc.Open(options)
	require.NoError(t, err)
	h := &host{Node: n, handler: newHoldingHandler(), replicator: &replicator{}, served: make(chan error, 1)}
	require.NoError(t, n.AddReplica(rpc.Replica{
		Group: 5, Replica: 1, Handler: h.handler, Replicator: h.replicator,
		AddressOf: known(map[replication.ReplicaID]string{1: n.Addr(), 2: "other:1"}),
	}))
	go func() { h.served <- n.Serve() }()
	t.Cleanup(func() {
		require.NoError(t, n.Close())
		require.NoError(t, <-h.served)
	})
	return h
}

func connect(t testing.TB, address string) *grpc.ClientConn {
	t.Helper()
	connection, err := grpc.NewClient("passthrough:///"+address, network.DialOption(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)), grpc.WithInitialWindowSize(1<<20), grpc.WithInitialConnWindowSize(1<<20))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connection.Close()) })
	return connection
}

// client is the client's end of a stream.
type client struct {
	pb.SessionService_SessionClient
	t        *testing.T
	received []*pb.Response
}

// bare opens a stream and sends nothing.
func (h *host) bare(t *testing.T) *client {
	t.Helper()
	stream, err := pb.NewSessionServiceClient(connect(t, h.Addr())).Session(t.Context())
	require.NoError(t, err)
	return &client{SessionService_SessionClient: stream, t: t}
}

// clientStream opens a stream and sends the handshake.
func (h *host) clientStream(t *testing.T) *client {
	t.Helper()
	c := h.bare(t)
	require.NoError(t, c.Send(&pb.SessionRequest{Version: 1, Cluster: clusterOne[:]}))
	c.awaitHandshake()
	return c
}

// awaitHandshake receives the first frame, which has the server's handshake.
func (c *client) awaitHandshake() {
	c.t.Helper()
	message, err := c.Recv()
	require.NoError(c.t, err)
	require.EqualValues(c.t, 1, message.GetVersion())
	require.Equal(c.t, clusterOne[:], message.GetCluster())
	require.Empty(c.t, message.GetResponses())
}

func (c *client) send(requests ...*pb.Request) {
	c.t.Helper()
	require.NoError(c.t, c.Send(&pb.SessionRequest{Requests: requests}))
}

// next returns the next response.
func (c *client) next() *pb.Response {
	c.t.Helper()
	for len(c.received) == 0 {
		message, err := c.Recv()
		require.NoError(c.t, err)
		c.received = message.GetResponses()
	}
	response := c.received[0]
	c.received = c.received[1:]
	return response
}

// refused returns the error code of the next response, which must be for the request with that id.
func (c *client) refused(id uint64) pb.Code {
	c.t.Helper()
	response := c.next()
	require.Equal(c.t, id, response.GetId())
	require.NotNil(c.t, response.GetError())
	return response.GetError().GetCode()
}

func bound(id uint64) *pb.Request {
	return &pb.Request{Id: id, Group: 5, Body: &pb.Request_Bound{Bound: &pb.BoundRequest{}}}
}

func boundResponse(value uint64) *pb.Response {
	return &pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: value}}}
}

// counter returns one of the node's counters.
func (h *host) counter(name string) uint64 { return h.Counters()[name] }
