package shardserver

import (
	"encoding/hex"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// link is a transaction in a chain of dependencies at shard 1, with its request there.
type link struct {
	*txn.Transaction
	vote *pending
}

// beginChain sends transactions that each overwrite the value that the one before has written at shard 1. Shard 2
// prepares them all. The first one also involves the other shards, to which nothing is sent.
func beginChain(t *testing.T, c *cluster, length int, others ...txn.ShardID) (links []link) {
	t.Helper()
	s, x := &sequence{}, c.key(1, 0)
	for i := range length {
		part := s.transaction(c.newTimestamp(), append([]txn.ShardID{1, 2}, others...), "new", x)
		other := *part
		other.Writes = []txn.WriteEntry{{OID: c.key(2, i), Kind: txn.Delete}}
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[2].primary(), prepareRequest(&other)))
		if others = nil; i > 0 {
			read := links[i-1].TS
			part.Reads = []txn.ReadEntry{{OID: x, Version: read, Shard: 1, Print: txn.WriteFingerprint(read), Printed: true}}
		}
		links = append(links, link{part, begin(c.shards[1].primary(), prepareRequest(part), time.Time{})})
		require.Equal(t, i == 0, links[i].vote.done())
	}
	return links
}

// withChainCluster runs a test on three shards.
func withChainCluster(t *testing.T, test func(t *testing.T, c *cluster, server *Server)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 3, keepInDoubt)
		defer c.close()
		server := c.shards[1].primary()
		test(t, c, server)
		requireEqualStates(t, c.shards[1])
		require.Zero(t, requestBytesOf(server))
		require.Zero(t, sizesOf(server).InvariantBreaks)
	})
}

func cutOffShard3(c *cluster) {
	c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 3 })
}

func TestVoteDoesNotWaitForReplicationOfTheCommit(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
		links := beginChain(t, c, 3)
		duplicate := begin(server, prepareRequest(links[1].Transaction), time.Time{})
		requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, ask(t, server, fenceRequest(links[1].Attempt)))
		require.False(t, duplicate.done())
		requireEqualStates(t, c.shards[1])

		c.shards[1].group.members[0].hold(true, false)
		commit := begin(server, commitRequest(links[0].Attempt), time.Time{})
		require.True(t, links[1].vote.done())
		require.False(t, commit.done() || links[2].vote.done())
		for _, request := range []*pending{links[1].vote, duplicate} {
			require.NotZero(t, requireStatus(t, txn.StatusPrepared, txn.ReasonNone, request.await(t)).GetOp())
		}
		c.shards[1].group.members[0].release()
		ask(t, server, commitRequest(links[1].Attempt))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, links[2].vote.await(t))
		require.EqualValues(t, 2, countersOf(server).dependents)
	})
}

func TestAbortCascades(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
		links := beginChain(t, c, 3, 3)
		ask(t, server, abortRequest(links[0].Attempt))
		for _, link := range links[1:] {
			requireStatus(t, txn.StatusAborted, txn.StaleRead, link.vote.await(t))
		}
		require.EqualValues(t, 2, countersOf(server).cascaded)
		requireAbsent(t, ask(t, server, readRequest(latestMode, c.key(1, 0))))
	})
}

// No clerk sends a decision, and no request waits at the new primary.
func TestNewPrimaryResolvesAnInheritedChain(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, _ *Server) {
		links, group := beginChain(t, c, 4), c.shards[1].group
		group.elect(group.members[1])
		for _, link := range links[1:] {
			requireCode(t, pb.Code_CODE_OUTCOME_UNKNOWN, link.vote.await(t))
		}
		pass(100 * time.Millisecond)
		server := c.shards[1].primary()
		require.EqualValues(t, 3, countersOf(server).committed)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, fenceRequest(links[3].Attempt)))
	})
}

// A transaction that needs an unreachable shard must not block the keys of those that have read its writes.
func TestDependentsOfATransactionInDoubtAreAborted(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
		cutOffShard3(c)
		links := beginChain(t, c, 3, 3)
		pass(chainTimeout)
		require.False(t, links[1].vote.done())
		requireStatus(t, txn.StatusAborted, txn.ConflictWithPrepared, links[1].vote.await(t))
		requireStatus(t, txn.StatusAborted, txn.StaleRead, links[2].vote.await(t))
		require.Equal(t, 1, sizesOf(server).Prepared)
		counted := countersOf(server)
		require.Equal(t, []uint64{2, 2, 1, 1}, []uint64{counted.dependents, counted.deferredVotes, counted.dependentTimeouts, counted.cascaded})

		late := (&sequence{last: 10}).transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "late", c.key(1, 0))
		late.Reads = links[1].Reads
		requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, ask(t, server, prepareRequest(late)))
	})
}

// An earlier primary may have voted for an inherited dependent, so only its requests time out.
func TestInheritedDependentsAreNotAborted(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, _ *Server) {
		cutOffShard3(c)
		links, group := beginChain(t, c, 2, 3), c.shards[1].group
		group.elect(group.members[1])
		pass(time.Millisecond)
		server := c.shards[1].primary()
		noDeadline := begin(server, prepareRequest(links[1].Transaction), time.Time{})
		shortDeadline := begin(server, prepareRequest(links[1].Transaction), time.Now().Add(voteTimeout/2))
		requireCode(t, pb.Code_CODE_OUTCOME_UNKNOWN, shortDeadline.await(t))
		require.False(t, noDeadline.done())
		requireCode(t, pb.Code_CODE_OUTCOME_UNKNOWN, noDeadline.await(t))
		require.True(t, isPreparedAt(server, links[1].Attempt))
	})
}

