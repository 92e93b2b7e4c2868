//go:build e2e

package benchcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestBriefOutput(t *testing.T) {
	var text strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
	require.NoError(t, a.writeAllRuns(&benchFlags{}, []*bench.Result{{
		Options: bench.Options{}.WithDefaults(), CommitsPerSecond: 1000, Verdict: bench.Serializable,
		Time: &bench.Breakdown{Mean: 10, Queues: 7, Commit: 3}, Interference: bench.Interference{Others: 0.5},
		Types: []bench.TypeStats{{Name: "Payment", CommitsPerSecond: 430, P99: time.Second}},
	}}))
	require.Regexp(t, `(?s)^warning: the machine was busy.*\nKIND[^\n]{1,76}\n.*\nPayment +430 .*`+
		`\nThe cluster made 1000 commits/s; the largest part of the latency was "queues" \(70 %\).\n$`, text.String())
}

func TestCallsAndRatesThatWereNotReached(t *testing.T) {
	for want, result := range map[string]bench.Result{
		`(?s)DROPPED\n200 +50 +25.00 % +50.00 % +20.00 % +5.00 % +0.00 %\n\n` +
			`Backoff: 1ms for default.\n\nThe cluster made`: {
			Options: bench.Options{Offered: 200},
			Calls:   &bench.CallStats{Offered: 200, InTime: 50, Refused: 100, Late: 40, Unknown: 10},
		},
		`DROPPED\n64 +64 +100.00 %`: {Options: bench.Options{Offered: 64}, Calls: &bench.CallStats{Offered: 64, InTime: 64}},
		`\nThe benchmark dropped 75.00 % of the offered calls`: {
			Options: bench.Options{Offered: 200}, Calls: &bench.CallStats{Offered: 200, InTime: 50, Dropped: 150},
		},
		`not reached: 50 per second met the deadline`: {
			Options: bench.Options{Rate: 200}, Calls: &bench.CallStats{Offered: 200, InTime: 50, Late: 150},
		},
		`\nThe rate of 20,000 operations per second was not reached: 50 per second completed.\n`: {Options: bench.Options{Rate: 20000}},
		`SERIALIZABLE\n\nBackoff: 1ms for default.\n\nThe cluster made`:                          {Options: bench.Options{Rate: 51}},
	} {
		var text strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
		result.CommitsPerSecond, result.Seconds, result.Verdict = 50, 1, bench.Serializable
		require.NoError(t, a.writeAllRuns(&benchFlags{}, []*bench.Result{&result}))
		require.Regexp(t, want, text.String())
	}
}

func TestTheBreakdownOfARunWithADeadlineCoversAllCalls(t *testing.T) {
	var text strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
	results := []*bench.Result{{
		CommitsPerSecond: 1, Seconds: 1, Verdict: bench.Serializable,
		Calls: &bench.CallStats{Offered: 9, InTime: 1, Late: 8}, Time: &bench.Breakdown{Mean: 10, Queues: 10},
	}}
	require.NoError(t, a.writeRunDetails(results, true))
	require.Contains(t, text.String(), "mean time of all calls, including refused and late ones, and its parts")
	require.Contains(t, conclusion(results), `the largest part of the time of all calls was "queues"`)
	results[0].CommitsPerSecond = 0
	require.Equal(t, "\nThe cluster made 0 commits/s.\n", conclusion(results))
}

func TestSavedRuns(t *testing.T) {
	require.Equal(t, "1 run is saved in d", savedRuns(1, "d"))
	require.Equal(t, "2 runs are saved in d", savedRuns(2, "d"))
}

func TestHeadingKeepsMicrosecondsApartFromMilliseconds(t *testing.T) {
	column := ratioColumn{axis: sweep.Axis{Knob: "backoff", Values: []string{"300µs", "3ms"}}}
	require.Equal(t, "÷ 300us", column.heading())
}
