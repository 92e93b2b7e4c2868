package clustertest

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Faults injects conflicts and unknown outcomes into chosen commits of a program. It intercepts the messages between the
// program's clerk and the cluster: it delays, alters or drops them, and commits competing transactions. It never fabricates a
// response.
//
// Each fault applies to one commit, in the order in which the faults were added. Every run of an Update function ends with a
// commit; if the function returns an error, that commit only validates its reads. The test fails if a fault was never injected.
// If a program commits from several goroutines, give the one under test its own clerk.
type Faults struct {
	t          testing.TB
	cluster    *cluster.Cluster
	otherClerk *clerk.Clerk // commits the other transactions

	mu       sync.Mutex // guards all that follows, and the faults
	pending  []*fault
	assigned map[txn.TxnID]*fault // the latest fault assigned to each transaction
}

// fault is an injected fault for one commit.
type fault struct {
	// If conflicts is set, other commits first. Otherwise the outcome is hidden from the clerk: committed is the true outcome,
	// and then is called once that is certain.
	conflicts bool
	other     func(*clerk.Txn) error
	committed bool
	then      func()

	// attempt is the number of the latest affected attempt, and unsettled holds its shards whose outcome is not yet certain.
	attempt   uint32
	unsettled map[uint32]struct{}
	finished  bool // the transaction's messages are no longer intercepted
}

// NewFaults returns a fault injector for one program. Create the program's clerk with the result of Options.
func NewFaults(t testing.TB, c *cluster.Cluster) *Faults {
	t.Helper()
	f := &Faults{t: t, cluster: c, otherClerk: Clerk(t, c), assigned: map[txn.TxnID]*fault{}}
	t.Cleanup(func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if len(f.pending) > 0 && !t.Failed() {
			t.Errorf("clustertest: %d faults were never injected; create the program's clerk with Faults.Options, "+
				"and note that NextCommitConflicts needs a commit with at least one read", len(f.pending))
		}
	})
	return f
}

// Options returns the options for the program's clerk, for ClerkWith or clerk.Dial.
func (f *Faults) Options() clerk.Options {
	options := f.cluster.ClerkOptions()
	options.DialOptions = append(options.DialOptions, grpc.WithChainStreamInterceptor(f.intercept))
	return options
}

// NextCommitConflicts makes the next commit abort as if another transaction had overwritten its reads, so that Update retries
// the function. If other is not nil, it is committed first; it must use only its Txn. Commits without reads cannot conflict,
// and are skipped. With clerk.Options.ConsistentReads, so are those without writes and conditions.
func (f *Faults) NextCommitConflicts(other func(*clerk.Txn) error) {
	f.add(&fault{conflicts: true, other: other})
}

// NextOutcomeUnknown hides the outcome of the next commit from the program's clerk until the program calls Outcome. If
// committed is set, the commit succeeds and its responses are dropped; otherwise its requests are dropped. Once the outcome is
// certain, then is called, unless it is nil. Use it to cancel the commit's context: the commit returns clerk.ErrOutcomeUnknown
// only when its context ends. Commits without writes always have a known outcome, and are skipped.
func (f *Faults) NextOutcomeUnknown(committed bool, then func()) {
	f.add(&fault{committed: committed, then: then})
}

func (f *Faults) add(next *fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = append(f.pending, next)
}

// withoutHome returns the part of an id that all shards share. Each shard of a commit without writes is its own home.
func withoutHome(id txn.TxnID) txn.TxnID {
	id.Home = 0
	return id
}

// faultFor returns the fault for one shard's part of a commit, or nil. The caller holds the lock.
func (f *Faults) faultFor(part *txn.Transaction) *fault {
	assigned := f.assigned[withoutHome(part.ID)]
	switch {
	case assigned != nil && part.Number <= assigned.attempt:
		return assigned
	case assigned != nil && !assigned.finished: // the clerk retries with a new timestamp
	case len(f.pending) == 0 || f.pending[0].conflicts && len(part.Reads)+len(part.Ranges) == 0:
		return nil
	case !f.pending[0].conflicts && part.OnePhase() && len(part.Writes) == 0:
		return nil
	default:
		assigned, f.pending = f.pending[0], f.pending[1:]
	}
	assigned.attempt, assigned.unsettled = part.Number, map[uint32]struct{}{}
	for _, shard := range part.Participants {
		assigned.unsettled[uint32(shard)] = struct{}{}
	}
	f.assigned[withoutHome(part.ID)] = assigned
	return assigned
}

