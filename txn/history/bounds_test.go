package history

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// bounded adds n to x, whose result must be from 0 to 10.
func (b *txnBuilder) bounded(n int) *txnBuilder {
	return b.write(txn.WriteEntry{OID: "x", Kind: txn.Add, Value: fmt.Append(nil, n), Bounds: &txn.Bounds{Upper: 10}})
}

func (b *txnBuilder) plus(n int) *txnBuilder { return b.atomicOp(txn.Add, "x", fmt.Sprint(n)) }

// tryOnX submits a single-shard transaction, runs the decisions, and describes the verdict and the value of x.
func (s *shard) tryOnX(b *txnBuilder, decisions ...Operation) string {
	verdict := s.onePhase(b)
	for _, decision := range decisions {
		s.apply(decision)
	}
	return describe(verdict) + ", x is " + s.value("x")
}

const oversold = "committed, x is -1"

func boundedAddRules() []ruleTest {
	const unfit, conflict = "refused: change does not fit", "refused: conflict with prepared"
	return []ruleTest{{
		rule: "history.RuleEnvelopeWithinBounds", name: "a debit of an absent key",
		run:  func(s *shard) string { return s.tryOnX(s.txn(1, 10).bounded(-1)) },
		with: unfit + ", x is -", without: oversold,
	}, {
		rule: "history.RuleAddMayCommit", name: "a debit after an undecided debit",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			first := s.prepared(s.txn(2, 10, 1, 2).bounded(-1))
			return s.tryOnX(s.txn(3, 20).bounded(-1), CommitTxn{first.Attempt})
		},
		with: conflict + ", x is 0", without: oversold,
	}, {
		rule: "history.RuleAddMayAbort", name: "a debit after an undecided credit",
		run: func(s *shard) string {
			credit := s.prepared(s.txn(1, 10, 1, 2).plus(1))
			return s.tryOnX(s.txn(2, 20).bounded(-1), AbortTxn{credit.Attempt})
		},
		with: conflict + ", x is -", without: oversold,
	}, {
		rule: "history.RuleAddCountsOnce", name: "a debit after two copies of a credit",
		run: func(s *shard) string {
			credit := s.txn(1, 10).plus(1)
			copies := []Operation{s.mustAdmit(credit), s.mustAdmit(credit)}
			s.apply(copies[0])
			s.primary.RemoveInFlight(s.Term(), credit.Attempt)
			debit := s.txn(2, 20).bounded(-2)
			if verdict, admitted := s.admit(debit); !admitted {
				return describe(verdict)
			}
			s.apply(copies[1])
			return describe(s.applyProposal(debit)) + ", x is " + s.value("x")
		},
		with: unfit, without: oversold,
	}, {
		rule: "history.RuleBoundsAfterExpiry", name: "a debit of an expired key",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).write(txn.WriteEntry{OID: "x", Kind: txn.Put, Value: []byte("5"), Lasts: 1}))
			return describe(s.onePhase(s.txn(2, txn.TimestampAt(1)+5).bounded(-1)))
		},
		with: unfit, without: "committed",
	}}
}

func lateWriteRules() []ruleTest {
	const late = "refused: read by later, x is 0"
	// lateDebit sells the last item at 20, and then subtracts 1 at 10.
	lateDebit := func(s *shard) string {
		s.commit(s.txn(1, 5).put("x", "1"))
		s.commit(s.txn(2, 20).bounded(-1))
		return s.tryOnX(s.txn(3, 10).plus(-1))
	}
	return []ruleTest{{
		rule: "history.RuleLaterBounds", name: "a debit below a bounded one", run: lateDebit, with: late, without: oversold,
	}, {
		rule: "history.RuleRememberBounds", name: "a debit below a committed one", run: lateDebit, with: late, without: oversold,
	}, {
		rule: "history.RuleEvictedBoundsAreRead", name: "a debit below one whose bounds are evicted",
		run: func(s *shard) string {
			s.primary.options.snapStampsMax = 0
			return lateDebit(s)
		},
		with: late, without: oversold,
	}, {
		rule: "history.RuleFloor", name: "a debit below one whose bounds are lost with their primary",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 20).bounded(-1))
			return s.inNextTerm(21).tryOnX(s.txn(3, 10).plus(-1))
		},
		with: "refused: too old, x is 0", without: oversold,
	}, {
		rule: "history.RulePrefetchedBounds", name: "a prefetched timestamp below an acknowledged debit",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 20).plus(-1))
			verdict, admitted := s.primary.AdmitPrefetched(s.txn(3, 10).bounded(-1).Transaction, true)
			if admitted {
				verdict = s.apply(s.primary.Operation()).Verdict
			}
			return describe(verdict) + ", x is " + s.value("x")
		},
		with: "refused: needs newer timestamp, x is 0", without: oversold,
	}}
}

