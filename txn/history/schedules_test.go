package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// These tests run schedules that cause an anomaly in a store that lacks one of the rules. T@10 is a transaction with
// timestamp 10, and x@5 is a version of x.

// asPrinted are the rules printed in a report on an earlier system.
func asPrinted() []omit.Rule { return RulesAsPrinted() }

// S@20 reads x and is prepared or committed; the slower T@10 writes x. At another shard, T comes before S, because
// S read there what T wrote: a cycle.
func TestScheduleLaterReaderEarlierWriter(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		run := func(t *testing.T, committed bool, omitted ...omit.Rule) (atA, atB txn.Verdict) {
			a := newShardIn(t, format, omitted...)
			b := newShardInWith(t, format, omit.In(omit.Of(omitted...), Options{Shard: 2, SlotOf: slotOf}))
			// T reaches B and is committed there, because its sender assumes that A agrees.
			slowAtB := b.txn(1, 10, 1, 2).put("y", "T")
			b.prepared(slowAtB)
			b.commitTxn(slowAtB)
			sAtA, sAtB := a.txn(2, 20, 1, 2).read("x"), b.txn(2, 20, 1, 2).read("y").put("z", "S saw T")
			a.prepared(sAtA)
			atB = b.prepare(sAtB)
			if committed {
				a.commitTxn(sAtA)
				b.commitTxn(sAtB)
			}
			return a.prepare(a.txn(1, 10, 1, 2).put("x", "T")), atB
		}
		for _, committed := range []bool{false, true} {
			slow, reader := run(t, committed)
			require.Equal(t, rejectedIn(format, "read by later"), describe(slow), "S committed: %t", committed)
			require.Equal(t, []string{"x"}, slow.OIDs)
			require.Equal(t, txn.StatusPrepared, reader.Status)
			if format == formatFirst { // later formats keep only the reader's timestamp
				require.Equal(t, txn.Timestamp(20), slow.Other.TS, "the reader is named")
			}
			if !omit.Enabled {
				continue
			}
			// The printed rules accept both: S saw T's y but not T's x.
			slow, reader = run(t, committed, asPrinted()...)
			require.Equal(t, txn.StatusPrepared, slow.Status, "S committed: %t", committed)
			require.Equal(t, txn.StatusPrepared, reader.Status)
		}
	})
}

// The primary admits and proposes T@10, which writes x. A View at 20 finds no T on the line; T is applied
// after the View has read.
func TestScheduleSnapshotAgainstProposed(t *testing.T) {
	s := newShard(t)
	slow := s.txn(1, 10).put("x", "1")
	_, passed := s.admit(slow)
	require.True(t, passed)
	s.primary.RecordSnapshotRead([]string{"x"}, 20)
	blockers := s.primary.BlockersAt([]string{"x"}, 20)
	require.Equal(t, []txn.Attempt{slow.Attempt}, blockers)
	require.True(t, s.primary.Wait(7, blockers))
	require.Empty(t, s.primary.TakeReleased())
	s.applyProposal(slow)
	require.Empty(t, s.primary.TakeReleased(), "applied, but still in flight")
	s.primary.RemoveInFlight(1, slow.Attempt)
	require.Equal(t, []uint64{7}, s.primary.TakeReleased())
	require.Equal(t, "1", s.valueAt("x", 20))
}

// If a View waits for writers first and raises the read timestamps afterwards, S@15 can prepare in between.
func TestScheduleReadTimestampBeforeWait(t *testing.T) {
	s := newShard(t)
	between := s.txn(1, 15).put("x", "1")
	wrongOrder := func() (before string) {
		require.Empty(t, s.primary.BlockersAt([]string{"x"}, 20))
		_, passed := s.admit(between)
		require.True(t, passed)
		s.primary.RecordSnapshotRead([]string{"x"}, 20)
		before = s.valueAt("x", 20)
		s.applyProposal(between)
		s.primary.RemoveInFlight(1, between.Attempt)
		return before
	}
	require.NotEqual(t, wrongOrder(), s.valueAt("x", 20), "the wrong order reads what changes")

	s.primary.RecordSnapshotRead([]string{"x"}, 30)
	require.Empty(t, s.primary.BlockersAt([]string{"x"}, 30))
	v, passed := s.admit(s.txn(2, 25).put("x", "2"))
	require.False(t, passed)
	require.Equal(t, "refused: read by later", describe(v))
	require.Equal(t, []string{"x"}, v.OIDs)
}

