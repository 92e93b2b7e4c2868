package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// readOnlyRequest returns the commit of a run that has only read its key.
func (r *run) readOnlyRequest() *pb.Request {
	transaction := r.transaction("", 1)
	transaction.Writes = nil
	request := onePhaseRequest(transaction)
	request.GetCommitOnePhase().Claim = r.claim
	request.GetCommitOnePhase().Unlogged = true
	request.GetCommitOnePhase().Prefetched = true
	return request
}

func validateAtAReplacedPrimary(t *testing.T, c *cluster) string {
	reader := newRuns(t, c, 1)[0]
	reader.mustRead(t)
	group := c.shards[1].group
	group.members[0].lag()
	group.elect(group.members[1], group.members[0])
	reader.s.put(t, c, 1, reader.oid, "new")
	if ask(t, c.shards[1].servers[0], reader.readOnlyRequest()).GetError() == nil {
		return "a replaced primary has validated a stale read"
	}
	return ""
}

func TestOnlyOlderClerksHaveTheirReadsLogged(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		primary := c.shards[1].group.members[0]
		for entries, r := range newRuns(t, c, 2) {
			r.mustRead(t)
			before := primary.submissions()
			request := r.readOnlyRequest()
			request.GetCommitOnePhase().Unlogged = entries == 0
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, r.send(request).await(t))
			require.Equal(t, before+entries, primary.submissions())
		}
	})
}

func TestReadOnlyCommitFollowsAnUndecidedWriter(t *testing.T) {
	for _, want := range []txn.Reason{txn.ReasonNone, txn.StaleRead, txn.ConflictWithPrepared} {
		withCluster(t, func(t *testing.T, c *cluster) {
			runs := newRuns(t, c, 3)
			runs[0].mustRead(t)
			vote, writer := runs[0].prepare("a")
			vote.await(t)
			runs[1].mustRead(t)
			validation := runs[1].send(runs[1].readOnlyRequest())
			require.False(t, validation.done())
			blind := runs[2].s.transaction(c.newTimestamp(), []txn.ShardID{1}, "later", runs[2].oid)
			request := onePhaseRequest(blind)
			request.GetCommitOnePhase().Claim = runs[2].claim
			require.True(t, runs[2].send(request).done(), "the waiting reader has kept its turn")
			status := txn.StatusRefused
			switch want {
			case txn.ReasonNone:
				status = txn.StatusCommitted
				ask(t, c.shards[1].primary(), commitRequest(writer))
			case txn.StaleRead:
				ask(t, c.shards[1].primary(), abortRequest(writer))
			default:
				pass(time.Second)
			}
			requireStatus(t, status, want, validation.await(t))
		})
	}
}

func TestReadOnlyCommitAwaitsReplication(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster) {
			runs := newRuns(t, c, 2)
			primary := c.shards[1].group.members[0]
			runs[0].mustRead(t)
			primary.hold(true, false)
			require.False(t, runs[0].commit("a").done())
			runs[1].mustRead(t)
			validation := runs[1].send(runs[1].readOnlyRequest())
			pass(time.Second)
			require.False(t, validation.done(), "a slow disk is no conflict")
			if isLost {
				primary.lose()
				requireCode(t, pb.Code_CODE_UNAVAILABLE, validation.await(t))
			} else {
				primary.release()
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, validation.await(t))
			}
		})
	}
}

func expectAnUndecidedLease(t *testing.T, c *cluster) string {
	runs := newRuns(t, c, 2)
	writer := runs[0].s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "holder", runs[0].oid)
	writer.Writes[0].Lasts = 500
	requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[1].primary(), prepareRequest(writer)))
	guarded := runs[1].transaction("", 1)
	guarded.Reads, guarded.Writes = nil, nil
	guarded.Conditions = []txn.Condition{{OID: runs[1].oid, Present: true, Value: []byte("holder")}}
	request := onePhaseRequest(guarded)
	request.GetCommitOnePhase().Unlogged = true
	request.GetCommitOnePhase().Prefetched = true
	validation := runs[1].send(request)
	require.False(t, validation.done())
	ask(t, c.shards[1].primary(), commitRequest(writer.Attempt))
	response := validation.await(t)
	if response.GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED {
		return "a condition has passed at an old timestamp, although its key may have expired since"
	}
	requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, response)
	return ""
}
