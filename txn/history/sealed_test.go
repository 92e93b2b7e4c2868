package history

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/packed"
)

// checkSealed recomputes the counters and the index of the sealed records.
func checkSealed(t testing.TB, table *recordTable) {
	t = withoutHelper{t}
	live, spans, settled := 0, 0, 0
	for _, r := range table.sealed.runs {
		var ranks []int
		for rank := range r.Len() {
			if row := r.RowAt(rank); r.isLive(row, table.horizon) {
				ranks = append(ranks, rank)
				id := r.Row(r.ClerkOf(row), row).Attempt.ID
				open := table.find(id) != noNumber
				if found, _, _ := table.sealed.find(id, table.horizon); open || found != r {
					require.Failf(t, "a live row is not the only record, or not indexed", "%v", id)
				}
			}
		}
		require.Len(t, ranks, r.live)
		require.Equal(t, r == table.sealer.run, r.filling)
		if live += r.live; r.live > 0 {
			require.Equal(t, ranks[0], r.first)
			require.Equal(t, r.Timestamp(r.RowAt(r.first)), r.oldest)
		} else {
			require.True(t, r.filling, "a dead run is kept")
		}
	}
	for _, entry := range table.sealed.clerks {
		require.NotEmpty(t, entry.spans)
		for _, span := range entry.spans {
			require.True(t, slices.Contains(table.sealed.runs, span.run), "a dropped run is indexed")
			spans++
		}
	}
	for r := range recordsByID(&table.entries) {
		if table.settled(&r.txnRecord) {
			settled++
		}
	}
	require.Equal(t, []int{live, spans, settled}, []int{table.sealed.live, table.sealed.spans, table.openSettled})
}

// recordsWithRuns returns a checkpoint in which runs take the place of their Decision records.
func recordsWithRuns(t testing.TB, snap *Snapshot) []Record {
	t.Helper()
	all := slices.DeleteFunc(records(t, snap), func(r Record) bool {
		_, prepared := r.(Prepared)
		_, decision := r.(Decision)
		return prepared || decision
	})
	var transactions []Record
	for _, run := range snap.data.records.runs() {
		require.Equal(t, sha256.Sum256(run.Data), run.ID)
		transactions = append(transactions, run)
	}
	require.NoError(t, snap.data.eachTransaction(func(r Record) error {
		transactions = append(transactions, r)
		return nil
	}, openRecords))
	reads := slices.IndexFunc(all, func(r Record) bool { _, ok := r.(ReadStamp); return ok })
	if reads < 0 {
		reads = len(all)
	}
	return slices.Insert(all, reads, transactions...)
}

func restoreWithRuns(t testing.TB, s *State) *State {
	t.Helper()
	restored, err := Restore(s.options, recordReader(recordsWithRuns(t, s.Snapshot())))
	require.NoError(t, err)
	return restored
}

// TestLayoutIsNotState: every verdict, hash and count of a random log is the same with small runs as without runs.
func TestLayoutIsNotState(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for seed := range uint64(testutil.Size(1, 6)) {
		outputs := func(runRows int) []byte {
			all := sha256.New()
			runRandomLog(t, FormatNewest, 101+seed, runRows, all, all)
			return all.Sum(nil)
		}
		unsealed := outputs(0) // the logs are shorter than runRowsMin
		for _, runRows := range []int{2, 3 + int(seed)*7%60} {
			require.Equal(t, unsealed, outputs(runRows), "seed %d, runs of %d", seed, runRows)
		}
	}
}

// sealAll seals what can be sealed, in runs of two.
func (s *shard) sealAll() {
	s.records.runRowsMax = 2
	for range 100 {
		s.records.seal()
	}
}

