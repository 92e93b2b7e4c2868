package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A keyHistory sets up the key that an older and a younger transaction use. The younger one then commits.
type keyHistory func(t *testing.T, older, younger *run)

func uncontended(t *testing.T, _, younger *run) { younger.mustRead(t) }

func reservedByOlder(t *testing.T, older, younger *run) {
	younger.mustRead(t)
	older.mustOnlyRead(t)
}

func turnOfOlder(t *testing.T, older, younger *run) {
	younger.mustRead(t)
	older.mustRead(t)
}

func overwrittenByOlder(t *testing.T, older, younger *run) {
	reservedByOlder(t, older, younger)
	older.mustCommit(t, "a")
}

func preparedByOlder(t *testing.T, older, younger *run) {
	older.mustRead(t)
	vote, _ := older.prepare("a")
	requireStatus(t, txn.StatusPrepared, txn.ReasonNone, vote.await(t))
	younger.mustRead(t)
}

func ownedByAnotherShard(_ *testing.T, _, younger *run) { younger.oid = younger.c.key(2, 0) }

var decideTests = []struct {
	name       string
	key        keyHistory
	multiShard bool
	duplicate  bool // a copy of the request has arrived before
	adjust     func(p *prepareCall)

	action admitAction
	reason txn.Reason
	code   pb.Code
}{
	{name: "no conflict", key: uncontended, action: actionPropose},
	{name: "no conflict, several shards", key: uncontended, multiShard: true, action: actionPropose},
	{name: "stale read", key: overwrittenByOlder, action: actionReject, reason: txn.StaleRead},
	{name: "wrong shard", key: ownedByAnotherShard, action: actionFail, code: pb.Code_CODE_WRONG_SHARD},
	{
		name: "replication is behind", key: uncontended,
		adjust: func(p *prepareCall) { p.server.proposedBytes = proposedBytesMax },
		action: actionFail, code: pb.Code_CODE_OVERLOADED,
	},
	{name: "blocked", key: reservedByOlder, action: actionWaitInQueue},
	{name: "blocked by a writer", key: turnOfOlder, action: actionReject, reason: txn.ConflictWithPrepared},
	{
		name: "blocked, several shards", key: reservedByOlder, multiShard: true,
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{
		name: "blocked, no priority", key: reservedByOlder,
		adjust: func(p *prepareCall) { p.owner.Kind = waitqueue.Inferred },
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{
		name: "blocked, no priority and no reads", key: reservedByOlder,
		adjust: func(p *prepareCall) { p.owner.Kind, p.txn.Reads = waitqueue.Inferred, nil },
		action: actionWaitInQueue,
	},
	{
		name: "blocked for too long", key: reservedByOlder,
		adjust: func(p *prepareCall) { p.queuedAt = time.Now().Add(-timeouts.Blocked) },
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{
		name: "blocked, no room to wait", key: reservedByOlder,
		adjust: func(p *prepareCall) { p.server.options.waitsMax = 0 },
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{name: "undecided writer", key: preparedByOlder, action: actionAwaitWriters},
	{
		name: "undecided writer, after a wait", key: preparedByOlder,
		adjust: func(p *prepareCall) { p.awaitedDecisions = true },
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{
		name: "undecided writer, no claim", key: preparedByOlder,
		adjust: func(p *prepareCall) { p.claim = 0 },
		action: actionReject, reason: txn.ConflictWithPrepared,
	},
	{name: "dependency", key: preparedByOlder, multiShard: true, action: actionPropose},
	{
		name: "dependency, after a cascading abort", key: preparedByOlder, multiShard: true,
		adjust: func(p *prepareCall) { p.reserveAll, p.reservation().Cascaded = true, true },
		action: actionAwaitWriters,
	},
	{
		name: "dependency, duplicate", key: preparedByOlder, multiShard: true, duplicate: true,
		action: actionAwaitVote, reason: txn.ConflictWithPrepared,
	},
}

func TestDecide(t *testing.T) {
	for _, test := range decideTests {
		t.Run(test.name, func(t *testing.T) {
			withChainCluster(t, func(t *testing.T, c *cluster, server *Server) {
				runs := newRuns(t, c, 2)
				older, younger := runs[0], runs[1]
				test.key(t, older, younger)
				request := younger.request("b")
				if test.multiShard {
					request = prepareRequest(younger.transaction("b", 1, 2))
					request.GetPrepareTxn().Claim = younger.claim
				}
				if test.duplicate {
					require.False(t, younger.send(request).done())
					defer pass(2 * voteTimeout)
				}

				decision := decideOn(t, server, younger.priority, request, test.adjust)
				require.Equal(t, test.action, decision.action)
				require.Equal(t, test.reason, decision.verdict.Reason)
				if test.action == actionFail {
					require.Equal(t, test.code, errorMessage(decision.err).GetCode())
				}
			})
		})
	}
}

// decideOn returns the decision about a commit, and requires that deciding neither responds, suspends nor proposes.
func decideOn(t *testing.T, s *Server, priority txn.Timestamp, r *pb.Request, adjust func(*prepareCall)) admission {
	t.Helper()
	response := &pending{}
	work, err := (&call{server: s, priority: priority, respond: response.respond}).parse(r)
	require.NoError(t, err)
	activity := func() []int {
		return []int{len(s.queues.waiters), len(s.blocked), int(s.counters.deferredVotes), int(s.proposalCount)}
	}
	before := inStep(s, activity)
	decision := inStep(s, func() admission {
		p := work.(*prepareCall)
		p.enqueue()
		if adjust != nil {
			adjust(p)
		}
		return p.decide()
	})
	require.False(t, response.done())
	require.Equal(t, before, inStep(s, activity))
	return decision
}
