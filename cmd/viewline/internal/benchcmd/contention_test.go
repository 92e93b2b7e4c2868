package benchcmd

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// planned returns the plan of `bench contention` with these flags.
func planned(t *testing.T, line string) (*contention, error) {
	c := &contention{}
	flags := (&app{&cli.App{}}).contentionCommand(c).Flags()
	require.NoError(t, flags.Parse(strings.Fields(line)))
	return c, c.plan(flags)
}

func TestContentionPlan(t *testing.T) {
	const all, optimistic = "default dependencies occ no-wait wait-die", "default dependencies occ"
	for line, want := range map[string]struct {
		modes, skews, reason string
		spread               int
	}{
		"":                     {all, "0 0.9 1.2", "", 2},
		"--theta 0.50,1,2,3,4": {all, "0.5 1 2 3 4", "", 2},
		"--shards 1":           {all, "0 0.9 1.2", "", 1},
		"--reads 1 --writes 1": {all, "0 0.9 1.2", "", 1},
		"--ycsb a":             {all, "0 0.9 1.2", "", 1},
		"--kind counter":       {all, "", "", 1},
		"--kind tpcc":          {optimistic, "", "range locks", 1},
		"--kind queue":         {optimistic, "", "is omitted: kind queue scans", 1},
		"--kind metadata":      {optimistic, "0 0.9 1.2", "is omitted: metadata scans", 1},
		"--consistent-reads":   {optimistic, "0 0.9 1.2", "is omitted: consistent reads", 2},
	} {
		c, err := planned(t, line)
		require.NoError(t, err, line)
		assert.Equal(t, want.modes, strings.Join(c.modes, " "), line)
		var skews []string
		for _, axis := range c.skews {
			skews = axis.Values
		}
		assert.Equal(t, want.skews, strings.Join(skews, " "), line)
		assert.Len(t, c.omitted, 5-len(c.modes), line)
		assert.Contains(t, strings.Join(c.omitted, "\n"), want.reason, line)
		setting, err := c.setting(c.fixed, nil)
		require.NoError(t, err, line)
		assert.Equal(t, want.spread, setting.Load.Shards, line)
	}
	for line, message := range map[string]string{
		"--theta 0,x": "invalid --theta", "--kind put --reads 3": "--reads requires", "--keys 0": "--keys 0",
		"--theta 0,-1": "theta: -1",
	} {
		_, err := planned(t, line)
		assert.ErrorContains(t, err, message, line)
	}
}

func TestAnEmptyNameIsNotTheCurrentDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	c, err := planned(t, "")
	require.NoError(t, err)
	require.ErrorIs(t, (&app{&cli.App{}}).searchBackoffs(t.Context(), c), sweep.ErrDirectory)
	require.NoDirExists(t, searchDirectory)
}

func TestEachBaselineGetsItsFastestBackoffAtEachSkew(t *testing.T) {
	var runs []sweep.Run
	for setting, rates := range map[[2]string][]float64{
		{"occ", "0"}: {900, 800, 700}, {"occ", "1.2"}: {10, 20, 30},
		{"no-wait", "0"}: {0, 0, 0}, {"no-wait", "1.2"}: {40, 60, 50},
	} {
		for i, candidate := range backoffCandidates() {
			runs = append(runs, sweep.Run{
				Knobs:  map[string]string{"concurrency": setting[0], "theta": setting[1], backoffKnob: candidate},
				Result: &bench.Result{CommitsPerSecond: rates[i]},
			})
		}
	}
	c, err := planned(t, "--keys 500")
	require.NoError(t, err)
	c.backoffs = fastestBackoffs(runs)
	for setting, want := range map[[2]string]string{
		{"occ", "0"}: "1ms 30ms", {"occ", "1.2"}: "500ms 500ms",
		{"no-wait", "0"}: "1ms 30ms", {"no-wait", "1.2"}: "200ms 500ms", {"default", "1.2"}: "0s 0s",
	} {
		knobs := map[string]string{"concurrency": setting[0], "theta": setting[1]}
		got, err := c.setting(c.fixed, knobs)
		require.NoError(t, err)
		assert.Equal(t, want, fmt.Sprint(got.Load.Backoff, got.Load.BackoffLimit), setting)
		assert.LessOrEqual(t, got.Load.BackoffLimit, got.Load.WarmUp, setting)
		assert.Equal(t, 500, got.Load.Keys)
		assert.Len(t, knobs, 2, "the runs compare modes, whatever their backoffs")
	}
}

func TestContentionShowsStarvationWithoutAWarning(t *testing.T) {
	c, err := planned(t, "")
	require.NoError(t, err)
	c.directory, c.backoffs = t.TempDir(), map[string]string{"concurrency=occ": "10ms+300ms"}
	c.omit("no-wait", errUnlockable)
	plan, runs := modeRuns(6, []float64{100}, []float64{150}, []float64{300})
	for i, run := range runs {
		runs[i].Setting, err = c.setting(c.fixed, run.Knobs)
		require.NoError(t, err)
		run.Result.Max, run.Result.Sample = time.Second, &bench.Sample{Finished: 100, MaxIsLowerBound: true}
		if run.Knobs["concurrency"] == "occ" {
			run.Result.Starved = 0.25
		}
	}
	write := func(output string) string {
		var out, warnings strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &out, Err: &warnings}, Output: output}}
		require.NoError(t, a.writeContention(c, &sweep.Header{Plan: plan}, runs))
		require.Empty(t, warnings.String())
		return out.String()
	}
	const answer = "Throughput is highest with dependencies: 300 commits/s, against 150 for the next best"
	path := filepath.Join(c.directory, report.FileName)
	assert.Regexp(t, `(?s)\nocc +100 [^\n]* 25 % [^\n]* 10ms/300ms\n.*\n`+answer+`.*no-wait is omitted`, write("table"))
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Contains(t, string(page), answer)
	assert.NotContains(t, string(page), `class="warning"`)

	var decoded struct {
		Conclusion, Page string
		Omitted          []string
	}
	require.NoError(t, json.Unmarshal([]byte(write("json")), &decoded))
	assert.Contains(t, decoded.Conclusion, answer)
	assert.Equal(t, path, decoded.Page)
	assert.Equal(t, c.omitted, decoded.Omitted)
}
