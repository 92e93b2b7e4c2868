package group

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/replication/vr/core"
)

// Calm is a set of faults to disable in a run, to find out which of them a failure depends on.
type Calm uint64

// faultSwitch disables one kind of fault. Its index is its bit in a Calm.
type faultSwitch struct {
	name  string
	apply func(*faultProfile)
}

// faultSwitches lists all switches. Disabling the first ones simplifies a trace the most.
func faultSwitches() []faultSwitch {
	return []faultSwitch{
		{"drift", func(m *faultProfile) { m.process.drift = false }},
		{"starved", func(m *faultProfile) { m.network.starved = [len(m.network.starved)]bool{} }},
		{"tail", func(m *faultProfile) { m.network.tail = 0 }},
		{"delay", func(m *faultProfile) { m.network.delayMax = momentsPerTick / 2 }},
		{"duplicate", func(m *faultProfile) { m.network.duplicate = 0 }},
		{"loss", func(m *faultProfile) { m.network.loss = 0 }},
		{"clog", func(m *faultProfile) { m.network.clog = 0 }},
		{"one-way", func(m *faultProfile) { m.network.oneWay = 0 }},
		{"partition", func(m *faultProfile) { m.network.partition = 0 }},
		{"isolate", func(m *faultProfile) { m.network.isolatePrimary = 0 }},
		{"slow-disk", func(m *faultProfile) { m.disk.slow = 0 }},
		{"power", func(m *faultProfile) { m.disk.powerFails = false }},
		{"pause", func(m *faultProfile) { m.process.pause = 0 }},
		{"stop", func(m *faultProfile) { m.process.stop = 0 }},
		{"crash-all", func(m *faultProfile) { m.process.crashAll = 0 }},
		{"crash-primary", func(m *faultProfile) { m.process.crashPrimary = 0 }},
		{"crash-at-step", func(m *faultProfile) { m.process.crashAtStep = 0 }},
		{"crash", func(m *faultProfile) { m.process.crash = 0 }},
		{"handover", func(m *faultProfile) { m.handover = handoverProfile{} }},
		{"freeze", func(m *faultProfile) { m.leases.frozen = 0 }},
		{"stale", func(m *faultProfile) { m.stale = staleProfile{} }},
		{"reconfiguration", func(m *faultProfile) { m.reconfiguration = reconfigurationProfile{} }},
		{"wipes", func(m *faultProfile) { m.wipes = wipeProfile{} }},
		{"witnesses", func(m *faultProfile) { m.witnesses = witnessProfile{} }},
		{"damage", func(m *faultProfile) { m.damage = damageProfile{} }},
		{"gather", func(m *faultProfile) { m.process.gather = 0 }},
		{"transfer-loss", func(m *faultProfile) { m.process.transferLoss = 0 }},
		{"slow", func(m *faultProfile) { m.slow = slowProfile{} }},
		{"chunks", func(m *faultProfile) { m.chunks = unchunked() }},
		{"reads", func(m *faultProfile) { m.client.reads = 0 }},
		{"misdirected", func(m *faultProfile) { m.client.misdirected = 0 }},
		{"filler", func(m *faultProfile) { m.client.fillerMax = 0 }},
		{"batches", func(m *faultProfile) { m.client.batchMax = 1 }},
		{"behind", func(m *faultProfile) { m.behind = writeBehindProfile{} }},
		{"checkpoints", func(m *faultProfile) { m.limits.checkpointEvery = core.OpNumber(1 << 40) }},
		{"archive", func(m *faultProfile) { m.archive = archiveProfile{} }},
	}
}

// String returns the names of the faults in the format of ParseCalm.
func (c Calm) String() string {
	var names []string
	for i, fault := range faultSwitches() {
		if c&(1<<i) != 0 {
			names = append(names, fault.name)
		}
	}
	return strings.Join(names, ",")
}

// ParseCalm parses a comma-separated list of fault names.
func ParseCalm(text string) (Calm, error) {
	var c Calm
	for name := range strings.SplitSeq(text, ",") {
		i := slices.IndexFunc(faultSwitches(), func(fault faultSwitch) bool { return fault.name == name })
		if i < 0 && name != "" {
			return 0, fmt.Errorf("sim: unknown fault %q; the faults are %v", name, ^Calm(0))
		} else if i >= 0 {
			c |= 1 << i
		}
	}
	return c, nil
}

func (c Calm) apply(m *faultProfile) {
	for i, fault := range faultSwitches() {
		if c&(1<<i) != 0 {
			fault.apply(m)
		}
	}
}

// Reduce minimizes a failing seed: it searches for fewer kinds of faults and a shorter safety phase that violate the
// same invariant. It returns those options and the report of a run with them. It runs at most tries candidates, and is
// deterministic.
func Reduce(options Options, tries int) (Options, Report) {
	options.Trace = nil
	best := Run(options)
	if best.Violation == nil {
		return options, best
	}
	try := func(candidate Options) bool {
		tries--
		if tries < 0 {
			return false
		}
		report := Run(candidate)
		if report.Violation == nil || report.Violation.Claim != best.Violation.Claim || report.Events > best.Events {
			return false
		}
		options, best = candidate, report
		return true
	}
	for progress := true; progress && tries > 0; {
		progress = false
		for i := range faultSwitches() {
			if candidate := options; candidate.Calm&(1<<i) == 0 {
				candidate.Calm |= 1 << i
				progress = try(candidate) || progress
			}
		}
		progress = shorten(options, best.Violation.Tick, try) || progress
	}
	return options, best
}

// shorten tries to end the safety phase earlier: first at the violation, then earlier and earlier.
func shorten(options Options, tick int, try func(Options) bool) (progress bool) {
	for _, eighths := range []int{8, 7, 6, 4, 2} {
		candidate := options
		candidate.TroubleTicks = max(1, tick*eighths/8)
		if options.TroubleTicks != 0 && candidate.TroubleTicks >= options.TroubleTicks {
			continue
		}
		if !try(candidate) {
			break
		}
		progress = true
	}
	return progress
}