// The timestamp of a snapshot may be one that was also issued to a writer, which then comes too late.
func TestScheduleWriteAtTheReadTimestamp(t *testing.T) {
	s := newShard(t)
	s.primary.RecordSnapshotRead([]string{"x"}, 10)
	v, passed := s.admit(s.txn(1, 10).put("x", "1"))
	require.False(t, passed)
	require.Equal(t, "refused: read by later", describe(v))
	_, passed = s.admit(s.txn(2, 11).put("x", "1"))
	require.True(t, passed)
}

// P1 admits T@10 and pauses. P2, with floor 50, serves a View at 60. Then P1 is primary again, and its old
// goroutine proposes T.
func TestScheduleAdmittedInOneViewAppliedInAnother(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		p1 := newShardIn(t, format)
		slow := p1.txn(1, 10).put("x", "1")
		_, passed := p1.admit(slow)
		require.True(t, passed)
		p1.primary.StopServing()
		// This term is P2's. The read timestamp of the View at 60 is only in its memory.
		p1.apply(BeginTerm{Number: 2, View: 2, Floor: 50})
		before := p1.valueAt("x", 60)
		require.False(t, p1.primary.StartServing(1), "not the current one any more")
		p1.apply(BeginTerm{Number: 3, View: 3, Floor: 70})
		require.True(t, p1.primary.StartServing(3))
		r := p1.apply(slow.proposal)
		require.Equal(t, "refused: other lead", describe(r.Verdict))
		require.False(t, r.TookEffect)
		require.False(t, r.Verdict.Logged(), "this copy had no effect, but another may")
		require.Equal(t, before, p1.valueAt("x", 60))
		// In the new term, it is below the floor.
		require.Equal(t, rejectedIn(format, "too old"), describe(p1.onePhase(slow)))
		require.Equal(t, rejectedIn(format, "too old"), describe(p1.onePhase(p1.txn(2, 70).put("x", "2"))),
			"at the floor, too")
		require.Equal(t, "committed", describe(p1.onePhase(p1.txn(3, 71).put("x", "3"))))
	})
}

// T@20 writes x and z, slowly. U@30 writes only z, and its caller gets the response. A Get of x does not see T. If
// that Get had no timestamp, T could still commit, although the Get comes after U in real time, U after T because
// of z, and T after the Get because of x. But a Get is a snapshot, and its read timestamp prevents T from committing.
func TestScheduleGetWithoutTimestamp(t *testing.T) {
	play := func(get func(a *shard)) (atA, atB string) {
		a, b := newShardNamed(t, 1), newShardNamed(t, 2)
		b.commit(b.txn(2, 30).put("z", "U"))
		get(a)
		slowAtA, slowAtB := a.txn(1, 20, 1, 2).put("x", "T"), b.txn(1, 20, 1, 2).put("z", "T")
		if v, passed := a.admit(slowAtA); !passed {
			atA = describe(v)
		} else {
			atA = describe(a.applyProposal(slowAtA))
		}
		atB = describe(b.prepare(slowAtB))
		if atA == "prepared" && atB == "prepared" {
			a.commitTxn(slowAtA)
			b.commitTxn(slowAtB)
			require.Equal(t, "T", a.value("x"))
			require.Equal(t, "U", b.value("z"), "U is later")
		}
		return atA, atB
	}
	atA, atB := play(func(a *shard) { require.Equal(t, "-", a.value("x")) })
	require.Equal(t, "prepared, prepared", atA+", "+atB, "nothing stops T")
	atA, atB = play(func(a *shard) {
		a.primary.RecordSnapshotRead([]string{"x"}, 40)
		require.Empty(t, a.primary.BlockersAt([]string{"x"}, 40))
		require.Equal(t, "-", a.valueAt("x", 40))
	})
	require.Equal(t, "refused: read by later, prepared", atA+", "+atB, "T is aborted at one shard")
}

