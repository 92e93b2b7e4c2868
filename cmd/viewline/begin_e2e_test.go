//go:build e2e && unix

package main

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/solewriters"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

func TestCommitsFromBeginSurviveMovesAndRestarts(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, backend)
			f.grow(3)
			finish := solewriters.Start(t, f.dial(clerk.Hooks{}), 5*time.Millisecond)
			for _, command := range [][]string{{"shard", "add", "--count", "2"}, {"shard", "remove", "1", "4"}} {
				layout := decode[manage.Layout](f, append(command, "--no-wait")...)
				require.True(t, layout.Moving())
				testutil.Eventually(t, "the moves are done", func() bool {
					layout = decode[manage.Layout](f, "shard")
					return !layout.Moving()
				})
				require.Empty(t, layout.Failure)
			}
			for _, node := range f.List() {
				require.NoError(t, node.Process.Signal(syscall.SIGTERM))
				require.NoError(t, node.Process.Wait())
				f.start(node)
				f.settle(node)
			}
			finish()
		})
	}
}
