package clerk

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// fake is a node that acts as the coordinator and both shards, and responds as the test requires. Shard 1 serves
// everything.
type fake struct {
	pb.UnimplementedSessionServiceServer
	pb.UnimplementedMapServiceServer
	// shard handles requests to the shards. A nil result sends no response.
	shard func(*pb.Request) *pb.Response
	// coordinator handles timestamp requests. If it is nil, the fake acts like a real coordinator.
	coordinator func(*pb.Request) *pb.Response

	// assignsNoTimestamps passes CommitNow and PrepareNow to shard. Otherwise the fake gives them a timestamp.
	assignsNoTimestamps bool
	// hasNoFormat is set for a node of 1.4.0 or earlier, whose greeting has no format.
	hasNoFormat bool
	// far is the latency of requests to the coordinator, and with farShards of all requests.
	far       time.Duration
	farShards bool
	// maps are sent to the watchers.
	maps chan *pb.ShardMap

	mu          sync.Mutex
	last        uint64
	asked       int    // requests to the shards
	common      uint64 // the last transaction with a shard-assigned timestamp, and that timestamp
	commonStamp uint64
}

var fakeCluster = [16]byte{7}

// dialFake returns a clerk that is connected to a fake, inside the caller's synctest bubble.
func dialFake(t *testing.T, f *fake) *Clerk { return dialFakeWith(t, f, Options{}) }

func dialFakeWith(t *testing.T, f *fake, options Options) *Clerk {
	t.Helper()
	listener := bufconn.Listen(1 << 20)
	server := grpc.NewServer(grpc.MaxRecvMsgSize(txn.MessageBytesMax))
	pb.RegisterSessionServiceServer(server, f)
	pb.RegisterMapServiceServer(server, f)
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	options.Coordinators = []string{"127.0.0.1:1"}
	options.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	})}
	c, err := Dial(t.Context(), options)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		server.Stop()
		require.NoError(t, <-served)
	})
	return c
}

func (f *fake) requests() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.asked
}

// mapOf assigns all slots to one of two shards.
func mapOf(version uint64, shard uint32) *pb.ShardMap {
	slots := make([]uint32, txn.SlotCount)
	for i := range slots {
		slots[i] = shard
	}
	members := []*pb.Member{{Replica: 1, Address: "127.0.0.1:1"}}
	return &pb.ShardMap{
		Version: version, Technique: pb.Technique_TECHNIQUE_HASH, Coordinator: &pb.Group{Members: members},
		Shards: []*pb.Group{{Id: 1, Members: members}, {Id: 2, Members: members}}, Slots: slots,
	}
}

func (f *fake) WatchMap(_ *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	shardMap := mapOf(1, 1)
	for {
		if err := stream.Send(&pb.WatchMapResponse{Cluster: fakeCluster[:], Map: shardMap}); err != nil {
			return err
		}
		select {
		case shardMap = <-f.maps:
		case <-time.After(time.Second):
			shardMap = nil
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (f *fake) Session(stream grpc.BidiStreamingServer[pb.SessionRequest, pb.SessionResponse]) error {
	var sending sync.Mutex
	var late sync.WaitGroup
	defer late.Wait()
	answer := func(requests ...*pb.Request) error {
		answers := &pb.SessionResponse{Version: 1, Cluster: fakeCluster[:], WatchesMax: 1 << 16, RequestsMax: 1 << 15}
		if !f.hasNoFormat {
			answers.ShardFormat = wire.FormatServed
		}
		for _, request := range requests {
			if answer := f.answer(request); answer != nil {
				answer.Id = request.GetId()
				answers.Responses = append(answers.Responses, answer)
			}
		}
		sending.Lock()
		defer sending.Unlock()
		return stream.Send(answers)
	}
	for {
		frame, err := stream.Recv()
		if err != nil {
			return err
		}
		requests := frame.GetRequests()
		if f.far > 0 {
			requests = slices.DeleteFunc(requests, func(request *pb.Request) bool {
				if request.GetGroup() != 0 && !f.farShards {
					return false
				}
				late.Go(func() {
					select {
					case <-time.After(f.far):
						_ = answer(request) // it fails when the stream has ended
					case <-stream.Context().Done():
					}
				})
				return true
			})
		}
		if err := answer(requests...); err != nil {
			return err
		}
	}
}

func (f *fake) answer(request *pb.Request) (response *pb.Response) {
	defer func() { addSpans(request, response) }()
	f.mu.Lock()
	defer f.mu.Unlock()
	if wanted := request.GetTimestamps(); wanted != nil {
		if f.coordinator != nil {
			return f.coordinator(request)
		}
		first := f.last + 1
		f.last += uint64(wanted.GetCount())
		return &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: first, Count: wanted.GetCount()}}}
	}
	f.asked++
	if f.shard == nil {
		return nil
	}
	if now := request.GetCommitNow(); now != nil && !f.assignsNoTimestamps {
		f.last++
		now.Transaction.Attempt.Timestamp = f.last
		request.Body = &pb.Request_CommitOnePhase{CommitOnePhase: now}
	}
	if now := request.GetPrepareNow(); now != nil && !f.assignsNoTimestamps {
		if sequence := now.GetTransaction().GetAttempt().GetId().GetSequence(); sequence != f.common {
			f.last++
			f.common, f.commonStamp = sequence, f.last
		}
		now.Transaction.Attempt.Timestamp = f.commonStamp
		request.Body = &pb.Request_PrepareTxn{PrepareTxn: now}
	}
	return f.shard(request)
}