// T reads the absent x; S prepares an insert of x. Only one of them may commit.
func TestScheduleAbsentKey(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		reader := s.txn(1, 20).read("x").put("y", "x is absent")
		insert := s.prepared(s.txn(2, 10, 1, 2).put("x", "here"))
		v := s.prepare(reader)
		require.Equal(t, rejectedIn(format, "conflict with prepared"), describe(v))
		require.Equal(t, insert.Attempt, v.Other)
		s.commitTxn(insert)
		v = s.prepare(s.txn(3, 30).readAs("x", 0, 1).put("y", "x is absent"))
		require.Equal(t, rejectedIn(format, "stale read"), describe(v))
		require.Equal(t, insert.Attempt, v.Other, "the writer is named")

		// The opposite case: the reader is prepared first, and the insert has a lower timestamp.
		s.prepared(s.txn(4, 50, 1, 2).read("z"))
		require.Equal(t, rejectedIn(format, "read by later"), describe(s.prepare(s.txn(5, 40).put("z", "here"))))
	})
}

// T@10 is prepared when a reader at 15 arrives. The reader has to wait, at the primary and at a backup.
func TestScheduleReaderAbovePrepared(t *testing.T) {
	s := newShard(t)
	writer := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
	require.Equal(t, []txn.Attempt{writer.Attempt}, s.primary.BlockersAt([]string{"w", "x"}, 15))
	require.Equal(t, []txn.Attempt{writer.Attempt}, s.primary.BlockersAt([]string{"x"}, 10))
	require.Empty(t, s.primary.BlockersAt([]string{"x"}, 9))
	require.Empty(t, s.primary.BlockersAt([]string{"y"}, 15))
	require.True(t, s.primary.Wait(1, s.primary.BlockersAt([]string{"x"}, 15)))
	s.commitTxn(writer)
	require.Equal(t, []uint64{1}, s.primary.TakeReleased())
	require.Equal(t, "1", s.valueAt("x", 15))
	require.Equal(t, "-", s.valueAt("x", 9))
}

// A tombstone and the version before it are dropped. A transaction that read that version must fail, one that read
// the absence may commit, and reads below the horizon are refused.
func TestScheduleCompaction(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		absent := s.txn(9, 40).read("x").put("z", "x was absent")
		s.commit(s.txn(1, 5).put("x", "1"))
		alive := s.txn(2, 30).read("x").put("y", "x is alive")
		s.commit(s.txn(3, 7).del("x"))
		dead := s.txn(4, 31).readByVersion("x").put("y", "x was deleted at 7")
		deadByValue := s.txn(5, 32).read("x").put("y", "x was deleted")
		s.advance(10, 10, 0)
		require.Zero(t, s.Counters().Versions)
		require.Equal(t, Value{}, s.Read("x"))
		require.Equal(t, rejectedIn(format, "stale read"), describe(s.onePhase(alive)))
		require.Equal(t, rejectedIn(format, "stale read"), describe(s.onePhase(dead)),
			"its reads can no longer be validated")
		if format >= formatAtomicOps {
			require.Equal(t, "committed", describe(s.onePhase(deadByValue)), "every absent key has the same fingerprint")
		}
		require.Equal(t, "committed", describe(s.onePhase(absent)), "the key was absent when it was read, and still is")
		_, err := s.ReadAt("x", 9)
		require.ErrorIs(t, err, ErrSnapshotTooOld)
		_, err = s.ReadAt("x", 10)
		require.NoError(t, err)
	})
}

