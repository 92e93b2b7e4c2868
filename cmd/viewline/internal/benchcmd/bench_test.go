//go:build e2e

package benchcmd

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// The hint is printed if the cluster becomes unreachable during a run.
func TestCleanupHintDeletesTheKeysOfARun(t *testing.T) {
	var errs bytes.Buffer
	a := &app{&cli.App{Streams: cli.Streams{Err: &errs}, Coordinators: []string{"127.0.0.1:1"}}}
	require.Equal(t, `the benchmark's keys may remain in the cluster; to delete them:
  seq -f 'bench/7/0/%08.0f' 0 1499 | xargs -n 1000 viewline delete --coordinators 127.0.0.1:1`,
		a.cleanupHint(bench.Options{Prefix: "bench/7/0", Keys: 1500}))
}
