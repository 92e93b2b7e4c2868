package shardserver

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// A CommitTxn goes into the log with the next operation, or after a while; but at once if a request waits for it.
func TestCommitsShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, 2, 1, nil), &sequence{}
		defer c.close()
		server, member := c.shards[1].primary(), c.shards[1].group.members[0]
		commit := func(n int) (*pending, int, time.Time) {
			writer := prepared(t, c, s, n)
			before := member.submissions()
			p := begin(server, commitRequest(writer.Attempt), time.Time{})
			require.False(t, p.done())
			require.Equal(t, before, member.submissions())
			return p, before, time.Now()
		}
		committed := func(p *pending, after time.Duration, began time.Time) {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, p.await(t))
			require.Equal(t, after, time.Since(began).Truncate(time.Millisecond))
		}
		p, before, began := commit(0)
		other := prepared(t, c, s, 1)
		require.Equal(t, before+2, member.submissions())
		committed(p, 0, began)

		p, _, began = commit(2)
		committed(p, deferDelay, began)

		p, _, began = commit(3)
		requireValue(t, "new", ask(t, server, readRequest(pb.ReadMode_READ_MODE_LATEST, c.key(1, 3))))
		committed(p, 0, began)

		read := begin(server, readRequest(pb.ReadMode_READ_MODE_LATEST, c.key(1, 1)), time.Time{})
		require.False(t, read.done())
		began = time.Now()
		committed(begin(server, commitRequest(other.Attempt), time.Time{}), 0, began)
		requireValue(t, "new", read.await(t))

		p, _, _ = commit(4)
		require.NoError(t, server.Close())
		require.True(t, p.done())
	})
}

// A deferrable CommitTxn waits much longer for another operation, unless a client may be waiting for its effect.
func TestDeferrableCommits(t *testing.T) {
	type fixture struct {
		*cluster
		server   *Server
		sequence *sequence
		writer   *txn.Transaction
	}
	watch := func(_ *testing.T, f fixture) {
		request := &pb.WatchRequest{After: uint64(f.writer.TS - 1), Ranges: []*pb.NameRange{{From: []byte("a"), To: []byte("b")}}}
		begin(f.server, &pb.Request{Body: &pb.Request_Watch{Watch: request}}, time.Time{})
	}
	for name, test := range map[string]struct {
		before, after func(*testing.T, fixture)
		delay         time.Duration
	}{
		"alone":          {delay: deferDelayMax},
		"next operation": {after: func(t *testing.T, f fixture) { prepared(t, f.cluster, f.sequence, 1) }},
		"read": {after: func(t *testing.T, f fixture) {
			requireValue(t, "new", ask(t, f.server, readRequest(pb.ReadMode_READ_MODE_LATEST, f.key(1, 0))))
		}},
		"earlier read": {before: func(_ *testing.T, f fixture) {
			begin(f.server, readRequest(pb.ReadMode_READ_MODE_LATEST, f.key(1, 0)), time.Time{})
		}},
		"earlier snapshot": {delay: deferDelayMax, before: func(t *testing.T, f fixture) {
			require.False(t, begin(f.server, snapshotRequest(f.newTimestamp(), f.key(1, 0)), time.Time{}).done())
		}},
		"copy that is not deferrable": {delay: deferDelay, after: func(_ *testing.T, f fixture) {
			begin(f.server, commitRequest(f.writer.Attempt), time.Time{})
		}},
		"earlier watch": {delay: deferDelay, before: watch},
		"later watch":   {delay: deferDelay, after: watch},
		"stale read":    {delay: deferDelay, after: func(_ *testing.T, f fixture) { f.server.loop.Step(f.server.resolver.activate) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fixture{cluster: newCluster(t, 2, 1, keepInDoubt), sequence: &sequence{}}
				defer f.close()
				f.server, f.writer = f.shards[1].primary(), prepared(t, f.cluster, f.sequence, 0)
				if test.before != nil {
					test.before(t, f)
				}
				request, began := commitRequest(f.writer.Attempt), time.Now()
				request.GetCommitTxn().Deferrable = true
				commit := begin(f.server, request, time.Time{})
				if test.after != nil {
					test.after(t, f)
				}
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, commit.await(t))
				require.Equal(t, test.delay, time.Since(began).Truncate(time.Millisecond))
			})
		})
	}
}

// A read with a claim waits only until the writer's CommitTxn has arrived.
func TestNextReadComesBeforeTheCommitIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, 2, 1, nil), &sequence{}
		defer c.close()
		server := c.shards[1].primary()
		writer := prepared(t, c, s, 0)
		read := (&run{c: c, s: s, oid: c.key(1, 0), claim: 1}).read()
		require.False(t, read.done())
		c.shards[1].group.members[0].hold(true, false)
		commit := begin(server, commitRequest(writer.Attempt), time.Time{})
		require.True(t, read.done())
		require.False(t, commit.done())
		requireValue(t, "new", read.await(t))
		c.shards[1].group.members[0].release()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, commit.await(t))
	})
}

