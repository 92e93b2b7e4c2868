package shardserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// cluster is a set of shards in one process, with a coordinator that fails only on request. It is the Router of
// every server.
type cluster struct {
	t      testing.TB
	shards map[txn.ShardID]*shard
	slots  [placement.SlotCount]uint32
	plan   placement.Plan

	timestampDelay atomic.Int64 // how long Timestamp takes

	mu             sync.Mutex
	last           txn.Timestamp // the last issued timestamp
	bound          txn.Timestamp
	refreshes      int
	coordinatorErr error // if set, the coordinator fails with this error
	common         map[txn.TxnID]txn.Timestamp
	commonFrom     txn.Timestamp // see CommonTimestamp
	commonErr      error         // if set, CommonTimestamp fails with this error
	refresh        chan struct{} // RefreshBound waits for it, if set
	reports        []route.Primary
	reported       [][]route.Member // for each reported primary
	noMap          bool
	// lose, if set, decides which requests between shards are lost.
	lose func(to txn.ShardID, request *pb.Request) bool
}

// shard is one group and its servers.
type shard struct {
	id      txn.ShardID
	group   *group
	servers []*Server
	find    func() *Server // for a shard with a real group: finds the primary
}

var errUnreachable = errors.New("the coordinator is unreachable")

// newCluster starts shards 1, 2 ... with some replicas each. When it returns, the first replica of each shard is
// primary and serves. The test must run in a synctest bubble.
func newCluster(t testing.TB, shards, replicas int, tune func(*Options)) *cluster {
	c := idleCluster(t, shards, replicas, tune)
	for _, s := range c.shards {
		s.group.elect(s.group.members[0])
	}
	synctest.Wait()
	return c
}

// idleCluster is newCluster before any election.
func idleCluster(t testing.TB, shards, replicas int, tune func(*Options)) *cluster {
	c := &cluster{t: t, shards: map[txn.ShardID]*shard{}, common: map[txn.TxnID]txn.Timestamp{}}
	ids := make([]uint32, shards)
	for i := range ids {
		ids[i] = uint32(i + 1)
	}
	c.slots = placement.Even(ids)
	for _, id := range ids {
		c.start(txn.ShardID(id), replicas, tune)
	}
	return c
}

// options returns the options of a replica. Moves are disabled, as in a new cluster.
func (c *cluster) options(shard txn.ShardID, replica replication.ReplicaID) Options {
	return Options{Shard: shard, Replica: replica, Router: c}
}

// keepInDoubt keeps the primary from terminating a prepared transaction because of its age.
func keepInDoubt(o *Options) { o.InDoubtAge = time.Hour }

func (c *cluster) start(id txn.ShardID, replicas int, tune func(*Options)) {
	s := &shard{id: id}
	addresses := map[replication.ReplicaID]string{}
	var machines []replication.StateMachine
	for i := range replicas {
		addresses[replication.ReplicaID(i+1)] = fmt.Sprintf("shard-%d.replica-%d:1", id, i+1)
		options := c.options(id, replication.ReplicaID(i+1))
		options.AddressOf = func(id replication.ReplicaID) string { return addresses[id] }
		if tune != nil {
			tune(&options)
		}
		server, err := New(options)
		require.NoError(c.t, err)
		s.servers = append(s.servers, server)
		machines = append(machines, server.Machine())
	}
	s.group = newGroup(machines...)
	for i, server := range s.servers {
		server.Attach(s.group.members[i])
	}
	c.shards[id] = s
}

func (c *cluster) close() {
	for _, s := range c.shards {
		for i, server := range s.servers {
			require.NoError(c.t, server.Close())
			require.NoError(c.t, s.group.members[i].Close())
		}
	}
}

// The following methods implement Router.
func (c *cluster) Timestamp(ctx context.Context) (txn.Timestamp, error) { return c.Timestamps(ctx, 1) }

func (*cluster) Lag() pace.Lag { return pace.Lag{} }

