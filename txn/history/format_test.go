package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// mustAdmit admits a transaction or fails the test, and returns the operation for the log.
func (s *shard) mustAdmit(b *txnBuilder) Operation {
	s.t.Helper()
	verdict, admitted := s.admit(b)
	require.True(s.t, admitted, "%+v", verdict)
	s.primary.SetProposedOp(s.Applied() + 1)
	return s.primary.Operation()
}

// applyAdmitted applies an admitted operation and removes it from the in-flight list.
func (s *shard) applyAdmitted(o Operation) txn.Verdict {
	verdict := s.apply(o).Verdict
	s.primary.RemoveInFlight(s.Term(), verdict.Attempt)
	return verdict
}

func formatRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleReadTimestampAtAdmission", name: "4a, an admission that raises no read timestamp",
		run: func(f *shard) string {
			f.applyAdmitted(f.mustAdmit(f.txn(1, 5).put("x", "1")))
			f.applyAdmitted(f.mustAdmit(f.txn(2, 20).read("x").put("y", "x was 1")))
			verdict, admitted := f.admit(f.txn(3, 10).put("x", "2"))
			if admitted {
				verdict = f.applyAdmitted(f.primary.Operation())
			}
			return fmt.Sprintf("%s, at 20 x is %s and y says %s", describe(verdict), f.valueAt("x", 20), f.value("y"))
		},
		with: "refused: read by later, at 20 x is 1 and y says x was 1", without: "committed, at 20 x is 2 and y says x was 1",
	}, {
		rule: "history.RuleAfter", name: "a lost commit that another has read",
		run: func(f *shard) string {
			lost := f.txn(1, 10).put("x", "S")
			f.mustAdmit(lost)
			next := f.mustAdmit(f.txn(2, 20).readProposed("x").put("x", "S+T"))
			f.primary.RemoveInFlight(f.Term(), lost.Attempt)
			return describe(f.applyAdmitted(next)) + ", x is " + f.value("x")
		},
		with: "refused: other lead, x is -", without: "committed, x is S+T",
	}, {
		rule: "history.RuleOnlyCommitsCount", name: "a refused commit that another has read",
		run: func(f *shard) string {
			s := f.txn(1, 10).put("x", "S")
			refused := f.mustAdmit(s)
			next := f.mustAdmit(f.txn(2, 20).readProposed("x").put("x", "S+T"))
			f.fence(s) // which was in the log first
			return describe(f.applyAdmitted(refused)) + ", " + describe(f.applyAdmitted(next)) + ", x is " + f.value("x")
		},
		with: "aborted: fenced, refused: other lead, x is -", without: "aborted: fenced, committed, x is S+T",
	}, {
		rule: "history.RuleFormat", name: "an operation of format 1 in a term of format 2",
		run: func(f *shard) string {
			f.applyAdmitted(f.mustAdmit(f.txn(1, 20).read("x").put("y", "there was no x")))
			writer := f.txn(2, 10).put("x", "1")
			return describe(f.apply(CommitOnePhase{Lead: f.Term(), Txn: writer.Transaction}).Verdict) + ", at 20 x is " + f.valueAt("x", 20)
		},
		with: "refused: other lead, at 20 x is -", without: "committed, at 20 x is 1",
	}, {
		rule: "history.RulePlanFormat", name: "hash tags in a format whose releases do not all know them",
		run: func(f *shard) string {
			s, err := New(f.options)
			require.NoError(f.t, err)
			s.Apply(1, BeginTerm{Number: 1, View: 1, Format: formatTags - 1})
			own := AssignSlots{MapVersion: 1, Shard: f.options.Shard, Slots: []uint16{1}, Plan: placement.Plan{Tags: true}}
			return fmt.Sprint("took effect: ", s.Apply(2, own).TookEffect)
		},
		with: "took effect: false", without: "took effect: true",
	}}
}

// In format 1 an operation with Decided has no effect: its primary has not checked the replicated read timestamps.
func TestDecidedOperationHasNoEffectInFormat1(t *testing.T) {
	s := newShardIn(t, formatFirst)
	writer := s.txn(1, 10).put("x", "1")
	require.Equal(t, "refused: other lead", describe(s.apply(CommitOnePhase{Lead: 1, Txn: writer.Transaction, Decided: true}).Verdict))
	require.Equal(t, "refused: other lead", describe(s.apply(PrepareTxn{Lead: 1, Txn: writer.Transaction, Decided: true}).Verdict))
	require.Equal(t, "-", s.value("x"))
	require.Zero(t, s.Counters().InvariantBreaks)
}

