package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// timeBackup returns the duration of a backup beside a client that makes a call every 20 ms.
func timeBackup(t *testing.T, call func(context.Context) error, flags ...string) time.Duration {
	ctx, cancel := context.WithCancel(t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() {
		for call != nil && ctx.Err() == nil {
			_ = call(ctx)
			time.Sleep(20 * time.Millisecond)
		}
	})
	began := time.Now()
	succeed(t, "", append([]string{"backup", tempdir.New(t)}, flags...)...)
	return time.Since(began)
}

func TestBackupYieldsOnlyToClients(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			source := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3, Backend: backend})
			t.Setenv("VIEWLINE_COORDINATORS", strings.Join(source.Endpoints(), ","))
			c := clustertest.Clerk(t, source)
			require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) (err error) {
				for i := range 8000 { // two full records, which take 630 ms at 12 MB/s
					err = errors.Join(err, tx.Put(fmt.Sprintf("k%04d", i), nil))
				}
				return err
			}))
			time.Sleep(time.Second)
			put := func(ctx context.Context) error { return c.Put(ctx, "a", nil) }
			get := func(ctx context.Context) error {
				_, err := c.Get(ctx, "k0000")
				return err
			}
			staleScan := func(ctx context.Context) error {
				return c.ViewAgo(ctx, time.Second, func(s *clerk.Snapshot) (err error) {
					for _, err = range s.Scan(ctx, clerk.Key("k0000"), clerk.ScanOptions{}) {
					}
					return err
				})
			}
			const fast, slow = 200 * time.Millisecond, 600 * time.Millisecond
			require.Less(t, timeBackup(t, nil), fast)
			for name, call := range map[string]func(context.Context) error{"put": put, "get": get, "scan": staleScan} {
				require.Greater(t, timeBackup(t, call), slow, name)
			}
			require.Greater(t, timeBackup(t, nil, "--rate", "12"), slow)
			require.Less(t, timeBackup(t, put, "--rate", "0"), fast)

			primary, err := source.Primary(t.Context(), 1)
			require.NoError(t, err)
			require.NoError(t, source.Kill(1, primary%3+1))
			require.Greater(t, timeBackup(t, nil), slow, "a replica that does not respond may have clients")
		})
	}
}