// refuse fails every request with an error.
func refuse(code pb.Code) func(*pb.Request) *pb.Response {
	return func(*pb.Request) *pb.Response {
		return &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: code}}}
	}
}

// TestReadsEndWithTheirContext: a read from an unresponsive shard returns when its context ends, however long the clerk
// would have waited.
func TestReadsEndWithTheirContext(t *testing.T) {
	for name, read := range map[string]func(context.Context, *Clerk) error{
		"Get":           func(ctx context.Context, c *Clerk) error { _, err := c.Get(ctx, "a"); return err },
		"GetLatest":     func(ctx context.Context, c *Clerk) error { _, err := c.GetLatest(ctx, "a"); return err },
		"Get to update": func(ctx context.Context, c *Clerk) error { _, err := c.Begin().Get(ctx, "a"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{}
				c := dialFake(t, f)
				ctx, cancel := context.WithCancel(t.Context())
				go func() {
					synctest.Wait()
					cancel()
				}()
				began := time.Now()
				err := read(ctx, c)
				require.ErrorIs(t, err, ErrUnavailable)
				require.ErrorIs(t, err, context.Canceled)
				require.Less(t, time.Since(began), 100*time.Millisecond)
				require.Equal(t, 1, f.requests())
			})
		})
	}
}

// TestOverloadMatchesErrOverloaded: if a request is rejected because of overload, the error reports the overload and
// that the request had no effect.
func TestOverloadMatchesErrOverloaded(t *testing.T) {
	for name, work := range map[string]func(context.Context, *Clerk) error{
		"Get": func(ctx context.Context, c *Clerk) error { _, err := c.Get(ctx, "a"); return err },
		"Put": func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "a", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{shard: refuse(pb.Code_CODE_OVERLOADED)}
				c := dialFake(t, f)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				err := work(ctx, c)
				require.ErrorIs(t, err, ErrOverloaded)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.NotErrorIs(t, err, ErrOutcomeUnknown)
				require.Equal(t, name == "Put", errors.Is(err, ErrAborted))
				require.Greater(t, f.requests(), 10, "the request is retried")
				require.Less(t, f.requests(), 1000, "retries back off")
			})
		})
	}
}

// TestOutcomeRejectsImpossibleIDs: a rejection that would be the same on every retry ends Outcome immediately, although
// nothing else would.
func TestOutcomeRejectsImpossibleIDs(t *testing.T) {
	for code, want := range map[pb.Code]error{
		pb.Code_CODE_FUTURE_TIMESTAMP: txn.ErrMalformedID,
		pb.Code_CODE_INVALID_ARGUMENT: ErrRefused,
		pb.Code_CODE_VERSION:          ErrUpgrade,
		pb.Code_CODE_WRONG_CLUSTER:    ErrRefused,
	} {
		t.Run(code.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dialFake(t, &fake{shard: refuse(code)})
				_, err := c.Outcome(t.Context(), txn.Attempt{ID: txn.TxnID{Home: 1}, Number: 1, TS: 1 << 62})
				require.ErrorIs(t, err, want)
				require.NotErrorIs(t, err, ErrUnavailable)
			})
		})
	}
}