// After a lost commit, admission resumes only when the in-flight list has drained.
func TestAdmissionResumesAfterALostCommitDrains(t *testing.T) {
	s := newShard(t)
	s.applyAdmitted(s.mustAdmit(s.txn(1, 5).put("x", "1")))
	lost, reader, several := s.txn(2, 10).put("x", "S"), s.txn(3, 20), s.txn(4, 21, 1, 2).put("z", "1")
	s.mustAdmit(lost)
	commit, prepare := s.mustAdmit(reader.readProposed("x").put("x", "S+T")), s.mustAdmit(several)
	s.primary.RemoveInFlight(s.Term(), lost.Attempt)
	late := s.txn(5, 30).put("w", "1")
	verdict, admitted := s.admit(late)
	require.Equal(t, "refused: other lead", describe(verdict))
	require.False(t, admitted)
	require.Equal(t, "refused: other lead", describe(s.applyAdmitted(commit)))
	_, admitted = s.admit(late)
	require.False(t, admitted)
	require.Equal(t, "refused: other lead", describe(s.applyAdmitted(prepare)))
	require.Equal(t, "committed", describe(s.applyAdmitted(s.mustAdmit(late))))
	require.Equal(t, "committed", describe(s.applyAdmitted(s.mustAdmit(reader.nextAttempt(40).read("x").put("x", "1+T")))))
	require.Equal(t, "1+T", s.value("x"))
	checkPrimary(t, s.primary)
}

// A copy that follows a fence in the log would have no effect.
func TestPendingFenceBlocksAdmission(t *testing.T) {
	f := newShard(t)
	s := f.txn(1, 10).put("x", "S")
	f.primary.AddPendingFence(s.Attempt)
	f.primary.AddPendingFence(s.Attempt)
	f.primary.RemovePendingFence(s.Attempt)
	verdict, admitted := f.admit(s)
	require.Equal(t, "refused: other lead", describe(verdict))
	require.False(t, admitted)
	f.primary.RemovePendingFence(s.Attempt)
	f.primary.RemovePendingFence(s.Attempt) // for a fence of an earlier term
	require.Empty(t, f.primary.pendingFences)
	require.Equal(t, "committed", describe(f.applyAdmitted(f.mustAdmit(s))))
}

// A duplicate commit is admitted despite the read timestamps of the first copy, and counts like it.
func TestCopiesOfADecidedCommit(t *testing.T) {
	f := newShard(t)
	s := f.txn(1, 10).read("x").put("x", "S")
	first, second := f.mustAdmit(s), f.mustAdmit(s)
	next := f.mustAdmit(f.txn(2, 20).readProposed("x").put("x", "S+T"))
	other := f.txn(1, 10).read("x").put("x", "not the same")
	verdict, admitted := f.admit(other)
	require.Equal(t, "refused: read by later", describe(verdict))
	require.False(t, admitted)
	require.Equal(t, "committed", describe(f.applyAdmitted(first)))
	result := f.apply(second)
	require.Equal(t, "committed", describe(result.Verdict))
	require.False(t, result.TookEffect)
	f.primary.RemoveInFlight(f.Term(), s.Attempt)
	require.Equal(t, "committed", describe(f.applyAdmitted(next)))
	require.Equal(t, "S+T", f.value("x"))
	require.Equal(t, uint64(3), f.commits)
	f.apply(first) // once more, under its old number
	require.Equal(t, uint64(3), f.commits)
}

