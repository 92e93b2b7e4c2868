package kvcmd

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// After a stall, the watch resumes without a gap or a duplicate line.
func TestWatchWarnsOfAStallAndResumes(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		k, out, errs := clustertest.Clerk(t, c), &bytes.Buffer{}, &bytes.Buffer{}
		written := make(chan struct{})
		go func() {
			defer close(written)
			time.Sleep(time.Second)
			assert.NoError(t, k.Put(t.Context(), "a", []byte("1")))
			time.Sleep(time.Second)
			assert.NoError(t, c.Kill(1, 1))
			time.Sleep(watchStallWarning + time.Second)
			assert.NoError(t, c.Restart(1, 1))
			assert.NoError(t, k.Put(t.Context(), "a", []byte("2")))
			time.Sleep(5 * time.Second)
			cancel()
		}()
		a := &app{&cli.App{Streams: cli.Streams{Out: out, Err: errs}}}
		require.ErrorIs(t, a.followChanges(ctx, k, &watchCursor{}, []clerk.Range{clerk.Key("a")}), context.Canceled)
		<-written
		require.Equal(t, "a  \"1\"\na  \"2\"\n", out.String())
		require.Regexp(t, `^warning: no progress for 10s, still watching: .*shard 1 .*\n$`, errs.String())
	})
}