func (c *cluster) Timestamps(_ context.Context, count int) (txn.Timestamp, error) {
	time.Sleep(time.Duration(c.timestampDelay.Load()))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.coordinatorErr != nil {
		return 0, c.coordinatorErr
	}
	first := c.allocate()
	c.last += txn.Timestamp(count - 1)
	return first, nil
}

// CommonTimestamp returns 0 for a placeholder below commonFrom, like a coordinator that became primary after it was
// issued.
func (c *cluster) CommonTimestamp(_ context.Context, id txn.TxnID, earlier txn.Timestamp) (txn.Timestamp, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.commonErr != nil || earlier < c.commonFrom {
		return 0, c.commonErr
	}
	if c.common[id] == 0 {
		c.common[id] = c.allocate()
	}
	return c.common[id], nil
}

func (c *cluster) allocate() txn.Timestamp {
	c.last = max(c.last+1, txn.TimestampAt(uint64(time.Now().UnixMilli())))
	return c.last
}

func (c *cluster) Bound() txn.Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bound
}

func (c *cluster) RefreshBound(ctx context.Context) (txn.Timestamp, error) {
	c.mu.Lock()
	c.refreshes++
	wait := c.refresh
	c.mu.Unlock()
	if wait != nil {
		select {
		case <-wait:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.coordinatorErr != nil {
		return 0, c.coordinatorErr
	}
	c.bound = max(c.bound, c.last)
	return c.bound, nil
}

func (c *cluster) SlotsOf(shard txn.ShardID) (uint64, []uint16, placement.Plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.noMap {
		return 0, nil, placement.Plan{}
	}
	var slots []uint16
	for slot, owner := range c.slots {
		if owner == uint32(shard) {
			slots = append(slots, uint16(slot))
		}
	}
	return 1, slots, c.plan
}

func (c *cluster) ReportPrimary(_ context.Context, primary route.Primary, members []route.Member) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.coordinatorErr != nil {
		return c.coordinatorErr
	}
	c.reports, c.reported = append(c.reports, primary), append(c.reported, members)
	return nil
}

func (c *cluster) Send(shard txn.ShardID, request *pb.Request, deadline time.Time, done func(*pb.Response, error)) {
	c.mu.Lock()
	lost := c.lose != nil && c.lose(shard, request)
	c.mu.Unlock()
	if lost {
		time.AfterFunc(time.Until(deadline), func() { done(nil, route.ErrOutcomeUnknown) })
		return
	}
	c.shards[shard].primary().Handle(request, deadline, func(response *pb.Response) {
		if response.GetError() != nil {
			done(nil, fmt.Errorf("refused: %v", response.GetError()))
			return
		}
		done(response, nil)
	})
}

func (c *cluster) setCoordinatorErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coordinatorErr = err
}

func (c *cluster) setLose(lose func(to txn.ShardID, request *pb.Request) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lose = lose
}

func (c *cluster) takeReports() []route.Primary {
	c.mu.Lock()
	defer c.mu.Unlock()
	reports := c.reports
	c.reports, c.reported = nil, nil
	return reports
}

func (c *cluster) refreshCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refreshes
}

// newTimestamp issues a timestamp as for a clerk.
func (c *cluster) newTimestamp() txn.Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.allocate()
}

func (s *shard) primary() *Server {
	if s.find != nil {
		return s.find()
	}
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	for i, m := range s.group.members {
		if m == s.group.primary {
			return s.servers[i]
		}
	}
	return s.servers[0]
}

// key returns the nth key of a shard.
func (c *cluster) key(shard txn.ShardID, n int) string {
	for i := 0; ; i++ {
		oid := fmt.Sprintf("object-%d", i)
		if c.slots[placement.Slot(oid)] != uint32(shard) {
			continue
		}
		if n == 0 {
			return oid
		}
		n--
	}
}

// pending is a request in progress.
type pending struct {
	mu       sync.Mutex
	response *pb.Response
	answers  int
}

