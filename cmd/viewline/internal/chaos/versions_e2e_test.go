//go:build e2e

// scripts/mixed-versions.sh also copies this file into the latest release, so it must compile there.

package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/internal/verify/workload"
)

var (
	mixedFlag = flag.Bool("mixed-versions", false, "run TestMixedVersions")
	pauseFlag = flag.Duration("pause", joinedPause, "the unit of the clients' pauses in TestMixedVersions")
	kindsFlag = flag.String("kinds", "", "the kinds of fault of TestMixedVersions, separated by spaces")
)

// modelRound limits one history of the model, because shards keep the outcomes that it needs for only ten minutes.
const modelRound = 2 * time.Minute

// TestMixedVersions runs chaos and the workload of package model with a -binary that starts nodes of two versions.
func TestMixedVersions(t *testing.T) {
	if !*mixedFlag {
		t.Skip("run `make long ONLY=mixed-versions`")
	}
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run("chaos-"+backend, func(t *testing.T) { newVersionsRun(t, backend).runChaos(t) })
		for left := max(*holdFlag, time.Second); left > 0 && !t.Failed(); left -= modelRound {
			t.Run("model-"+backend, func(t *testing.T) {
				newVersionsRun(t, backend).runModel(t, min(left, modelRound))
			})
		}
	}
}

// versionsRun is a run on nodes of two versions.
type versionsRun struct {
	*run
	mu     sync.Mutex
	served map[uint32]map[string]uint64 // commits, by group and by the version of its primary
}

func newVersionsRun(t *testing.T, backend string) *versionsRun {
	options := Options{
		Binary: *binaryFlag, Backend: backend, Duration: *holdFlag, Kinds: strings.Fields(*kindsFlag), Moves: true,
		Seed: rand.Uint64(), Say: func(line string) { t.Log(line) },
	}
	require.NoError(t, options.Validate())
	options.setDefaults()
	r := &run{
		options: options, random: rand.New(rand.NewPCG(options.Seed, 0)), pause: *pauseFlag,
		result:    Result{Partitions: options.Partitions, Kinds: map[string]int{}},
		directory: t.TempDir(),
	}
	t.Cleanup(func() {
		assert.NoError(t, r.close())
		if t.Failed() {
			kept := filepath.Dir(r.directory) + "-failed"
			assert.NoError(t, os.Rename(r.directory, kept))
			t.Log("the nodes' data and logs stay in", kept)
		}
	})
	return &versionsRun{run: r, served: map[uint32]map[string]uint64{0: {}, 1: {}, 2: {}}}
}

func (r *versionsRun) runChaos(t *testing.T) {
	require.NoError(t, r.start(t.Context(), r.directory))
	func() {
		r.startLoad(t.Context())
		defer func() {
			r.stopLoad()
			require.NoError(t, r.loadErr)
		}()
		r.withBothPrimaries(t, func() { require.NoError(t, r.runRounds(t.Context())) })
	}()
	r.result.Commits, r.result.Conflicts = r.commits.Load(), r.conflicts.Load()
	r.result.Gets, r.result.Registers = int(r.checker.gets.Load()), r.registers.Counts()
	require.NoError(t, r.check(t.Context()))
	t.Logf("result: %d commits, %d faults, %d moves", r.result.Commits, len(r.result.Faults), r.moves.Load())
}

// startThreeNodes gives each process a replica of every group, so that shards can share one with the coordinator.
func (r *versionsRun) startThreeNodes(ctx context.Context, t *testing.T) {
	layout, err := cluster.LocalLayout(r.directory, 3, r.options.Shards, 3)
	require.NoError(t, err)
	layout.Backend = r.options.Backend
	for i := range layout.Shards {
		layout.Shards[i].Replicas = layout.Coordinator
	}
	r.cluster, err = process.Start(ctx, process.Options{Binary: r.options.Binary, Layout: layout})
	require.NoError(t, err)
	r.target, r.network = r.cluster, &network{}
	require.NoError(t, r.enableMoves(ctx))
}

