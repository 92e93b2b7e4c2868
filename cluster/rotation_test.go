package cluster_test

import (
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// The four steps of docs/operate/SECURITY.md, under a running watch. Afterwards no old key is in use, and an old identity is refused.
func TestReplacingTheCA(t *testing.T) {
	testutil.SkipUnlessFull(t)
	directory := tempdir.New(t)
	clustertest.Run(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 3, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		read := func(directory, name string) []byte {
			data, err := os.ReadFile(filepath.Join(directory, name))
			require.NoError(t, err)
			return data
		}
		identities, err := filepath.Glob(filepath.Join(directory, "nodes", "*"))
		require.NoError(t, err)
		identities = append(identities, c.Identity())
		trust := func(bundle []byte) {
			for _, identity := range identities {
				require.NoError(t, os.WriteFile(filepath.Join(identity, certs.AuthoritiesFile), bundle, 0o600))
			}
		}
		connected := clustertest.Clerk(t, c)
		first, err := clerk.Do(ctx, connected, func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("step", nil) })
		require.NoError(t, err)
		events, stop := iter.Pull2(connected.Watch(ctx, first.Timestamp(), clerk.WatchOptions{}, clerk.Key("step")))
		defer stop()
		stillServes := func(step string) {
			time.Sleep(2 * time.Second)
			require.NoError(t, connected.Put(ctx, "step", []byte(step)), step)
			event, err, _ := events()
			require.NoError(t, err, step)
			require.Equal(t, step, string(event.Bytes))
		}
		old, err := certs.Read(c.Identity())
		require.NoError(t, err)
		next, err := certs.NewAuthority(old.Cluster)
		require.NoError(t, err)
		require.NoError(t, next.Write(filepath.Join(directory, "new")))
		newCA := read(filepath.Join(directory, "new"), certs.AuthoritiesFile)

		trust(append(read(c.Identity(), certs.AuthoritiesFile), newCA...))
		stillServes("both CAs")
		leaked := filepath.Join(directory, "leaked")
		require.NoError(t, os.CopyFS(leaked, os.DirFS(c.Identity())))
		for _, identity := range identities {
			before, err := certs.Read(identity)
			require.NoError(t, err)
			key := read(identity, certs.KeyFile)
			require.NoError(t, next.Issue(identity, before.Names, true))
			require.NotEqual(t, key, read(identity, certs.KeyFile))
		}
		stillServes("renewed")
		trust(newCA)
		for _, group := range c.Groups() {
			for _, member := range group.Members {
				require.NoError(t, c.Kill(group.ID, member.Replica))
				require.NoError(t, c.Restart(group.ID, member.Replica))
				stillServes(fmt.Sprint("restarted ", member.Address))
			}
		}
		options := c.ClerkOptions()
		options.Identity = leaked
		_, err = clerk.Dial(ctx, options)
		require.ErrorIs(t, err, clerk.ErrUnauthenticated)
	})
}

func TestADistantClientConnectsWithTLS(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		c.Network().(*memnet.Network).SetLatency(250 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		distant, err := clerk.Dial(ctx, c.ClerkOptions())
		require.NoError(t, err)
		defer distant.Close()
		require.NoError(t, distant.Put(ctx, "k", []byte("v")))
	})
}
