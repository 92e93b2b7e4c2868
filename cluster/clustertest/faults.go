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
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Faults makes chosen commits of a program meet a conflict or an unknown outcome. It stands between the program's clerk
// and the cluster: it holds messages back, loses them, and lets another transaction go first. All answers are the cluster's.
//
// Each fault is for one commit, in the order of the calls, and each run of a function of Update ends with a commit: if it
// returns an error, with one that only checks what it has read. The test fails if a fault has met no commit at the end. If a
// program commits from several goroutines, give the one under test a clerk of its own.
type Faults struct {
	t          testing.TB
	cluster    *cluster.Cluster
	otherClerk *clerk.Clerk // commits the other transactions

	mu       sync.Mutex // guards all that follows, and the faults
	pending  []*fault
	assigned map[txn.TxnID]*fault // the last fault of each transaction that has met one
}

// fault is what happens to one commit.
type fault struct {
	// conflicts: other commits first. Otherwise the outcome is unknown, and committed says what it is.
	conflicts bool
	other     func(*clerk.Txn) error
	committed bool
	then      func()

	// attempt is that of the last attempt concerned, and missing has its shards of which it is not yet certain what they do.
	attempt   uint32
	unsettled map[uint32]struct{}
	finished  bool // the transaction's messages pass again
}

// NewFaults returns the faults for one program, without any yet. Make the program's clerk with the result of Options.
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

// NextCommitConflicts makes the next commit fail as if another transaction had written what it has read, so that Update runs the
// function again. Before that it commits what other does, which may be nil. other must use only its Txn. Commits that have read
// nothing have no conflicts, and do not count.
func (f *Faults) NextCommitConflicts(other func(*clerk.Txn) error) {
	f.add(&fault{conflicts: true, other: other})
}

// NextOutcomeUnknown keeps the outcome of the next commit from the program's clerk until the program asks Outcome for it.
// If committed, the commit happens and its answers are lost; otherwise its requests are lost. As soon as that is certain,
// then is called, unless it is nil. Let it cancel the context of the commit, which returns clerk.ErrOutcomeUnknown when its
// context ends, and not earlier.
func (f *Faults) NextOutcomeUnknown(committed bool, then func()) {
	f.add(&fault{committed: committed, then: then})
}

func (f *Faults) add(next *fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = append(f.pending, next)
}

// faultFor returns the fault for one shard's part of a commit, or nil. The caller holds the lock.
func (f *Faults) faultFor(part *txn.Transaction) *fault {
	met := f.assigned[part.ID]
	switch {
	case met != nil && part.Number <= met.attempt:
		return met
	case met != nil && !met.finished: // the clerk tries again with a new timestamp
	case len(f.pending) == 0 || f.pending[0].conflicts && len(part.Reads)+len(part.Ranges) == 0:
		return nil
	default:
		met, f.pending = f.pending[0], f.pending[1:]
	}
	met.attempt, met.unsettled = part.Number, map[uint32]struct{}{}
	for _, shard := range part.Participants {
		met.unsettled[uint32(shard)] = struct{}{}
	}
	f.assigned[part.ID] = met
	return met
}

// settle notes that it is certain what a shard does, and returns what to call then. The caller holds the lock.
func (m *fault) settle(shard uint32) (then func()) {
	_, news := m.unsettled[shard]
	delete(m.unsettled, shard)
	if !news || len(m.unsettled) > 0 || m.then == nil {
		return func() {}
	}
	return m.then
}

// passes reports whether a transaction's messages pass. At the end of the test all do, so that the clerk can close.
func (f *Faults) passes(met *fault) bool {
	return met == nil || met.finished || f.t.Context().Err() != nil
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

// withStaleRead returns the request for a part that has read something else than there is.
func withStaleRead(request *pb.Request, part *txn.Transaction) *pb.Request {
	changed := *part
	if len(part.Reads) > 0 {
		changed.Reads = slices.Clone(part.Reads)
		changed.Reads[0].Print, changed.Reads[0].Printed = changed.Reads[0].Print+1, true
	} else {
		changed.Ranges = slices.Clone(part.Ranges)
		changed.Ranges[0].Print++
	}
	wrong, message := &pb.Request{Id: request.GetId(), Group: request.GetGroup(), RemainingMillis: request.GetRemainingMillis()}, wire.EncodedTransaction(&changed)
	if part.OnePhase() {
		if now := request.GetCommitNow(); now != nil {
			wrong.Body = &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{Transaction: message, Claim: now.GetClaim()}}
			return wrong
		}
		wrong.Body = &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{
			Transaction: message, Claim: request.GetCommitOnePhase().GetClaim(),
		}}
		return wrong
	}
	prepare := cmp.Or(request.GetPrepareTxn(), request.GetPrepareNow())
	changedPrepare := &pb.PrepareTxnRequest{
		Transaction: message, WholeBytes: prepare.GetWholeBytes(), PatienceMillis: prepare.GetPatienceMillis(), Claim: prepare.GetClaim(),
	}
	if wrong.Body = (&pb.Request_PrepareTxn{PrepareTxn: changedPrepare}); request.GetPrepareNow() != nil {
		wrong.Body = &pb.Request_PrepareNow{PrepareNow: changedPrepare}
	}
	return wrong
}