func sealRules() []ruleTest {
	fenceAll := func(s *shard, b *txnBuilder) { s.apply(Fence{Attempt: b.Attempt, EveryLater: true}) }
	return []ruleTest{{
		rule: "history.RuleSealSettled", name: "a commit without its EndTxn in a run below the horizon",
		run: func(s *shard) string {
			t := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
			s.commitTxn(t)
			s.commit(s.txn(2, 11))
			s.commit(s.txn(3, 12))
			s.sealAll()
			s.advance(20, 0, 20)
			return describe(s.fence(t))
		},
		with: "committed", without: "forgotten: forgotten",
	}, {
		rule: "history.RuleSealUnchanged", name: "a fence while the run is being built",
		run: func(s *shard) string {
			t := s.txn(1, 10).put("x", "1")
			s.abortTxn(t)
			s.commit(s.txn(2, 11))
			for s.records.runRowsMax = 2; !s.records.sealer.copied; {
				s.records.seal()
			}
			fenceAll(s, t)
			s.sealAll()
			return describe(s.onePhase(t.nextAttempt(12)))
		},
		with: "aborted: fenced", without: "committed",
	}, {
		rule: "history.RuleReplaceSealed", name: "a commit after a sealed abort",
		run: func(s *shard) string {
			t := s.txn(1, 10).put("x", "1")
			s.abortTxn(t)
			s.commit(s.txn(2, 11))
			s.sealAll()
			second := s.commit(t.nextAttempt(12))
			s.commit(s.txn(3, 13))
			s.sealAll()
			return describe(s.fence(second)) + ", x is " + s.value("x")
		},
		with: "committed, x is 1", without: "aborted: fenced, x is 1",
	}, {
		rule: "history.RuleCutAtHorizon", name: "a run that straddles the horizon",
		run: func(s *shard) string {
			t := s.commit(s.txn(1, 10))
			s.commit(s.txn(2, 30))
			s.sealAll()
			s.advance(20, 0, 20)
			return describe(s.fence(t)) // a replica without the run has forgotten it
		},
		with: "forgotten: forgotten", without: "committed",
	}, {
		rule: "history.RuleDecisionsMaxOfFormat", name: "more records than an older release keeps",
		formats: []uint32{formatFirst, formatManyDecisions - 1},
		run: func(s *shard) string {
			s.recordLimits = recordLimits{before: 1, from: 2}
			s.setFormat(s.format)
			s.commit(s.txn(1, 10))
			return describe(s.onePhase(s.txn(2, 11))) // an older replica refuses it
		},
		with: "refused: limit", without: "committed",
	}}
}

func TestRestoreRejectsInvalidRuns(t *testing.T) {
	s := newShard(t)
	first := s.commit(s.txn(1, 10))
	s.commit(s.txn(2, 11))
	s.sealAll()
	valid := recordsWithRuns(t, s.Snapshot())
	require.Len(t, valid, 2)
	header, run := valid[0].(Header), valid[1].(DecisionRun)
	early := header
	early.Applied--
	builder := packed.NewBuilder(1)
	builder.Add(packed.Decision{Attempt: first.Attempt, Status: txn.StatusCommitted, Participants: []txn.ShardID{1, 2}})
	var unended *packed.Run
	for unended == nil {
		unended = builder.Step(1)
	}
	decision := Decision{Attempt: first.Attempt, Status: txn.StatusCommitted}
	for name, all := range map[string][]Record{
		"truncated":            {header, DecisionRun{Data: run.Data[:len(run.Data)-1]}},
		"wrong bitmap":         {header, DecisionRun{Data: run.Data, Replaced: []byte{0, 0}}},
		"in two runs":          {header, run, run},
		"also open":            {header, run, decision},
		"also prepared":        {header, run, Prepared{Txn: first.nextAttempt(12).Transaction}},
		"after an open record": {header, decision, run},
		"after the last op":    {early, run},
		"a commit without End": {header, DecisionRun{Data: unended.Data()}},
	} {
		_, err := Restore(s.options, recordReader(all))
		require.ErrorIs(t, err, ErrCheckpoint, name)
	}
	restored, err := Restore(s.options, recordReader([]Record{header, DecisionRun{Data: run.Data, Replaced: []byte{3}}, run}))
	require.NoError(t, err)
	checkSealed(t, &restored.records)
	require.Equal(t, s.Hash(), restored.Hash())
}

// loadID returns the id of the i-th transaction of a load in which the given number of clerks take turns.
func loadID(i, clerks int) (id txn.TxnID) {
	binary.LittleEndian.PutUint64(id.Clerk[:], uint64(i%clerks)*0x9e3779b97f4a7c15)
	id.Sequence, id.Home = uint64(1+i/clerks), 1
	return id
}