// TestBoundedAddsConflictOnlyIfTheOutcomeMatters starts with x at 3.
func TestBoundedAddsConflictOnlyIfTheOutcomeMatters(t *testing.T) {
	for name, test := range map[string]struct {
		run  func(s *shard) *txnBuilder
		want string
	}{
		"the last item, after undecided debits": {func(s *shard) *txnBuilder {
			s.prepared(s.txn(2, 10, 1, 2).bounded(-2))
			return s.txn(3, 20).bounded(-1)
		}, "committed"},
		"the last item, below an undecided debit": {func(s *shard) *txnBuilder {
			s.prepared(s.txn(2, 20, 1, 2).bounded(-2))
			return s.txn(3, 10).bounded(-1)
		}, "committed"},
		"a committed credit helps above an undecided debit": {func(s *shard) *txnBuilder {
			s.prepared(s.txn(2, 10, 1, 2).bounded(-3))
			s.commit(s.txn(3, 15).bounded(5))
			return s.txn(4, 20).bounded(-5)
		}, "committed"},
		"a credit below the last item": {func(s *shard) *txnBuilder {
			s.commit(s.txn(2, 15).bounded(5))
			s.prepared(s.txn(3, 20, 1, 2).bounded(-8))
			return s.txn(4, 10).plus(1)
		}, "committed"},
		"the bounds of an aborted add do not count": {func(s *shard) *txnBuilder {
			s.abortTxn(s.prepared(s.txn(2, 20, 1, 2).bounded(-3)))
			return s.txn(3, 10).bounded(-3)
		}, "committed"},
		"an older attempt does not count": {func(s *shard) *txnBuilder {
			return s.prepared(s.txn(2, 10, 1, 2).bounded(-3)).nextAttempt(20)
		}, "prepared"},
		"too much in any outcome": {func(s *shard) *txnBuilder {
			s.prepared(s.txn(2, 10, 1, 2).plus(1))
			return s.txn(3, 20).bounded(-5)
		}, "refused: change does not fit"},
	} {
		s := newShard(t)
		s.commit(s.txn(1, 5).put("x", "3"))
		require.Equal(t, test.want, s.admitAndApply(test.run(s)), name)
	}
}

func TestAPrefetchedBoundedAddCommutesFarFromItsBounds(t *testing.T) {
	s := newShard(t)
	s.commit(s.txn(1, 5).put("x", "5"))
	s.commit(s.txn(2, 20).bounded(-1))
	_, admitted := s.primary.AdmitPrefetched(s.txn(3, 10).bounded(-1).Transaction, true)
	require.True(t, admitted)
}

func TestTheLogHasNoBounds(t *testing.T) {
	s := newShard(t)
	request := s.txn(1, 10).bounded(1)
	require.Equal(t, s.txn(1, 10).plus(1).Writes, s.mustAdmit(request).(CommitOnePhase).Txn.Writes)
	require.NotNil(t, request.Writes[0].Bounds, "the request must not be modified")
	logged := CommitOnePhase{Lead: s.Term(), Txn: request.Transaction, Decided: true}
	require.Equal(t, "refused: invariant", describe(s.apply(logged).Verdict))
}

// boundsSchedule is a random schedule of writes to x, whose values stay close to their bounds.
type boundsSchedule struct {
	*shard
	random *rand.Rand
	kinds  []txn.WriteKind
	offset int64 // of the values and bounds, to bring them close to those of int64
	clock  txn.Timestamp
	// The attempts go from sent to inFlight, which is in log order, and then to prepared or committed.
	sent, inFlight, prepared, committed []*txnBuilder
	verdicts                            map[string]int
}

func (s *boundsSchedule) tick() txn.Timestamp {
	s.clock += txn.TimestampAt(1)
	return s.clock
}

func (s *boundsSchedule) send() {
	random := s.random
	w := txn.WriteEntry{OID: "x", Kind: s.kinds[random.IntN(len(s.kinds))]}
	switch w.Kind {
	case txn.Add:
		w.Value = fmt.Append(nil, random.IntN(9)-4)
		if random.IntN(5) > 0 {
			w.Bounds = &txn.Bounds{Lower: s.offset + random.Int64N(3), Upper: s.offset + 7 + random.Int64N(4)}
		}
	case txn.Delete:
	default:
		w.Value = fmt.Append(nil, s.offset+random.Int64N(11))
		if w.Kind == txn.Put || w.Kind == txn.SetIfAbsent {
			w.Lasts = uint64(random.IntN(2) * random.IntN(8))
		}
	}
	ts := s.tick()
	s.sent = append(s.sent, s.txn(int(ts.Millis()), ts, []txn.ShardID{1, 2}[:1+min(random.IntN(4), 1)]...).write(w))
}

func (s *boundsSchedule) take(from *[]*txnBuilder) *txnBuilder {
	i := s.random.IntN(len(*from))
	b := (*from)[i]
	*from = slices.Delete(*from, i, i+1)
	return b
}

