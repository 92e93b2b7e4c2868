package shardserver

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// upgrade calls Upgrade and returns its response, which must come within a second.
func upgrade(t *testing.T, server *Server, view replication.ViewNumber, format uint32) error {
	t.Helper()
	answer := make(chan error, 1)
	server.Upgrade(view, format, func(err error) { answer <- err })
	select {
	case err := <-answer:
		return err
	case <-time.After(time.Second):
		require.Fail(t, "no response")
		return nil
	}
}

// requireEqualStates compares the replicas of a shard, and one that begins with a checkpoint.
func requireEqualStates(t *testing.T, s *shard) {
	t.Helper()
	synctest.Wait()
	hash := inStep(s.servers[0], s.servers[0].state.Hash)
	for _, server := range s.servers[1:] {
		require.Equal(t, hash, inStep(server, server.state.Hash))
	}
	restored, err := New(Options{Shard: s.servers[0].options.Shard, Replica: 2, Router: &cluster{}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, restored.Close()) })
	require.NoError(t, restored.Machine().Restore(checkpointOf(t, s.servers[0])))
	require.Equal(t, hash, inStep(restored, restored.state.Hash))
}

// logInFormat gives shard 1 of an idle cluster a log that a release with this format could have written. It leaves
// every kind of record, and returns the transaction that is still prepared.
func (c *cluster) logInFormat(format uint32) (undecided *txn.Transaction) {
	g, s, commits := c.shards[1].group, &sequence{last: 1 << 20}, uint64(0)
	log := func(message *pb.ShardOperation) {
		encoded, err := encodeOperation(message)
		require.NoError(c.t, err)
		g.append(g.members[0], encoded, func(replication.Result) {})
	}
	logTxn := func(participants []txn.ShardID, value string, key int, change func(*txn.Transaction)) *txn.Transaction {
		t := s.transaction(c.newTimestamp(), participants, value, c.key(1, key))
		change(t)
		if format > 1 {
			t.Reads = nil
		}
		message := prepareOperation(1, wire.Transaction(t))
		if t.OnePhase() {
			message = onePhaseOperation(1, wire.Transaction(t))
		}
		if format > 1 {
			message.Version, message.After = decidedVersion, commits
		}
		if t.OnePhase() {
			commits++
		}
		log(message)
		return t
	}
	unchanged := func(*txn.Transaction) {}
	read := func(t *txn.Transaction) { t.Reads = []txn.ReadEntry{{OID: c.key(1, 2), Shard: 1, At: 2}} }

	mapVersion, slots, _ := c.SlotsOf(1)
	log(beginTermOperation(history.BeginTerm{Number: 1, Floor: c.newTimestamp(), Format: format}))
	log(assignSlotsOperation(history.AssignSlots{MapVersion: mapVersion, Shard: 1, Slots: slots}))
	logTxn([]txn.ShardID{1}, "value", 0, unchanged)
	logTxn([]txn.ShardID{1}, "newer", 0, unchanged)
	logTxn([]txn.ShardID{1}, "", 1, func(t *txn.Transaction) {
		read(t)
		t.Writes[0] = txn.WriteEntry{OID: c.key(1, 1), Kind: txn.Delete}
	})
	undecided = logTxn([]txn.ShardID{1, 2}, "prepared", 3, read)
	committed := logTxn([]txn.ShardID{1, 2}, "committed", 4, unchanged)
	g.append(g.members[0], encodeCommit(history.CommitTxn{Attempt: committed.Attempt}), func(replication.Result) {})
	fenced := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "fenced", c.key(1, 5))
	log(fenceOperation(fenceRequest(fenced.Attempt).GetFence()))
	log(advanceOperation(history.Advance{Lead: 1, Threshold: undecided.TS - 1}))
	return undecided
}

func TestAnOldLogIsServedOnlyInTheNewestFormat(t *testing.T) {
	for format := uint32(1); format <= history.FormatNewest; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testServingAnOldLog(t, format) })
		})
	}
}

