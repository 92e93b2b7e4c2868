package history

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestReadTimestampsAreBounded: format 1 replicates read timestamps. The lowest are evicted, and a key without one
// counts as read at the highest evicted timestamp.
func TestReadTimestampsAreBounded(t *testing.T) {
	s := newShardInWith(t, formatFirst, Options{Shard: 1, SlotOf: slotOf, ReadStampsMax: 4})
	for i := range 10 {
		s.commit(s.txn(i+1, txn.Timestamp(10+2*i)).read(fmt.Sprintf("k%d", i)))
	}
	require.Equal(t, 4, s.Counters().ReadStamps)
	require.Equal(t, txn.Timestamp(20), s.keyReads.lowWater)
	require.Equal(t, "aborted: read by later", describe(s.onePhase(s.txn(20, 15).put("k3", "read at 16"))))
	require.Equal(t, "aborted: read by later", describe(s.onePhase(s.txn(21, 19).put("never read", "who knows"))))
	require.Equal(t, "aborted: read by later", describe(s.onePhase(s.txn(22, 27).put("k9", "read at 28"))))
	require.Equal(t, "committed", describe(s.onePhase(s.txn(23, 30).put("k9", "1"))))
	check(t, s.State)
}

// TestKeyReadTimestampsAgainstAMap: a bounded table never returns less than an unbounded one, and the same above
// lowWater.
func TestKeyReadTimestampsAgainstAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newKeyReadTimestamps(newObjectTable(), rapid.IntRange(1, 6).Draw(t, "max"))
		model := map[string]txn.Timestamp{}
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			oid := rapid.StringMatching("[a-h]").Draw(t, "oid")
			ts := txn.Timestamp(rapid.IntRange(1, 30).Draw(t, "ts"))
			table.raise(oid, ts)
			model[oid] = max(model[oid], ts)
			for oid, want := range model {
				if got := table.get(oid); got != max(want, table.lowWater) {
					t.Fatalf("%s was read at %d, the table says %d, low is %d", oid, want, got, table.lowWater)
				}
			}
			if table.objects.numbers.Len() != table.byTS.len() || table.byTS.len() > table.max {
				t.Fatalf("%d and %d read timestamps, at most %d", table.objects.numbers.Len(), table.byTS.len(), table.max)
			}
		}
	})
}

// randomRange returns a range of keys of one or two letters, with or without an end.
func randomRange(random *rand.Rand) txn.Range {
	name := func() string {
		return "abcdefgh"[random.IntN(8):][:1] + "\x00abcdefgh"[random.IntN(9):][:random.IntN(2)]
	}
	for {
		r := txn.Range{From: name(), To: name()}
		if random.IntN(8) == 0 {
			r.From = ""
		}
		if random.IntN(8) == 0 {
			r.To = ""
		}
		if r.Check() == nil {
			return r
		}
	}
}

// TestRangeReadTimestampsAgainstAList compares the read timestamps with a list of all reads. With enough spans they are
// exact; with few, they are never too low.
func TestRangeReadTimestampsAgainstAList(t *testing.T) {
	type reader struct {
		of txn.Range
		ts txn.Timestamp
	}
	var names []string
	for _, a := range "abcdefgh" {
		names = append(names, string(a), string(a)+"\x00", string(a)+"a", string(a)+"d", string(a)+"h", string(a)+"zz")
	}
	seeds := testutil.Size(20, 200)
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 1))
		room := []int{3, 8, 20, 1000}[seed%4]
		timestamps, readers := newRangeReadTimestamps(room), []reader(nil)
		for step := range 60 {
			next := reader{of: randomRange(random), ts: txn.Timestamp(1 + step/2 + random.IntN(20))}
			readers = append(readers, next)
			timestamps.raise(next.of, next.ts)
			require.LessOrEqual(t, len(timestamps.spans), room)
			for i := range timestamps.spans[1:] {
				require.Less(t, timestamps.spans[i].from, timestamps.spans[i+1].from)
				require.NotEqual(t, timestamps.spans[i].readTS, timestamps.spans[i+1].readTS)
			}
			for _, name := range names {
				latest := txn.Timestamp(0)
				for _, r := range readers {
					if r.of.Contains(name) {
						latest = max(latest, r.ts)
					}
				}
				if got := timestamps.get(name); room == 1000 {
					require.Equal(t, latest, got, "seed %d, %q", seed, name)
				} else {
					require.GreaterOrEqual(t, got, latest, "seed %d, %q", seed, name)
				}
			}
		}
	}
}

// TestRecentRangeReadsStayExact: after many scans of other keys, a write to an unread key is refused only if it is old.
func TestRecentRangeReadsStayExact(t *testing.T) {
	timestamps := newRangeReadTimestamps(100)
	for ts := txn.Timestamp(1); ts < 1000; ts++ {
		timestamps.raise(txn.Prefix(fmt.Sprintf("%03d", ts*37%1000)), ts)
		require.Less(t, timestamps.get("x"), max(2, ts-10))
		require.Equal(t, ts, timestamps.get(fmt.Sprintf("%03d", ts*37%1000)))
	}
}
