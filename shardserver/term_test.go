package shardserver

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// everyRead returns one read of each kind.
func everyRead(c *cluster, oid string) []*pb.Request {
	return []*pb.Request{readRequest(updateMode, oid), readRequest(latestMode, oid), snapshotRequest(c.newTimestamp(), oid)}
}

// A transaction is validated in one view and applied in the next. A snapshot that the new primary served in between
// must stay valid.
func TestTransactionValidatedInEarlierTermHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		first, second := c.shards[1].servers[0], c.shards[1].servers[1]
		s.put(t, c, 1, x, "old")
		slow := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", x)
		group.members[0].hold(true, false)
		write := begin(first, onePhaseRequest(slow), time.Time{})
		require.False(t, write.done())
		group.members[0].hold(false, false) // delayed requests stay delayed

		group.elect(group.members[1])
		snapshot := c.newTimestamp()
		requireValue(t, "old", ask(t, second, snapshotRequest(snapshot, x)))
		group.elect(group.members[0])
		requireValue(t, "old", ask(t, first, snapshotRequest(snapshot, x)))

		group.members[0].release()
		verdict := requireStatus(t, txn.StatusRefused, txn.OtherLead, write.await(t))
		require.Zero(t, verdict.GetOp())
		for _, server := range []*Server{first, second} {
			require.Equal(t, "old", inStep(server, func() string { return string(server.state.Read(x).Value) }))
		}
		requireValue(t, "old", ask(t, first, snapshotRequest(snapshot, x)))
	})
}

// A primary that was stopped during a view change does not know about it yet.
func TestStoppedPrimaryServesNothingStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		stopped, next := c.shards[1].servers[0], c.shards[1].servers[1]
		s.put(t, c, 1, x, "old")
		group.members[0].lag()
		group.elect(group.members[1], group.members[0])
		synctest.Wait()
		s.put(t, c, 1, x, "new")

		for _, request := range []*pb.Request{readRequest(latestMode, x), snapshotRequest(c.newTimestamp(), x)} {
			refusal := requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, stopped, request))
			require.Equal(t, "shard-1.replica-2:1", refusal.GetPrimaryAddress())
			require.Equal(t, uint64(2), refusal.GetView())
			requireValue(t, "new", ask(t, next, request))
		}
		// A read for an update may return an old value: its transaction cannot commit here, and will be found stale.
		stale := requireValue(t, "old", ask(t, stopped, readRequest(updateMode, x)))
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "mine", x)
		writer.Reads = []txn.ReadEntry{{OID: x, Version: txn.Timestamp(stale.GetVersion()), At: 3, Shard: 1}}
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, stopped, onePhaseRequest(writer)))
		requireStatus(t, txn.StatusRefused, txn.StaleRead, ask(t, next, onePhaseRequest(writer)))
	})
}

// A new primary serves no read and validates nothing before its BeginTerm is applied. It already serves requests that
// need no term.
func TestNothingIsServedBeforeTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		next := c.shards[1].servers[1]
		s.put(t, c, 1, x, "old")
		pending := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[1].servers[0], prepareRequest(pending)))

		c.setCoordinatorErr(errUnreachable)
		group.elect(group.members[1])
		synctest.Wait()
		late := s.transaction(c.Bound(), []txn.ShardID{1}, "late", c.key(1, 1))
		requests := []*pb.Request{
			readRequest(updateMode, x), readRequest(latestMode, x), snapshotRequest(c.Bound(), x), onePhaseRequest(late),
		}
		for _, request := range requests {
			requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, next, request))
		}
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, next, fenceRequest(pending.Attempt)))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, next, commitRequest(pending.Attempt)))

		c.setCoordinatorErr(nil)
		pass(time.Second)
		for _, request := range everyRead(c, x) {
			requireValue(t, "new", ask(t, next, request))
		}
		requireStatus(t, txn.StatusRefused, txn.TooOld, ask(t, next, onePhaseRequest(late)))
	})
}

// The floor covers reads that earlier primaries served from memory. It is fetched only when everything inherited is
// applied, so an attempt with an earlier timestamp can no longer prepare.
func TestFloorProtectsReadsOfEarlierPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		slow, snapshot := c.newTimestamp(), c.newTimestamp()
		requireAbsent(t, ask(t, c.shards[1].servers[0], snapshotRequest(snapshot, x)))
		group.elect(group.members[1])
		synctest.Wait()
		late := s.transaction(slow, []txn.ShardID{1}, "late", x)
		requireStatus(t, txn.StatusRefused, txn.TooOld, ask(t, c.shards[1].servers[1], onePhaseRequest(late)))
		requireAbsent(t, ask(t, c.shards[1].servers[1], snapshotRequest(snapshot, x)))
	})
}