// settle records that a shard's outcome is certain, and returns the callback to run after unlocking. The caller holds the lock.
func (f *fault) settle(shard uint32) (then func()) {
	_, first := f.unsettled[shard]
	delete(f.unsettled, shard)
	if !first || len(f.unsettled) > 0 || f.then == nil {
		return func() {}
	}
	return f.then
}

// passes reports whether a transaction's messages are delivered. After the test all are, so that the clerk can close.
func (f *Faults) passes(assigned *fault) bool {
	return assigned == nil || assigned.finished || f.t.Context().Err() != nil
}

// commitOther commits the other transaction.
func (f *Faults) commitOther(other func(*clerk.Txn) error) {
	if other == nil {
		return
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), startTimeout)
	defer cancel()
	if err := f.otherClerk.Update(ctx, other); err != nil {
		f.t.Errorf("clustertest: the other transaction: %v", err)
	}
}

// withStaleRead returns a copy of a commit request with one wrong fingerprint, so that validation fails.
func withStaleRead(request *pb.Request, part *txn.Transaction) *pb.Request {
	changed := *part
	if len(part.Reads) > 0 {
		changed.Reads = slices.Clone(part.Reads)
		changed.Reads[0].Print, changed.Reads[0].Printed = changed.Reads[0].Print+1, true
	} else {
		changed.Ranges = slices.Clone(part.Ranges)
		changed.Ranges[0].Print++
	}
	stale, message := &pb.Request{Id: request.GetId(), Group: request.GetGroup(), RemainingMillis: request.GetRemainingMillis()}, wire.EncodedTransaction(&changed)
	if part.OnePhase() {
		if now := request.GetCommitNow(); now != nil {
			stale.Body = &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{Transaction: message, Claim: now.GetClaim()}}
			return stale
		}
		stale.Body = &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{
			Transaction: message, Claim: request.GetCommitOnePhase().GetClaim(),
			Unlogged: request.GetCommitOnePhase().GetUnlogged(),
		}}
		return stale
	}
	prepare := cmp.Or(request.GetPrepareTxn(), request.GetPrepareNow())
	changedPrepare := &pb.PrepareTxnRequest{
		Transaction: message, WholeBytes: prepare.GetWholeBytes(), PatienceMillis: prepare.GetPatienceMillis(), Claim: prepare.GetClaim(),
		Deletes: prepare.GetDeletes(),
	}
	stale.Body = (&pb.Request_PrepareTxn{PrepareTxn: changedPrepare})
	if request.GetPrepareNow() != nil {
		stale.Body = &pb.Request_PrepareNow{PrepareNow: changedPrepare}
	}
	return stale
}

func (f *Faults) intercept(
	ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, connection, method, options...)
	if err != nil {
		return nil, err
	}
	return &faultyStream{ClientStream: stream, faults: f, inFlight: map[uint64]inFlightRequest{}}, nil
}

// faultyStream is a stream of the program's clerk.
type faultyStream struct {
	grpc.ClientStream
	faults   *Faults
	inFlight map[uint64]inFlightRequest // requests whose responses may be dropped, by id; guarded by faults.mu
}

type inFlightRequest struct {
	fault *fault
	shard uint32
}

// SendMsg sends the requests that are not dropped.
func (s *faultyStream) SendMsg(message any) error {
	frame, requests := message.(*pb.SessionRequest)
	if !requests || len(frame.GetRequests()) == 0 {
		return s.ClientStream.SendMsg(message)
	}
	var left []*pb.Request
	for _, request := range frame.GetRequests() {
		if request = s.filterRequest(request); request != nil {
			left = append(left, request)
		}
	}
	if len(left) == 0 {
		return nil
	}
	return s.ClientStream.SendMsg(&pb.SessionRequest{Version: frame.GetVersion(), Cluster: frame.GetCluster(), Requests: left})
}

