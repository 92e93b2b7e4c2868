package shardserver

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// TestEachRuleIsNeeded runs one scenario for each rule, with and without the rule. A scenario returns the anomaly that
// it observed, or "".
func TestEachRuleIsNeeded(t *testing.T) {
	scenarios := []struct {
		name string
		rule omit.Rule
		play func(*testing.T, *cluster) (wrong string)
	}{
		{"a snapshot records its read timestamp first", "shardserver.RuleReadTimestampFirst", writeWhileASnapshotWaits},
		{"a read has a barrier", "shardserver.RuleBarrier", readAtAReplacedPrimary},
		{"a primary serves only in its own term", "shardserver.RuleOwnTerm", serveInAnInheritedTerm},
		{"the floor was fetched in the view", "shardserver.RuleFloorInView", writeBelowAnEarlierSnapshot},
		{"an unknown outcome ends the term", "shardserver.RuleUnknownEndsTerm", readPastAnUnknownOutcome},
		{"timestamps were issued", "shardserver.RuleIssued", readInTheFuture},
		{"a latest read of a list stays a prefix", "shardserver.RuleSettle", appendBelowALatestRead},
		{"a run's timestamp is from after it began", "shardserver.RuleFreshPiggyback", commitWithEarlyTimestamp},
		{"a request without its vote has an unknown outcome", "shardserver.RuleNoVoteIsUnknown", failOverWhileAVoteWaits},
		{"a scan names the slots that it expects", "shardserver.RuleShare", scanAfterTheMove},
		{"a shard with records is not removed", "shardserver.RuleRemoveOnlyForgotten", removeBeforeTheEnd},
		{"a replica stops after a failed read", "shardserver.RuleStopAfterReadError", readADamagedRow},
		{"Apply waits for a slow fold", "shardserver.RuleApplyAwaitsFold", applyDuringASlowFold},
		{"Apply waits while the log is too long", "shardserver.RuleApplyAwaitsLog", applyDuringASlowCheckpoint},
		{"slots move only once moves are enabled", "shardserver.RuleMovesEnabled", releaseWithoutEnablingMoves},
		{"no request is blocked just before its wait ends", "shardserver.RuleNoLateBlocked", idleBehindAnOverdueWaiter},
		{"a late block of timestamps is ignored", "shardserver.RuleHigherBlockStays", takeFromALateBlock},
		{"a current snapshot has a new timestamp", "shardserver.RuleFreshSnapshot", readCurrentAfterAnotherShard},
		{"a lock lasts as long as its commit", "shardserver.RuleLockOutlastsCommit", unlockDuringACommit},
		{"a lock waits for prepared writers", "shardserver.RuleLockAwaitsDecision", unlockBeforeTheDecision},
		{"a forced shard first raises its horizon", "shardserver.RuleResetBeforeServing", failOverToAnOlderRelease},
		{"a commit without writes has a barrier", "shardserver.RuleReadOnlyBarrier", validateAtAReplacedPrimary},
		{"a condition is checked after a wait", "shardserver.RuleConditionAfterWait", expectAnUndecidedLease},
		{"a round of the watches has a barrier", "shardserver.RuleRoundBarrier", watchAtAReplacedPrimary},
		{"a write below the index wakes its watches", "shardserver.RuleWriteBelowIndex", writeBelowTheWatchIndex},
		{"a provisional timestamp has a barrier", "shardserver.RuleProvisionalBarrier", readEarlyAtAReplacedPrimary},
		{"it is not from a replaced coordinator", "shardserver.RuleProvisionalIsConfirmed", readBesideAReplacedCoordinator},
		{"a turn's snapshot rejects earlier writes", "shardserver.RuleTurnRecordsSnapshot", writeBelowATurnsSnapshot},
		{"a turn's snapshot has a barrier", "shardserver.RuleTurnBarrier", takeATurnAtAReplacedPrimary},
		{"a turn's snapshot waits for commits", "shardserver.RuleTurnAwaitsCommits", takeATurnDuringReplication},
		{"a rejection has only keys of its shard", "shardserver.RuleRejectionHasOwnKeys", rejectWithAKeyOfAnotherShard},
	}
	require.Len(t, scenarios, len(rulefile.Names(t, ".")))
	for _, scenario := range scenarios {
		for _, omitted := range []omit.Set{"", omit.Of(scenario.rule)} {
			t.Run(fmt.Sprintf("%s, omitted %q", scenario.name, omitted), func(t *testing.T) {
				if omitted != "" {
					testutil.SkipUnlessMutants(t)
				}
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 2, 3, func(o *Options) {
						o.terminateEarlyAfter = -1
						omitted.Apply(o)
					})
					defer c.close()
					(&sequence{last: 1000}).put(t, c, 1, c.key(1, 0), "old")
					wrong := scenario.play(t, c)
					t.Log(wrong)
					require.Equal(t, omitted == "", wrong == "", wrong)
				})
			})
		}
	}
}

// takeFromALateBlock delivers a block from before a read after the one that the read has requested.
func takeFromALateBlock(_ *testing.T, c *cluster) (wrong string) {
	server, arrived := c.shards[1].primary(), time.Now()
	source := newTimestamps(server)
	omit.From(&server.options).Apply(&source.block)
	source.block.replace(timestampBlock{next: 200, end: 200 + blockSize, requested: arrived})
	source.block.replace(timestampBlock{next: 100, end: 100 + blockSize, requested: arrived.Add(-time.Second)})
	if ts := source.takePrefetched(0, arrived); ts < 200 {
		return fmt.Sprintf("a read got the timestamp %d, which was issued before it arrived", ts)
	}
	return ""
}

