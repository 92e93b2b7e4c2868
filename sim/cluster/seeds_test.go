package cluster

import (
	"flag"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
)

// The flags play other seeds than those of an ordinary test run.
var (
	seedCount = flag.Uint64("seeds", testutil.Size[uint64](60, 300), "how many seeds TestSeeds plays")
	start     = flag.Uint64("start", 1, "the first of them")
	seed      = flag.Uint64("seed", 1, "the seed that TestReplay plays, with what happens in it under -v")
)

// TestReplay plays one seed twice: the second run is the same as the first.
func TestReplay(t *testing.T) {
	params := Drawn(*seed)
	if *without != "" {
		r := findRow(*without)
		require.NotEmpty(t, r.name, "there is no rule %s", *without)
		params = r.params(*seed)
	}
	trace := io.Discard
	if testing.Verbose() {
		trace = os.Stderr
	}
	report := Run(*seed, params, trace)
	require.Empty(t, report.Problems)
	require.Equal(t, report, Run(*seed, params, nil))
}

func TestSeeds(t *testing.T) {
	totals := Play{Start: *start, Count: *seedCount}.Run(t.Context())
	require.Empty(t, totals.TwoWays, "these go two ways")
	for _, failure := range totals.Failures {
		t.Errorf("seed %d: %q", failure.Seed, failure.Problems)
	}
	// Some events happen in few seeds.
	for next := *start + *seedCount; totals.Seeds >= 200 && slices.Contains(totals.Coverage[:], 0); next += *seedCount {
		require.Less(t, next, *start+4000, "something has not happened once: %v", totals.Coverage)
		more := Play{Start: next, Count: *seedCount}.Run(t.Context())
		require.Empty(t, more.Failures)
		for event, count := range more.Coverage {
			totals.Coverage[event] += count
		}
	}
	if testing.Verbose() {
		require.NoError(t, totals.Coverage.WriteTable(os.Stderr, totals.Seeds))
	}
}
