//go:build e2e

package process_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/process"
)

// load increments some keys in a loop. No transaction may fail.
type load struct {
	added atomic.Int64
	stop  context.CancelFunc
	work  sync.WaitGroup
}

func startLoad(t *testing.T, options clerk.Options) *load {
	t.Helper()
	c, err := clerk.Dial(within(t), options)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	l := &load{stop: cancel}
	for caller := range 4 {
		l.work.Go(func() {
			for ctx.Err() == nil {
				limited, end := context.WithTimeout(t.Context(), 30*time.Second) // also the last one ends
				err := c.Update(limited, func(tx *clerk.Txn) error { return addOne(limited, tx, caller) })
				end()
				if err != nil {
					t.Errorf("a transaction failed: %v", err)
					return
				}
				l.added.Add(1)
			}
		})
	}
	t.Cleanup(func() {
		l.end()
		require.NoError(t, c.Close())
	})
	return l
}

func addOne(ctx context.Context, tx *clerk.Txn, caller int) error {
	for _, oid := range []string{fmt.Sprint("count", caller), "other" + fmt.Sprint(caller)} {
		value, err := tx.Get(ctx, oid)
		if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		number, _ := strconv.Atoi(string(value)) // 0 at first
		if err := tx.Put(oid, []byte(strconv.Itoa(number+1))); err != nil {
			return err
		}
	}
	return nil
}

func (l *load) end() {
	l.stop()
	l.work.Wait()
}

// advances waits until more transactions have committed.
func (l *load) advances(t *testing.T) {
	t.Helper()
	for until := l.added.Load() + 20; l.added.Load() <= until; { // on any machine, so the limit is for each
		before := l.added.Load()
		testutil.Within(t, func() bool { return l.added.Load() > before }, 30*time.Second, 5*time.Millisecond)
	}
}

// TestSwitchingOverToTLS: a plaintext cluster switches to TLS in a rolling restart, while transactions continue.
func TestSwitchingOverToTLS(t *testing.T) {
	t.Parallel()
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			layout, err := cluster.LocalLayout(t.TempDir(), 3, 2, 3)
			require.NoError(t, err)
			layout.ShareNodes()
			layout.Backend = backend
			binary, err := os.Executable()
			require.NoError(t, err)
			c, err := process.Start(within(t), process.Options{Binary: binary, Layout: layout, Environment: []string{nodeVariable + "=1"}})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			plain := startLoad(t, clerk.Options{Coordinators: c.Coordinators()})
			plain.advances(t)

			layout.TLS = true
			made, err := cluster.Initialise(layout)
			require.NoError(t, err)
			dial, err := provision.DialWith(made.TLS.User)
			require.NoError(t, err)
			rewrite(t, c, layout, nil, func(address, text string) string {
				return text + fmt.Sprintf("\n[tls]\ndirectory = %q\nmode = \"prefer\"\nadministrators = [\"admin\"]\n",
					filepath.Join("..", "nodes", strings.ReplaceAll(address, ":", "_")))
			}, plain)
			secured := startLoad(t, clerk.Options{Coordinators: c.Coordinators(), Identity: made.TLS.User})
			secured.advances(t)
			plain.end()
			rewrite(t, c, layout, dial, func(_, text string) string {
				return strings.Replace(text, `mode = "prefer"`, `mode = "require"`, 1)
			}, secured)
			secured.end()

			_, err = clerk.Dial(within(t), clerk.Options{Coordinators: c.Coordinators()})
			require.ErrorIs(t, err, clerk.ErrDenied)
			requireSum(t, clerk.Options{Coordinators: c.Coordinators(), Identity: made.TLS.User}, plain.added.Load()+secured.added.Load())
		})
	}
}

// rewrite changes the files of all nodes, and restarts one process after the other.
func rewrite(t *testing.T, c *process.Cluster, layout *cluster.Layout, dial []grpc.DialOption, change func(address, text string) string, during *load) {
	t.Helper()
	for _, first := range c.Nodes(cluster.CoordinatorGroup) {
		address := c.Address(first)
		for _, group := range c.Groups() {
			file := filepath.Join(layout.Directory, cluster.NodeName(group.ID, first.Replica), cluster.NodeFile)
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(file, []byte(change(address, string(text))), 0o600))
		}
		require.NoError(t, c.Terminate(within(t), first))
		require.NoError(t, c.Restart(first))
		require.NoError(t, operator.AwaitHealthy(within(t), c.Groups(), dial...))
		during.advances(t)
	}
}

// requireSum compares what the load has added with what is stored.
func requireSum(t *testing.T, options clerk.Options, want int64) {
	t.Helper()
	c, err := clerk.Dial(within(t), options)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	sum := int64(0)
	for caller := range 4 {
		value, err := c.Get(within(t), fmt.Sprint("count", caller))
		require.NoError(t, err)
		number, err := strconv.ParseInt(string(value), 10, 64)
		require.NoError(t, err)
		sum += number
	}
	require.Equal(t, want, sum)
}