// Waiting requests fail when the term ends: their blockers may have been decided elsewhere, and the in-flight list is
// gone.
func TestWaitingReadsFailWhenTermEnds(t *testing.T) {
	ends := map[string]func(*cluster){
		"event": func(c *cluster) { c.shards[1].group.elect(c.shards[1].group.members[1]) },
		"a newer term in the log, no event yet": func(c *cluster) {
			group := c.shards[1].group
			group.elect(group.members[1], group.members[0])
		},
		"restored from a checkpoint": func(c *cluster) {
			checkpoint := checkpointOf(c.t, c.shards[1].servers[0])
			require.NoError(c.t, c.shards[1].servers[0].Machine().Restore(checkpoint))
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2, 3, func(o *Options) { o.terminateEarlyAfter = -1; o.readWait = time.Hour })
				defer c.close()
				s, x := &sequence{}, c.key(1, 0)
				server := c.shards[1].servers[0]
				writer := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", x)
				requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(writer)))
				var reads []*pending
				for _, request := range everyRead(c, x) {
					reads = append(reads, begin(server, request, time.Time{}))
					require.False(t, reads[len(reads)-1].done())
				}
				end(c)
				for _, read := range reads {
					require.NotNil(t, read.await(t).GetError())
				}
				require.Zero(t, blockedAt(server))
			})
		})
	}
}

// A read checks its term in the step in which it reads the values. It must fail if the primary has lost and regained
// its role since the read began.
func TestReadFromEarlierTermFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, func(o *Options) { o.terminateEarlyAfter = -1; o.InDoubtAge = time.Hour })
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		server := c.shards[1].servers[0]
		s.put(t, c, 1, x, "old")
		prepared(t, c, s, 0) // nor does it start to wait in a different term
		group.members[0].hold(false, true)
		latest := begin(server, readRequest(latestMode, x), time.Time{})
		snapshot := begin(server, snapshotRequest(c.newTimestamp(), x), time.Time{})
		require.False(t, latest.done() || snapshot.done())
		before := termOf(server)
		server.loop.Step(func() { server.endTerm(before) })
		pass(time.Second)
		require.NotNil(t, termOf(server), "the replica has begun a new term in the same view")
		require.NotSame(t, before, termOf(server))
		require.Equal(t, before.number+1, termOf(server).number)
		group.members[0].release() // the same view: the read barrier itself succeeds
		requireCode(t, pb.Code_CODE_UNAVAILABLE, latest.await(t))
		requireCode(t, pb.Code_CODE_UNAVAILABLE, snapshot.await(t))
	})
}

// A proposal with an unknown outcome may still be applied at any later time. The primary begins a new term, in which
// the proposal has no effect.
func TestUnknownOutcomeEndsTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		s, x, group := &sequence{}, c.key(1, 0), c.shards[1].group
		server := c.shards[1].servers[0]
		number := termOf(server).number
		group.members[0].hold(true, false)
		writer := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", x)
		write := begin(server, onePhaseRequest(writer), time.Time{})
		read := begin(server, snapshotRequest(c.newTimestamp(), x), time.Time{})
		require.False(t, write.done() || read.done())
		group.members[0].lose()
		requireCode(t, pb.Code_CODE_OUTCOME_UNKNOWN, write.await(t))
		require.NotNil(t, read.await(t).GetError())
		pass(time.Second)
		require.Equal(t, number+1, termOf(server).number)
		for _, request := range everyRead(c, x) {
			requireAbsent(t, ask(t, server, request))
		}
		encoded, err := encodeOperation(onePhaseOperation(number, onePhaseRequest(writer).GetCommitOnePhase().GetTransaction()))
		require.NoError(t, err)
		group.append(group.members[0], encoded, func(replication.Result) {})
		for _, request := range everyRead(c, x) {
			requireAbsent(t, ask(t, server, request))
		}
	})
}

func TestNewTermAssignsSlotsAndReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		group, x := c.shards[2].group, c.key(2, 0)
		status := &pb.ReplicaStatus{}
		c.shards[2].servers[0].Describe(status, true)
		require.True(t, status.GetServing())
		requireAbsent(t, ask(t, c.shards[2].servers[0], readRequest(updateMode, x)))
		reportOf := func(view uint64, replica uint32, address string) route.Primary {
			return route.Primary{Group: 2, Epoch: 7, View: view, Replica: replica, Address: address}
		}
		require.Contains(t, c.takeReports(), reportOf(1, 1, "shard-2.replica-1:1"))

		c.takeReports()
		pass(5*defaultReportInterval + time.Millisecond)
		require.GreaterOrEqual(t, len(c.takeReports()), 8, "reports repeat, because the coordinator may lose them")

		group.elect(group.members[1])
		synctest.Wait()
		require.Contains(t, c.takeReports(), reportOf(2, 2, "shard-2.replica-2:1"))
		backup := &pb.ReplicaStatus{}
		c.shards[2].servers[0].Describe(backup, true)
		require.False(t, backup.GetServing())
	})
}