// loadTimestamp returns the timestamp of the i-th transaction at a rate per second.
func loadTimestamp(i, rate int) txn.Timestamp {
	return txn.TimestampAt(uint64(1<<40+i*1000/rate)) + txn.Timestamp(i%max(rate/1000, 1))
}

// fillTable adds the commits from one index up to another, at 10,000 per second.
func fillTable(table *recordTable, from, to, clerks int) {
	for i := from; i < to; i++ {
		table.set(loadID(i, clerks), nil, txnRecord{number: 1, ts: loadTimestamp(i, 10_000), status: txn.StatusCommitted, op: txn.OpNumber(i)})
		table.seal()
	}
}

// TestRestorePacksAsItReads: a checkpoint of an earlier release does not pass through memory unpacked.
func TestRestorePacksAsItReads(t *testing.T) {
	s := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, DecisionRunMax: 256})
	fillTable(&s.records, 0, 5000, 10)
	s.applied = 5000
	restored := restore(t, s.State)
	require.Equal(t, s.Hash(), restored.Hash())
	require.Less(t, restored.records.numbers.Len()+len(restored.records.free), 2*256)
}

// TestShortLivedClerksLeaveNothing: with a new clerk for every transaction, memory follows the records.
func TestShortLivedClerksLeaveNothing(t *testing.T) {
	const total, kept = 20_000, 2000
	table := newRecordTable(256)
	for i := 0; i < total; i += 100 {
		fillTable(&table, i, i+100, total)
		table.raiseHorizon(loadTimestamp(max(0, i-kept), 10_000))
		require.Less(t, len(table.sealed.clerks), kept+2*256)
	}
	table.raiseHorizon(loadTimestamp(total+10, 10_000))
	require.Zero(t, table.len())
	require.Zero(t, table.sealed.bytes())
	require.Zero(t, table.sealer)
	require.Less(t, table.sealed.clerksMax, clerksShrinkRatio)
}

// TestLookupsReadFewRuns: among 1,000 runs, a new id is in the span of none, and an old id in the span of one.
func TestLookupsReadFewRuns(t *testing.T) {
	const total, clerks = 17_000, 4
	table := newRecordTable(16)
	fillTable(&table, 0, total, clerks)
	require.GreaterOrEqual(t, len(table.sealed.runs), 1000)
	for i := 0; i < total+100; i += 7 {
		id, runs := loadID(i, clerks), 0
		for _, span := range table.sealed.clerks[id.Clerk].spans {
			if span.low <= id.Sequence && id.Sequence <= span.high {
				runs++
			}
		}
		require.LessOrEqual(t, runs, 1)
		require.Equal(t, i < total, table.get(id) != nil)
		require.True(t, i < total || id.Sequence > table.sealed.clerks[id.Clerk].highest)
	}
}

// TestSealingIsIncremental: no step moves more than a few records, and the open table stays near the size of a run.
func TestSealingIsIncremental(t *testing.T) {
	table := newRecordTable(packed.RowsMax)
	for i := range 4 * runRowsMin {
		live := table.sealed.live
		fillTable(&table, i, i+1, 64)
		if table.sealed.live-live > sealUnits || table.numbers.Len() > runRowsMin*3/2 {
			require.Failf(t, "too much at once", "%d moved, %d open", table.sealed.live-live, table.numbers.Len())
		}
	}
	require.Len(t, table.sealed.runs, 3)
}

// BenchmarkSealedLookup looks up old and new ids among 1,000 runs.
func BenchmarkSealedLookup(b *testing.B) {
	const runRows, total = 4096, 1000 * 4096
	for _, clerks := range []int{1, 4096} {
		table := newRecordTable(runRows)
		fillTable(&table, 0, total, clerks)
		for _, from := range []int{0, total} {
			b.Run(fmt.Sprintf("clerks=%d/new=%t", clerks, from > 0), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					table.get(loadID(from+i*7919%total, clerks))
				}
			})
		}
	}
}
