package server

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
)

// dialUntilRefused connects clients that read a key, and keeps them connected. It returns the error of the first
// one that cannot do so in time.
func dialUntilRefused(t *testing.T, options clerk.Options, timeout time.Duration) (clients int, err error) {
	connect := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		c, err := clerk.Dial(ctx, options)
		if err != nil {
			return err
		}
		t.Cleanup(func() { c.Close() })
		return c.View(ctx, func(s *clerk.Snapshot) error {
			_, err := s.GetMulti(ctx, "key")
			return err
		})
	}
	for ; err == nil; clients++ {
		require.Less(t, clients, 256)
		err = connect()
	}
	return clients - 1, err
}

func TestClientsLeaveConnectionsForOtherNodes(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.adjust = func(o *NodeOptions) { o.test.openFilesMax = 128 }
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		manager := f.manager(1)
		f.settle(manager)
		options := clerk.Options{Coordinators: f.addresses(1), Insecure: true, DialOptions: DialThrough(f.network, "")}
		clients, err := dialUntilRefused(f.T, options, time.Second)
		require.Greater(f, clients, 10)
		require.ErrorContains(f, err, "limit of 128 open files")
		f.start(2, 1)
		f.start(3, 1)
		f.settle(manager)
		require.Equal(f, 3, f.copiesOf("shard-1"))
	})
}

func TestLowLimitOfOpenFilesIsReportedAtTheStart(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{Shards: 3}, func(f *fleet) {
		logOf := func(limit uint64) string {
			var log bytes.Buffer
			f.logger = slog.New(slog.NewTextHandler(&log, nil))
			f.adjust = func(o *NodeOptions) { o.test.openFilesMax = limit }
			f.start(1)
			require.NoError(f, f.stop(1))
			return log.String()
		}
		require.Regexp(f, "WARN.*open files is too low.* limit=127 needed=128 replicas=4", logOf(127))
		require.NotContains(f, logOf(128), "open files")
	})
}

func TestIdleClientsAreLimitedByTheMemory(t *testing.T) {
	onBothBackends(t, provision.StoreLayout{}, func(f *fleet) {
		f.adjust = func(o *NodeOptions) { o.test.memoryBudget = 8 << 20 } // of a machine with 16 MiB
		f.start(1)
		require.NoError(f, f.stop(1))
		f.start(1, 1)
		manager := f.manager(1)
		f.settle(manager)
		options := clerk.Options{Coordinators: f.addresses(1), Insecure: true, DialOptions: DialThrough(f.network, "")}
		clients, err := dialUntilRefused(f.T, options, time.Second)
		require.Equal(f, 31, clients, "and the manager")
		require.ErrorIs(f, err, clerk.ErrOverloaded)
		require.ErrorContains(f, err, "limit of 32 clients, which follows from its memory of 16 MiB")
		require.Contains(f, operator.StreamLimitWarning(f.survey(1)), "(32 clients)")

		for range 40 { // refused clerks still follow the map, until there is no room for that either
			_, err = dialUntilRefused(f.T, options, 100*time.Millisecond)
			require.ErrorIs(f, err, clerk.ErrOverloaded)
		}
		require.LessOrEqual(f, f.nodes[1].node.counters()["connections_open"], uint64(2*32+32+10))
		f.start(2, 1)
		f.start(3, 1)
		f.settle(manager)
	})
}
