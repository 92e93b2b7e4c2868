package history

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/spec"
	"github.com/viewline/viewline/txn"
)

// step is one single-write transaction on key x. Its state says how far it gets after it is admitted.
type step struct {
	ts    txn.Timestamp
	kind  txn.WriteKind
	value string
	state string // "applied", "in flight" or "prepared"
}

func (s *shard) runStep(number int, next step) string {
	b := s.txn(number, next.ts)
	if next.state == "prepared" {
		b = s.txn(number, next.ts, 1, 2)
	}
	b.atomicOp(next.kind, "x", next.value)
	if next.state != "in flight" {
		return s.admitAndApply(b)
	}
	if verdict, admitted := s.admit(b); !admitted {
		return describe(verdict)
	}
	return "in flight"
}

func TestWriteThatCouldMakeAnOperationFailIsRejected(t *testing.T) {
	const applied, inFlight, prepared = "applied", "in flight", "prepared"
	const unfit, conflict, late = "refused: change does not fit", "refused: conflict with prepared", "refused: read by later"
	most, least := fmt.Sprint(int64(math.MaxInt64)), fmt.Sprint(int64(math.MinInt64))
	nearlyFull := strings.Repeat("x", txn.ValueBytesMax-2)
	for name, c := range map[string]struct {
		before []step
		last   step
		want   string
	}{
		"add to a non-number in flight":       {[]step{{10, txn.Put, "closed", inFlight}}, step{20, txn.Add, "1", applied}, unfit},
		"add to a prepared non-number":        {[]step{{10, txn.Put, "closed", prepared}}, step{20, txn.Add, "1", applied}, conflict},
		"add to a number that may be deleted": {[]step{{5, txn.Put, "word", applied}, {10, txn.Put, "0", prepared}}, step{20, txn.Add, "1", applied}, conflict},
		"add to a number in flight":           {[]step{{5, txn.Put, "word", applied}, {10, txn.Put, "0", inFlight}}, step{20, txn.Add, "1", inFlight}, inFlight},
		"add below a non-number":              {[]step{{20, txn.Put, "word", applied}}, step{10, txn.Add, "1", applied}, "committed"},
		"a non-number below an applied add":   {[]step{{20, txn.Add, "1", applied}}, step{10, txn.Put, "word", applied}, late},
		"a non-number below a prepared max":   {[]step{{20, txn.Max, "1", prepared}}, step{10, txn.SetIfAbsent, "word", applied}, late},
		"a number below an add":               {[]step{{20, txn.Add, "1", prepared}}, step{10, txn.Put, "7", applied}, "committed"},
		"a delete below two adds":             {[]step{{5, txn.Put, least, applied}, {20, txn.Add, most, applied}, {30, txn.Add, most, applied}}, step{10, txn.Delete, "", applied}, late},
		"the sum reaches the limit":           {[]step{{5, txn.Put, least, applied}, {20, txn.Add, most, prepared}, {30, txn.Add, most, prepared}}, step{10, txn.Add, "1", prepared}, prepared},
		"the sum passes the limit":            {[]step{{5, txn.Put, least, applied}, {20, txn.Add, most, prepared}, {30, txn.Add, most, prepared}}, step{10, txn.Add, "2", prepared}, late},
		"adds away from the limit":            {[]step{{5, txn.Put, most, applied}, {20, txn.Add, "-1", prepared}}, step{10, txn.Add, "-1", prepared}, prepared},
		"an add that needs another":           {[]step{{5, txn.Put, most, applied}, {10, txn.Add, "-1", prepared}}, step{20, txn.Add, "1", prepared}, conflict},
		"large maxima":                        {[]step{{20, txn.Max, most, prepared}, {30, txn.Max, most, prepared}}, step{25, txn.Max, most, prepared}, prepared},
		"appends fill the value":              {[]step{{5, txn.Put, nearlyFull, applied}, {20, txn.Append, "a", prepared}}, step{10, txn.Append, "b", prepared}, prepared},
		"one append too many":                 {[]step{{5, txn.Put, nearlyFull, applied}, {10, txn.Append, "ab", inFlight}}, step{20, txn.Append, "c", applied}, unfit},
		"an append below the last one":        {[]step{{5, txn.Put, nearlyFull, applied}, {20, txn.Append, "ab", applied}}, step{10, txn.Append, "c", applied}, late},
		"an append below an add":              {[]step{{5, txn.Put, "3", applied}, {20, txn.Add, "1", applied}}, step{10, txn.Append, "-5", applied}, late},
	} {
		t.Run(name, func(t *testing.T) {
			f := newShard(t)
			for i, s := range c.before {
				require.NotContains(t, f.runStep(i+1, s), "refused")
			}
			require.Equal(t, c.want, f.runStep(99, c.last))
		})
	}
}

// allFit replays writes in timestamp order by the rules of the manual, and reports whether each fits.
func allFit(writes []*txnBuilder) bool {
	writes = slices.SortedFunc(slices.Values(writes), func(a, b *txnBuilder) int { return cmp.Compare(a.TS, b.TS) })
	var value []byte
	var expires txn.Timestamp
	for _, b := range writes {
		w, fits := &b.Writes[0], false
		if expires != 0 && b.TS >= expires {
			value = nil
		}
		if w.Kind == txn.Put || value == nil {
			expires = spec.Expiry(b.TS, w.Lasts)
		}
		if value, fits = spec.Apply(value, w); !fits {
			return false
		}
	}
	return true
}

