package state

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// Each run has any clock, and the record of any earlier shutdown. Some are of a release that ignores the record, some
// crash, and some end with a high-water mark in flight.
func TestTimestampsRiseOverResumedRuns(t *testing.T) {
	resumed := 0
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		s, records := New(), []Unissued{{}}
		var last txn.Timestamp
		for run := range uint64(40) {
			clock := func() uint64 { return 1 + 100*(run+random.Uint64N(20)) }
			p := &primary{state: s, oracle: NewOracle()}
			record := records[max(len(records)-1-random.IntN(3), 0)]
			if random.IntN(5) == 0 {
				p.oracle.lead(s.Mark())
			} else if p.oracle.Resume(s.Mark(), record) < s.Mark() {
				resumed++
			}
			_, err := p.oracle.Allocate(clock(), 1)
			require.ErrorIs(t, err, ErrMark, "the record must become outdated first")
			for range random.IntN(3) {
				next, err := p.next(clock(), 1)
				require.NoError(t, err)
				require.Greater(t, next, last, "seed %d", seed)
				last = next
			}
			if mark, need := p.oracle.NeedMark(clock()); need && random.IntN(4) == 0 {
				require.NoError(t, s.Apply(RaiseMark{Mark: mark}))
				p.oracle.Applied(mark)
			}
			p.oracle.StepDown()
			if random.IntN(4) > 0 {
				records = append(records, p.oracle.Unissued())
			}
		}
	}
	require.Greater(t, resumed, 1000)
}

func TestResumedTimeNeverWaits(t *testing.T) {
	for clock, want := range map[int64]uint64{1000: 50_000, 90_000: 90_000} {
		var resumed Time
		reading := Read(0, clock*1000, nil, 1)
		resumed.Resume(txn.TimestampAt(50_000), reading)
		require.Zero(t, resumed.MicrosToMark(reading))
		require.Equal(t, want, resumed.Millis(reading))
	}
}