func (r *versionsRun) runModel(t *testing.T, duration time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), duration+auditTimeout)
	defer cancel()
	r.startThreeNodes(ctx, t)
	dial := func(number int, configure func(*clerk.Options)) *clerk.Clerk {
		options := r.clerkOptions()
		configure(&options)
		if number == 2 || number == 3 { // one with a cache, and one without
			delay := func() time.Duration { return rand.N(100 * time.Millisecond) }
			options.DialOptions = append(options.DialOptions, model.DelayCommits(delay))
		}
		c, err := clerk.Dial(ctx, options)
		require.NoError(t, err)
		r.clerks = append(r.clerks, c)
		return c
	}
	load := model.New(model.Options{
		Seed: r.options.Seed, Dial: dial, Libraries: true, Pause: max(10*r.pause, time.Millisecond),
	})
	defer load.Stop()
	require.NoError(t, load.Start(ctx))
	r.withBothPrimaries(t, func() {
		for began := time.Now(); time.Since(began) < duration || r.checkMoved() != nil; {
			require.NoError(t, r.moveSlots(ctx, &workload.Client{Random: r.random}))
			r.failPrimary(ctx, t, r.random.Uint32N(3))
		}
	})
	load.Stop()
	require.NoError(t, r.awaitMoves(ctx))
	require.NoError(t, load.Resolve(ctx))
	require.NoError(t, load.Check())
	require.NoError(t, r.compareStates(ctx))
	counts := load.Counts()
	require.Positive(t, min(counts["get"], counts["put"], counts["events of the keys"]), "too little load: %v", counts)
	t.Logf("result: %d transactions, %d moves; not exercised: %q", counts["transactions"], r.moves.Load(),
		slices.DeleteFunc(model.Coverage(), func(event string) bool { return counts[event] > 0 }))
}

// failPrimary ends the process of a group's primary, or of all its members, and lets the group work after the restart.
func (r *versionsRun) failPrimary(ctx context.Context, t *testing.T, group uint32) {
	inject := []func(context.Context, uint32) ([]process.Node, error){
		r.killPrimary, r.killPrimary, r.terminatePrimary, r.killAll,
	}
	nodes, err := inject[r.random.IntN(len(inject))](ctx, group)
	require.NoError(t, err)
	t.Log(time.Now().Format(time.StampMilli), "ended", nodes)
	time.Sleep(time.Second)
	require.NoError(t, r.restart(ctx, nodes, nil))
	require.NoError(t, r.cluster.AwaitHealthy(ctx))
	time.Sleep(3 * time.Second)
}

// withBothPrimaries calls injectFaults, and then adds failovers until both versions have served every group.
func (r *versionsRun) withBothPrimaries(t *testing.T, injectFaults func()) {
	var counting sync.WaitGroup
	defer counting.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	counting.Go(func() { r.countServed(ctx) })
	injectFaults()
	limited, cancel := context.WithTimeout(ctx, activityTimeout)
	defer cancel()
	for group := range r.served {
		for r.versionsServed(group) < 2 {
			t.Logf("group %d has not had primaries of both versions yet", group)
			r.failPrimary(limited, t, group)
		}
	}
	stop()
	counting.Wait()
	t.Logf("result: clerks of %s; commits by group and primary: %s", buildinfo.Version,
		strings.ReplaceAll(fmt.Sprint(r.served), "map", ""))
}

func (r *versionsRun) versionsServed(group uint32) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.served[group])
}

// countServed counts what a primary commits between two surveys in one view, while a member has the other version:
// transactions for a shard, and log entries for the coordinator.
func (r *versionsRun) countServed(ctx context.Context) {
	commits := func(replica operator.Replica) uint64 {
		if replica.Group == cluster.CoordinatorGroup {
			return replica.Commit
		}
		return counters.OfShard(replica.Counters).Committed
	}
	primaries := map[uint32]operator.Replica{}
	for env.Pause(ctx, time.Second) {
		replicas := r.cluster.Survey(ctx)
		for _, now := range replicas {
			if now.Role != "primary" || !now.Serving {
				continue
			}
			before := primaries[now.Group]
			primaries[now.Group] = now
			isMixed := slices.ContainsFunc(replicas, func(peer operator.Replica) bool {
				return peer.Group == now.Group && peer.Error == "" && peer.Version != now.Version
			})
			if isMixed && before.Replica == now.Replica && before.View == now.View && commits(now) > commits(before) {
				r.mu.Lock()
				r.served[now.Group][now.Version] += commits(now) - commits(before)
				r.mu.Unlock()
			}
		}
	}
}
