//go:build e2e && unix

package main

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

// load starts transfers, the mixed workload and two watchers. finish stops them, and checks all results.
func (f *fleet) load() (finish func()) {
	ctx, ledger := f.Context(), bank.NewLedger(500)
	history := model.NewLoad(model.LoadOptions{Prefixes: []string{"mixed/a/", "mixed/b/"}, NoFaults: true})
	plain := f.dial(clerk.Hooks{})
	recorded, err := history.Dial(ctx, clerk.Options{Coordinators: f.Coordinators()})
	require.NoError(f, err)
	f.Cleanup(func() { recorded.Close() })
	f.Cleanup(history.Close)
	require.NoError(f, ledger.Setup(ctx, plain))
	require.NoError(f, history.Watch(ctx, recorded, model.WatchOptions{Name: "the watcher"}))
	require.NoError(f, history.Watch(ctx, recorded, model.WatchOptions{Name: "the restarting watcher", Restart: 50}))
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
		require.True(f, last.Incremental, "a move loses no writes")
		layout = decode[manage.Layout](f, "shard")
		return !layout.Moving()
	})
	require.Empty(f, layout.Failure)

	want := f.run("scan", "bank/", "--at", fmt.Sprint(uint64(last.Timestamp)))
	require.Contains(f, want, "/transfer/")
	restored := startStore(f, "127.0.0.1:0", "--dir", f.TempDir(), "--for-restore")
	restored.run(f, "restore", location)
	require.Equal(f, want, restored.run(f, "scan", "bank/"))
	require.NoError(f, restored.Kill())
	for _, shard := range layout.Shards {
		slots = append(slots, shard.Slots)
	}
	return slots
}

// TestGrowthUnderLoad grows a cluster from one node, replaces nodes, and adds and removes shards.
// `make long ONLY=growth` runs it at full size.
func TestGrowthUnderLoad(t *testing.T) {
	nodes, replaced, shards := 3, 1, 4
	if testutil.Long() {
		nodes, replaced, shards = 5, 5, 8
	}
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, backend)
			finish := f.load()
			f.grow(nodes)
			for node := range replaced {
				f.replace(f.node(node))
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
