package benchcmd

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/cli"
)

// TestBenchSaysWhatStays: if the cluster becomes unreachable during a run, the command prints how to delete the
// remaining objects.
func TestBenchSaysWhatStays(t *testing.T) {
	var errs bytes.Buffer
	a := &app{&cli.App{Streams: cli.Streams{Err: &errs}, Coordinators: []string{"127.0.0.1:1"}}}
	require.Equal(t, `what the run wrote may still be in the cluster; to delete it:
  seq -f 'bench/7/0/%08.0f' 0 1499 | xargs -n 1000 viewline delete --coordinators 127.0.0.1:1`,
		a.cleanupHint(bench.Options{Prefix: "bench/7/0", Keys: 1500}))
}
