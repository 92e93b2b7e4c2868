// Package failcall tests an operation of many steps by failing each of its calls in turn.
//
// [Run] runs a scenario once without faults, to learn the calls of its operation. It then runs the scenario again for
// each call, and for each way in which that kind of call can fail. Every run has a new cluster in virtual time:
//
//	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
//	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
//		healthy, faulty := clustertest.Clerk(t, c), in.Clerk(t, c)
//		fill(t, healthy)
//		var file bytes.Buffer
//		err := in.Do(t, func(ctx context.Context) error { return export(ctx, faulty, in.Writer(&file)) })
//		if err == nil {
//			requireComplete(t, healthy, file.Bytes())
//		}
//	})
//
// The calls are the reads, scans, watch polls, timestamp requests and commits of a clerk, and whatever the scenario
// passes through [Injector.Call]. They are counted and failed only during [Injector.Do], so the scenario can use the
// same clerk to prepare, check and repeat the operation. faults.go lists the faults.
//
// Calls are numbered by kind, and a run is a subtest such as "vr/scan_3/snapshot_too_old". Select one with -run, and
// set VIEWLINE_TEST_ALL_CALLS=1, as `make long ONLY=all-calls` does, if it is not in the sample.
package failcall

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// EachCall is a value of Options.Runs. It fails every call once, and varies the fault from call to call.
const EachCall = -1

// Options configure Run.
type Options struct {
	// Cluster describes the cluster of each run. Without a Backend, Run tests both. Groups have one replica by default,
	// because the faults are injected at the client.
	Cluster cluster.Options
	// Runs limits the runs with a fault on each backend; 0 means all. The sample has as many different faults as possible.
	// Set it with testutil.Size, so that `make long ONLY=full` selects the test.
	Runs int
	// Always names a fault that is injected at every call, in addition to the sample.
	Always string
	// Timeout is the time limit of the operation's context. The default is 3 seconds. A temporary outage lasts half as
	// long, so give a step of the operation a shorter timeout than that to see it expire.
	Timeout time.Duration
}

// Scenario prepares an operation, runs it with one call of Injector.Do, and checks the result. Runs are
// parallel, so they must not share variables.
type Scenario func(t *testing.T, c *cluster.Cluster, in *Injector)

// target is one fault at the nth call of a kind, counted from 1.
type target struct {
	kind  string
	nth   int
	fault fault
}

// Run runs a scenario without faults, and then once for each fault of each call. It fails the test if the operation
// fails without a fault, or if a fault cannot be injected.
func Run(t *testing.T, options Options, scenario Scenario) {
	t.Helper()
	options.Timeout = cmp.Or(options.Timeout, 3*time.Second)
	options.Cluster.Coordinators = cmp.Or(options.Cluster.Coordinators, 1)
	options.Cluster.Replicas = cmp.Or(options.Cluster.Replicas, 1)
	backends := []string{cluster.BackendVR, cluster.BackendRaft}
	if options.Cluster.Backend != "" {
		backends = []string{options.Cluster.Backend}
	}
	for _, backend := range backends {
		options.Cluster.Backend = backend
		t.Run(backend, func(t *testing.T) { options.runAll(t, scenario) })
	}
}

func (o Options) runAll(t *testing.T, scenario Scenario) {
	targets := o.run(t, scenario, target{}).targets()
	if t.Failed() {
		return
	}
	if len(targets) == 0 {
		t.Fatal("failcall: the operation made no calls; it must use Injector.Clerk or Injector.Call, within Injector.Do")
	}
	if o.Runs != 0 && os.Getenv("VIEWLINE_TEST_ALL_CALLS") == "" {
		sampled := sample(slices.Clone(targets), o.Runs, t.Name())
		targets = slices.DeleteFunc(targets, func(next target) bool {
			return next.fault.name != o.Always && !slices.Contains(sampled, next)
		})
	}
	for _, next := range targets {
		t.Run(fmt.Sprintf("%s %d/%s", next.kind, next.nth, next.fault.name), func(t *testing.T) {
			t.Parallel()
			// The number of calls can depend on the scheduler. If a run has too few, fail an earlier one instead.
			for ; next.nth > 0; next.nth-- {
				if o.run(t, scenario, next).Fired() || t.Failed() {
					return
				}
			}
			t.Error("failcall: the fault was never injected")
		})
	}
}

func (o Options) run(t *testing.T, scenario Scenario, at target) *Injector {
	in := &Injector{timeout: o.Timeout, target: at, calls: map[string][][]fault{}}
	clustertest.Run(t, o.Cluster, func(t *testing.T, c *cluster.Cluster) { scenario(t, c, in) })
	return in
}

// targets returns every fault of every call that was counted.
func (in *Injector) targets() (all []target) {
	for _, kind := range slices.Sorted(maps.Keys(in.calls)) {
		for i, faults := range in.calls[kind] {
			for _, f := range faults {
				all = append(all, target{kind: kind, nth: i + 1, fault: f})
			}
		}
	}
	return all
}

// sample chooses n targets, or one for EachCall, by a seed. It repeats a fault only after it has chosen all others.
func sample(targets []target, n int, seed string) (chosen []target) {
	random := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(seed))), 0))
	random.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	rounds, uses := make([][]target, len(targets)), map[string]int{}
	for _, next := range targets {
		round := uses[next.fault.name]
		rounds[round] = append(rounds[round], next)
		uses[next.fault.name]++
	}
	if n == EachCall {
		return firstOfEachCall(slices.Concat(rounds...))
	}
	return slices.Concat(rounds...)[:min(n, len(targets))]
}

func firstOfEachCall(targets []target) (chosen []target) {
	for _, next := range targets {
		sameCall := func(other target) bool { return other.kind == next.kind && other.nth == next.nth }
		if !slices.ContainsFunc(chosen, sameCall) {
			chosen = append(chosen, next)
		}
	}
	return chosen
}