// Each commit in a shared log entry gets its own response, even if the others fail.
func TestCommitsThatShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, 2, 3, keepInDoubt), &sequence{}
		defer c.close()
		server, member := c.shards[1].primary(), c.shards[1].group.members[0]
		one, dead, other := prepared(t, c, s, 0), prepared(t, c, s, 1), prepared(t, c, s, 2)
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, abortRequest(dead.Attempt)))
		begun := func() (commits []*pending) {
			for _, writer := range []*txn.Transaction{one, dead, other, one} {
				commits = append(commits, begin(server, commitRequest(writer.Attempt), time.Time{}))
			}
			require.False(t, commits[0].done())
			return commits
		}
		before := member.submissions()
		member.setRefuse(replication.ErrOverloaded)
		for _, commit := range begun() {
			requireCode(t, pb.Code_CODE_OVERLOADED, commit.await(t))
		}
		member.setRefuse(nil)
		require.Len(t, inStep(server, func() []txn.Attempt { return server.primary.Undecided([]string{c.key(1, 0)}) }), 1)

		commits := begun()
		for i, want := range []txn.Status{txn.StatusCommitted, txn.StatusRefused, txn.StatusCommitted, txn.StatusCommitted} {
			require.Equal(t, pb.Status(want), commits[i].await(t).GetVerdict().GetStatus())
		}
		require.Equal(t, before+1, member.submissions())
		requireEqualStates(t, c.shards[1])
		require.Equal(t, uint64(1), sizesOf(server).InvariantBreaks)
		require.Equal(t, uint64(2), inStep(server, func() uint64 { return server.counters.committed }))
		require.Zero(t, inStep(server, func() int { return len(server.proposed) + server.proposedBytes }))
	})
}

// A log entry holds a bounded number of commits, all of one view.
func TestSharedEntriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, 2, 3, keepInDoubt), &sequence{}
		defer c.close()
		server, member := c.shards[1].primary(), c.shards[1].group.members[0]
		writer := prepared(t, c, s, 0)
		before := member.submissions()
		var commits []*pending
		for range history.CommitManyMax + 1 {
			commits = append(commits, begin(server, commitRequest(writer.Attempt), time.Time{}))
		}
		require.True(t, commits[0].done())
		require.True(t, commits[history.CommitManyMax-1].done())
		require.False(t, commits[history.CommitManyMax].done())
		require.Equal(t, before+1, member.submissions())
		c.shards[1].group.elect(member) // in another view
		again := begin(server, commitRequest(writer.Attempt), time.Time{})
		requireCode(t, pb.Code_CODE_UNAVAILABLE, commits[history.CommitManyMax].await(t))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, again.await(t))
	})
}

// awaitResults makes a server return the results of Apply, as if it had proposed an operation.
func awaitResults(server *Server) { server.proposed[new(byte)] = nil }

// A replica without proposals computes no results, because nothing would read them.
func TestOnlyProposersMakeResults(t *testing.T) {
	server, err := New(Options{Shard: 1, Replica: 1, Router: &cluster{}})
	require.NoError(t, err)
	encoded, err := encodeOperation(beginTermOperation(history.BeginTerm{Number: 1, Format: history.FormatNewest}))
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
	return inStep(server, func() []byte {
		server.state.Prepared(func(entry history.Prepared) bool {
			value = entry.Txn.Writes[0].Value
			return true
		})
		return value
	})
}

// The primary applies the transaction that it parsed on arrival; only the backups parse the operation.
func TestThePrimaryParsesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, real := newReal(t, nil)
		defer real.close(t, c)
		pass(2 * time.Second)
		s := &sequence{}
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "value", c.key(1, 0))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, real.leader(), prepareRequest(writer)))
		pass(100 * time.Millisecond) // until the backups know that it is committed
		for _, server := range real.servers {
			value := preparedValue(server)
			require.Equal(t, "value", string(value))
			require.Equal(t, server == real.leader(), &writer.Writes[0].Value[0] == &value[0])
		}
	})
}

// copyingMachine is the machine of a backend that applies copies of the operations.
type copyingMachine struct{ replication.StateMachine }

func (m copyingMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	copies := make([][]byte, len(operations))
	for i := range operations {
		copies[i] = bytes.Clone(operations[i])
	}
	return m.StateMachine.Apply(first, copies)
}

// A backend may apply a copy of the proposed bytes. The result then comes back encoded, through the backend.
func TestResultsWhenBackendAppliesCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 2, keepInDoubt)
		defer c.close()
		group := c.shards[1].group
		s, next := &sequence{}, group.members[1]
		next.machine = copyingMachine{next.machine}
		group.elect(next) // which reads the result of its BeginTerm
		verdict := requireStatus(t, txn.StatusCommitted, txn.ReasonNone,
			ask(t, c.shards[1].primary(), onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "value", c.key(1, 0)))))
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