func testServingAnOldLog(t *testing.T, format uint32) {
	c := idleCluster(t, 2, 3, keepInDoubt)
	defer c.close()
	undecided := c.logInFormat(format)
	group, servers, key := c.shards[1].group, c.shards[1].servers, c.key(1, 0)
	stale := []*pb.Request{
		anyReplicaRequest(undecided.TS-1, key),
		scanRequest(&pb.ScanRequest{Timestamp: uint64(undecided.TS - 1), Anywhere: true}),
	}

	c.setCoordinatorErr(errUnreachable) // the new term cannot get a floor
	group.elect(group.members[0])
	for _, server := range servers {
		require.Equal(t, format, inStep(server, server.state.Format))
		for _, request := range stale {
			require.Equal(t, format < history.FormatNewest, ask(t, server, request).GetError() != nil)
		}
		require.NotNil(t, ask(t, server, readRequest(latestMode, key)).GetError())
		require.NotNil(t, ask(t, server, watchRequest(undecided.TS-1, 0)).GetError())
	}
	if format < history.FormatNewest {
		require.ErrorIs(t, upgrade(t, servers[0], 1, history.FormatNewest), ErrNotServing)
	}

	c.setCoordinatorErr(nil)
	pass(time.Second)
	for _, server := range servers {
		require.EqualValues(t, history.FormatNewest, inStep(server, server.state.Format))
		require.Equal(t, format == history.FormatMoves, inStep(server, server.state.MovesEnabled))
		requireValue(t, "newer", ask(t, server, stale[0]))
		require.NotEmpty(t, entriesOf(t, ask(t, server, stale[1])))
	}
	requireEqualStates(t, c.shards[1])
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, servers[0], commitRequest(undecided.Attempt)))
	requireValue(t, "prepared", ask(t, servers[0], readRequest(latestMode, c.key(1, 3))))
	(&sequence{}).put(t, c, 1, key, "after")
	requireEqualStates(t, c.shards[1])
	require.Zero(t, sizesOf(servers[0]).InvariantBreaks)
	require.Zero(t, sizesOf(servers[0]).ReadStamps)
}

func TestUpgradeOnlyEnablesMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		group, servers := c.shards[1].group, c.shards[1].servers
		term := termOf(servers[0])
		for _, format := range []uint32{1, history.FormatMoves - 1, history.FormatMoves + 1, history.FormatNewest} {
			require.NoError(t, upgrade(t, servers[0], 1, format))
		}
		require.Same(t, term, termOf(servers[0]))
		require.ErrorIs(t, upgrade(t, servers[0], 1, history.FormatNewest+1), ErrFormat)
		require.ErrorIs(t, upgrade(t, servers[0], 2, history.FormatMoves), ErrNotServing, "of another view")
		require.ErrorIs(t, upgrade(t, servers[1], 1, history.FormatMoves), ErrNotServing, "a backup")

		c.setCoordinatorErr(errUnreachable) // the new term cannot get a floor
		waiting := make(chan error, 1)
		servers[0].Upgrade(1, history.FormatMoves, func(err error) { waiting <- err })
		pass(time.Second)
		require.Empty(t, waiting)
		group.elect(group.members[1])
		require.ErrorIs(t, <-waiting, ErrNotServing)
		c.setCoordinatorErr(nil)
		pass(time.Second)
		require.EqualValues(t, history.FormatMoves-1, statusOf(servers[1]).GetFormat())

		require.NoError(t, upgrade(t, servers[1], 2, history.FormatMoves))
		require.NoError(t, upgrade(t, servers[0], 2, history.FormatMoves), "a backup knows that moves are enabled")
		group.elect(group.members[2])
		requireEqualStates(t, c.shards[1])
		require.EqualValues(t, history.FormatNewest, statusOf(servers[2]).GetFormat())
		require.EqualValues(t, history.FormatNewest, statusOf(servers[2]).GetActualFormat())
	})
}

func TestOptionEnablesMovesOnlyInANewGroup(t *testing.T) {
	for _, isNew := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := idleCluster(t, 1, 1, func(o *Options) { o.MovesEnabled = true })
			defer c.close()
			if !isNew {
				c.logInFormat(history.FormatSpill)
			}
			s := c.shards[1]
			s.group.elect(s.group.members[0])
			require.NotNil(t, termOf(s.servers[0]))
			require.Equal(t, isNew, inStep(s.servers[0], s.servers[0].state.MovesEnabled))
		})
	}
}

