package trace

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

func attempt(sequence uint64) txn.Attempt {
	return txn.Attempt{ID: txn.TxnID{Clerk: txn.ClerkID{1}, Sequence: sequence, Home: 1}, Number: 1, TS: txn.Timestamp(1000 + sequence)}
}

func serve(p *Probe, request *pb.Request, response *pb.Response) {
	p.Respond(p.Arrive("clerk"), request, response)
}

// transact reports a read and a commit. The commit is rejected if cause is not 0.
func transact(p *Probe, sequence, cause uint64) {
	serve(p, &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Oids: [][]byte{[]byte("x")}, Claim: sequence}}}, &pb.Response{})
	t := &txn.Transaction{Attempt: attempt(sequence), Participants: []txn.ShardID{1}, Writes: []txn.WriteEntry{{OID: "x", Kind: txn.WriteKind(pb.WriteKind_WRITE_KIND_PUT)}}}
	verdict := txn.Verdict{Status: txn.StatusCommitted, Attempt: t.Attempt}
	if cause != 0 {
		verdict.Status, verdict.Reason, verdict.Other = txn.StatusRefused, txn.StaleRead, attempt(cause)
	}
	commit := &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(t), Claim: sequence}
	serve(p, &pb.Request{Body: &pb.Request_CommitOnePhase{CommitOnePhase: commit}}, &pb.Response{Body: &pb.Response_Verdict{Verdict: wire.Verdict(verdict)}})
}

func subscribe(t *testing.T, tap *Tap, filter Filter) *Subscription {
	t.Helper()
	s, err := tap.Subscribe(filter)
	require.NoError(t, err)
	return s
}

// drain reads a subscription until its budgets have been renewed.
func drain(t *testing.T, s *Subscription) (events []Event) {
	t.Helper()
	for second := s.second; second == s.second; {
		batch, err := s.Next(t.Context())
		require.NoError(t, err)
		events = append(events, batch...)
	}
	return events
}

// claimsOf returns the transactions that have a request of a type.
func claimsOf(events []Event, request string) map[uint64]bool {
	claims := map[uint64]bool{}
	for _, e := range events {
		if e.Request != nil && e.Request.Type == request {
			claims[e.Request.Claim] = true
		}
	}
	return claims
}

func TestARemovedReplicaHasNoState(t *testing.T) {
	tap := NewTap("node")
	kept, removed := tap.Probe(1, 1), tap.Probe(2, 1)
	kept.state.Status, removed.state.Status = "normal", "normal"
	tap.Remove(removed)
	events := subscribe(t, tap, Filter{}).buffer
	require.Len(t, events, 1)
	require.EqualValues(t, 1, events[0].Group)
}

func TestSampling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tap := NewTap("node")
		one, two := tap.Probe(1, 1), tap.Probe(2, 1)
		busy, quiet := subscribe(t, tap, Filter{Groups: []uint32{1}}), subscribe(t, tap, Filter{Groups: []uint32{2}})
		load := func(first, count uint64) (ofBusy, ofQuiet []Event) {
			for i := first; i < first+count; i++ {
				if transact(one, i, 0); i%4 == 0 {
					transact(two, i, 0)
				}
			}
			return drain(t, busy), drain(t, quiet)
		}
		events, _ := load(1, 200)
		require.Equal(t, 400, len(events), "light load is not sampled")
		events, _ = load(1000, 4000)
		require.Len(t, events, txnBudget, "the limit holds before the level has adapted")

		events, others := load(10_000, 4000)
		require.NotZero(t, events[0].Dropped)
		require.LessOrEqual(t, len(events), txnBudget)
		commits, reads, elsewhere := claimsOf(events, "commit_one_phase"), claimsOf(events, "read"), claimsOf(others, "commit_one_phase")
		require.Greater(t, len(commits), 100)
		for claim := range commits {
			require.True(t, reads[claim], "a sampled transaction has its reads")
			require.True(t, claim%4 != 0 || elsewhere[claim], "the other shard keeps it too")
		}

		unsampled := uint64(20_000)
		for busy.selects(subjectOf(attempt(unsampled).ID)) || busy.selects(subjectOf(attempt(unsampled+1).ID)) {
			unsampled++
		}
		transact(one, unsampled, 0)
		transact(one, unsampled+1, unsampled)
		one.Applied(7, history.CommitTxn{Attempt: attempt(unsampled)}, &history.Result{}, 0)
		events = drain(t, busy)
		require.Equal(t, map[uint64]bool{unsampled: true, unsampled + 1: true}, claimsOf(events, "commit_one_phase"), "a rejection and its cause")
		require.Equal(t, KindEntry, events[len(events)-1].Kind, "the cause is followed")

		load(30_000, 0)
		events, _ = load(30_000, 100)
		require.Len(t, events, 200, "sampling ends with the load")
	})
}

func TestTransactionFilterIsNeverSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tap := NewTap("node")
		p, filter := tap.Probe(1, 1), Filter{Txn: attempt(5000).String()}
		s := subscribe(t, tap, filter)
		var events []Event
		for i := uint64(1); i <= 6000; i++ {
			if transact(p, i, 0); i%2000 == 0 {
				events = append(events, drain(t, s)...)
			}
		}
		require.Len(t, events, 2)
		require.Equal(t, "read", events[0].Request.Type)
		require.Equal(t, attempt(5000).String(), events[1].Request.Attempt.String())
		require.True(t, filter.Matches(&events[0]) && filter.Matches(&events[1]))
		require.False(t, Filter{Txn: attempt(1).String()}.Matches(&events[1]))
	})
}

func TestMessagesComeInCompleteBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tap := NewTap("node")
		p, s := tap.Probe(1, 1), subscribe(t, tap, Filter{})
		p.Message(Message{Heartbeat: true})
		for round := range uint64(2) {
			for op := range uint64(1000) {
				p.Message(Message{Op: op})
			}
			events := drain(t, s)
			require.Len(t, events, messageBudget)
			require.EqualValues(t, messageBudget-1, events[messageBudget-1].Message.Op)
			require.Equal(t, round*(1000-messageBudget), events[0].Message.Skipped)
		}
	})
}

func TestNewSubscriberGetsHistoryAndState(t *testing.T) {
	tap := NewTap("node")
	p := tap.Probe(1, 1)
	for view := range uint64(300) {
		p.Change(ReplicaState{Status: "normal", View: view, Reason: "why"})
		p.Change(ReplicaState{Status: "normal", View: view})
	}
	require.False(t, p.Active())
	s := subscribe(t, tap, Filter{})
	events, err := s.Next(t.Context())
	require.NoError(t, err)
	require.Len(t, events, HistoryMax+1)
	require.EqualValues(t, 300-HistoryMax, events[0].State.View)
	require.Equal(t, &ReplicaState{Changed: ChangedNothing, Status: "normal", View: 299, Reason: "why"}, events[HistoryMax].State)
	s.Close()
	require.False(t, p.Active())
	for range SubscribersMax {
		subscribe(t, tap, Filter{})
	}
	_, err = tap.Subscribe(Filter{})
	require.ErrorIs(t, err, ErrSubscribers)
}

func TestFullBufferDropsAndCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tap := NewTap("node")
		p, s := tap.Probe(1, 1), subscribe(t, tap, Filter{})
		for view := range uint64(bufferMax + 10) {
			p.Change(ReplicaState{Status: "normal", View: view})
		}
		require.Len(t, drain(t, s), bufferMax)
		p.Message(Message{})
		require.EqualValues(t, 10, drain(t, s)[0].Dropped)
	})
}

func TestEventsHaveNoSecrets(t *testing.T) {
	const secret, print = "MARKER", 987654321987
	var recording bytes.Buffer
	p := NewSimulatedTap("node", func() time.Duration { return time.Second }, func(e Event) {
		require.NoError(t, WriteRecording(&recording, e))
	}).Probe(1, 1)
	transaction := &txn.Transaction{
		Attempt: attempt(1), Participants: []txn.ShardID{1}, Reads: []txn.ReadEntry{{OID: "read", Print: print, Printed: true}},
		Writes:     []txn.WriteEntry{{OID: "written", Kind: txn.WriteKind(pb.WriteKind_WRITE_KIND_PUT), Value: []byte(secret)}},
		Conditions: []txn.Condition{{OID: "required", Present: true, Value: []byte(secret)}},
	}
	failure := &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_LIMIT, Message: secret, LimitName: secret}}}
	serve(p, &pb.Request{Body: &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{Transaction: wire.Transaction(transaction)}}}, failure)
	serve(p, &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: &pb.ChangeUserRequest{User: &pb.User{Name: secret}}}}, failure)
	serve(p, &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{}}},
		&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: []*pb.Value{{Value: []byte(secret)}}}}})
	p.Applied(1, history.CommitOnePhase{Txn: transaction}, &history.Result{Verdict: txn.Verdict{Status: txn.StatusRefused, Detail: secret}}, 0)
	require.Equal(t, 4, strings.Count(recording.String(), "\n"))
	require.Contains(t, recording.String(), `"reads":["read","required"],"writes":["written"]`)
	require.Contains(t, recording.String(), `"error":"limit"`)
	require.NotContains(t, recording.String(), secret)
	require.NotContains(t, recording.String(), "987654321987")
}

func TestKeysArePrintableAndCut(t *testing.T) {
	require.Equal(t, `"a\x1b\xff"`, Key("a\x1b\xff"))
	long := strings.Repeat("a", 127) + "éé"
	require.Regexp(t, `^a{127}…[0-9a-f]{12}$`, Key(long))
	require.Equal(t, Key(long), Key([]byte(long)))
	require.NotEqual(t, Key(long+"1"), Key(long+"2"))
	require.Equal(t, strings.Repeat("a", 128), Key(strings.Repeat("a", 128)))
}

func TestARequestThatIsNotKeptAllocatesNothing(t *testing.T) {
	tap := NewTap("node")
	p, s := tap.Probe(1, 1), subscribe(t, tap, Filter{})
	s.level.Store(levelMax)
	commit := &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(&txn.Transaction{Attempt: attempt(1)}), Claim: 1}
	requests := []*pb.Request{{Body: &pb.Request_Read{Read: &pb.ReadRequest{Claim: 1}}}, {Body: &pb.Request_CommitOnePhase{CommitOnePhase: commit}}}
	arrival, response := p.Arrive("clerk"), &pb.Response{}
	require.Zero(t, testing.AllocsPerRun(10, func() {
		for _, request := range requests {
			p.Respond(arrival, request, response)
		}
	}))
}