// An invented timestamp: a View at 2^63 blocks the writers of its keys for the rest of the term. So the server checks a
// timestamp with the coordinator before it raises a read timestamp. Primary itself only ensures that no other keys are
// blocked, and that the block ends with the term.
func TestScheduleTimestampThatWasNeverIssued(t *testing.T) {
	s := newShard(t)
	const nowhere = txn.Timestamp(1) << 63
	s.primary.RecordSnapshotRead([]string{"x"}, nowhere)
	_, passed := s.admit(s.txn(1, 100).put("x", "1"))
	require.False(t, passed)
	_, passed = s.admit(s.txn(2, 100).put("y", "1"))
	require.True(t, passed, "other keys are unaffected")
	s.beginTerm(2, 150)
	_, passed = s.admit(s.txn(1, 200).put("x", "1"))
	require.True(t, passed, "read timestamps are not replicated, and end with the term")
	s.advance(300, nowhere, nowhere)
	require.Equal(t, txn.Timestamp(300), s.VersionHorizon())
	require.Equal(t, txn.Timestamp(300), s.RecordHorizon())
}

// Two copies of a PrepareTxn reach B, and copy 2 is refused without a log entry. If the clerk aborted everywhere
// because of that refusal alone, copy 1 could pass: all participants would have been prepared, so that A's terminator
// commits while B aborts. A fence makes B's response final, whichever comes first.
func TestScheduleCopiesOfAPrepareTxn(t *testing.T) {
	refusedCopy := func(b *shard, copy1 *txnBuilder) {
		b.primary.RecordSnapshotRead([]string{"y"}, 20)
		v, passed := b.admit(copy1)
		require.False(t, passed)
		require.Equal(t, txn.StatusRefused, v.Status)
		require.False(t, v.Logged(), "no decision: another copy may still prepare")
	}
	// The fence comes first: copy 1 can no longer prepare.
	b := newShardNamed(t, 2)
	copy1 := b.txn(1, 10, 1, 2).put("y", "1")
	refusedCopy(b, copy1)
	require.Equal(t, "aborted: fenced", describe(b.fence(copy1)))
	require.Equal(t, "aborted: fenced", describe(b.prepare(copy1)))
	// Copy 1 comes first, and copy 2 finds the in-flight list full. The fence returns prepared, so the attempt must not
	// be aborted.
	b = newShardNamed(t, 2)
	b.limitPrimary(PrimaryOptions{InFlightMax: 1})
	copy1 = b.txn(1, 10, 1, 2).put("y", "1")
	_, passed := b.admit(copy1)
	require.True(t, passed)
	refusedCopy(b, copy1)
	require.Equal(t, "prepared", describe(b.applyProposal(copy1)))
	v := b.fence(copy1)
	require.Equal(t, "prepared", describe(v))
	require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
	require.Equal(t, "committed", describe(b.commitTxn(copy1)))
	// An AbortTxn now contradicts the record: it is counted and has no effect.
	require.Equal(t, "refused: invariant", describe(b.abortTxn(copy1)))
	require.Equal(t, uint64(1), b.Counters().InvariantBreaks)
	require.Equal(t, "1", b.value("y"))
	if !omit.Enabled {
		return
	}
	// Without the tombstone, the fence has no lasting effect.
	b = newShardNamed(t, 2, "history.RuleTombstone")
	copy1 = b.txn(1, 10, 1, 2).put("y", "1")
	require.Equal(t, "aborted: fenced", describe(b.fence(copy1)))
	require.Equal(t, "prepared", describe(b.prepare(copy1)))
}