// A participant that only reads has nothing to install, and is prepared on every replica nevertheless.
func TestADecidedParticipantMayOnlyRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, keepInDoubt)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for _, participants := range [][]txn.ShardID{{1, 2}, {1}} {
			reader := s.transaction(c.newTimestamp(), participants, "", c.key(1, 1))
			reader.Reads, reader.Writes = []txn.ReadEntry{{OID: c.key(1, 2), Shard: 1, At: inStep(server, server.state.Applied)}}, nil
			if len(participants) == 1 {
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(reader)))
			} else {
				requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(reader)))
			}
			requireEqualStates(t, c.shards[1])
		}
		require.Equal(t, 1, sizesOf(c.shards[1].servers[2]).Prepared)
		require.Zero(t, sizesOf(server).InvariantBreaks)
	})
}

// The log rejects a commit whose write other transactions have read. Those are refused too, and the primary continues
// in the same term: with a full disk it could not begin another, and it must still serve reads.
func TestTheLogRefusesADecidedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		server, member, s, x := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}, c.key(1, 0)
		s.put(t, c, 1, x, "old")
		term := termOf(server)

		lost, next := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "lost", x), s.transaction(c.newTimestamp(), []txn.ShardID{1}, "next", x)
		next.Reads = []txn.ReadEntry{{OID: x, Version: lost.TS, Shard: 1, At: inStep(server, server.state.Applied) + 1}}
		member.hold(true, false)
		first := begin(server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "first", c.key(1, 1))), time.Time{})
		require.False(t, first.done())
		member.setRefuse(replication.ErrOverloaded)
		requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, onePhaseRequest(lost)))
		member.setRefuse(nil)
		requireStatus(t, txn.StatusRefused, txn.OtherLead, ask(t, server, onePhaseRequest(next)))
		member.release()
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, first.await(t))
		s.put(t, c, 1, c.key(1, 2), "new")

		member.setRefuse(replication.ErrOverloaded)
		for range 3 {
			requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "no room", x))))
			for _, request := range everyRead(c, x) {
				requireValue(t, "old", ask(t, server, request))
			}
		}
		member.setRefuse(nil)
		s.put(t, c, 1, x, "new")
		require.Same(t, term, termOf(server))
		requireEqualStates(t, c.shards[1])
	})
}

// A commit that arrives after its fence is refused before other transactions can read its writes.
func TestCommitAfterFenceIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		late := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "late", c.key(1, 0))
		other := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "other", c.key(1, 1))
		member.hold(true, false)
		fence := begin(server, fenceRequest(late.Attempt), time.Time{})
		require.False(t, fence.done())
		requireStatus(t, txn.StatusRefused, txn.OtherLead, ask(t, server, onePhaseRequest(late)))
		write := begin(server, onePhaseRequest(other), time.Time{})
		require.False(t, write.done())
		member.release()
		requireStatus(t, txn.StatusAborted, txn.Fenced, fence.await(t))
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, onePhaseRequest(late)))
	})
}

// A primary that decides transactions proposes no more than the Replicator accepts.
func TestDecidedCommitsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		server, member, s := c.shards[1].primary(), c.shards[1].group.members[0], &sequence{}
		member.hold(true, false)
		large := string(make([]byte, txn.ValueBytesMax))
		var writes []*pending
		for i := 0; len(writes)*len(large) < proposedBytesMax; i++ {
			writes = append(writes, begin(server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, large, c.key(1, i))), time.Time{}))
			require.False(t, writes[i].done())
		}
		refused := ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "small", c.key(1, 0))))
		requireCode(t, pb.Code_CODE_OVERLOADED, refused)
		member.release()
		for _, write := range writes {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, write.await(t))
		}
		require.Zero(t, inStep(server, func() int { return server.proposedBytes }))
		s.put(t, c, 1, c.key(1, 0), "small")
	})
}