func (f *Faults) intercept(
	ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, connection, method, options...)
	if err != nil {
		return nil, err
	}
	return &session{ClientStream: stream, faults: f, inFlight: map[uint64]inFlightRequest{}}, nil
}

// session is a stream of the program's clerk.
type session struct {
	grpc.ClientStream
	faults   *Faults
	inFlight map[uint64]inFlightRequest // the requests whose answers may be lost, by id; guarded by the lock of faults
}

type inFlightRequest struct {
	fault *fault
	shard uint32
}

// SendMsg sends the requests that are not lost.
func (s *session) SendMsg(message any) error {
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

// filterRequest returns what to send for a request, or nil if it is lost.
func (s *session) filterRequest(request *pb.Request) *pb.Request {
	switch body := request.GetBody().(type) {
	case *pb.Request_PrepareTxn:
		return s.filterCommit(request, body.PrepareTxn.GetTransaction())
	case *pb.Request_PrepareNow:
		return s.filterCommit(request, body.PrepareNow.GetTransaction())
	case *pb.Request_CommitOnePhase:
		return s.filterCommit(request, body.CommitOnePhase.GetTransaction())
	case *pb.Request_CommitNow:
		return s.filterCommit(request, body.CommitNow.GetTransaction())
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

// filterCommit is request for one shard's part of a commit.
func (s *session) filterCommit(request *pb.Request, message *pb.Transaction) *pb.Request {
	part, err := wire.ParseTransaction(message)
	if err != nil {
		return request // the shard says what is wrong
	}
	f, then := s.faults, func() {}
	f.mu.Lock()
	met := f.faultFor(part)
	switch {
	case f.passes(met):
	case met.conflicts:
		met.finished, met.attempt = true, math.MaxUint32
		then, request = func() { f.commitOther(met.other) }, withStaleRead(request, part)
	case met.committed:
		s.inFlight[request.GetId()] = inFlightRequest{fault: met, shard: request.GetGroup()}
	default:
		then, request = met.settle(request.GetGroup()), nil
	}
	f.mu.Unlock()
	then()
	return request
}

// filterFollowUp is request for a message about a commit. Only Outcome fences every later attempt (last).
func (s *session) filterFollowUp(request *pb.Request, message *pb.Attempt, last bool) *pb.Request {
	attempt, err := wire.ParseAttempt(message)
	if err != nil {
		return request
	}
	s.faults.mu.Lock()
	defer s.faults.mu.Unlock()
	met := s.faults.assigned[attempt.ID]
	if last && met != nil {
		met.finished = true
	}
	if !s.faults.passes(met) {
		return nil
	}
	return request
}

// RecvMsg receives the answers that are not lost.
func (s *session) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if frame, responses := message.(*pb.SessionResponse); responses && err == nil {
		frame.Responses = slices.DeleteFunc(frame.GetResponses(), s.dropsResponse)
	}
	return err
}

// dropsResponse reports whether an answer is lost: the consent of a shard to a commit whose outcome shall be unknown. If a shard
// refuses the commit, the fault is for the next one.
func (s *session) dropsResponse(response *pb.Response) bool {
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

// Unreachable makes a shard answer no requests, until heal is called or the test ends: all its replicas hang. Requests that have
// reached it by then are handled after that. Shard 0 is the coordinator. See cluster.Cluster.Pause.
func Unreachable(t testing.TB, c *cluster.Cluster, shard uint32) (heal func()) {
	t.Helper()
	groups := c.Groups()
	i := slices.IndexFunc(groups, func(group cluster.Group) bool { return group.ID == shard })
	if i < 0 {
		t.Fatalf("clustertest: there is no shard %d", shard)
	}
	heal = func() {
		for _, member := range groups[i].Members {
			_ = c.Resume(shard, member.Replica) // the only error is that it does not run
		}
	}
	t.Cleanup(heal)
	for _, member := range groups[i].Members {
		_ = c.Pause(shard, member.Replica) // as above
	}
	return heal
}