// Attempt 2 begins after an unlogged refusal of attempt 1, while a terminator commits attempt 1. At the shard where
// attempt 1 is committed, attempt 2 contradicts the record.
func TestScheduleTwoAttemptsCommit(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		run := func(t *testing.T, omitted ...omit.Rule) (*shard, txn.Verdict) {
			a := newShardIn(t, format, omitted...)
			first := a.prepared(a.txn(1, 10, 1, 2).put("x", "1"))
			a.commitTxn(first) // by a terminator that found all participants prepared
			return a, a.apply(a.entry(first.nextAttempt(20).Transaction)).Verdict
		}
		a, v := run(t)
		require.Equal(t, "refused: invariant", describe(v))
		require.Equal(t, uint64(1), a.Counters().InvariantBreaks)
		require.Zero(t, a.Counters().Prepared)
		_, passed := a.primary.Admit(a.txn(1, 10, 1, 2).nextAttempt(20).Transaction, false)
		require.False(t, passed, "the primary sees it too")
		if !omit.Enabled {
			return
		}
		a, v = run(t, "history.RuleOneCommit")
		require.Equal(t, "prepared", describe(v))
		require.Equal(t, 1, a.Counters().Prepared)
	})
}

// Attempt 2 of a transaction does not conflict with attempt 1, whether that is on the line or in flight.
func TestScheduleAttemptTwoAgainstAttemptOne(t *testing.T) {
	t.Run("on the primary", func(t *testing.T) {
		s := newShard(t)
		first := s.txn(1, 10, 1, 2).read("x").put("x", "1")
		_, passed := s.admit(first)
		require.True(t, passed)
		second := first.nextAttempt(20)
		_, passed = s.admit(second)
		require.True(t, passed, "attempt 1 in flight does not conflict")
		require.Equal(t, "prepared", describe(s.applyProposal(first)))
		s.primary.RemoveInFlight(1, first.Attempt)
		require.True(t, s.primary.Wait(5, []txn.Attempt{first.Attempt}))
		require.Equal(t, "prepared", describe(s.applyAdmitted(second.proposal)))
		require.Equal(t, "2@20", s.onLine())
		require.Equal(t, []uint64{5}, s.primary.TakeReleased(), "attempt 1 is gone")
		require.Equal(t, "aborted: superseded", describe(s.fence(first)))
		require.Equal(t, "aborted: superseded", describe(s.abortTxn(first)))
		require.Equal(t, "refused: invariant", describe(s.commitTxn(first)))
	})
	t.Run("a logged rejection of format 1", func(t *testing.T) {
		s := newShardIn(t, formatFirst)
		s.prepared(s.txn(1, 10, 1, 2).read("x").put("x", "1").nextAttempt(20))
		// Attempt 1 is removed although attempt 2 is refused, because attempt 2 proves that attempt 1 can never commit.
		reader := s.prepared(s.txn(2, 40, 1, 2).read("y"))
		first := s.prepared(s.txn(3, 25, 1, 2).put("z", "1"))
		second := first.nextAttempt(30).put("y", "1")
		require.Equal(t, "aborted: read by later", describe(s.prepare(second)))
		require.Equal(t, "2@201@40", s.onLine())
		require.Equal(t, "aborted: superseded", describe(s.fence(first)))
		s.commitTxn(reader)
	})
}

// A commit is dropped after EndTxn. With one shard, a repeated CommitOnePhase must get the same response as the first
// time. With two shards, a late PrepareTxn must not prepare again. And the outcome of a transaction that was
// committed and forgotten is never 'aborted'.
func TestScheduleCommitDroppedAtEnd(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		one := s.commit(s.txn(1, 10).read("x").put("x", "1"))
		two := s.prepared(s.txn(2, 20, 1, 2).put("y", "1"))
		s.commitTxn(two)
		s.apply(EndTxn{IDs: []txn.TxnID{one.ID, two.ID, idOf(99)}})
		first := s.onePhase(one)
		require.Equal(t, "committed", describe(first))
		require.Equal(t, txn.OpNumber(3), first.Op, "the recorded verdict is returned")
		require.Equal(t, "committed", describe(s.prepare(two)))
		require.Equal(t, "committed", describe(s.fence(two)))
		require.Zero(t, s.Counters().Prepared)

		open := s.prepared(s.txn(3, 30, 1, 2).put("z", "1"))
		s.commitTxn(open)
		require.Equal(t, []Unended{{Attempt: open.Attempt, Participants: []txn.ShardID{1, 2}}}, s.Unended(txn.Attempt{}, 10))
		s.advance(50, 0, 50)
		for _, forgotten := range []*txnBuilder{one, two} {
			require.Equal(t, "forgotten: forgotten", describe(s.fence(forgotten)))
			require.Equal(t, "forgotten: forgotten", describe(s.prepare(forgotten)))
			require.Equal(t, "forgotten: forgotten", describe(s.commitTxn(forgotten)), "late, harmless")
			require.Equal(t, "forgotten: forgotten", describe(s.abortTxn(forgotten)))
			v, passed := s.admit(forgotten)
			require.False(t, passed)
			require.Equal(t, "forgotten: forgotten", describe(v))
		}
		require.Equal(t, "committed", describe(s.fence(open)), "it has not been ended")
		s.apply(EndTxn{IDs: []txn.TxnID{open.ID}})
		require.Equal(t, "forgotten: forgotten", describe(s.fence(open)))
		require.Zero(t, s.Counters().Decisions)
		require.Zero(t, s.Counters().InvariantBreaks)
	})
}