// deliver admits any request, and sometimes leaves a duplicate of it.
func (s *boundsSchedule) deliver() {
	b := s.take(&s.sent)
	if s.random.IntN(8) == 0 {
		s.sent = append(s.sent, &txnBuilder{Transaction: b.Transaction})
	}
	verdict, admitted := s.admit(b)
	if admitted {
		s.inFlight = append(s.inFlight, b)
		verdict.Status = txn.StatusPrepared
	}
	s.verdicts[describe(verdict)]++
}

// replicate applies the first proposal, or loses it.
func (s *boundsSchedule) replicate(lose bool) {
	b := s.inFlight[0]
	s.inFlight = s.inFlight[1:]
	same := func(other *txnBuilder) bool { return other.Attempt == b.Attempt }
	if !lose {
		switch status := s.applyProposal(b).Status; {
		case slices.ContainsFunc(s.committed, same) || slices.ContainsFunc(s.prepared, same):
		case status == txn.StatusCommitted:
			s.committed = append(s.committed, b)
		case status == txn.StatusPrepared:
			s.prepared = append(s.prepared, b)
		}
	}
	s.primary.RemoveInFlight(s.Term(), b.Attempt)
}

// decide commits a prepared attempt, or aborts it and sends the next. The shard may learn of that later, or never.
func (s *boundsSchedule) decide() {
	b, dice := s.take(&s.prepared), s.random.IntN(10)
	switch {
	case dice < 5:
		s.committed = append(s.committed, b)
		s.commitTxn(b)
	case dice < 7:
		s.committed = append(s.committed, b)
		s.primary.AddPendingCommit(b.Attempt)
	default:
		s.sent = slices.DeleteFunc(s.sent, func(other *txnBuilder) bool { return other.Attempt == b.Attempt })
		for len(s.inFlight) > 0 { // so that no duplicate counts as prepared again
			s.prepared = append(s.prepared, b)
			s.replicate(false)
			s.prepared = slices.DeleteFunc(s.prepared, func(other *txnBuilder) bool { return other == b })
		}
		s.sent = append(s.sent, b.nextAttempt(s.tick()))
		switch dice {
		case 7:
			s.abortTxn(b)
		case 8:
			s.primary.AddPendingAbort(b.Attempt)
		}
	}
}

func (s *boundsSchedule) step() {
	switch dice := s.random.IntN(100); {
	case dice < 25:
		s.send()
	case dice < 50 && len(s.sent) > 0:
		s.deliver()
	case dice < 78 && len(s.inFlight) > 0:
		s.replicate(s.random.IntN(15) == 0)
	case dice < 96 && len(s.prepared) > 0:
		s.decide()
	case dice == 96:
		s.inFlight = nil
		s.beginTerm(s.Term()+1, s.tick())
	case dice > 96:
		old := s.clock.Before(4)
		s.primary.CloseTimestamp(old)
		s.advance(old, old, 0)
	}
}

// TestBoundsHoldWhicheverTransactionsCommit delivers writes out of order and twice, loses proposals, decides late,
// retries, compacts, evicts bounds and changes the primary. After each step it replays every possible outcome.
func TestBoundsHoldWhicheverTransactionsCommit(t *testing.T) {
	verdicts := map[string]int{}
	others := []txn.WriteKind{txn.Put, txn.Delete, txn.SetIfAbsent, txn.Max, txn.Min}
	for seed := range testutil.Size[uint64](150, 1500) {
		random := rand.New(rand.NewPCG(seed, 8))
		s := boundsSchedule{shard: newShard(t), random: random, verdicts: verdicts}
		s.kinds = append(slices.Repeat([]txn.WriteKind{txn.Add}, 12), others[:random.IntN(len(others)+1)]...)
		s.offset = []int64{0, 0, 0, -5, math.MinInt64, math.MaxInt64 - 10}[random.IntN(6)]
		if random.IntN(4) == 0 {
			s.primary.options.snapStampsMax = 2
		}
		first := txn.WriteEntry{OID: "x", Kind: txn.Put, Value: fmt.Append(nil, s.offset+5), Lasts: seed % 2 * 12}
		s.committed = append(s.committed, s.commit(s.txn(1, s.tick()).write(first)))
		for i := range 120 {
			s.step()
			undecided := s.prepared[:min(len(s.prepared), 5)]
			for subset := range 1 << len(undecided) {
				outcome := slices.Clone(s.committed)
				for k, b := range undecided {
					if subset>>k&1 == 1 {
						outcome = append(outcome, b)
					}
				}
				if !allFit(outcome) {
					t.Fatalf("seed %d, step %d, subset %b: an operation does not fit", seed, i, subset)
				}
			}
		}
	}
	for _, verdict := range []string{"change does not fit", "conflict with prepared", "read by later"} {
		require.NotZero(t, verdicts["refused: "+verdict], verdict)
		require.Greater(t, verdicts["prepared"], verdicts["refused: "+verdict], verdicts)
	}
}
