//go:build e2e

package benchcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

func TestLockingNote(t *testing.T) {
	plain, stale := sweep.Run{Result: &bench.Result{}}, sweep.Run{Result: &bench.Result{StaleReads: new(uint64(2))}}
	require.Empty(t, sweepLockingNote([]sweep.Run{plain}))
	note := sweepLockingNote([]sweep.Run{stale, plain, stale})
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
