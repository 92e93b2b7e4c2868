package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestVerdictDescribesTheWholeConflict: a verdict has the rule, every key, the other transaction, shard, view and
// op-number.
func TestVerdictDescribesTheWholeConflict(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		writer := s.commit(s.txn(1, 5).put("a", "1").put("b", "1").put("c", "1"))
		stale := s.txn(2, 30).read("a").read("b").read("d").put("z", "1")
		s.commit(s.txn(3, 8).put("a", "2"))
		second := s.commit(s.txn(4, 9).put("b", "2"))
		want := txn.Verdict{
			Status: txn.StatusRefused, Reason: txn.StaleRead, Attempt: stale.Attempt, OIDs: []string{"a", "b"},
			Other: s.txn(3, 8).Attempt, Shard: 1, View: 10,
		}
		if format == formatFirst {
			want.Status, want.Op = txn.StatusAborted, s.Applied()+1
		}
		require.Equal(t, want, s.prepare(stale))

		reader := s.prepared(s.txn(5, 40, 1, 2).read("a").read("c"))
		namedReader := reader.Attempt
		if format > formatFirst { // only the reader's timestamp is kept
			namedReader = txn.Attempt{}
		}
		v := s.prepare(s.txn(6, 35, 1, 2).put("a", "3").put("b", "3").put("c", "3"))
		require.Equal(t, []string{"a", "c"}, v.OIDs)
		require.Equal(t, namedReader, v.Other)
		s.commitTxn(reader)
		v = s.prepare(s.txn(7, 35, 1, 2).put("a", "3").put("b", "3").put("c", "3"))
		require.Equal(t, rejectedIn(format, "read by later"), describe(v))
		require.Equal(t, []string{"a", "c"}, v.OIDs)
		require.Equal(t, namedReader, v.Other, "the committed reader, while its record exists")

		line := s.prepared(s.txn(8, 50, 1, 2).put("a", "4").put("c", "4"))
		v = s.prepare(s.txn(9, 60, 1, 2).readByVersion("a").readByVersion("b").readByVersion("c"))
		require.Equal(t, rejectedIn(format, "conflict with prepared"), describe(v))
		require.Equal(t, []string{"a", "c"}, v.OIDs)
		require.Equal(t, line.Attempt, v.Other)
		if format >= formatDependencies { // the reader could have depended on the prepared writes
			v = s.prepare(s.txn(12, 61, 1, 2).read("a").read("b").read("c"))
			require.Equal(t, "refused: stale read", describe(v))
			require.Equal(t, []string{"a", "c"}, v.OIDs)
		}

		v = s.prepare(s.txn(10, 7, 1, 2).read("a").read("b").read("c"))
		require.Equal(t, rejectedIn(format, "needs newer timestamp"), describe(v))
		require.Equal(t, []string{"a", "b"}, v.OIDs)
		require.NotEqual(t, writer.Attempt, v.Other)
		require.NotEqual(t, second.Attempt, v.Other)

		s.served[slotOf("b")], s.served[slotOf("q")], s.servesAll = false, false, false
		v = s.prepare(s.txn(11, 70, 1, 2).read("b").read("a").put("q", "1").put("b", "1"))
		require.Equal(t, rejectedIn(format, "wrong shard"), describe(v))
		require.Equal(t, []string{"b", "q"}, v.OIDs)
	})
}

// TestReasonWithHighestPrecedenceIsReported: a reason that requires retrying the function takes precedence over one
// that a new timestamp resolves.
func TestReasonWithHighestPrecedenceIsReported(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		s.commit(s.txn(1, 5).put("stale", "1"))
		b := s.txn(2, 20, 1, 2).read("stale").put("w", "1")
		s.commit(s.txn(3, 6).put("stale", "2"))
		s.commit(s.txn(4, 25).put("newer", "1"))
		s.prepared(s.txn(5, 15, 1, 2).put("prepared", "1"))
		s.commit(s.txn(6, 30).read("w"))
		steps := []struct {
			want string
			oids []string
		}{
			{rejectedIn(format, "read by later"), []string{"w"}},
			{rejectedIn(format, "needs newer timestamp"), []string{"newer"}},
			{rejectedIn(format, "conflict with prepared"), []string{"prepared"}},
			{rejectedIn(format, "stale read"), []string{"stale"}},
		}
		reads := []string{"", "newer", "prepared", "stale"}
		attempt := s.txn(10, 20, 1, 2).put("w", "1")
		for i, step := range steps {
			if reads[i] == "stale" {
				attempt.Reads = append(attempt.Reads, b.Reads...)
			} else if reads[i] == "prepared" { // by fingerprint, this would be a stale read of an undecided write
				attempt.readByVersion(reads[i])
			} else if reads[i] != "" {
				attempt.read(reads[i])
			}
			attempt.ID = idOf(10 + i)
			v := s.prepare(attempt)
			require.Equal(t, step.want, describe(v))
			require.Equal(t, step.oids, v.OIDs)
		}
	})
}

