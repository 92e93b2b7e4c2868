package model

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// attemptLog follows the commit requests of the clerks, and the shards' responses, to find the attempts that may be
// lost: validated by every participant, and then taken back by a change of term or by the abort of a stalled chain.
type attemptLog struct {
	mu sync.Mutex
	// open has the attempts that are not known to have committed. The keys lack the timestamp, which a shard may assign.
	open map[txn.Attempt]*sentAttempt
}

// sentAttempt is an attempt as its clerk has sent it.
type sentAttempt struct {
	ts           txn.Timestamp // 0 if the shards assign it
	participants []txn.ShardID
	writes       map[string]txn.WriteEntry
	sent, active time.Time // of the first request, and of the last request or response
	// unrejected counts, by shard, the requests that may have passed validation.
	unrejected map[txn.ShardID]int
	// unanswered counts the requests without a response, or with one that a change of term causes.
	unanswered int
	hasStalled bool
}

// sentRequest is a request in flight.
type sentRequest struct {
	id      txn.Attempt
	attempt *sentAttempt
	shard   txn.ShardID
}

func withoutTimestamp(a txn.Attempt) txn.Attempt { return txn.Attempt{ID: a.ID, Number: a.Number} }

// dialOption returns the interceptor for a clerk.
func (l *attemptLog) dialOption() grpc.DialOption {
	return wrapStreams(func(s grpc.ClientStream) grpc.ClientStream {
		return &loggedStream{ClientStream: s, log: l, requests: map[uint64]sentRequest{}}
	})
}

// commit records that an attempt has committed.
func (l *attemptLog) commit(a txn.Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, withoutTimestamp(a))
}

// lost returns the attempts that no participant is known to have rejected, in the order in which they were sent.
func (l *attemptLog) lost() (all []*sentAttempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.open {
		isRejected := func(shard txn.ShardID) bool { return a.unrejected[shard] == 0 }
		if len(a.writes) > 0 && !slices.ContainsFunc(a.participants, isRejected) {
			all = append(all, new(*a))
		}
	}
	slices.SortFunc(all, func(a, b *sentAttempt) int { return cmp.Or(a.sent.Compare(b.sent), cmp.Compare(a.ts, b.ts)) })
	return all
}

// hasOwnCause is false for an attempt that can only have aborted with one on which it depended.
func (a *sentAttempt) hasOwnCause() bool { return a.unanswered > 0 || a.hasStalled }

type loggedStream struct {
	grpc.ClientStream
	log      *attemptLog
	requests map[uint64]sentRequest // guarded by log.mu
}

// SendMsg is part of grpc.ClientStream.
func (s *loggedStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		s.noteRequest(request)
	}
	return s.ClientStream.SendMsg(message)
}

// RecvMsg is part of grpc.ClientStream.
func (s *loggedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, _ := message.(*pb.SessionResponse)
	for _, response := range frame.GetResponses() {
		s.noteResponse(response)
	}
	return err
}

func (s *loggedStream) noteRequest(request *pb.Request) {
	message := wire.TransactionOf(request)
	if message == nil {
		return
	}
	part, err := wire.ParseTransaction(message)
	if err != nil {
		return // the shard rejects it
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	id, shard := withoutTimestamp(part.Attempt), txn.ShardID(request.GetGroup())
	a := s.log.open[id]
	if a == nil {
		a = &sentAttempt{
			participants: part.Participants, sent: time.Now(),
			writes: map[string]txn.WriteEntry{}, unrejected: map[txn.ShardID]int{},
		}
		s.log.open[id] = a
	}
	if request.GetCommitNow() == nil && request.GetPrepareNow() == nil {
		a.ts = part.TS
	}
	for _, write := range part.Writes {
		a.writes[write.OID] = write
	}
	a.active = time.Now()
	a.unrejected[shard]++
	a.unanswered++
	s.requests[request.GetId()] = sentRequest{id, a, shard}
}

func (s *loggedStream) noteResponse(response *pb.Response) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	request, found := s.requests[response.GetId()]
	if !found {
		return
	}
	delete(s.requests, response.GetId())
	a, verdict := request.attempt, response.GetVerdict()
	a.active = time.Now()
	if mayFollowChangeOfTerm(response) {
		return
	}
	a.unanswered--
	switch txn.Status(verdict.GetStatus()) {
	case txn.StatusCommitted:
		delete(s.log.open, request.id)
	case txn.StatusAborted:
		a.hasStalled = a.hasStalled || txn.Reason(verdict.GetReason()) == txn.ConflictWithPrepared
	case txn.StatusPrepared:
	default:
		a.unrejected[request.shard]--
	}
}

// mayFollowChangeOfTerm reports whether a shard may have validated a request before it sent this response instead of a
// vote.
func mayFollowChangeOfTerm(response *pb.Response) bool {
	if verdict := response.GetVerdict(); verdict != nil {
		return txn.Reason(verdict.GetReason()) == txn.OtherLead || txn.Status(verdict.GetStatus()) == txn.StatusUnknown
	}
	return slices.Contains([]pb.Code{
		pb.Code_CODE_NOT_PRIMARY, pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_INTERNAL,
	}, response.GetError().GetCode())
}