// The first term of a newer format drops all replicated reads. Its floor protects them instead.
func TestUpgrade(t *testing.T) {
	s := shardWithEveryRecord(t, formatFirst)
	before := s.Hash()
	require.NotZero(t, s.Counters().ReadStamps)
	s.apply(BeginTerm{Number: 2, View: 7, Floor: 60, Format: FormatNewest})
	s.primary.StartServing(2)
	require.NotEqual(t, before, s.Hash())
	require.Equal(t, uint32(FormatNewest), s.Format())
	require.Zero(t, s.Counters().ReadStamps)
	require.Empty(t, s.line.accessOf("a").prepared.readers)
	check(t, s.State)
	require.Equal(t, "refused: too old", describe(first(s.admit(s.txn(20, 19).put("a", "below a prepared reader")))))
	require.Equal(t, "committed", describe(s.commitTxn(s.txn(4, 20, 1, 2))))
	require.Zero(t, s.Counters().ReadStamps)
	s.applyAdmitted(s.mustAdmit(s.txn(21, 61).read("a").put("b", "1")))
	s.applyAdmitted(s.mustAdmit(s.txn(22, 62, 1, 2).read("a").read("b"))) // only reads here
	s.beginTerm(s.Term()+1, 63)
	require.Equal(t, uint32(FormatNewest), s.Format(), "the format never decreases")
	s.applyAdmitted(s.mustAdmit(s.txn(23, 64).put("b", "2")))
	restored := restore(t, s.State)
	check(t, restored)
	require.Equal(t, s.Hash(), restored.Hash())
	o := s.mustAdmit(s.txn(24, 65).read("b").put("b", "3"))
	require.Equal(t, s.Apply(s.Applied()+1, o), restored.Apply(restored.Applied()+1, o))
	require.Equal(t, s.Hash(), restored.Hash())

	breaks := s.Counters().InvariantBreaks
	s.apply(BeginTerm{Number: s.Term() + 1, Format: FormatNewest + 1})
	s.apply(PrepareTxn{Lead: s.Term(), Txn: s.txn(25, 70).read("a").Transaction, Decided: true, After: 2})
	require.Equal(t, breaks+2, s.Counters().InvariantBreaks)
	require.Equal(t, uint32(FormatNewest), s.Format())
}

// A CommitMany is equivalent to applying its commits in sequence.
func TestCommitMany(t *testing.T) {
	begin := func(format uint32) (*shard, []txn.Attempt) {
		s := newShardIn(t, format)
		var attempts []txn.Attempt
		for i, oid := range []string{"a", "b", "c"} {
			b := s.txn(i+1, txn.Timestamp(10+i), 1, 2).put(oid, "new")
			require.Equal(t, "prepared", describe(s.applyAdmitted(s.mustAdmit(b))))
			attempts = append(attempts, b.Attempt)
		}
		s.apply(AbortTxn{attempts[1]})
		return s, append(attempts, attempts[0], s.txn(9, 20, 1, 2).Attempt, txn.Attempt{})
	}
	single, attempts := begin(FormatNewest)
	many, _ := begin(FormatNewest)
	result := many.apply(CommitMany{Attempts: attempts})
	var reported []string
	for i, attempt := range attempts {
		want := single.apply(CommitTxn{Attempt: attempt})
		got := result.Each[i]
		want.Verdict.Op, got.Verdict.Op = 0, 0
		require.Equal(t, want, got)
		reported = append(reported, describe(got.Verdict))
	}
	require.Equal(t, []string{
		"committed", "refused: invariant", "committed", "committed", "refused: invariant", "refused: invariant",
	}, reported)
	require.True(t, result.TookEffect)
	require.Equal(t, "new - new", many.value("a")+" "+many.value("b")+" "+many.value("c"))
	require.Equal(t, single.Counters(), many.Counters())
	check(t, many.State)
	checkPrimary(t, many.primary)
	require.False(t, many.apply(CommitMany{Attempts: attempts[:1]}).TookEffect)

	older, _ := begin(formatCommitMany - 1)
	for _, s := range []*shard{older, many} {
		breaks := s.Counters().InvariantBreaks
		o := CommitMany{Attempts: attempts}
		if s == many {
			o.Attempts = make([]txn.Attempt, CommitManyMax+1)
		}
		require.Equal(t, Result{Verdict: s.noVerdict(s.Applied() + 1)}, s.apply(o))
		require.Equal(t, breaks+1, s.Counters().InvariantBreaks)
	}
	require.Equal(t, "-", older.value("a"))
}

func first(v txn.Verdict, _ bool) txn.Verdict { return v }

// TestEqualTimestampsCountOnce: of two versions with the same timestamp, which only a faulty clock produces, the one
// installed later counts.
func TestEqualTimestampsCountOnce(t *testing.T) {
	s := newShard(t)
	for i, value := range []string{"a long value", "short", "of medium size"} {
		writer := s.txn(i+1, 10).put("x", value).Transaction
		verdict := s.apply(CommitOnePhase{Lead: s.Term(), Txn: writer, Decided: true, After: uint64(i)}).Verdict
		require.Equal(t, txn.StatusCommitted, verdict.Status)
		require.Equal(t, value, s.value("x"))
		check(t, s.State)
	}
	s.advance(20, 20, 20)
	require.Zero(t, s.versions.recentBytes)
	check(t, s.State)
}