// These bytes must never change, because stored logs and checkpoints contain them.
func TestBytesOfFormat2(t *testing.T) {
	single, several := someTransaction(), someTransaction()
	single.Participants, several.ID.Sequence, several.TS = []txn.ShardID{1}, 2, several.TS+1
	slots := []uint16{placement.Slot("a"), placement.Slot("b"), placement.Slot("c")}
	slices.Sort(slots)
	var log [][]byte
	for _, message := range []*pb.ShardOperation{
		assignSlotsOperation(history.AssignSlots{MapVersion: 1, Shard: 1, Slots: slots}),
		beginTermOperation(history.BeginTerm{Number: 1, View: 1, Floor: 5, Format: 2}),
	} {
		encoded, err := encodeOperation(message)
		require.NoError(t, err)
		log = append(log, encoded)
	}
	log = append(log, prependTerm(encodeDecided(single, true), history.PrepareTxn{Lead: 1, Txn: single, Decided: true}),
		prependTerm(encodeDecided(several, false), history.PrepareTxn{Lead: 1, Txn: several, Decided: true, After: 1}))
	server := otherReplica(t)
	server.Machine().Apply(1, log)
	require.Equal(t, history.Counters{Versions: 3, Prepared: 1, Decisions: 2}, sizesOf(server))
	require.Equal(t, "08015208080110011805200208021001624b0a210a160a1001000000000000000000000000000000100118011001188080808080201201"+
		"01220c0a016110011a0576616c7565220c0a016210011a0576616c756522050a0163100228050802100118015a4d0a210a160a10010000"+
		"00000000000000000000000000100218011001188180808080201203010207220c0a016110011a0576616c7565220c0a016210011a0576"+
		"616c756522050a016310022805", hex.EncodeToString(bytes.Join(log[1:], nil)))
	require.Equal(t, "1f0a1d080210011801200128055004580160016a06b901f801aa0678028001011912170a01611212088080808080201003180122057661"+
		"6c75651912170a016212120880808080802010031801220576616c75651212100a0163120b0880808080802010031802531a510a4d0a21"+
		"0a160a1001000000000000000000000000000000100218011001188180808080201203010207220c0a016110011a0576616c7565220c0a"+
		"016210011a0576616c756522050a01631002280510042c222a0a210a160a10010000000000000000000000000000001001180110011880"+
		"8080808020100222010138030432020806", hex.EncodeToString(checkpointOf(t, server).Bytes()))
}

// These bytes must never change either.
func TestBytesOfFormat3(t *testing.T) {
	attempt := someTransaction().Attempt
	other := attempt
	other.ID.Sequence, other.TS = 2, attempt.TS+1
	many := history.CommitMany{Attempts: []txn.Attempt{attempt, other}}
	require.Equal(t, "08034a460a210a160a1001000000000000000000000000000000100118011001188080808080200a210a160a100100000000000000000000"+
		"000000000010021801100118818080808020", hex.EncodeToString(encodeMany(many)))
	term, err := encodeOperation(beginTermOperation(history.BeginTerm{Number: 1, View: 1, Floor: 5, Format: 3}))
	require.NoError(t, err)
	server := otherReplica(t)
	server.Machine().Apply(1, [][]byte{term})
	require.Equal(t, "100a0e08021001180120012805500178030432020801", hex.EncodeToString(checkpointOf(t, server).Bytes()))
}

// These bytes must never change either.
func TestBytesOfFormat4(t *testing.T) {
	plan := placement.Plan{Splits: []string{"m"}, Pins: []placement.Pin{{OID: "b", Slot: 1}}}
	own, err := encodeOperation(assignSlotsOperation(history.AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{0}, Plan: plan}))
	require.NoError(t, err)
	require.Equal(t, "0804920113080110011a0100220a0a016d12050a01621001", hex.EncodeToString(own))
	term, err := encodeOperation(beginTermOperation(history.BeginTerm{Number: 1, View: 1, Floor: 5, Format: 4}))
	require.NoError(t, err)
	server := otherReplica(t)
	server.Machine().Apply(1, [][]byte{term, own})
	require.Equal(t, "240a22080210011801200128055002580160016a010078048a010a0a016d12050a016210010432020801", hex.EncodeToString(checkpointOf(t, server).Bytes()))
}
