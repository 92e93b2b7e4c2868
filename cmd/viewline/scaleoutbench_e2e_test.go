//go:build e2e && linux

package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/verify/workload"
)

// By default, six nodes leave more than half of two cores to the clerks, the kernel and the resting clusters.
var nodeQuota = flag.Float64("quota", 0.15, "cores of each node in BenchmarkScaleOut")

const (
	scaleOutCallers = 64     // per node
	scaleOutKeys    = 10_000 // per node
	scaleOutLeadIn  = 400 * time.Millisecond
	scaleOutTurn    = time.Second
	// scaleOutTrialRounds is the number of turns by which the number of shards is chosen.
	scaleOutTrialRounds = 3
)

// quotaFleet is a cluster whose nodes each have a CPU quota.
type quotaFleet struct {
	*turnFleet
	interrupted context.Context
	shards      int
	cgroups     []cpuCgroup
	usage       quotaUsage
}

// quotaUsage has the sums over the timed parts of a cluster's turns.
type quotaUsage struct {
	seconds, cpuSeconds float64
	throttledPeriods    []float64 // by node
}

// BenchmarkScaleOut compares six nodes with three. Run it with -benchtime 1x -timeout 0. Its name has the backend, and
// the number of shards that a transaction touches.
//
// Each node gets a part of a core in its own cgroup. With cgroup v1, run it as root. With v2, which is untested, run it
// under `systemd-run --user --scope -p Delegate=yes`. A trial chooses the fastest number of shards for three nodes and
// for six, and these two clusters then take turns. If the busiest node does not use up its quota in most periods,
// something else limits the throughput: lower -quota.
func BenchmarkScaleOut(b *testing.B) {
	require.True(b, 0.02 <= *nodeQuota && *nodeQuota <= 1, "-quota is %v, need 0.02 to 1", *nodeQuota)
	b.Setenv("GOMAXPROCS", "1") // for the nodes
	// A signal must not skip the cleanups, which remove the cgroups.
	ctx, stop := signal.NotifyContext(b.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process
	for _, spread := range []int{1, 2} {
		for _, backend := range []string{"vr", "raft"} {
			b.Run(fmt.Sprintf("%s/%d", backend, spread), func(b *testing.B) {
				six, three := fastestFleet(ctx, b, backend, 6, spread), fastestFleet(ctx, b, backend, 3, spread)
				rates := alternate(*turnRounds, six.turn, three.turn)
				reportPairedRatio(b, rates[0], rates[1])
				six.report(b, mean(rates[0]))
				three.report(b, mean(rates[1]))
			})
		}
	}
}

// fastestFleet compares clusters with one, two and three shard replicas per node, and stops all but the fastest.
func fastestFleet(ctx context.Context, b *testing.B, backend string, nodes, spread int) *quotaFleet {
	var (
		fleets []*quotaFleet
		turns  []func() float64
		means  []float64
	)
	for shards := max(nodes/3, spread); shards <= nodes; shards += nodes / 3 {
		f := newQuotaFleet(ctx, b, backend, nodes, shards)
		f.setLoad(spread)
		fleets, turns = append(fleets, f), append(turns, f.turn)
	}
	for i, rates := range alternate(scaleOutTrialRounds, turns...) {
		means = append(means, mean(rates))
		b.ReportMetric(means[i], fmt.Sprintf("trial-commits/s-%d-nodes-%d-shards", nodes, fleets[i].shards))
	}
	best := slices.Index(means, slices.Max(means))
	fastest := fleets[best]
	for _, f := range slices.Delete(fleets, best, best+1) {
		for _, c := range f.callers.Clerks {
			require.NoError(b, c.Close())
		}
		for _, node := range f.List() {
			require.NoError(b, node.Kill())
		}
	}
	fastest.usage = quotaUsage{throttledPeriods: make([]float64, nodes)}
	return fastest
}

func newQuotaFleet(ctx context.Context, b *testing.B, backend string, nodes, shards int) *quotaFleet {
	require.NoError(b, ctx.Err())
	f := &quotaFleet{interrupted: ctx, shards: shards, usage: quotaUsage{throttledPeriods: make([]float64, nodes)}}
	for range nodes {
		f.cgroups = append(f.cgroups, newCPUCgroup(b, *nodeQuota))
	}
	// A throttled primary must not be taken for a failed one.
	f.turnFleet = newTurnFleet(b, nodes, nodes*scaleOutKeys,
		"--shards", strconv.Itoa(shards), "--backend", backend, "--election-timeout", "1s")
	if shards > 1 { // an only shard stays beside the coordinator's primary
		f.spreadPrimaries()
	}
	for i, group := range f.cgroups {
		group.write(b, "cgroup.procs", f.node(i).Process.Pid())
	}
	return f
}

// spreadPrimaries gives each shard's primary a node of its own. The planner would take minutes of load to do that.
func (f *quotaFleet) spreadPrimaries() {
	replicas := decode[struct{ Replicas []operator.Replica }](f.fleet, "status").Replicas
	var chosen []operator.Replica
	for attempt := 0; len(chosen) < f.shards; attempt++ {
		require.Less(f, attempt, 1000, "the replicas are uneven")
		chosen = nil
		for _, i := range rand.Perm(len(replicas)) {
			r := replicas[i]
			conflicts := func(other operator.Replica) bool { return other.Group == r.Group || other.Address == r.Address }
			if r.Group != 0 && !slices.ContainsFunc(chosen, conflicts) {
				chosen = append(chosen, r)
			}
		}
	}
	for _, r := range chosen {
		f.run("transfer", fmt.Sprint(r.Group), fmt.Sprint(r.Replica))
	}
}

// setLoad makes the callers read and write two keys, on one shard or on two.
func (f *quotaFleet) setLoad(spread int) {
	f.callers.Clients = len(f.List()) * scaleOutCallers
	f.step = func(ctx context.Context, c *workload.Client) error {
		first := benchKey(c.Random.IntN(f.keys))
		second := first
		for second == first || (c.Clerk.ShardOf(first) == c.Clerk.ShardOf(second)) != (spread == 1) {
			second = benchKey(c.Random.IntN(f.keys))
		}
		keys := []string{first, second}
		return benchload.Update(ctx, c.Clerk, keys, keys, f.value)
	}
}

func (f *quotaFleet) turn() float64 {
	require.NoError(f, f.interrupted.Err())
	addCounters := func(sign float64) {
		for i, group := range f.cgroups {
			f.usage.cpuSeconds += sign * hostload.ReadProcess(f.node(i).Process.Pid()).CPU.Seconds()
			f.usage.throttledPeriods[i] += sign * group.throttledPeriods(f)
		}
	}
	return f.rate(scaleOutLeadIn, func() {
		began := time.Now()
		addCounters(-1)
		time.Sleep(scaleOutTurn)
		addCounters(1)
		f.usage.seconds += time.Since(began).Seconds()
	})
}

func (f *quotaFleet) report(b *testing.B, rate float64) {
	nodes, cores := len(f.List()), f.usage.cpuSeconds/f.usage.seconds
	for unit, value := range map[string]float64{
		"shards":        float64(f.shards),
		"commits/s":     rate,
		"CPU-µs/commit": 1e6 * cores / rate,
		"%-of-quotas":   100 * cores / (*nodeQuota * float64(nodes)),
		"%-throttled":   100 * slices.Max(f.usage.throttledPeriods) * quotaPeriod.Seconds() / f.usage.seconds,
	} {
		b.ReportMetric(value, fmt.Sprintf("%s-%d-nodes", unit, nodes))
	}
}
