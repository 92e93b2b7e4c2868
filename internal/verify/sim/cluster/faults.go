package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
)

// fault is a kind of fault.
type fault uint8

const (
	faultCrash fault = iota
	faultCrashGroup
	faultCrashAll
	faultIsolate
	faultOneWay
	faultFreezeGroup
	faultSever
	faultFreeze
	faultHandover
	faultClerkCrash
	faultClerkCut
	faultSuspend
	faultCount
)

// injectFaults injects random faults, which may overlap, until the fault phase is over.
func (c *cluster) injectFaults() {
	p, end := &c.params, c.world.Now()+c.params.Trouble
	weights, sum := p.faultWeights()
	for c.world.Now() < end && !c.callersDone() {
		c.sleep(c.random.Span(0, 2*p.FaultEvery))
		if sum == 0 || c.callersDone() {
			continue
		}
		draw, kind := c.random.Below(sum), fault(0)
		for ; draw >= weights[kind]; kind++ {
			draw -= weights[kind]
		}
		c.covered[eventFault+Event(kind)]++
		c.inject(kind, c.random.Span(p.AwayMax/10, p.AwayMax))
		if c.random.Chance(p.Future) {
			c.readFuture()
		}
	}
}

// faultWeights returns the weight of each kind of fault, and their sum. Without leases, every profile also suspends
// machines. Leases assume that clocks do not stop.
func (p *Params) faultWeights() (weights [faultCount]int, sum int) {
	weights = p.Faults
	for _, weight := range weights {
		sum += weight
	}
	if p.Leases {
		return weights, sum
	}
	added := (sum + 5) / 6
	weights[faultSuspend] += added
	return weights, sum + added
}

func (c *cluster) sleep(wait time.Duration) { _ = env.Sleep(context.Background(), c.operator, wait) }

// healAfter calls end after a delay, or earlier when all faults are healed.
func (c *cluster) healAfter(wait time.Duration, end func()) {
	ended := false
	once := func() {
		if !ended {
			ended = true
			end()
		}
	}
	c.healers = append(c.healers, once)
	c.operator.AfterFunc(wait, once)
}

// inject injects one fault, which heals by itself after duration.
func (c *cluster) inject(kind fault, duration time.Duration) {
	g := c.groups[c.random.Below(len(c.groups))]
	if g.id == 0 && c.params.Steady {
		g = c.groups[1]
	}
	if len(g.nodes) == 0 { // a shard that is being added, or was removed
		return
	}
	n := g.primary()
	if n == nil || c.random.Below(3) == 0 {
		n = g.nodes[c.random.Below(len(g.nodes))]
	}
	client := c.clients[c.random.Below(len(c.clients))]
	if kind == faultClerkCrash || kind == faultClerkCut {
		client.machine.Tracef("%v, for %v", eventFault+Event(kind), duration)
	} else {
		n.machine.Tracef("%v, for %v", eventFault+Event(kind), duration)
	}
	switch kind {
	case faultCrash:
		n.crash()
		n.restartIn(duration)
	case faultCrashGroup:
		g.crash(duration)
	case faultCrashAll:
		for _, g := range c.groups {
			g.crash(duration)
		}
	case faultIsolate:
		c.cut(n.machine, true, true, duration)
	case faultOneWay:
		in := c.random.Below(2) == 0
		c.cut(n.machine, in, !in, duration)
	case faultFreezeGroup:
		for _, n := range g.nodes {
			c.freeze(n.machine, duration)
		}
	case faultSever:
		other := c.machines[c.random.Below(len(c.machines))]
		c.traceFault(n.machine, "sever", "loses its connections to "+other.Name())
		c.world.Sever(n.machine, other)
	case faultFreeze:
		c.freeze(n.machine, duration)
	case faultSuspend:
		c.suspend(n, duration)
	case faultHandover:
		c.handOver(n)
	case faultClerkCrash:
		c.crash(client.machine)
		c.healAfter(duration/2, func() {
			if client.machine.Process() == nil {
				c.traceFault(client.machine, "restart", "restarts")
			}
			client.start()
		})
	case faultClerkCut:
		c.cut(client.machine, true, true, duration)
	case faultCount:
	}
}

// crash crashes all replicas of a group at once.
func (g *group) crash(duration time.Duration) {
	for _, n := range g.nodes {
		n.crash()
		n.restartIn(duration)
	}
}

// cut separates a machine from all others for a while, in one or both directions.
func (c *cluster) cut(m *virtual.Machine, in, out bool, duration time.Duration) {
	change := func(do func(from, to *virtual.Machine)) {
		for _, other := range c.machines {
			if other == m {
				continue
			}
			if in {
				do(other, m)
			}
			if out {
				do(m, other)
			}
		}
	}
	c.traceFault(m, "partition", describeCut(in, out))
	change(c.world.Block)
	if c.cuts == nil {
		c.cuts = map[*virtual.Machine]int{}
	}
	c.cuts[m]++
	c.healAfter(duration, func() {
		change(c.world.Unblock)
		c.cuts[m]--
		if c.cuts[m] == 0 {
			c.traceFault(m, "heal", "is connected again")
		} else {
			c.traceFault(m, "heal", "has one cut less")
		}
	})
}

// suspend pauses a replica's machine together with its clock. In half of the cases, the machine then serves clients for
// a while before it hears from its group again.
func (c *cluster) suspend(n *node, duration time.Duration) {
	c.suspended += duration
	n.machine.Suspend(duration)
	c.freeze(n.machine, duration)
	if c.random.Below(2) == 0 {
		return
	}
	for _, other := range n.group.nodes {
		if from, to := other.machine, n.machine; from != to {
			c.world.Block(from, to)
			c.healAfter(duration+duration/4, func() { c.world.Unblock(from, to) })
		}
	}
}

// handOver asks a primary to hand its role over.
func (c *cluster) handOver(n *node) {
	replica, p := n.replica, n.machine.Process()
	if replica == nil || p == nil || len(n.group.nodes) == 1 {
		return
	}
	c.traceFault(n.machine, "handover", "is asked to hand over the primary role")
	next := n.group.nodes[(slices.Index(n.group.nodes, n)+1)%len(n.group.nodes)]
	p.AfterFunc(0, func() {
		ctx, cancel := env.WithTimeout(context.Background(), p, time.Second)
		defer cancel()
		if replica.TransferPrimary(ctx, replication.ReplicaID(next.id)) == nil {
			c.covered[EventHandover]++
		}
	})
}
