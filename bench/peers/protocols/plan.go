package main

import (
	"time"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The backends, by their names in the harness.
const (
	hashicorpBolt = "raft"
	hashicorpWAL  = "raft/wal"
	etcdWAL       = "etcd/wal"
	vrWAL         = "vr/wal"
)

// allBackends is in the order of comparison: from one to the next, the log store, the library and the protocol change.
func allBackends() []string { return []string{hashicorpBolt, hashicorpWAL, etcdWAL, vrWAL} }

func walBackends() []string { return allBackends()[1:] }

// The scenarios, by their names in the results. A leading number without a unit is the size of the group.
const (
	fsyncCheck    = "fsync check"
	oneProposer   = "1 proposer"
	manyProposers = "64 proposers"
	threeReplicas = "3 replicas"
	threeDelayed  = "3: delay"
	threeLagging  = "3: lag"
	fiveReplicas  = "5 replicas"
	fiveTwoKilled = "5: two killed"
	fiveLagging   = "5: lag"
)

const (
	roundTrip = 80 * time.Millisecond
	// lagBytes is less than a checkpoint interval, so every backend catches up from the log.
	lagBytes = 32 << 20
)

// scenario is a load, a failure or, with neither, the check of the fsyncs.
type scenario struct {
	name     string
	backends []string
	rounds   int
	groups   int // that fail at the same time
	load     *backends.Load
	failure  *backends.Failure
}

// plan is the whole comparison.
type plan struct {
	trial     bool
	scenarios []scenario
}

func newPlan(trial bool) plan {
	throughput := func(name string, proposers int) scenario {
		load := &backends.Load{Proposers: proposers, Warmup: 500 * time.Millisecond, Duration: 5 * time.Second}
		if trial {
			load.Warmup, load.Duration = load.Warmup/10, load.Duration/10
		}
		return scenario{name: name, backends: allBackends(), rounds: 6, load: load}
	}
	failover := func(name string, rounds, groups int, failure backends.Failure) scenario {
		return scenario{name: name, backends: walBackends(), rounds: rounds, groups: groups, failure: &failure}
	}
	p := plan{trial: trial, scenarios: []scenario{
		{name: fsyncCheck, backends: allBackends(), rounds: 1},
		throughput(oneProposer, 1),
		throughput(manyProposers, 64),
		// A group that waits for timeouts needs little CPU time, but one that copies a log needs the whole machine.
		failover(threeReplicas, 6, 6, backends.Failure{Replicas: 3}),
		failover(threeDelayed, 8, 8, backends.Failure{Replicas: 3, RoundTrip: roundTrip}),
		failover(threeLagging, 9, 1, backends.Failure{Replicas: 3, LagBytes: lagBytes}),
		failover(fiveReplicas, 6, 4, backends.Failure{Replicas: 5}),
		failover(fiveTwoKilled, 6, 4, backends.Failure{Replicas: 5, KillSuccessor: true}),
		failover(fiveLagging, 9, 1, backends.Failure{Replicas: 5, LagBytes: lagBytes}),
	}}
	for i := 0; trial && i < len(p.scenarios); i++ {
		p.scenarios[i].rounds = 1
	}
	return p
}

// setting is a backend in a scenario.
type setting struct {
	scenario
	backend string
}

func (s setting) String() string { return s.name + ", " + s.backend }

type step = runner.Step[setting]

// steps interleaves the backends of each scenario.
func (p plan) steps() (steps []step) {
	for _, s := range p.scenarios {
		var settings []setting
		for _, backend := range s.backends {
			settings = append(settings, setting{s, backend})
		}
		steps = append(steps, runner.Schedule([][]setting{settings}, s.rounds, nil)...)
	}
	return steps
}
