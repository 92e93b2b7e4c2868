package pace

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

const start = 1_000_000_000 // milliseconds

func at(millis int64) txn.Timestamp { return txn.TimestampAt(uint64(start + millis)) }

func TestLagOfATracker(t *testing.T) {
	const day = int64(24 * time.Hour / time.Millisecond)
	until := func(millis int64, delay uint32) Lag { return Lag{Until: EndOfMillisecond(at(millis)), Millis: delay} }
	for name, c := range map[string]struct {
		inherited    Lag
		observations [][2]int64 // the timestamp and the monotonic time, in milliseconds
		want         Lag
	}{
		"in pace":           {Lag{}, [][2]int64{{0, 0}, {500, 500}}, Lag{}},
		"rounding":          {Lag{}, [][2]int64{{0, 0}, {498, 500}}, Lag{}},
		"a jump ahead":      {Lag{}, [][2]int64{{0, 0}, {9000, 500}}, Lag{}},
		"standing still":    {Lag{}, [][2]int64{{0, 0}, {0, 500}}, until(0, 500)},
		"in pace again":     {Lag{}, [][2]int64{{0, 0}, {0, 500}, {900, 1400}}, until(0, 500)},
		"small delays add":  {Lag{}, [][2]int64{{0, 0}, {8, 10}, {16, 20}}, until(8, 4)},
		"a delay made up":   {Lag{}, [][2]int64{{0, 0}, {100, 600}, {200, 750}, {400, 900}}, until(0, 500)},
		"a day later":       {Lag{}, [][2]int64{{0, 0}, {0, 500}, {day, day + 500}}, until(0, 500)},
		"two days later":    {Lag{}, [][2]int64{{0, 0}, {0, 500}, {2 * day, 2*day + 500}}, Lag{}},
		"inherited":         {until(-70, 300), [][2]int64{{0, 0}, {500, 500}}, until(-70, 300)},
		"more than unknown": {until(-70, Unknown), [][2]int64{{0, 0}, {0, 500}}, until(0, Unknown)},
	} {
		tracker := NewTracker(c.inherited)
		var got Lag
		for _, o := range c.observations {
			got = tracker.Observe(at(o[0]), o[1]*1000)
		}
		require.Equal(t, c.want, got, name)
	}
}

// Timestamps stand still, run slowly, keep pace and jump at random.
func TestACorrectedTimestampCoversAllEarlierOnes(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		tracker := NewTracker(Lag{})
		var issued []txn.Timestamp // one every 8 ms
		var now, step int64
		for i := range 300 {
			if random.IntN(20) == 0 {
				step = []int64{0, 7, 8, 8, 30}[random.IntN(5)]
			}
			now += step
			issued = append(issued, at(now)+txn.Timestamp(i))
			lag := tracker.Observe(issued[i], int64(i)*8000)
			require.LessOrEqual(t, len(tracker.periods), periodsMax)
			for j, earlier := range issued[:i] {
				age := int64(i-j)*8 - Resolution.Milliseconds()
				if past := lag.Correct(EndOfMillisecond(issued[i].Before(uint64(age)))); past < earlier {
					require.Failf(t, "too old", "seed %d: %d steps before step %d, with %+v", seed, i-j, i, lag)
				}
			}
		}
	}
}

func TestCorrect(t *testing.T) {
	lag := Lag{Until: at(1000), Millis: 300}
	for past, want := range map[int64]int64{0: 300, 800: 1000, 1500: 1500} {
		require.Equal(t, at(want), lag.Correct(at(past)))
	}
}