// snapshotTwice reads a key at a timestamp before and after calling between, and describes any difference.
func snapshotTwice(t *testing.T, c *cluster, server *Server, ts txn.Timestamp, between func()) (wrong string) {
	t.Helper()
	read := func() string {
		response := ask(t, server, snapshotRequest(ts, c.key(1, 0)))
		if response.GetError() != nil {
			return ""
		}
		return string(requireOne(t, response).GetValue())
	}
	before := read()
	between()
	if after := read(); before != "" && after != before {
		return fmt.Sprintf("a snapshot changed from %q to %q", before, after)
	}
	return ""
}

func writeWhileASnapshotWaits(t *testing.T, c *cluster) string {
	server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
	first := prepared(t, c, s, 0)
	slow := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "slow", x)
	ts := c.newTimestamp()
	read := begin(server, snapshotRequest(ts, x), time.Time{})
	require.False(t, read.done())
	ask(t, server, prepareRequest(slow))
	ask(t, server, commitRequest(first.Attempt))
	requireValue(t, "new", read.await(t))
	ask(t, server, commitRequest(slow.Attempt))
	if value := requireOne(t, ask(t, server, snapshotRequest(ts, x))).GetValue(); string(value) != "new" {
		return fmt.Sprintf("a snapshot changed from \"new\" to %q", value)
	}
	return ""
}

func readAtAReplacedPrimary(t *testing.T, c *cluster) string {
	replaced, group, x := c.shards[1].servers[0], c.shards[1].group, c.key(1, 0)
	group.members[0].lag()
	group.elect(group.members[1], group.members[0])
	(&sequence{}).put(t, c, 1, x, "new")
	if response := ask(t, replaced, readRequest(latestMode, x)); response.GetError() == nil {
		return fmt.Sprintf("a read of the latest value returned %q after \"new\" was written", requireOne(t, response).GetValue())
	}
	return ""
}

func serveInAnInheritedTerm(t *testing.T, c *cluster) string {
	group, s := c.shards[1].group, &sequence{}
	group.members[0].hold(true, false)
	slow := begin(c.shards[1].servers[0], onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", c.key(1, 0))), time.Time{})
	require.False(t, slow.done())
	ts := c.newTimestamp()
	_, err := c.RefreshBound(t.Context())
	require.NoError(t, err)
	c.setCoordinatorErr(errUnreachable) // so that no new term can get a floor
	group.elect(group.members[1])
	return snapshotTwice(t, c, c.shards[1].servers[1], ts, group.members[0].release)
}

func writeBelowAnEarlierSnapshot(t *testing.T, c *cluster) string {
	group, s := c.shards[1].group, &sequence{}
	late := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "late", c.key(1, 0))
	ts := c.newTimestamp()
	requireValue(t, "old", ask(t, c.shards[1].servers[0], snapshotRequest(ts, c.key(1, 0))))
	group.elect(group.members[1])
	ask(t, c.shards[1].servers[1], onePhaseRequest(late))
	if value := requireOne(t, ask(t, c.shards[1].servers[1], snapshotRequest(ts, c.key(1, 0)))).GetValue(); string(value) != "old" {
		return fmt.Sprintf("a snapshot changed from \"old\" to %q", value)
	}
	return ""
}

func readPastAnUnknownOutcome(t *testing.T, c *cluster) string {
	group, server, s := c.shards[1].group, c.shards[1].primary(), &sequence{}
	request := onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", c.key(1, 0)))
	proposal := onePhaseOperation(termOf(server).number, request.GetCommitOnePhase().GetTransaction())
	proposal.Version, proposal.After = decidedVersion, 1 // it follows the commit of "old"
	operation, err := encodeOperation(proposal)
	require.NoError(t, err)
	group.members[0].hold(true, false)
	write := begin(server, request, time.Time{})
	require.False(t, write.done())
	group.members[0].lose()
	requireCode(t, pb.Code_CODE_OUTCOME_UNKNOWN, write.await(t))
	return snapshotTwice(t, c, server, c.newTimestamp(), func() {
		group.append(group.members[0], operation, func(replication.Result) {}) // it was in flight all along
	})
}

func readInTheFuture(t *testing.T, c *cluster) string {
	server, x := c.shards[1].primary(), c.key(1, 0)
	ask(t, server, snapshotRequest(1<<62, x))
	response := ask(t, server, onePhaseRequest((&sequence{}).transaction(c.newTimestamp(), []txn.ShardID{1}, "new", x)))
	if response.GetVerdict().GetStatus() != pb.Status_STATUS_COMMITTED {
		return "the key can no longer be written"
	}
	return ""
}

func appendBelowALatestRead(t *testing.T, c *cluster) string {
	server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 1)
	add := func(ts txn.Timestamp, item string) {
		write := s.transaction(ts, []txn.ShardID{1}, item, x)
		write.Writes[0].Kind = txn.Append
		ask(t, server, onePhaseRequest(write))
	}
	slow := c.newTimestamp()
	add(c.newTimestamp(), "b")
	before := string(requireOne(t, ask(t, server, readRequest(latestMode, x))).GetValue())
	add(slow, "a")
	after := string(requireOne(t, ask(t, server, readRequest(latestMode, x))).GetValue())
	if !strings.HasPrefix(after, before) {
		return fmt.Sprintf("the list was %q, and is %q", before, after)
	}
	return ""
}