// TestACopyIsAnsweredFromTheRecord: a copy gets the recorded decision with its original op-number, in any term.
func TestACopyIsAnsweredFromTheRecord(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		b := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
		first, original := s.Applied(), s.log[len(s.log)-1]
		s.beginTerm(2, 50)
		v := s.apply(original).Verdict
		require.Equal(t, "prepared", describe(v))
		require.Equal(t, first, v.Op)
		require.Nil(t, v.Participants, "the sender of the prepare already knows the participants")
		v, passed := s.admit(b)
		require.False(t, passed)
		require.Equal(t, "prepared", describe(v))
		s.commitTxn(b)
		require.Equal(t, "committed", describe(s.commitTxn(b)))
		v, _ = s.admit(b)
		require.Equal(t, "committed", describe(v))
		if format > formatFirst { // it logs no rejections
			return
		}

		refused := s.txn(2, 30, 1, 2).put("x", "1")
		require.Equal(t, "aborted: too old", describe(s.prepare(refused)))
		v = s.prepare(refused)
		require.Equal(t, "aborted: too old", describe(v))
		require.Equal(t, s.Applied()-1, v.Op)
		v, _ = s.admit(refused)
		require.Equal(t, "aborted: too old", describe(v))
		require.True(t, v.Logged())
	})
}

// TestContradictionsAreCountedAndHaveNoEffect.
func TestContradictionsAreCountedAndHaveNoEffect(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := newShardIn(t, format)
		done, gone := s.commit(s.txn(1, 10).put("x", "1")), s.txn(2, 11, 1, 2).put("y", "1")
		line := s.prepared(s.txn(3, 12, 1, 2).put("z", "1"))
		s.fence(gone)
		moved := *line.Transaction
		moved.TS = 13
		doneElsewhere := done.Attempt
		doneElsewhere.TS = 14
		operations := []Operation{
			AbortTxn{done.Attempt},
			CommitTxn{gone.Attempt},
			CommitTxn{s.txn(4, 15, 1, 2).Attempt},
			CommitTxn{line.nextAttempt(20).Attempt},
			CommitTxn{moved.Attempt},
			AbortTxn{moved.Attempt},
			s.entry(&moved),
			CommitTxn{doneElsewhere},
			CommitOnePhase(s.entry(done.nextAttempt(20).Transaction)),
			AssignSlots{MapVersion: 1, Shard: 2, Slots: allSlots()},
			AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{2, 1}},
			nil,
			PrepareTxn{Lead: 1},
			CommitOnePhase(s.entry(s.txn(5, 30, 1, 2).put("x", "2").Transaction)),
			s.entry(s.txn(5, 30, 2, 3).put("x", "2").Transaction),
			s.entry(s.txn(5, 30).put("", "2").Transaction),
			CommitTxn{},
			AbortTxn{},
			Fence{},
		}
		if !s.MovesEnabled() { // otherwise the map may have changed
			operations = append(operations, AssignSlots{MapVersion: 2, Shard: 1, Slots: allSlots()[1:]})
		}
		for i, o := range operations {
			before := s.snapshotData()
			r := s.apply(o)
			require.False(t, r.TookEffect, "%T", o)
			require.Equal(t, uint64(i+1), s.Counters().InvariantBreaks, "%T %+v", o, o)
			after := s.snapshotData()
			after.header.Applied, after.header.InvariantBreaks = before.header.Applied, before.header.InvariantBreaks
			require.Equal(t, before.hash(), after.hash(), "%T", o)
		}
		require.Equal(t, "prepared", describe(s.fence(line)))
		r := s.apply(AssignSlots{MapVersion: 1, Shard: 1, Slots: allSlots()})
		require.False(t, r.TookEffect)
		require.Equal(t, uint64(len(operations)), s.Counters().InvariantBreaks, "the same AssignSlots again is harmless")
		before := s.snapshotData()
		r = s.apply(AssignSlots{MapVersion: 2, Shard: 1, Slots: allSlots()})
		require.False(t, r.TookEffect)
		require.Equal(t, uint64(len(operations)), s.Counters().InvariantBreaks,
			"the members of a group changed between what two primaries proposed; the slots did not")
		after := s.snapshotData()
		after.header.Applied = before.header.Applied
		require.Equal(t, before.hash(), after.hash())
	})
}