// TestWithoutATimestamp: if the coordinator fails in a way that a retry would not change, the error says so, and
// nothing was sent to any shard.
func TestWithoutATimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{coordinator: refuse(pb.Code_CODE_INTERNAL)}
		c := dialFake(t, f)
		_, err := c.Get(t.Context(), "a")
		require.ErrorIs(t, err, ErrUnavailable)
		err = c.Put(t.Context(), "a", nil)
		require.ErrorIs(t, err, ErrAborted)
		require.ErrorIs(t, err, ErrUnavailable)
		require.NotErrorIs(t, err, ErrRefused)
		require.Zero(t, f.requests())
	})
}

// TestCloseUnblocksCalls: a caller that waits for an unresponsive shard returns as soon as the clerk's connections are
// closed.
func TestCloseUnblocksCalls(t *testing.T) {
	for name, work := range map[string]func(context.Context, *Clerk) error{
		"Put": func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "a", nil) },
		"Outcome": func(ctx context.Context, c *Clerk) error {
			_, err := c.Outcome(ctx, txn.Attempt{ID: txn.TxnID{Home: 1}, Number: 1, TS: 1})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dialFake(t, &fake{})
				ended := make(chan error, 1)
				go func() { ended <- work(t.Context(), c) }()
				time.Sleep(10 * time.Second) // by now the clerk spends most of its time in backoff
				began := time.Now()
				require.NoError(t, c.Close())
				require.ErrorIs(t, <-ended, ErrClosed)
				require.Equal(t, c.options.DrainTimeout, time.Since(began))
			})
		})
	}
}

// TestOldMap: a clerk with an old map is rejected by the shard that no longer serves the key, until it gets the new
// map. A commit is not sent to the new shard before the old one has ensured that it never accepts it.
func TestOldMap(t *testing.T) {
	for name, work := range map[string]func(context.Context, *Clerk) error{
		"Get":       func(ctx context.Context, c *Clerk) error { _, err := c.Get(ctx, "a"); return err },
		"GetLatest": func(ctx context.Context, c *Clerk) error { _, err := c.GetLatest(ctx, "a"); return err },
		"Put":       func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "a", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				moved := movedShard{maps: make(chan *pb.ShardMap, 1)}
				c := dialFake(t, &fake{shard: moved.answer, maps: moved.maps})
				require.NoError(t, work(t.Context(), c))
				require.Equal(t, uint32(2), c.ShardOf("a"))
				require.Positive(t, moved.refused)
				require.Equal(t, 1, moved.served)
				require.Equal(t, name == "Put", moved.fenced)
			})
		})
	}
}

// movedShard has everything on shard 2. It sends the new map when shard 1 gets a request.
type movedShard struct {
	maps            chan *pb.ShardMap
	refused, served int
	fenced          bool
}

func verdictOn(request *pb.Request, status pb.Status, reason pb.Reason, attempt *pb.Attempt) *pb.Response {
	return &pb.Response{Body: &pb.Response_Verdict{Verdict: &pb.Verdict{
		Status: status, Reason: reason, Shard: request.GetGroup(), Attempt: attempt.GetNumber(), Timestamp: attempt.GetTimestamp(),
	}}}
}

func (m *movedShard) answer(request *pb.Request) *pb.Response {
	if fence := request.GetFence(); fence != nil {
		m.fenced = true
		return verdictOn(request, pb.Status_STATUS_ABORTED, pb.Reason_REASON_FENCED, fence.GetAttempt())
	}
	if request.GetGroup() == 1 {
		if m.refused++; m.refused == 1 {
			m.maps <- mapOf(2, 2)
		}
		return refuse(pb.Code_CODE_WRONG_SHARD)(request)
	}
	m.served++
	values := []*pb.Value{{Present: true}}
	switch {
	case request.GetCommitOnePhase() != nil && !m.fenced:
		return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
	case request.GetCommitOnePhase() != nil:
		return verdictOn(request, pb.Status_STATUS_COMMITTED, 0, request.GetCommitOnePhase().GetTransaction().GetAttempt())
	case request.GetSnapshot() != nil:
		return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: values}}}
	default:
		return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: values}}}
	}
}

// addSpans lets the newest values of a response fit all others of the fake.
func addSpans(request *pb.Request, response *pb.Response) {
	end := request.GetHoldUntil()
	until := end
	switch end {
	case 0:
		return
	case 1: // the clerk knows no timestamp, and this is the first that the fake issues
		until = 0
	}
	for _, read := range []*pb.ReadResponse{response.GetRead(), response.GetNewest()} {
		if read != nil {
			read.SpanUntil, read.SpanEnd, read.SpanLine = until, end, 1
		}
	}
	if page := response.GetScan(); page != nil {
		page.SpanUntil, page.SpanEnd, page.SpanLine = until, end, 1
	}
}