// A shard waits for the map.
func TestNoServiceWithoutSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, shards: map[txn.ShardID]*shard{}, noMap: true}
		c.start(1, 1, nil)
		defer c.close()
		c.shards[1].group.elect(c.shards[1].group.members[0])
		synctest.Wait()
		s := &sequence{}
		server := c.shards[1].servers[0]
		for _, request := range everyRead(c, "x") {
			requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, request))
		}
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "v", "x"))))
		status := &pb.ReplicaStatus{}
		server.Describe(status, true)
		require.False(t, status.GetServing())

		c.mu.Lock()
		for slot := range c.slots {
			c.slots[slot] = 1
		}
		c.noMap = false
		c.mu.Unlock()
		pass(time.Second)
		for _, request := range everyRead(c, "x") {
			requireAbsent(t, ask(t, server, request))
		}
	})
}

// lastReport returns the coordinator's last report, after a time in which there must be one.
func lastReport(t *testing.T, c *cluster) (route.Primary, []route.Member) {
	t.Helper()
	pass(defaultReportInterval + 2*defaultScanInterval)
	c.mu.Lock()
	defer c.mu.Unlock()
	require.NotEmpty(t, c.reports)
	primary, members := c.reports[len(c.reports)-1], c.reported[len(c.reports)-1]
	c.reports, c.reported = nil, nil
	return primary, members
}

// A primary reports either all members of its epoch or none.
func TestAPrimaryReportsTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var unknown atomic.Uint32
		c := newCluster(t, 1, 3, func(o *Options) {
			o.AddressOf = func(id replication.ReplicaID) string {
				if uint32(id) == unknown.Load() {
					return ""
				}
				return fmt.Sprintf("at-%d:1", id)
			}
		})
		defer c.close()
		group := c.shards[1].group
		primary, members := lastReport(t, c)
		require.Equal(t, route.Primary{Group: 1, Epoch: 7, View: 1, Replica: 1, Address: "at-1:1"}, primary)
		require.Nil(t, members, "the group does not report its members")

		group.reconfigured(replication.Member{ID: 2}, replication.Member{ID: 3}, replication.Member{ID: 5, Witness: true})
		group.elect(group.members[1])
		primary, members = lastReport(t, c)
		require.Equal(t, route.Primary{Group: 1, Epoch: 8, View: 2, Replica: 2, Address: "at-2:1"}, primary)
		require.Equal(t, []route.Member{
			{Replica: 2, Address: "at-2:1"}, {Replica: 3, Address: "at-3:1"}, {Replica: 5, Address: "at-5:1", Witness: true},
		}, members)

		unknown.Store(3)
		_, members = lastReport(t, c)
		require.Nil(t, members, "one member's address is unknown")
	})
}

// A primary that does not know yet that its epoch has ended must not report the members of the next one.
func TestPrimaryOfPastEpochDoesNotReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		lastReport(t, c)
		group := c.shards[1].group
		group.mu.Lock()
		group.view++ // its events still report it as the primary of the previous view
		group.mu.Unlock()
		group.reconfigured(replication.Member{ID: 1}, replication.Member{ID: 2})
		pass(5 * time.Second)
		require.Empty(t, c.takeReports())
	})
}

// A former or future member redirects requests to the primary of the newest epoch that it knows, and never to a
// non-member.
func TestNonMemberRedirectsToPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var present sync.Map
		c := newCluster(t, 1, 3, func(o *Options) {
			o.AddressOf = func(id replication.ReplicaID) string {
				if _, member := present.Load(id); !member {
					return ""
				}
				return fmt.Sprintf("at-%d:1", id)
			}
		})
		defer c.close()
		group, left := c.shards[1].group, c.shards[1].servers[0]
		refused := func(want string) {
			t.Helper()
			refusal := requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, left, readRequest(updateMode, c.key(1, 0))))
			require.Equal(t, want, refusal.GetPrimaryAddress())
			require.Equal(t, group.epoch, refusal.GetEpoch())
			require.EqualValues(t, group.view, refusal.GetView())
		}
		group.elect(group.members[1])
		refused("") // its information about the members and about the view is from different moments
		present.Store(replication.ReplicaID(2), true)
		group.reconfigured(replication.Member{ID: 2}, replication.Member{ID: 3})
		refused("at-2:1")
		group.elect(group.members[2])
		refused("")
		present.Store(replication.ReplicaID(3), true)
		refused("at-3:1")
	})
}
