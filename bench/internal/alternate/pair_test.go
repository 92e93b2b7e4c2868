package alternate

import (
	"context"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeSide has one caller, and uses one core at all times.
type fakeSide struct {
	latency func() time.Duration
	err     error
}

func (fakeSide) CPUTime() time.Duration { return time.Duration(time.Now().UnixNano()) }

func (s fakeSide) Turn(ctx context.Context, request Request) (Response, error) {
	return RunTurn(ctx, []Caller{func(context.Context, bool) error {
		time.Sleep(s.latency())
		return s.err
	}}, request)
}

// driftingSides returns sides with these latencies, on a machine whose speed swings by 30 % either way in 12 seconds.
func driftingSides(latencies ...time.Duration) (sides [2]Side) {
	began := time.Now()
	for i, latency := range latencies {
		sides[i] = fakeSide{latency: func() time.Duration {
			return time.Duration(float64(latency) * (1 + 0.3*math.Sin(2*math.Pi*time.Since(began).Seconds()/12)))
		}}
	}
	return sides
}

func TestShortTurnsGiveTheTrueRatioOnADriftingMachine(t *testing.T) {
	const fast, slow = 4 * time.Millisecond, 5 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		var whole [2]Response
		for i, side := range driftingSides(fast, slow) {
			whole[i], _ = side.Turn(t.Context(), Request{LeadIn: 1, Timed: 1000})
		}
		require.Less(t, float64(whole[1].Elapsed)/float64(whole[0].Elapsed), 1.0, "whole runs name the wrong winner")

		for round := range 4 {
			p := Pair{Sides: driftingSides(fast, slow), Callers: 1, Round: round, EqualWork: round >= 2}
			totals, err := p.Run(t.Context(), 4*time.Second)
			require.NoError(t, err)
			require.InEpsilon(t, 1.25, totals[0].Rate()/totals[1].Rate(), 0.01)
			require.InEpsilon(t, 1.25, float64(totals[1].Percentile(50))/float64(totals[0].Percentile(50)), 0.05)
		}
	})
}

func TestTotals(t *testing.T) {
	steady := func(latency time.Duration) Side { return fakeSide{latency: func() time.Duration { return latency }} }
	for _, equalWork := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := Pair{Sides: [2]Side{steady(time.Millisecond), steady(4 * time.Millisecond)}, Callers: 1, EqualWork: equalWork}
			_, err := p.Run(t.Context(), 0)
			require.NoError(t, err)
			began := time.Now()
			totals, err := p.Run(t.Context(), time.Second)
			require.NoError(t, err)
			require.InDelta(t, 2*time.Second, time.Since(began), float64(turnTime))
			fast, slow := totals[0], totals[1]
			if equalWork {
				require.Equal(t, slow.Timed, fast.Timed)
			} else {
				require.InEpsilon(t, slow.Elapsed, fast.Elapsed, 0.05)
			}
			require.InDelta(t, 250, slow.Rate(), 1e-6)
			require.Len(t, slow.Latencies, slow.Timed)
			require.Equal(t, time.Duration(slow.Completed)*4*time.Millisecond, fast.RestCPU)
			require.InDelta(t, 1, fast.RestCores(), 1e-9)
			require.Equal(t, time.Since(began), fast.CPU)

			p.Sides[1] = fakeSide{latency: func() time.Duration { return 0 }, err: io.EOF}
			_, err = p.Run(t.Context(), time.Second)
			require.ErrorIs(t, err, io.EOF)
		})
	}
}

func TestOrderIsInvertedInEveryOtherRound(t *testing.T) {
	require.Equal(t, [...]int{1, 0, 0, 1}, turnOrder(1))
	require.Equal(t, [...]int{0, 1, 1, 0}, turnOrder(2))
}

func TestTurnSize(t *testing.T) {
	for _, test := range []struct{ callers, operations, seconds, leadIn, timed int }{
		{64, 0, 0, 64, 256},
		{64, 100, 1, 64, 256},
		{64, 20_000, 2, 250, 2000},
		{1, 400, 1, 10, 80},
	} {
		s := speed{test.operations, time.Duration(test.seconds) * time.Second}
		require.Equal(t, Request{LeadIn: test.leadIn, Timed: test.timed}, s.turnSize(test.callers, turnTime))
	}
}

func TestRestWarning(t *testing.T) {
	names := [2]string{"VR", "Raft"}
	require.Empty(t, RestWarning(names, [2]float64{0.5, 0.53}, 2))
	require.Empty(t, RestWarning(names, [2]float64{0.1, 0.3}, 16))
	require.Equal(t, "between its turns, Raft used 0.30 cores and VR 0.10, which may favor Raft by up to 10 %",
		RestWarning(names, [2]float64{0.1, 0.3}, 2))
	require.Contains(t, RestWarning(names, [2]float64{0.3, 0.1}, 2), "favor VR")
}