// TestFenceOfANonexistentAttemptIsHarmless: a caller may query the outcome of an attempt that never existed.
func TestFenceOfANonexistentAttemptIsHarmless(t *testing.T) {
	s := newShard(t)
	real := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
	mangled := real.nextAttempt(10_000)
	mangled.Number = 7
	require.Equal(t, "aborted: fenced", describe(s.fence(mangled)))
	require.True(t, s.IsPrepared(real.Attempt), "it may be prepared everywhere")
	v := s.fence(real)
	require.Equal(t, "prepared", describe(v))
	otherTimestamp := real.Attempt
	otherTimestamp.TS = 11
	v = s.apply(Fence{Attempt: otherTimestamp}).Verdict
	require.Equal(t, "prepared", describe(v))
	require.Equal(t, real.Attempt, v.Attempt, "the response has the right timestamp")
	require.Equal(t, "committed", describe(s.commitTxn(real)))
	require.Equal(t, "1", s.value("x"))
	require.Zero(t, s.Counters().InvariantBreaks)
}

func TestBeginTermAndAssignSlots(t *testing.T) {
	s, err := New(Options{Shard: 3, SlotOf: slotOf})
	require.NoError(t, err)
	require.False(t, s.Owns("x"))
	_, owned := s.Owned()
	require.False(t, owned)
	r := s.Apply(1, AssignSlots{MapVersion: 4, Shard: 3, Slots: []uint16{slotOf("x")}})
	require.True(t, r.TookEffect)
	require.Equal(t, txn.Verdict{Shard: 3, Op: 1}, r.Verdict)
	version, owned := s.Owned()
	require.True(t, owned)
	require.Equal(t, uint64(4), version)
	require.True(t, s.Owns("x"))
	require.False(t, s.Owns("y"))

	require.False(t, s.Apply(2, BeginTerm{Number: 2, View: 9, Floor: 90}).TookEffect, "not the last plus one")
	require.True(t, s.Apply(3, BeginTerm{Number: 1, View: 5, Floor: 50, Format: FormatNewest}).TookEffect)
	require.False(t, s.Apply(4, BeginTerm{Number: 1, View: 6, Floor: 60}).TookEffect)
	require.True(t, s.Apply(5, BeginTerm{Number: 2, View: 7, Floor: 40}).TookEffect)
	require.Equal(t, uint64(2), s.Term())
	require.Equal(t, uint64(7), s.TermView())
	require.Equal(t, txn.Timestamp(50), s.Floor(), "it only rises")
	require.Equal(t, txn.OpNumber(5), s.Applied())
	require.False(t, s.Apply(6, Advance{Lead: 1, Threshold: 60}).TookEffect, "from another term")
	require.True(t, s.Apply(7, Advance{Lead: 2, Threshold: 60, VersionHorizon: 70, RecordHorizon: 55}).TookEffect)
	require.False(t, s.Apply(8, Advance{Lead: 2, Threshold: 59, VersionHorizon: 30, RecordHorizon: 54}).TookEffect, "they only rise")
	require.Equal(t, []txn.Timestamp{60, 60}, []txn.Timestamp{s.Threshold(), s.VersionHorizon()})
}

// TestThresholdMayPassAPreparedTransaction: the transaction stays prepared and can still commit.
func TestThresholdMayPassAPreparedTransaction(t *testing.T) {
	s := newShard(t)
	b := s.prepared(s.txn(1, 10, 1, 2).read("y").put("x", "1"))
	s.advance(100, 100, 100)
	require.Equal(t, txn.Timestamp(9), s.VersionHorizon())
	require.Equal(t, txn.Timestamp(100), s.RecordHorizon())
	require.Equal(t, "prepared", describe(s.fence(b)))
	require.Equal(t, "committed", describe(s.commitTxn(b)))
	require.Equal(t, "1", s.valueAt("x", 10))
	require.Equal(t, "committed", describe(s.fence(b)), "kept until EndTxn")
	s.advance(100, 100, 100)
	require.Equal(t, txn.Timestamp(100), s.VersionHorizon())
	aborted := s.prepared(s.txn(2, 110, 1, 2).put("x", "2"))
	s.advance(200, 0, 200)
	require.Equal(t, "aborted: fenced", describe(s.abortTxn(aborted)))
	require.Equal(t, "forgotten: forgotten", describe(s.abortTxn(aborted)), "no reason to keep a record")
	check(t, s.State)
}

// TestRejectionNamesTheFirstKnownWriter: the writer of the first key may be forgotten already.
func TestRejectionNamesTheFirstKnownWriter(t *testing.T) {
	writer := func(sequence uint64) txn.Attempt { return txn.Attempt{ID: txn.TxnID{Sequence: sequence}} }
	var found rejection
	found.add(txn.StaleRead, "a", txn.Attempt{})
	found.add(txn.StaleRead, "b", writer(2))
	found.add(txn.StaleRead, "c", writer(3))
	require.Equal(t, rejection{reason: txn.StaleRead, oids: []string{"a", "b", "c"}, other: writer(2)}, found)
}
