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

func TestLockingNote(t *testing.T) {
	plain, stale := sweep.Run{Result: &bench.Result{}}, sweep.Run{Result: &bench.Result{StaleReads: new(uint64(2))}}
	require.Empty(t, lockingNote([]sweep.Run{plain}))
	note := lockingNote([]sweep.Run{stale, plain, stale})
	require.Contains(t, note, "timestamps and validation still run. Locks are not replicated, and expire.")
	require.Contains(t, note, "Stale reads under locks: 4 ")
}

func TestSweepVariesTheBackoff(t *testing.T) {
	var f sweepFlags
	setting, err := f.setting(nil, map[string]string{"concurrency": "wait-die", "backoff": "250us"})
	require.NoError(t, err)
	require.Equal(t, bench.WaitDie, setting.Load.Concurrency)
	require.Equal(t, 250*time.Microsecond, setting.Load.Backoff)

	_, err = f.setting(nil, map[string]string{"backoff": "1s"})
	require.ErrorContains(t, err, "seconds of backoff: 1, need 0 to 0.1")
}

func TestEveryOutputNamesTheBackoff(t *testing.T) {
	results := []*bench.Result{{Options: bench.Options{Concurrency: bench.NoWait}, Verdict: bench.Serializable}}
	patterns := map[string]string{"table": "Backoff: 300µs for no-wait", "json": `"backoff_ns": ?300000`}
	for output, want := range patterns {
		for _, wide := range []bool{false, true} {
			var text strings.Builder
			a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
			a.Output = output
			require.NoError(t, a.writeAllRuns(&benchFlags{wide: wide}, results))
			require.Regexp(t, want, text.String())
			text.Reset()
			require.NoError(t, a.writeSweep("results", &sweep.Header{}, asRuns(results), wide))
			require.Regexp(t, want, text.String())
		}
	}
}