// TestRestoreRefusesAnotherFormat: a checkpoint must not contain records that its format lacks.
func TestRestoreRefusesAnotherFormat(t *testing.T) {
	s := shardWithEveryRecord(t, FormatNewest)
	all := records(t, s.Snapshot())
	header := func(change func(*Header)) []Record {
		h := all[0].(Header)
		change(&h)
		return append([]Record{h}, all[1:]...)
	}
	for name, damaged := range map[string][]Record{
		"a future format":                        header(func(h *Header) { h.Format = FormatNewest + 1 }),
		"commits in format 1":                    header(func(h *Header) { h.Format, h.Commits = 0, 1 }),
		"read timestamps":                        append(all[:len(all):len(all)], ReadStamp{OID: "a", TS: 100}),
		"a low-water mark":                       header(func(h *Header) { h.ReadStampLow = 1 }),
		"an atomic operation in an older format": {header(func(h *Header) { h.Format, h.Commits = formatAtomicOps-1, 0 })[0], Object{OID: "a", Versions: []Version{{TS: 70, Kind: txn.Add, Value: []byte("1")}}}},
		"expired long ago":                       {all[0], Object{OID: "a", Versions: []Version{{TS: 3, Kind: txn.Put, Expires: 4}}}},
		"expired at once":                        {all[0], Object{OID: "a", Versions: []Version{{TS: 70, Kind: txn.Put, Expires: 70}}}},
		"a delete with a TTL":                    {all[0], Object{OID: "a", Versions: []Version{{TS: 70, Kind: txn.Delete, Expires: 80}}}},
		"an atomic operation below the horizon":  {all[0], Object{OID: "a", Versions: []Version{{TS: 3, Kind: txn.Append}}}},
		"a fingerprint on an atomic operation":   {all[0], Object{OID: "a", Versions: []Version{{TS: 70, Kind: txn.Append, Print: 1}}}},
		"reads":                                  {all[0], Prepared{Txn: s.txn(50, 70, 1, 2).read("a").Transaction, Op: 3}},
	} {
		_, err := Restore(s.options, recordReader(damaged))
		require.ErrorIs(t, err, ErrCheckpoint, name)
	}
	changed, err := Restore(s.options, recordReader(header(func(h *Header) { h.Commits++ })))
	require.NoError(t, err)
	require.NotEqual(t, s.Hash(), changed.Hash())
}

func TestRandomHistoriesAreSerializable(t *testing.T) {
	commits := 0
	seeds := testutil.Size(300, 5_000)
	for seed := range uint64(seeds) {
		m := newModel(t, seed)
		require.Empty(t, m.run(), "seed %d", seed)
		require.Zero(t, m.broken, "seed %d", seed)
		for _, id := range []txn.ShardID{1, 2} {
			s := m.shards[id]
			check(t, s.State)
			checkPrimary(t, s.primary)
			require.Zero(t, s.Counters().Prepared)
			require.Zero(t, s.Counters().ReadStamps)
			require.Equal(t, s.Hash(), restore(t, s.State).Hash())
		}
		commits += len(m.done)
	}
	require.Greater(t, commits, seeds)
}

func TestRandomHistoriesCatchMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for name, omitted := range map[string]omit.Rule{
		"raised at admission": "history.RuleReadTimestampAtAdmission", "after": "history.RuleAfter", "3c": "history.RuleConflictWithPrepared",
		"floor": "history.RuleFloor", "term": "history.RuleTerm", "in flight": "history.RuleInFlight",
		"4a": "history.RuleKeyReadTimestamp",
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20_000) {
				if wrong := newModel(t, seed, omitted).run(); wrong != "" {
					t.Logf("seed %d: %s", seed, wrong)
					return
				}
			}
			require.Fail(t, "nothing wrong found")
		})
	}
}

// The releases of an old format have skipped the entries that it lacks.
func TestOldFormatsSkipLaterFeatures(t *testing.T) {
	for _, format := range []uint32{formatFirst, formatAtomicOps - 1} {
		s := newShardIn(t, format)
		for _, b := range []*txnBuilder{s.txn(1, 10).atomicOp(txn.Add, "x", "1"), s.txn(2, 11).putWithTTL("x", "1", 1)} {
			require.Equal(t, "refused: invariant", describe(s.apply(CommitOnePhase(s.entry(b.Transaction))).Verdict))
		}
	}
	for format, want := range map[uint32]string{formatDependencies - 1: "refused: invariant", formatDependencies: "unknown: conflict with prepared"} {
		s := newShardIn(t, format)
		first, second := s.prepared(s.txn(1, 10, 1, 2).put("x", "1")), s.txn(2, 20, 1, 2).put("x", "2")
		second.Dependencies = []txn.Attempt{first.Attempt}
		require.Equal(t, want, describe(s.apply(s.entry(second.Transaction)).Verdict))
	}
}
