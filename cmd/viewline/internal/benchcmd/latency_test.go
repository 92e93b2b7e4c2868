package benchcmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// starvedResult returns a run in which 15 of 16 callers back off until its end.
func starvedResult() *bench.Result {
	const p50, p99, longest = 24 * time.Millisecond, 19 * time.Second, 20_640 * time.Millisecond
	sample := &bench.Sample{Finished: 132, Unfinished: 16, P99IsLowerBound: true, MaxIsLowerBound: true}
	return &bench.Result{
		Options: bench.Options{Callers: 16, WarmUp: time.Second, Staleness: new(time.Second)}.WithDefaults(),
		Commits: 132, Seconds: 3, CommitsPerSecond: 44, Verdict: bench.Serializable,
		P50: p50, P99: p99, Max: longest, Sample: sample, Starved: 15.0 / 16,
		Time:  &bench.Breakdown{Operations: 132, Mean: 363_636 * time.Microsecond, Backoff: 340 * time.Millisecond},
		Types: []bench.TypeStats{{Name: "Pay", P50: p50, P99: p99, Sample: sample}},
		Reads: &bench.ReadStats{P50: p50, P99: p99, Max: longest, Sample: sample},
	}
}

func printRun(t *testing.T, output string, f benchFlags, result *bench.Result) (out, warnings string) {
	t.Helper()
	var stdout, stderr strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &stdout, Err: &stderr}}}
	a.Output = output
	require.NoError(t, a.writeAllRuns(&f, []*bench.Result{result}))
	return stdout.String(), stderr.String()
}

func TestOutputShowsStarvationAndLowerBounds(t *testing.T) {
	out, warnings := printRun(t, "table", benchFlags{}, starvedResult())
	require.Regexp(t, `^warning: the run starved 94 % of the callers.* --backoff-limit .*\n$`, warnings)
	require.Regexp(t, `P99 MS +STARVED .*\n.* 24.00 +at least 19000.00 +94 % `, out)
	require.Regexp(t, `\nPay +0 +24.00 +at least 19000.00 `, out)
	require.Regexp(t, ` 1s +24.00 +at least 19000.00 +at least 20640.00 `, out)
	require.Contains(t, out, "The mean latency was 364ms, and the longest call took at least 20.6s.\n")

	out, _ = printRun(t, "table", benchFlags{wide: true}, starvedResult())
	require.Regexp(t, `MAX MS +STARVED .*\n.* at least 20640.00 +94 % `, out)

	out, _ = printRun(t, "json", benchFlags{}, starvedResult())
	var runs []map[string]any
	require.NoError(t, json.Unmarshal([]byte(out), &runs))
	require.Equal(t, 15.0/16, runs[0]["starved_share"])
	require.Subset(t, runs[0]["sample"], map[string]any{"finished": 132.0, "max_is_lower_bound": true})
	require.Equal(t, warnings, "warning: "+runs[0]["warning"].(string)+"\n")
}

func TestFewCallsHaveNoP99(t *testing.T) {
	result := starvedResult()
	result.Sample.Finished = 99
	for _, wide := range []bool{false, true} {
		out, warnings := printRun(t, "table", benchFlags{wide: wide}, result)
		require.NotContains(t, out, "19000")
		require.Regexp(t, `^warning: .* too few for a p99: raise --duration\nwarning: .* starved .*\n$`, warnings)
	}
	require.NotContains(t, benchstatLine(&benchFlags{}, result), "p99")
	out, _ := printRun(t, "json", benchFlags{}, result)
	require.Regexp(t, `"p99_ns": ?19000000000`, out)
}

func TestSweepTablesShowStarvationAndLowerBounds(t *testing.T) {
	modes := []string{"dependencies", "queues", "occ", "no-wait"}
	var runs []sweep.Run
	for round := range 3 {
		for _, mode := range modes {
			result := starvedResult()
			result.Types = nil
			result.Reads = nil
			if mode != "occ" {
				result.Starved = 0
				result.Sample = &bench.Sample{Finished: 100}
			}
			if mode == "no-wait" && round == 0 {
				result.Starved = 0.25
				result.Sample.Finished = 99
			}
			runs = append(runs, sweep.Run{Knobs: map[string]string{"concurrency": mode}, Repeat: round + 1, Result: result})
		}
	}
	header := &sweep.Header{Plan: sweep.Plan{Axes: []sweep.Axis{{Knob: "concurrency", Values: modes}}, Repeats: 3}}
	for wide, patterns := range map[bool][]string{
		false: {
			`P99 MS +STARVED `, `\nqueues .* 19000.0 +0 % `, `\nocc .* at least 19000.0 +94 % `, `\nno-wait .* - +up to 25 % `,
		},
		true: {
			`\nocc .* at least 19000.00 .* at least 20640.00 +94 % `, `\nno-wait .* - +20640.00 +up to 25 % `,
			`queues divided by dependencies\n.*\n *3 +(=1.00 \([.\d]+ to [.\d]+\) +){3}`,
			`occ divided by dependencies\n.*\n *3 +(=1.00 \([.\d]+ to [.\d]+\) +){2}- `,
			`no-wait divided by dependencies\n.*\n *3 +(=1.00 \([.\d]+ to [.\d]+\) +){2}- `,
		},
	} {
		var text strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
		require.NoError(t, a.writeSweep("results", header, runs, wide))
		for _, pattern := range patterns {
			require.Regexp(t, pattern, text.String())
		}
	}
}

// This is what `viewline bench merge` prints for the histories of release 1.3.
func TestResultOfAnEarlierReleaseHasACaveat(t *testing.T) {
	result := starvedResult()
	result.Sample = nil
	result.Starved = 0
	out, warnings := printRun(t, "table", benchFlags{}, result)
	require.Contains(t, warnings, "omits the calls that began in the warm-up")
	require.Regexp(t, `STARVED .*\n.* 24.00 +19000.00 +- `, out)
	require.NotContains(t, out, "longest call")
}

func TestBackoffLimitCanBeVaried(t *testing.T) {
	const knob = "concurrency+backoff+backoff-limit"
	axis, err := parseAxis(knob + "=occ+30ms+1s,occ+30ms+100ms,occ+30ms+0s,no-wait+200ms+2s")
	require.NoError(t, err)
	var runs []sweep.Run
	for _, value := range axis.Values {
		setting, err := (&sweepFlags{note: func(string) {}}).setting(nil, map[string]string{knob: value})
		require.NoError(t, err)
		runs = append(runs, sweep.Run{Setting: setting})
	}
	require.Equal(t, "\nBackoff: 200ms (limit 2s) for no-wait; 30ms or 30ms (limit 100ms) or 30ms (limit 1s) for occ.\n",
		backoffNote(runs))
}