func TestRetryAfterACascadingAbortDoesNotDependAgain(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
		s, x, priority := &sequence{}, c.key(1, 0), c.newTimestamp()
		send := func(request *pb.Request) *pending {
			request.Priority, request.ReserveAll = uint64(priority), true
			return begin(server, request, time.Time{})
		}
		// run prepares a writer of x, and then sends a retry that has read its write.
		run := func() (writer, reader *txn.Transaction, vote *pending) {
			writer = s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
			read := readRequest(pb.ReadMode_READ_MODE_UPDATE, x)
			read.GetRead().Claim = 7
			value := requireValue(t, "new", send(read).await(t))
			reader = s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "newer", c.key(1, 1))
			reader.Reads = []txn.ReadEntry{{OID: x, Version: writer.TS, Shard: 1, Print: txn.WriteFingerprint(txn.Timestamp(value.GetVersion())), Printed: true}}
			prepare := prepareRequest(reader)
			prepare.GetPrepareTxn().Claim = 7
			vote = send(prepare)
			require.False(t, vote.done())
			return writer, reader, vote
		}
		writer, reader, vote := run()
		require.True(t, isPreparedAt(server, reader.Attempt))
		ask(t, server, abortRequest(writer.Attempt))
		requireStatus(t, txn.StatusAborted, txn.StaleRead, vote.await(t))
		require.True(t, vote.await(t).GetReserved())

		writer, reader, vote = run()
		require.False(t, isPreparedAt(server, reader.Attempt))
		ask(t, server, commitRequest(writer.Attempt))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, vote.await(t))
	})
}

func TestDependenciesInARequestAreIgnored(t *testing.T) {
	withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
		head := beginChain(t, c, 1)[0]
		next := (&sequence{last: 10}).transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", c.key(1, 1))
		next.Dependencies = []txn.Attempt{head.Attempt}
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(next)))
	})
}

// failOverWhileAVoteWaits is the scenario of RuleNoVoteIsUnknown.
func failOverWhileAVoteWaits(t *testing.T, c *cluster) string {
	group := c.shards[1].group
	links := beginChain(t, c, 2)
	group.elect(group.members[1])
	code := links[1].vote.await(t).GetError().GetCode()
	pass(3 * defaultInDoubtAge)
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, c.shards[1].primary(), fenceRequest(links[1].Attempt)))
	if code != pb.Code_CODE_OUTCOME_UNKNOWN {
		return "a transaction committed although its request failed with " + code.String()
	}
	return ""
}

func TestEncodingOfDependencies(t *testing.T) {
	s := &sequence{}
	head, next := s.transaction(7, []txn.ShardID{1, 2}, "a", "x"), s.transaction(9, []txn.ShardID{1, 2}, "b", "x")
	next.Reads, next.Dependencies = []txn.ReadEntry{}, []txn.Attempt{head.Attempt}
	prepare := history.PrepareTxn{Lead: 4, Txn: next, Decided: true, After: 3}
	encoded := prependTerm(encodeDecided(next, false), prepare)
	require.Equal(t, "0805100418035a4a0a1c0a160a100100000000000000000000000000000010021801100118091202010222080a017810011a0162"+
		"421c0a160a10010000000000000000000000000000001001180110011807", hex.EncodeToString(encoded))
	require.Equal(t, prepare, decodeFast(encoded))

	encoded, err := encodeOperation(abortDependentOperation(history.AbortDependent{Lead: 4, Attempt: next.Attempt}))
	require.NoError(t, err)
	require.Equal(t, "080510049a011c0a160a10010000000000000000000000000000001002180110011809", hex.EncodeToString(encoded))

	many := *next
	many.Dependencies = make([]txn.Attempt, txn.DependenciesMax+1)
	for i := range many.Dependencies {
		many.Dependencies[i] = head.Attempt
	}
	for name, message := range map[string]*pb.ShardOperation{
		"an older version": {Version: decidedVersion, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: wire.Transaction(next)}},
		"no dependencies":  {Version: dependentVersion, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: wire.Transaction(head)}},
		"too many":         {Version: dependentVersion, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: wire.Transaction(&many)}},
		"one phase":        {Version: dependentVersion, Body: &pb.ShardOperation_CommitOnePhase{CommitOnePhase: wire.Transaction(next)}},
		"older, one phase": {Version: decidedVersion, Body: &pb.ShardOperation_CommitOnePhase{CommitOnePhase: wire.Transaction(next)}},
		"an older abort":   {Version: operationVersion, Body: &pb.ShardOperation_AbortDependent{AbortDependent: wire.Attempt(next.Attempt)}},
	} {
		encoded, err := encodeOperation(message)
		require.NoError(t, err)
		_, err = DecodeOperation(encoded)
		require.ErrorIs(t, err, errOperation, name)
	}
}