// Whether a fence or an in-flight PrepareTxn comes first is decided by the order in the log, not by what the
// primary knows.
func TestScheduleFenceAgainstInFlight(t *testing.T) {
	for _, fenceFirst := range []bool{true, false} {
		s := newShard(t)
		b := s.txn(1, 10, 1, 2).put("x", "1")
		_, passed := s.admit(b)
		require.True(t, passed)
		if fenceFirst {
			require.Equal(t, "aborted: fenced", describe(s.fence(b)))
			require.Equal(t, "aborted: fenced", describe(s.applyProposal(b)))
		} else {
			require.Equal(t, "prepared", describe(s.applyProposal(b)))
			require.Equal(t, "prepared", describe(s.fence(b)))
		}
		s.primary.RemoveInFlight(1, b.Attempt)
		require.Zero(t, s.primary.InFlight())
	}
}

// The home shard's response to a fence against every later attempt is about the relevant attempt.
func TestFenceEveryLater(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		later := func(s *shard, b *txnBuilder) txn.Verdict {
			return s.apply(Fence{Attempt: b.Attempt, EveryLater: true}).Verdict
		}
		s := newShardIn(t, format)
		first := s.txn(1, 10, 1, 2).put("x", "1")
		s.prepared(first)
		third := first.nextAttempt(20).nextAttempt(30)
		v := later(s, third)
		require.Equal(t, "prepared", describe(v))
		require.Equal(t, first.Attempt, v.Attempt, "the prepared attempt, although the request named a later one")
		require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
		require.Equal(t, "aborted: fenced", describe(s.prepare(first.nextAttempt(15))), "closed")
		restored := restore(t, s.State)
		require.Equal(t, s.Hash(), restored.Hash(), "a closed transaction without a decision survives a checkpoint")
		s.commitTxn(first)
		v = later(s, third)
		require.Equal(t, "committed", describe(v))
		require.Equal(t, first.Attempt, v.Attempt)
		require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
		require.Equal(t, "aborted: superseded", describe(s.fence(third)), "a plain fence is about its own attempt")

		// A transaction that was closed while it was prepared stays closed when that attempt is aborted.
		s = newShardIn(t, format)
		s.prepared(first)
		require.Equal(t, "prepared", describe(later(s, first)))
		require.Equal(t, "aborted: fenced", describe(s.abortTxn(first)))
		require.Equal(t, "aborted: fenced", describe(s.prepare(third)))

		s = newShardIn(t, format)
		s.abortTxn(first)
		v = later(s, first)
		require.Equal(t, "aborted: fenced", describe(v))
		require.Equal(t, first.Attempt, v.Attempt)
		v = later(s, third)
		require.Equal(t, "aborted: fenced", describe(v))
		require.Equal(t, third.Attempt, v.Attempt)
		require.Equal(t, "aborted: fenced", describe(s.prepare(third)))
		require.Equal(t, "aborted: fenced", describe(s.prepare(third.nextAttempt(40))))
	})
}
