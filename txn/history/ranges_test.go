package history

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

// randomRange returns a range of names of one or two letters, with or without an end.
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

// TestRangeStampsAgainstAList compares the stamps with the list of all readers. With enough room they are exact. With little,
// none is ever too small.
func TestRangeStampsAgainstAList(t *testing.T) {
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
		stamps, readers := newRangeReadTimestamps(room), []reader(nil)
		for step := range 60 {
			next := reader{of: randomRange(random), ts: txn.Timestamp(1 + step/2 + random.IntN(20))}
			readers = append(readers, next)
			stamps.raise(next.of, next.ts)
			require.LessOrEqual(t, len(stamps.spans), room)
			for i := range stamps.spans[1:] {
				require.Less(t, stamps.spans[i].from, stamps.spans[i+1].from)
				require.NotEqual(t, stamps.spans[i].readTS, stamps.spans[i+1].readTS)
			}
			for _, name := range names {
				latest := txn.Timestamp(0)
				for _, r := range readers {
					if r.of.Contains(name) {
						latest = max(latest, r.ts)
					}
				}
				if got := stamps.get(name); room == 1000 {
					require.Equal(t, latest, got, "seed %d, %q", seed, name)
				} else {
					require.GreaterOrEqual(t, got, latest, "seed %d, %q", seed, name)
				}
			}
		}
	}
}

// TestNewReadersKeepTheirStamps: with many readers of other names, a write to what is not read is refused only if it is old.
func TestNewReadersKeepTheirStamps(t *testing.T) {
	stamps := newRangeReadTimestamps(100)
	for ts := txn.Timestamp(1); ts < 1000; ts++ {
		stamps.raise(txn.Prefix(fmt.Sprintf("%03d", ts*37%1000)), ts)
		require.Less(t, stamps.get("x"), max(2, ts-10))
		require.Equal(t, ts, stamps.get(fmt.Sprintf("%03d", ts*37%1000)))
	}
}