// filterRequest returns the request to send in place of the given one, or nil to drop it.
func (s *faultyStream) filterRequest(request *pb.Request) *pb.Request {
	switch body := request.GetBody().(type) {
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		return s.filterCommit(request, wire.TransactionOf(request))
	case *pb.Request_CommitTxn:
		return s.filterFollowUp(request, body.CommitTxn.GetAttempt(), false)
	case *pb.Request_AbortTxn:
		return s.filterFollowUp(request, body.AbortTxn.GetAttempt(), false)
	case *pb.Request_Fence:
		return s.filterFollowUp(request, body.Fence.GetAttempt(), body.Fence.GetEveryLater())
	default:
		return request
	}
}

// filterCommit is filterRequest for one shard's part of a commit.
func (s *faultyStream) filterCommit(request *pb.Request, message *pb.Transaction) *pb.Request {
	part, err := wire.ParseTransaction(message)
	if err != nil {
		return request // let the shard report the error
	}
	f, then := s.faults, func() {}
	f.mu.Lock()
	assigned := f.faultFor(part)
	switch {
	case f.passes(assigned):
	case assigned.conflicts:
		assigned.finished, assigned.attempt = true, math.MaxUint32
		then, request = func() { f.commitOther(assigned.other) }, withStaleRead(request, part)
	case assigned.committed:
		s.inFlight[request.GetId()] = inFlightRequest{fault: assigned, shard: request.GetGroup()}
	default:
		then, request = assigned.settle(request.GetGroup()), nil
	}
	f.mu.Unlock()
	then()
	return request
}

// filterFollowUp is filterRequest for a decision or a fence. last is set for a fence of all later attempts, which only Outcome
// sends.
func (s *faultyStream) filterFollowUp(request *pb.Request, message *pb.Attempt, last bool) *pb.Request {
	attempt, err := wire.ParseAttempt(message)
	if err != nil {
		return request
	}
	s.faults.mu.Lock()
	defer s.faults.mu.Unlock()
	assigned := s.faults.assigned[withoutHome(attempt.ID)]
	if last && assigned != nil {
		assigned.finished = true
	}
	if !s.faults.passes(assigned) {
		return nil
	}
	return request
}

// RecvMsg receives the responses that are not dropped.
func (s *faultyStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if frame, responses := message.(*pb.SessionResponse); responses && err == nil {
		frame.Responses = slices.DeleteFunc(frame.GetResponses(), s.dropsResponse)
	}
	return err
}

// dropsResponse reports whether to drop a response: a shard's yes vote for a commit whose outcome is to be unknown. If a shard
// rejects the commit, the fault moves to the next commit.
func (s *faultyStream) dropsResponse(response *pb.Response) bool {
	f, then := s.faults, func() {}
	defer func() { then() }()
	f.mu.Lock()
	defer f.mu.Unlock()
	asked := s.inFlight[response.GetId()]
	delete(s.inFlight, response.GetId())
	if f.passes(asked.fault) || response.GetVerdict() == nil {
		return false
	}
	switch response.GetVerdict().GetStatus() {
	case pb.Status_STATUS_PREPARED, pb.Status_STATUS_COMMITTED:
		then = asked.fault.settle(asked.shard)
		return true
	default:
		asked.fault.finished = true
		f.pending = slices.Insert(f.pending, 0, &fault{committed: true, then: asked.fault.then})
		return false
	}
}

// Unreachable pauses all replicas of a shard until heal is called or the test ends. Requests that arrive in the meantime are
// handled afterwards. Shard 0 is the coordinator. See cluster.Cluster.Pause.
func Unreachable(t testing.TB, c *cluster.Cluster, shard uint32) (heal func()) {
	t.Helper()
	groups := c.Groups()
	i := slices.IndexFunc(groups, func(group cluster.Group) bool { return group.ID == shard })
	if i < 0 {
		t.Fatalf("clustertest: there is no shard %d", shard)
	}
	heal = func() {
		for _, member := range groups[i].Members {
			_ = c.Resume(shard, member.Replica) // fails only if the node is not running
		}
	}
	t.Cleanup(heal)
	for _, member := range groups[i].Members {
		_ = c.Pause(shard, member.Replica) // as above
	}
	return heal
}
