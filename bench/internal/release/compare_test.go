package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// newComparison compares empty programs in a new working directory.
func newComparison(t *testing.T, flags string) *comparison {
	t.Chdir(t.TempDir())
	for _, program := range []string{nodeProgram, driverProgram} {
		require.NoError(t, os.WriteFile(program, nil, 0o600))
	}
	c, err := parse(strings.Fields("--old . --new . --results pairs.jsonl " + flags))
	require.NoError(t, err)
	return c
}

func totalsOf(timed int, elapsed, p99 time.Duration) totals {
	return totals{Totals: alternate.Totals{Timed: timed, Completed: 100, Elapsed: elapsed}, P99: p99}
}

func TestResumeAndReport(t *testing.T) {
	c := newComparison(t, "--rows txn2-zipf,transfer --pairs 2 --busy-retries 0")
	calls := 0
	fake := func(_ context.Context, _ benchload.Row, number int) (m measurement, err error) {
		if calls++; calls == 4 {
			return m, io.EOF
		}
		stolen := float64(number) / 10
		m.Stolen = &stolen
		m.Builds[oldBuild] = totalsOf(100, 4*time.Second, 8)
		m.Builds[newBuild] = totalsOf(100, time.Second, 2)
		m.Builds[oldBuild].P50 = 2
		m.Builds[newBuild].P50 = 1
		return m, nil
	}
	records, err := c.measure(t.Context(), fake, io.Discard)
	require.ErrorIs(t, err, io.EOF)
	require.Len(t, records, 3)
	records, err = c.measure(t.Context(), fake, io.Discard)
	require.NoError(t, err)
	require.Equal(t, 5, calls)
	require.Contains(t, strings.Join(strings.Fields(c.report(records, false)), " "),
		"transfer 2 ?4.000 [4.000, 4.000] ?0.500 [0.500, 0.500] ?0.250 [0.250, 0.250] - - 15.0 % (max 20.0)")

	require.NoError(t, os.WriteFile(driverProgram, []byte("rebuilt"), 0o600))
	_, err = c.measure(t.Context(), fake, io.Discard)
	require.ErrorContains(t, err, "remove the file or use another")
}

func TestPairsOnABusyHostDoNotCount(t *testing.T) {
	c := newComparison(t, "--rows txn1,put1 --pairs 2 --busy-retries 1")
	measure := func(stolen ...*float64) (string, error) {
		records, err := c.measure(t.Context(), func(context.Context, benchload.Row, int) (m measurement, _ error) {
			m.Stolen, stolen = stolen[0], stolen[1:]
			m.Builds[oldBuild] = totalsOf(100, time.Second, 0)
			m.Builds[newBuild] = totalsOf(200+int(1000*m.stolen()), time.Second, 0)
			return m, nil
		}, io.Discard)
		return strings.Join(strings.Fields(c.report(records, err != nil)), " "), err
	}
	busy, quiet := new(0.2), new(0.0)
	report, err := measure(quiet, busy, quiet, quiet, busy, busy)
	require.ErrorIs(t, err, runner.ErrInconclusive)
	require.Contains(t, report,
		"txn1 1 inconclusive - - - - - - put1 2 ?2.000 [2.000, 2.000] - - - - 0.0 % (max 0.0) 1 ")

	report, err = measure(nil) // as without /proc/stat
	require.NoError(t, err)
	require.Contains(t, report, "txn1 2 ?2.000 [2.000, 2.000]")
}

func TestDriverFlags(t *testing.T) {
	c, err := parse(strings.Fields("--old a --new b --rows transfer --new-flags --tls -- --callers 16"))
	require.NoError(t, err)
	const common = "--kind txn --callers 64 --keys 10 --theta 0 --shards 2 --spread 2 --placement range " +
		"--backend vr --seed 2 --callers 16"
	require.Equal(t, strings.Fields(common), c.driverFlags(c.rows[0], 2, oldBuild))
	require.Equal(t, strings.Fields(common+" --tls"), c.driverFlags(c.rows[0], 2, newBuild))
}

func TestDriverFlagsOfSpecialRows(t *testing.T) {
	for row, want := range map[string]string{
		"txn2-watched": "--watch-all", "txn2-idle-watches": "--idle-watches 1000", "lease": "--kind lease",
		"txn2-gets10": "--spread 2 --sequential --reads 10 --writes 1", "transfer-speculative": "--speculative",
	} {
		c, err := parse(strings.Fields("--old a --new b --rows " + row))
		require.NoError(t, err)
		require.Contains(t, strings.Join(c.driverFlags(c.rows[0], 1, oldBuild), " "), want)
	}
}

func TestNewFlagsOverrideTheMix(t *testing.T) {
	c, err := parse(strings.Fields("--old a --new b --rows list --new-flags --mix=all"))
	require.NoError(t, err)
	flags := strings.Join(c.driverFlags(c.rows[0], 1, newBuild), " ")
	require.Regexp(t, "^--kind metadata .* --shards 4 .* --mix list .* --mix=all$", flags)
}

func TestLeaseShare(t *testing.T) {
	for want, sides := range map[string][]totals{
		"-":      {{}},
		"0.0 %":  {{RoundReads: 7}},
		"75.0 %": {{LeaseReads: 2, RoundReads: 1}, {LeaseReads: 1}},
	} {
		require.Equal(t, want, leaseShare(sides))
	}
}

func TestRatioText(t *testing.T) {
	for want, ratios := range map[string][]float64{
		"-":                     nil,
		"?1.050":                {1.05},
		"?1.000 [0.179, 5.595]": {0.5, 1, 2}, // 2 to the power of ±4.303/√3
		"=1.000 [0.976, 1.025]": {1 / 1.01, 1, 1.01},
		"2.000 [2.000, 2.000]":  {2, 2, 2},
	} {
		require.Equal(t, want, ratioText(ratios))
	}
}
