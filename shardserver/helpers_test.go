package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// sequence numbers the transactions of a test.
type sequence struct{ last uint64 }

// transaction returns a new transaction on some shards, the first of which is its home. It puts a value into
// keys.
func (s *sequence) transaction(ts txn.Timestamp, participants []txn.ShardID, value string, oids ...string) *txn.Transaction {
	s.last++
	t := &txn.Transaction{
		Attempt: txn.Attempt{
			ID: txn.TxnID{Clerk: txn.ClerkID{1}, Sequence: s.last, Home: participants[0]}, Number: 1, TS: ts,
		},
		Participants: participants,
	}
	for _, oid := range oids {
		t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: []byte(value)})
	}
	return t
}

// put commits a value in one phase and returns the timestamp.
func (s *sequence) put(t testing.TB, c *cluster, shard txn.ShardID, oid, value string) txn.Timestamp {
	t.Helper()
	ts := c.newTimestamp()
	response := ask(t, c.shards[shard].primary(), onePhaseRequest(s.transaction(ts, []txn.ShardID{shard}, value, oid)))
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, response)
	return ts
}

// requireValue checks that a read of one key returned this value.
func requireValue(t testing.TB, want string, response *pb.Response) *pb.Value {
	t.Helper()
	value := requireOne(t, response)
	require.True(t, value.GetPresent())
	require.Equal(t, want, string(value.GetValue()))
	return value
}

func requireAbsent(t testing.TB, response *pb.Response) {
	t.Helper()
	require.False(t, requireOne(t, response).GetPresent())
}

func requireOne(t testing.TB, response *pb.Response) *pb.Value {
	t.Helper()
	require.Nil(t, response.GetError(), "%v", response)
	values := response.GetRead().GetValues()
	if response.GetSnapshot() != nil {
		values = response.GetSnapshot().GetValues()
	}
	require.Len(t, values, 1)
	return values[0]
}

// pass advances virtual time and runs all due events. It waits slightly longer than requested, because events at
// exactly the moment when the test wakes run concurrently with it.
func pass(duration time.Duration) {
	time.Sleep(duration + time.Microsecond)
	synctest.Wait()
}

// inStep calls a function on a server's event loop.
func inStep[T any](server *Server, look func() T) (seen T) {
	server.loop.Step(func() { seen = look() })
	return seen
}

func countersOf(server *Server) counters {
	return inStep(server, func() counters { return server.counters })
}

// requestBytesOf returns the size of all requests in progress.
func requestBytesOf(server *Server) int64 {
	return inStep(server, func() int64 { return server.requestBytes + server.endingBytes })
}

func termOf(server *Server) *term { return inStep(server, func() *term { return server.term }) }

func sizesOf(server *Server) history.Counters { return inStep(server, server.state.Counters) }

// isPreparedAt reports whether a server has an attempt prepared.
func isPreparedAt(server *Server, attempt txn.Attempt) bool {
	return inStep(server, func() bool { return server.state.IsPrepared(attempt) })
}

// blockedAt returns the number of requests that wait for decisions at a server.
func blockedAt(server *Server) int {
	return inStep(server, func() int { return len(server.blocked) })
}

// requireNoCoordinatorWaits checks that finished waits for the coordinator have returned their budget.
func requireNoCoordinatorWaits(t *testing.T, server *Server) {
	t.Helper()
	require.Zero(t, inStep(server, func() [waitReasonCount]int { return server.timestamps.waiting }))
}

func prepareOperation(term uint64, transaction *pb.Transaction) *pb.ShardOperation {
	return &pb.ShardOperation{Lead: term, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: transaction}}
}

func onePhaseOperation(term uint64, transaction *pb.Transaction) *pb.ShardOperation {
	return &pb.ShardOperation{Lead: term, Body: &pb.ShardOperation_CommitOnePhase{CommitOnePhase: transaction}}
}