// TestEveryOperationFitsWhicheverTransactionsCommit admits random writes near the limits in random timestamp order.
// After each one, it checks every outcome of the undecided transactions.
func TestEveryOperationFitsWhicheverTransactionsCommit(t *testing.T) {
	numbers := []int64{0, 1, -1, 7, math.MaxInt64, math.MaxInt64 - 1, math.MinInt64, math.MinInt64 + 1, math.MaxInt64 / 2, math.MinInt64 / 2}
	large := []byte(strings.Repeat("x", txn.ValueBytesMax/3+1))
	verdicts := map[string]int{}
	for seed := range testutil.Size[uint64](150, 600) {
		random := rand.New(rand.NewPCG(seed, 7))
		kinds := []txn.WriteKind{txn.Add, txn.Add, txn.Add, txn.Put, txn.Delete, txn.Max, txn.Min, txn.SetIfAbsent, txn.Append}[:3+random.IntN(7)]
		if seed%50 == 0 {
			kinds = []txn.WriteKind{txn.Append, txn.Append, txn.Append, txn.Put, txn.Delete}
		}
		s := newShard(t)
		var committed, undecided []*txnBuilder
		for i, place := range random.Perm(14) {
			w := txn.WriteEntry{OID: "x", Kind: kinds[random.IntN(len(kinds))], Value: fmt.Append(nil, numbers[random.IntN(len(numbers))])}
			switch {
			case w.Kind == txn.Delete:
				w.Value = nil
			case seed%50 == 0:
				w.Value = large
			case w.Kind == txn.Put || w.Kind == txn.SetIfAbsent:
				w.Lasts = uint64(random.IntN(2) * random.IntN(8))
			}
			b := s.txn(i+1, txn.TimestampAt(uint64(1+i+place/2))+txn.Timestamp(i), 1, 2).write(w)
			verdict := s.admitAndApply(b)
			if verdicts[verdict]++; verdict == "prepared" {
				undecided = append(undecided, b)
			}
			for subset := range 1 << len(undecided) {
				outcome := slices.Clone(committed)
				for k, b := range undecided {
					if subset>>k&1 == 1 {
						outcome = append(outcome, b)
					}
				}
				require.True(t, allFit(outcome), "seed %d, write %d, subset %b", seed, i, subset)
			}
			if len(undecided) > random.IntN(4) {
				k := random.IntN(len(undecided))
				if random.IntN(4) == 0 {
					s.abortTxn(undecided[k])
				} else {
					s.commitTxn(undecided[k])
					committed = append(committed, undecided[k])
				}
				undecided = slices.Delete(undecided, k, k+1)
			}
		}
	}
	require.Len(t, verdicts, 4, "prepared, and each of the three refusals: %v", verdicts)
}

// TestOperationsThatFitInAnyOrderNeverConflict keeps a thousand of them undecided, in random timestamp order.
func TestOperationsThatFitInAnyOrderNeverConflict(t *testing.T) {
	for name, kinds := range map[string][]txn.WriteKind{
		"numbers": {txn.Add, txn.Max, txn.Min, txn.SetIfAbsent, txn.Put}, "appends": {txn.Append, txn.SetIfAbsent, txn.Put},
	} {
		t.Run(name, func(t *testing.T) {
			f, random := newShard(t), rand.New(rand.NewPCG(1, 2))
			for i, place := range random.Perm(2000) {
				s := step{txn.Timestamp(10 + place), kinds[random.IntN(len(kinds))], fmt.Sprint(random.Int64N(1<<50) - 1<<49), []string{"applied", "prepared"}[i%2]}
				require.NotContains(t, f.runStep(i+1, s), "refused", "write %d", i)
			}
		})
	}
}

// TestALoggedOperationThatDoesNotFitIsSkipped: release 9fa2822 logged such operations, and its logs replay to the same
// state.
func TestALoggedOperationThatDoesNotFitIsSkipped(t *testing.T) {
	s := newShard(t)
	s.admitAndApply(s.txn(1, 10).put("bob", "closed"))
	transfer := s.txn(2, 20).atomicOp(txn.Add, "alice", "-30").atomicOp(txn.Add, "bob", "30")
	verdict := s.apply(CommitOnePhase{Lead: s.Term(), Txn: transfer.Transaction, Decided: true, After: 1}).Verdict
	require.Equal(t, []string{"committed", "-30", "closed"}, []string{describe(verdict), s.value("alice"), s.value("bob")})
}

// BenchmarkAddToAHotKey admits and applies Adds while others of the same key are prepared.
func BenchmarkAddToAHotKey(b *testing.B) {
	for _, undecided := range []int{0, 1000} {
		b.Run(fmt.Sprint(undecided, " undecided"), func(b *testing.B) {
			s, number := newShard(b), 0
			add := func(state string) {
				number++
				s.log = nil
				s.runStep(number, step{txn.Timestamp(10 + number), txn.Add, "1", state})
			}
			for range undecided {
				add("prepared")
			}
			for b.Loop() {
				add("applied")
			}
		})
	}
}
