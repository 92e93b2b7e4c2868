//go:build e2e && unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
	"github.com/viewline/viewline/internal/testkit/workload"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/manage"
)

// fleet is a cluster of viewline start processes.
type fleet struct {
	testing.TB
	directory string
	nodes     []*startedStore
}

// newFleet starts one node, with two shards.
func newFleet(t testing.TB, backend string) *fleet {
	f := &fleet{TB: t, directory: t.TempDir()}
	f.nodes = append(f.nodes, startStore(t, freeAddress(t), "--dir", f.dir(0), "--shards", "2", "--backend", backend))
	return f
}

func (f *fleet) dir(node int) string { return filepath.Join(f.directory, strconv.Itoa(node)) }

func (f *fleet) addresses() (all []string) {
	for _, node := range f.nodes {
		all = append(all, node.Address)
	}
	return all
}

// run runs a command that must succeed, and returns its output.
func (f *fleet) run(arguments ...string) string {
	f.Helper()
	all := startedStore{Address: strings.Join(f.addresses(), ",")}
	return all.run(f, append(arguments, "--timeout", testutil.Timeout.String())...)
}

// decode runs a command, and parses its JSON output.
func decode[T any](f *fleet, arguments ...string) (value T) {
	f.Helper()
	require.NoError(f, json.Unmarshal([]byte(f.run(append(arguments, "-o", "json")...)), &value))
	return value
}

func (f *fleet) join(node int, address string) *startedStore {
	return startStore(f, address, "--dir", f.dir(node), "--join", strings.Join(f.addresses(), ","))
}

// grow starts further nodes, and waits until every group has three replicas.
func (f *fleet) grow(nodes int) {
	for len(f.nodes) < nodes {
		f.nodes = append(f.nodes, f.join(len(f.nodes), freeAddress(f)))
	}
	f.settle(f.nodes[nodes-1])
}

// replace kills a node, deletes its directory, and starts it again.
func (f *fleet) replace(node int) {
	require.NoError(f, f.nodes[node].command.Process.Kill())
	f.nodes[node].command.Wait()
	require.NoError(f, os.RemoveAll(f.dir(node)))
	f.nodes[node] = f.join(node, f.nodes[node].Address)
	f.settle(f.nodes[node])
}

// settle waits until the planner knows a new node, and has nothing left to do.
func (f *fleet) settle(newest *startedStore) {
	testutil.Eventually(f, "the planner is done", func() bool {
		status := decode[manage.Status](f, "nodes")
		return status.Settled() && len(status.Nodes) == len(f.nodes) && status.Node(newest.Node) != nil
	})
}

func (f *fleet) dial(hooks clerk.Hooks) *clerk.Clerk {
	c, err := clerk.Dial(f.Context(), clerk.Options{Coordinators: f.addresses(), Hooks: hooks})
	require.NoError(f, err)
	f.Cleanup(func() { c.Close() })
	return c
}

// load starts transfers, the mixed workload and two watchers. finish stops them, and checks all results.
func (f *fleet) load() (finish func()) {
	ctx, ledger, history := f.Context(), bank.NewLedger(500), mixed.New("mixed/a/", "mixed/b/")
	plain, recorded := f.dial(clerk.Hooks{}), f.dial(history.Hooks())
	f.Cleanup(history.Close)
	require.NoError(f, ledger.Setup(ctx, plain))
	require.NoError(f, history.Watch(ctx, recorded, mixed.WatchOptions{Name: "the watcher"}))
	require.NoError(f, history.Watch(ctx, recorded, mixed.WatchOptions{Name: "the restarting watcher", Restart: 50}))
	driver := workload.NewDriver(ctx)
	f.Cleanup(func() { driver.Finish() })
	options := workload.Options{Clerks: []*clerk.Clerk{plain}, Clients: 3, Timeout: testutil.Timeout, Pause: 20 * time.Millisecond}
	driver.Start(ledger.Step, options)
	options.Clerks = []*clerk.Clerk{recorded}
	driver.Start(history.Step, options)
	return func() {
		require.NoError(f, driver.Finish())
		require.Empty(f, ledger.Failures())
		require.Zero(f, ledger.Counts().Unknown)
		require.NoError(f, history.Failure())
		require.NoError(f, ledger.Check(ctx, plain))
		require.NoError(f, history.Check(ctx, recorded))
		counts := history.Counts()
		require.Positive(f, min(ledger.Counts().Committed, counts.Updates, counts.Scans, counts.Changes))
		f.Logf("%d transfers; mixed workload: %+v", ledger.Counts().Committed, counts)
	}
}

// reshard runs a shard command, and takes backups until its moves are done: a full one, and then incremental ones. It
// checks that they restore what the cluster had at the time of the last one, and returns the slots of each shard.
func (f *fleet) reshard(arguments ...string) (slots []int) {
	layout := decode[manage.Layout](f, append(arguments, "--no-wait")...)
	require.True(f, layout.Moving())
	testutil.Eventually(f, "a move has begun", func() bool {
		layout = decode[manage.Layout](f, "shard")
		return !layout.Moving() || layout.Moves[0].Begun
	})
	location := f.TempDir()
	last := decode[backup.Backup](f, "backup", location)
	testutil.Eventually(f, "the moves are done", func() bool {
		last = decode[backup.Backup](f, "backup", location, "--incremental")
		layout = decode[manage.Layout](f, "shard")
		return !layout.Moving()
	})
	require.Empty(f, layout.Failure)

	want := f.run("scan", "bank/", "--at", fmt.Sprint(uint64(last.Timestamp)))
	require.Contains(f, want, "/transfer/")
	restored := startStore(f, "127.0.0.1:0", "--dir", f.TempDir(), "--for-restore")
	restored.run(f, "restore", location)
	require.Equal(f, want, restored.run(f, "scan", "bank/"))
	require.NoError(f, restored.command.Process.Kill())
	for _, shard := range layout.Shards {
		slots = append(slots, shard.Slots)
	}
	return slots
}

// TestGrowthUnderLoad grows a cluster from one node, replaces nodes, and adds and removes shards. `make growth` runs it at full size.
func TestGrowthUnderLoad(t *testing.T) {
	nodes, replaced, shards := 3, 1, 4
	if os.Getenv("VIEWLINE_TEST_LONG") != "" {
		nodes, replaced, shards = 5, 5, 8
	}
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, backend)
			finish := f.load()
			f.grow(nodes)
			for node := range replaced {
				f.replace(node)
			}
			t.Log("replaced the nodes")

			f.run("upgrade", "--moves")
			grown, shrunk, remove := make([]int, shards), make([]int, shards), []string{"shard", "remove"}
			for i := range shards {
				if grown[i] = 1024 / shards; i < shards-2 {
					remove = append(remove, strconv.Itoa(i+1))
				} else {
					shrunk[i] = 512
				}
			}
			require.Equal(t, grown, f.reshard("shard", "add", "--count", strconv.Itoa(shards-2)))
			require.Equal(t, shrunk, f.reshard(remove...))
			finish()
		})
	}
}