// begin sends a request to a server and returns at once.
func begin(server *Server, request *pb.Request, deadline time.Time) *pending {
	p := &pending{}
	server.Handle(withShares(server, request), deadline, p.respond)
	return p
}

// withShares returns a request whose missing shares are those of the server, as from a clerk with the current map.
func withShares(server *Server, request *pb.Request) *pb.Request {
	if request.GetScan() == nil && request.GetWatch() == nil && len(wire.TransactionOf(request).GetRanges()) == 0 {
		return request
	}
	share := inStep(server, func() uint64 { return server.state.Share() })
	request = proto.CloneOf(request)
	if scan := request.GetScan(); scan != nil {
		scan.Share, scan.Packed = cmp.Or(scan.GetShare(), share), true
	}
	if watch := request.GetWatch(); watch != nil {
		watch.Share = cmp.Or(watch.GetShare(), share)
	}
	for _, scanned := range wire.TransactionOf(request).GetRanges() {
		scanned.Share = cmp.Or(scanned.GetShare(), share)
	}
	return request
}

func (p *pending) respond(response *pb.Response) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.response = response
	p.answers++
}

// done reports whether the response has arrived once all goroutines are idle.
func (p *pending) done() bool {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answers > 0
}

// await returns the response, which must arrive within a second and only once.
func (p *pending) await(t testing.TB) *pb.Response {
	t.Helper()
	for deadline := time.Now().Add(time.Second); !p.done() && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond - 17) // virtual time; a moment at which nothing else is due
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	require.Equal(t, 1, p.answers, "answers")
	return p.response
}

func ask(t testing.TB, server *Server, request *pb.Request) *pb.Response {
	t.Helper()
	return begin(server, request, time.Time{}).await(t)
}

// requireCode expects a refusal with this code.
func requireCode(t testing.TB, code pb.Code, response *pb.Response) *pb.Error {
	t.Helper()
	require.NotNil(t, response.GetError(), "%v", response)
	require.Equal(t, code, response.GetError().GetCode(), "%v", response)
	require.NotEmpty(t, response.GetError().GetMessage())
	return response.GetError()
}

// requireStatus expects a verdict with this status.
func requireStatus(t testing.TB, status txn.Status, reason txn.Reason, response *pb.Response) *pb.Verdict {
	t.Helper()
	require.NotNil(t, response.GetVerdict(), "%v", response)
	require.Equal(t, status, txn.Status(response.GetVerdict().GetStatus()), "%v", response)
	require.Equal(t, reason, txn.Reason(response.GetVerdict().GetReason()), "%v", response)
	return response.GetVerdict()
}

// The requests.

func readRequest(mode pb.ReadMode, oids ...string) *pb.Request {
	return &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Mode: mode, Oids: byteOIDs(oids)}}}
}

func snapshotRequest(ts txn.Timestamp, oids ...string) *pb.Request {
	return &pb.Request{Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{Timestamp: uint64(ts), Oids: byteOIDs(oids)}}}
}

func byteOIDs(oids []string) [][]byte {
	messages := make([][]byte, len(oids))
	for i, oid := range oids {
		messages[i] = []byte(oid)
	}
	return messages
}

func prepareRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_PrepareTxn{PrepareTxn: &pb.PrepareTxnRequest{Transaction: wire.Transaction(t)}}}
}

func onePhaseRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{Transaction: wire.Transaction(t)}}}
}

func commitRequest(attempt txn.Attempt) *pb.Request {
	return &pb.Request{Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: wire.Attempt(attempt)}}}
}

func abortRequest(attempt txn.Attempt) *pb.Request {
	return &pb.Request{Body: &pb.Request_AbortTxn{AbortTxn: &pb.AbortTxnRequest{Attempt: wire.Attempt(attempt)}}}
}

func fenceRequest(attempt txn.Attempt) *pb.Request {
	return &pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: wire.Attempt(attempt)}}}
}
