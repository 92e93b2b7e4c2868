// Package clustertest runs a whole cluster in a test's process and a temporary directory, and stops it when the test ends.
//
//	clustertest.Run(t, cluster.Options{}, func(t *testing.T, c *cluster.Cluster) {
//		connected := clustertest.Clerk(t, c)
//		...
//	})
//
// Run uses virtual time and an in-memory network, so timeouts cost no time and do not depend on the speed of the machine. Start
// uses real time and loopback ports, for tests that involve sockets or other processes.
//
// A test can kill the replica that serves a key, and start it again:
//
//	shard := connected.ShardOf("alice")
//	primary, err := c.Primary(t.Context(), shard)
//	err = c.Kill(shard, primary)
//	err = c.Restart(shard, primary)
//
// Node and network faults are methods of cluster.Cluster. Primary returns a group's serving primary; group 0 is the
// coordinator, and a shard's group has the shard's id. Transfer moves the primary role. Kill and Drain stop a node, and Restart
// starts it again. Pause and Resume make it hang. Cut, Partition, Isolate and Heal control the network between replicas.
// AddNode, RenewNode and ChangeMembers change a group's membership. AwaitHealthy waits until all replicas have caught up. See
// example_test.go.
//
// [Faults] injects the other failures that a program must handle: a commit that conflicts with another transaction, and a
// commit whose outcome is unknown. The test chooses the commit:
//
//	faults := clustertest.NewFaults(t, c)
//	program := clustertest.ClerkWith(t, c, faults.Options())
//	faults.NextCommitConflicts(nil)
//	err := reserve(ctx, program, "seat 1", "alice") // its function runs twice
//
// [Unreachable] makes a whole shard hang. faults_test.go has an example of each fault.
//
// The functions of this package must be called from the test's goroutine.
package clustertest

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// startTimeout limits how long a cluster may take to start.
const startTimeout = 2 * time.Minute

// Run starts a cluster as Start does, but on an in-memory network in a testing/synctest bubble, and calls test in that bubble.
// Time is virtual: it advances only while all goroutines of the test and the cluster are blocked. A message takes 1 ms.
// On Linux, the data is in /dev/shm if that has room, unless Options.Directory, TMPDIR or GOTMPDIR is set.
//
// The rules of testing/synctest apply. Call t.Run and t.Parallel outside of test, do not wait for sockets or processes in it, and
// stop every goroutine that it starts. Connect with Clerk, ClerkWith or Cluster.ClerkOptions: the addresses are not real ports.
func Run(t *testing.T, options cluster.Options, test func(t *testing.T, c *cluster.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		options.Network = memnet.New()
		test(t, Start(t, options))
	})
}

// Start starts a cluster and stops it when the test ends. By default it has 3 coordinator replicas and 2 shards
// with 3 replicas each, in a temporary directory. If the cluster does not start, the test fails.
func Start(t testing.TB, options cluster.Options) *cluster.Cluster {
	t.Helper()
	if options.Directory == "" {
		options.Directory = tempdir.New(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	c, err := cluster.Start(ctx, options)
	if err != nil {
		t.Fatalf("clustertest: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("clustertest: %v", err)
		}
	})
	bubble.Settle()
	return c
}

// Clerk connects a clerk and closes it when the test ends.
func Clerk(t testing.TB, c *cluster.Cluster) *clerk.Clerk { return ClerkWith(t, c, clerk.Options{}) }

// ClerkWith is Clerk with additional options. It sets the coordinator's addresses, the network and, if there is none, the identity.
func ClerkWith(t testing.TB, c *cluster.Cluster, options clerk.Options) *clerk.Clerk {
	t.Helper()
	options.Coordinators = c.Endpoints()
	options.DialOptions = append(c.ClerkOptions().DialOptions, options.DialOptions...)
	options.Identity = cmp.Or(options.Identity, c.Identity())
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	connected, err := clerk.Dial(ctx, options)
	if err != nil {
		t.Fatalf("clustertest: %v", err)
	}
	t.Cleanup(func() {
		if err := connected.Close(); err != nil {
			t.Errorf("clustertest: %v", err)
		}
	})
	bubble.Settle()
	return connected
}
