package shardserver

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// awaitResults makes a server return the results of Apply, as if it had proposed an operation.
func awaitResults(server *Server) { server.proposed[new(byte)] = nil }

// Nobody reads the results of a replica that has proposed nothing.
func TestOnlyProposersMakeResults(t *testing.T) {
	server, err := New(Options{Shard: 1, Replica: 1, Router: &cluster{}})
	require.NoError(t, err)
	encoded, err := encodeOperation(leadOperation(history.BeginTerm{Number: 1}))
	require.NoError(t, err)
	require.Equal(t, [][]byte{nil, nil}, server.Machine().Apply(1, [][]byte{encoded, {}}))
	server.proposed[&encoded[0]] = nil
	results := server.Machine().Apply(3, [][]byte{encoded, {}})
	require.Len(t, results, 2)
	for _, result := range results {
		decoded, err := decodeResult(result)
		require.NoError(t, err)
		require.NotNil(t, decoded.GetVerdict())
	}
	delete(server.proposed, &encoded[0])
	require.Equal(t, [][]byte{nil}, server.Machine().Apply(5, [][]byte{encoded}))
	require.NoError(t, server.Close())
}

// preparedValue returns the value that the only prepared transaction of a server writes.
func preparedValue(server *Server) (value []byte) {
	return locked(server, func() []byte {
		server.state.Prepared(func(entry history.Prepared) bool {
			value = entry.Txn.Writes[0].Value
			return true
		})
		return value
	})
}

// The primary applies what it parsed when the request came; only the backups parse the operation.
func TestThePrimaryParsesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, real := newReal(t, nil)
		defer real.close(t, c)
		pass(2 * time.Second)
		s := &sequence{}
		writer := s.transaction(c.stamp(), []txn.ShardID{1, 2}, "value", c.key(1, 0))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, real.leader(), prepareRequest(writer)))
		pass(100 * time.Millisecond) // until the backups know that it is committed
		for _, server := range real.servers {
			value := preparedValue(server)
			require.Equal(t, "value", string(value))
			require.Equal(t, server == real.leader(), &writer.Writes[0].Value[0] == &value[0])
		}
	})
}

// copying is the machine of a backend that applies copies of the operations.
type copying struct{ replication.StateMachine }

func (m copying) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	copies := make([][]byte, len(operations))
	for i := range operations {
		copies[i] = bytes.Clone(operations[i])
	}
	return m.StateMachine.Apply(first, copies)
}

// A backend need not apply the memory that was proposed: then the result comes back through it.
func TestResultsOfCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 2, newest)
		defer c.close()
		group := c.shards[1].group
		s, next := &sequence{}, group.members[1]
		next.machine = copying{next.machine}
		group.lead(next) // which reads the result of its Lead
		verdict := requireStatus(t, txn.StatusCommitted, txn.ReasonNone,
			ask(t, c.shards[1].primary(), onePhaseRequest(s.transaction(c.stamp(), []txn.ShardID{1}, "value", c.key(1, 0)))))
		require.NotZero(t, verdict.GetOp())

		writers := []*txn.Transaction{prepared(t, c, s, 1), prepared(t, c, s, 2)}
		var commits []*pending
		for _, writer := range writers {
			commits = append(commits, begin(c.shards[1].primary(), commitRequest(writer.Attempt), time.Time{}))
		}
		for _, commit := range commits {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, commit.await(t))
		}
	})
}
