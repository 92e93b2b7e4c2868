package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// streamed feeds a history to a Stream as a recorder would: each transaction some time after its end, and one without a
// response at any time. Between transactions it advances to a valid horizon, mostly the highest. It returns how many
// transactions were discarded before the end, and the verdict.
func streamed(random *rand.Rand, history []Transaction) (discarded int, err error) {
	type arrival struct {
		Transaction
		at uint64
	}
	arrivals, delay := make([]arrival, len(history)), 1+random.Uint64N(40)
	for i, t := range history {
		arrivals[i] = arrival{t, cmp.Or(t.End, t.Start+random.Uint64N(300)) + random.Uint64N(delay)}
	}
	slices.SortStableFunc(arrivals, func(a, b arrival) int { return cmp.Compare(a.at, b.at) })
	var s Stream
	every := 1 + random.IntN(4)
	for i, a := range arrivals {
		if s.Add(a.Transaction); random.IntN(every) > 0 {
			continue
		}
		horizon := uint64(math.MaxUint64)
		for _, later := range arrivals[i+1:] {
			horizon = min(horizon, later.Start)
		}
		if random.IntN(4) == 0 {
			horizon -= min(horizon, random.Uint64N(30))
			s.replay.prune()
		}
		before := s.Pending()
		_ = s.Advance(horizon) // Finish returns the same error
		discarded += before - s.Pending()
	}
	return discarded, s.Finish()
}

// concurrentHistory returns a valid history with scans, long transactions, and transactions without a response.
func concurrentHistory(random *rand.Rand) []Transaction {
	history, state := make([]Transaction, 30), make([]Read, 5)
	for i := range state {
		state[i].OID = fmt.Sprint(i)
	}
	for i := range history {
		t := &history[i]
		now, reach := uint64(1000+10*i), []uint64{3, 3, 3, 15, 15, 200}[random.IntN(6)]
		t.TS, t.Start, t.End = txn.Timestamp(now), now-random.Uint64N(reach), now+random.Uint64N(reach)
		if t.Snapshot = random.IntN(3) == 0; t.Snapshot && i > 0 && random.IntN(2) == 0 {
			t.TS = history[i-1].TS
			t.End = max(t.End, history[i-1].Start)
		}
		if random.IntN(15) == 0 {
			t.End = 0
		}
		scans := random.IntN(8) == 0
		if scans {
			t.Ranges = []txn.Range{{From: "0", To: "9"}}
		}
		for key, read := range state {
			if scans && read.Present || random.IntN(3) == 0 {
				t.Reads = append(t.Reads, read)
			}
			if !t.Snapshot && random.IntN(3) == 0 {
				write := Write{OID: read.OID, Delete: random.IntN(4) == 0, Value: random.Uint64()}
				t.Writes, state[key] = append(t.Writes, write), Read{OID: read.OID, Version: t.TS, Present: !write.Delete, Value: write.Value}
			}
		}
	}
	return history
}

// TestStreamAgreesWithStrict injects each anomaly at random positions, so that it falls before, on and across the ends of the
// verified prefixes.
func TestStreamAgreesWithStrict(t *testing.T) {
	eachRead := func(change func(*Read, *Transaction)) func(t, other *Transaction) {
		return func(t, other *Transaction) {
			for i := range t.Reads {
				change(&t.Reads[i], other)
			}
		}
	}
	for name, inject := range map[string]func(t, other *Transaction){
		"none":             nil,
		"other version":    eachRead(func(r *Read, other *Transaction) { r.Version = other.TS }),
		"other value":      eachRead(func(r *Read, _ *Transaction) { r.Value++ }),
		"other presence":   eachRead(func(r *Read, _ *Transaction) { r.Present = !r.Present }),
		"lost write":       func(t, _ *Transaction) { t.Writes = nil },
		"phantom":          func(t, _ *Transaction) { t.Ranges = []txn.Range{{From: "2", To: "3"}} },
		"same timestamp":   func(t, other *Transaction) { t.TS, t.Reads, t.Writes = other.TS, nil, nil },
		"stale snapshot":   func(t, other *Transaction) { t.TS, t.Snapshot, t.Reads, t.Writes = other.TS, true, nil, nil },
		"other real times": func(t, other *Transaction) { t.Start, t.End = other.Start, other.End },
	} {
		t.Run(name, func(t *testing.T) {
			histories := testutil.Size(200, 600)
			random, rejected, discarded := rand.New(rand.NewPCG(7, 8)), 0, 0
			for i := range histories {
				history := concurrentHistory(random)
				if at, reach := random.IntN(len(history)), []int{2, 30}[i%2]; inject != nil {
					inject(&history[at], &history[min(max(at-reach+random.IntN(2*reach+1), 0), len(history)-1)])
				}
				want := Strict(history)
				count, got := streamed(random, history)
				if discarded += count; want == nil {
					require.NoError(t, got, "history %d", i)
					continue
				}
				rejected++
				require.ErrorAs(t, got, new(*Counterexample), "history %d: Strict found %v", i, want)
			}
			require.Greater(t, discarded, 5*histories)
			if inject == nil {
				require.Less(t, rejected, histories/10)
			} else {
				require.Greater(t, rejected, histories/5)
			}
		})
	}
}

func TestStreamAgreesWithStrictOnArbitraryHistories(t *testing.T) {
	random := rand.New(rand.NewPCG(9, 10))
	for i := range 20_000 {
		history := randomHistory(random)
		if i%100 == 0 { // atomic operations and TTLs
			history, _ = storeHistory(random)
		}
		_, got := streamed(random, history)
		require.NotErrorIs(t, got, ErrHorizon)
		require.Equal(t, Strict(history) == nil, got == nil, "history %d: %v", i, got)
	}
}

func TestStreamRejectsALateTransaction(t *testing.T) {
	for start, want := range map[uint64]string{4: ErrHorizon.Error(), 5: "it had ended before the other began"} {
		var s Stream
		s.Add(historyOf(at(20).during(3, 4).writes("x"))...)
		require.NoError(t, s.Advance(5))
		s.Add(historyOf(at(10).during(start, 9).writes("y"))...)
		require.ErrorContains(t, s.Advance(10), want)
		require.ErrorContains(t, s.Finish(), want)
	}
}

// Each transaction creates a key and deletes the previous one, as a queue does.
func TestStreamHoldsBoundedState(t *testing.T) {
	var s Stream
	for i := uint64(1); i <= 2*pruneMin; i++ {
		s.Add(Transaction{TS: txn.Timestamp(i), Start: i, End: i + 10, Writes: []Write{{OID: fmt.Sprint(i)}, {OID: fmt.Sprint(i - 1), Delete: true}}})
		if i%1024 == 0 {
			require.NoError(t, s.Advance(i+1))
			require.Equal(t, 10, s.Pending())
			require.LessOrEqual(t, len(s.replay.keys), pruneMin)
		}
	}
	require.NoError(t, s.Finish())
}

func BenchmarkStream(b *testing.B) {
	history := serialHistory(1_000_000, 100_000)
	for b.Loop() {
		var s Stream
		for part := range slices.Chunk(history, 2000) {
			s.Add(part...)
			require.NoError(b, s.Advance(uint64(part[len(part)-1].TS)-50))
		}
		require.NoError(b, s.Finish())
	}
}
