package shardserver

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// snapshotRequest returns a read of the run's key that asks for a snapshot.
func (r *run) snapshotRequest(compared ...string) *pb.Request {
	request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
	request.GetRead().Claim = r.claim
	request.GetRead().Snapshot = true
	request.GetRead().Compared = byteOIDs(compared)
	return request
}

func writeBelowATurnsSnapshot(t *testing.T, c *cluster) string {
	r, compared := newRuns(t, c, 1)[0], c.key(1, 1)
	late := r.s.transaction(c.newTimestamp(), []txn.ShardID{1}, "late", compared)
	require.NotZero(t, r.send(r.snapshotRequest(compared)).await(t).GetRead().GetSnapshot())
	if ask(t, c.shards[1].primary(), onePhaseRequest(late)).GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED {
		return "a compared key has changed below the snapshot"
	}
	return ""
}

func takeATurnAtAReplacedPrimary(t *testing.T, c *cluster) string {
	r, group := newRuns(t, c, 1)[0], c.shards[1].group
	group.members[0].lag()
	group.elect(group.members[1], group.members[0])
	r.s.put(t, c, 1, r.oid, "new")
	if response := ask(t, c.shards[1].servers[0], r.snapshotRequest()); response.GetError() == nil {
		return fmt.Sprintf("a new snapshot has %q after \"new\" was written", requireOne(t, response).GetValue())
	}
	return ""
}

func takeATurnDuringReplication(t *testing.T, c *cluster) string {
	runs, primary := newRuns(t, c, 2), c.shards[1].group.members[0]
	runs[0].mustRead(t)
	read := runs[1].send(runs[1].snapshotRequest())
	require.False(t, read.done())
	primary.hold(true, false)
	commit := runs[0].commit("a")
	isEarly := read.done()
	primary.release()
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, commit.await(t))
	response := read.await(t)
	require.NotZero(t, response.GetRead().GetSnapshot())
	if value := requireOne(t, response).GetValue(); isEarly || string(value) != "0a" {
		return fmt.Sprintf("a snapshot has %q while an earlier write is replicated", value)
	}
	return ""
}

func TestSnapshotOfATurnFollowsTheDecision(t *testing.T) {
	for want, decide := range map[string]func(txn.Attempt) *pb.Request{"0a": commitRequest, "0": abortRequest} {
		withCluster(t, func(t *testing.T, c *cluster) {
			server, primary, runs := c.shards[1].primary(), c.shards[1].group.members[0], newRuns(t, c, 2)
			compared := c.key(1, 1)
			runs[0].s.put(t, c, 1, compared, "constant")
			fingerprint := requireOne(t, ask(t, server, readRequest(latestMode, compared))).GetPrint()
			runs[0].mustRead(t)
			read := runs[1].send(runs[1].snapshotRequest(compared))
			prepare, attempt := runs[0].prepare("a")
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
			runs[0].reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE)
			pass(time.Millisecond)
			view := begin(server, snapshotRequest(c.newTimestamp(), runs[0].oid), time.Time{})
			require.False(t, read.done() || view.done())

			primary.hold(true, false)
			begin(server, decide(attempt), time.Time{})
			require.Equal(t, want == "0a", read.done(), "a commit is final before it is replicated")
			require.Equal(t, want == "0a", view.done())
			primary.release()
			requireValue(t, want, view.await(t))
			requireValue(t, want, read.await(t))
			offer := read.await(t).GetRead()
			require.Equal(t, fingerprint, offer.GetCompared()[0].GetPrint())
			requireValue(t, want, ask(t, server, snapshotRequest(txn.Timestamp(offer.GetSnapshot()), runs[1].oid)))
			runs[1].got(offer)
			// The offer has a commit timestamp only if one was prefetched in time, and the view has overtaken it.
			if runs[1].ts != 0 {
				requireStatus(t, txn.StatusRefused, txn.ReadByLater, runs[1].commit("b").await(t))
			}
			runs[1].mustCommit(t, "b")
		})
	}
}

func TestSnapshotOfATurnIsDeclined(t *testing.T) {
	for name, arrange := range map[string]func(t *testing.T, c *cluster, other *run) (compared string){
		"key of another shard": func(_ *testing.T, c *cluster, _ *run) string { return c.key(2, 0) },
		"no coordinator": func(_ *testing.T, c *cluster, other *run) string {
			c.setCoordinatorErr(errUnreachable)
			return other.oid
		},
		"writer in doubt": func(t *testing.T, _ *cluster, other *run) string {
			prepare, _ := other.prepare("a")
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
			return other.oid
		},
		"overtaken writer": func(t *testing.T, c *cluster, other *run) string {
			other.ts = c.newTimestamp()
			ask(t, c.shards[1].primary(), snapshotRequest(c.newTimestamp(), other.oid))
			requireStatus(t, txn.StatusRefused, txn.ReadByLater, other.commit("a").await(t))
			return other.oid
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				runs := newRuns(t, c, 2)
				runs[0].oid = c.key(1, 1)
				runs[0].mustRead(t)
				response := runs[1].send(runs[1].snapshotRequest(arrange(t, c, runs[0]))).await(t)
				requireValue(t, "0", response)
				require.Zero(t, response.GetRead().GetSnapshot())
			})
		})
	}
}

func TestOneBarrierCoversTheSnapshotOfATurn(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server, primary, r := c.shards[1].primary(), c.shards[1].group.members[0], newRuns(t, c, 1)[0]
		at := txn.Timestamp(r.send(r.snapshotRequest()).await(t).GetRead().GetSnapshot())
		primary.hold(false, true)
		defer primary.release()
		require.True(t, begin(server, snapshotRequest(at, c.key(1, 1)), time.Time{}).done())
		require.False(t, begin(server, snapshotRequest(c.newTimestamp(), c.key(1, 1)), time.Time{}).done())
	})
}
