package alternate

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// sleeper's operations take these times, and the last one from then on.
func sleeper(latencies ...time.Duration) Caller {
	return func(context.Context, bool) error {
		time.Sleep(latencies[0])
		if len(latencies) > 1 {
			latencies = latencies[1:]
		}
		return nil
	}
}

// In this system, an operation takes a millisecond for each one in flight at its middle, and the first of each caller
// takes longer. Only the steady latency may count.
func TestEndsOfATurnDoNotDistortLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 4
		var inFlight atomic.Int64
		var callers []Caller
		for id := range count {
			cold := time.Duration(id) * 900 * time.Microsecond
			callers = append(callers, func(context.Context, bool) error {
				inFlight.Add(1)
				defer inFlight.Add(-1)
				time.Sleep(cold + 3*time.Millisecond)
				cold = 0
				time.Sleep(time.Duration(inFlight.Load()) * 250 * time.Microsecond)
				return nil
			})
		}
		response, err := RunTurn(t.Context(), callers, Request{LeadIn: count, Timed: 16})
		require.NoError(t, err)
		require.Equal(t, slices.Repeat([]time.Duration{4 * time.Millisecond}, 16), response.Latencies)
		require.Equal(t, 16*time.Millisecond, response.Elapsed)
	})
}

// An operation that outlasts the timed part adds no time. Its whole latency counts, but it does not prolong the load
// without limit.
func TestSlowOperationCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		callers := []Caller{sleeper(10), sleeper(25, 1000)}
		response, err := RunTurn(t.Context(), callers, Request{LeadIn: 2, Timed: 4})
		require.NoError(t, err)
		require.Equal(t, Response{Elapsed: 30, Completed: 11, Latencies: []time.Duration{10, 10, 10, 1000}}, response)
	})
}

func TestFirstFailureEndsTheTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blocked := func(ctx context.Context, _ bool) error {
			<-ctx.Done()
			return ctx.Err()
		}
		failing := func(context.Context, bool) error { return io.EOF }
		began := time.Now()
		_, err := RunTurn(t.Context(), []Caller{blocked, failing}, Request{LeadIn: 1, Timed: 1})
		require.ErrorIs(t, err, io.EOF)
		require.Zero(t, time.Since(began))

		_, err = RunTurn(t.Context(), []Caller{blocked}, Request{LeadIn: 1, Timed: 1})
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
