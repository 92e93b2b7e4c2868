package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// fleetReplicas is the size to which the planner grows each group.
const fleetReplicas = 3

// Fleet configures a cluster whose replicas the planner places on nodes. It needs moves (Params.MoveEvery), and ignores
// Params.Replicas. Rates are per thousand.
type Fleet struct {
	// Founders is the number of nodes that have the first replicas: 1 or 3. Others join until there are three. With 0, each
	// replica has its own machine, and nothing joins.
	Founders int
	// Losses is the number of times that a node is wiped, is lost for good, or loses the directory of one replica.
	Losses int
	// The operator also drains a node, adds a shard, or removes one.
	Drain, AddShard, RemoveShard bool
	// DeadAfter is the time from a node's suspicion to its repair; at least 100 ms.
	DeadAfter time.Duration
	// CrashInStep is the rate of crashes between the steps that create or delete a replica, and StaleResponses that of
	// responses to heartbeats that arrive again later.
	CrashInStep, StaleResponses int
}

// Nodes counts what happened in a Fleet.
type Nodes struct {
	Joins         uint64 `json:"joins"`
	Losses        uint64 `json:"losses"`
	Repairs       uint64 `json:"repairs"` // lost members that were replaced
	Changes       uint64 `json:"membership_changes"`
	Drains        uint64 `json:"drains"`
	ShardsAdded   uint64 `json:"shards_added"`
	ShardsRemoved uint64 `json:"shards_removed"`
	Crashes       uint64 `json:"crashes"` // while a replica was created or deleted
}

func (n *Nodes) add(o *Nodes) {
	*n = Nodes{
		n.Joins + o.Joins, n.Losses + o.Losses, n.Repairs + o.Repairs, n.Changes + o.Changes, n.Drains + o.Drains,
		n.ShardsAdded + o.ShardsAdded, n.ShardsRemoved + o.ShardsRemoved, n.Crashes + o.Crashes,
	}
}

// fleet is the state of a run with a Fleet.
type fleet struct {
	hosts []*host
	// drained is the node whose drain the coordinator has confirmed. operating is set until the operator has finished.
	drained   roster.NodeID
	operating bool
	nodes     Nodes
}

func (c *cluster) addHost() *host {
	h := &host{cluster: c, machine: c.machine(fmt.Sprintf("node%d:1", len(c.hosts)+1)), zone: fmt.Sprint("zone", c.random.Below(4))}
	h.id = roster.NodeID(c.random.Uint64() | 1)
	h.machine.Stutter(c.params.Stutter, 50*time.Millisecond)
	if c.healing {
		h.machine.Stutter(0, 0)
	}
	c.hosts = append(c.hosts, h)
	return h
}

// foundingNode returns a first replica of a group, on the founder with its number.
func (c *cluster) foundingNode(g *group, id uint32) *node {
	for len(c.hosts) < fleetReplicas { // clients are configured with these addresses, of which one is never lost
		c.addHost()
	}
	h := c.hosts[id-1]
	n := c.newNode(g, id, h.machine)
	n.host, h.replicas, h.record = h, append(h.replicas, n), append(h.record, roster.Assignment{Group: g.id, Replica: id, Incarnation: 1})
	return n
}

// operate changes the nodes and shards, in random order. It continues after the faults are healed.
func (c *cluster) operate() {
	f := &c.params.Fleet
	for _, h := range c.hosts[f.Founders:] {
		c.sleep(c.random.Span(0, 50*time.Millisecond))
		c.nodes.Joins++
		h.start()
	}
	steps := slices.Repeat([]func(){c.lose}, f.Losses)
	if f.Drain {
		steps = append(steps, c.drain)
	}
	if f.AddShard {
		steps = append(steps, c.addShard)
	}
	for len(steps) > 0 {
		c.sleep(c.random.Span(0, 100*time.Millisecond))
		at := c.random.Below(len(steps))
		steps[at]()
		steps = slices.Delete(steps, at, at+1)
	}
	if f.RemoveShard {
		c.removeShard()
	}
	c.operating = false
}

func (c *cluster) join() {
	c.nodes.Joins++
	c.addHost().start()
}

// retry calls try until it succeeds, and records a problem if it still fails long after the faults were healed.
func (c *cluster) retry(what string, try func() bool) bool {
	for end := c.params.Trouble + healingMax; !try(); c.sleep(20 * time.Millisecond) {
		if c.world.Now() > end {
			c.problem("timed out trying to %s", what)
			c.tracePlan()
			return false
		}
	}
	c.operator.Machine().Tracef("managed to %s", what)
	return true
}

// tracePlan traces the replicas and the planner's steps, to explain a timeout.
func (c *cluster) tracePlan() {
	for _, h := range c.hosts {
		for _, n := range h.replicas {
			if n.replica != nil {
				s := n.replica.Status()
				h.machine.Tracef("has %v: %s, epoch %d, view %d, op %d, commit %d, members %v", n, s.Protocol, s.Epoch, s.View, s.Op, s.Commit, n.replica.Membership().Members)
			}
		}
	}
	if len(c.hosts) > 0 {
		c.operator.Machine().Tracef("sees %v", c.callCoordinator(&pb.Request{Body: &pb.Request_Nodes{Nodes: &pb.NodesRequest{}}}))
	}
}

// keptGroups omits the shards whose members are being deleted. fleetSettled checks that those were removed.
func (c *cluster) keptGroups() []*group {
	return slices.DeleteFunc(slices.Clone(c.groups), func(g *group) bool { return g.lastEntry != nil })
}

// survivesLoss reports whether every group could lose any one node for good.
func (c *cluster) survivesLoss() bool {
	for _, g := range c.keptGroups() {
		for _, n := range g.nodes {
			n.observeMembers()
			if !n.host.registered { // the planner cannot replace a member that it has not adopted yet
				return false
			}
		}
		primary := g.primary()
		if primary == nil || primary.replica.Status().Epoch != g.membership.Epoch || len(g.membership.Members) < fleetReplicas {
			return false
		}
		for _, n := range g.former { // a change that is in flight may add a learner that was lost a moment ago
			mayJoin := replication.ReplicaID(n.id) > g.membership.LargestID && (c.world.Now() < n.lostAt+time.Second || !primary.isIdle())
			if n.lostAt > 0 && (g.isMember(n.id) || mayJoin) {
				return false
			}
		}
	}
	return true
}

func (n *node) isIdle() bool {
	status := n.replica.Status()
	return status.Op == status.Commit
}

// lose wipes the node of some member, replaces that node with another, or deletes only the member's directory.
func (c *cluster) lose() {
	if !c.retry("find all groups complete", c.survivesLoss) {
		return
	}
	groups := c.keptGroups()
	g := groups[c.random.Below(len(groups))]
	victim := g.primary()
	if c.random.Below(2) == 0 {
		victim = g.node(uint32(g.membership.Members[c.random.Below(fleetReplicas)].ID))
	}
	h, lost := victim.host, victim.host.replicas
	h.crash()
	c.nodes.Losses++
	switch c.random.Below(3) {
	case 0:
		h.machine.Tracef("is wiped")
		c.nodes.Joins++
		defer func() { h.hostDisk = hostDisk{id: roster.NodeID(c.random.Uint64() | 1)} }()
	case 1:
		h.machine.Tracef("is lost for good")
		h.gone = true
		c.join()
	default:
		h.machine.Tracef("loses the directory of %v", victim)
		lost = []*node{victim}
	}
	for _, n := range lost {
		n.lostAt = c.world.Now()
		h.remove(n)
	}
	h.restartIn(c.random.Span(0, c.params.AwayMax/2))
}

// drain adds a node, and drains any one.
func (c *cluster) drain() {
	c.join()
	present := slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return h.gone })
	id := present[c.random.Below(len(present))].id
	request := &pb.Request{Body: &pb.Request_ManageNodes{ManageNodes: &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_DRAIN, Node: id.String()}}}
	if c.retry("drain a node", func() bool { return c.callCoordinator(request).GetNodes() != nil }) {
		c.drained = id
		c.nodes.Drains++
	}
}

// callCoordinator sends an operator's request, and returns nil after any error.
func (c *cluster) callCoordinator(request *pb.Request) *pb.Response {
	if c.mover == nil {
		return nil
	}
	ctx, cancel := env.WithTimeout(context.Background(), c.operator, time.Second)
	defer cancel()
	response, _ := c.mover.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: request})
	return response
}

// changeGoal repeats a change of the goal until the coordinator's state shows it.
func (c *cluster) changeGoal(what string, done func(*pb.MovesResponse) bool, edit func(*pb.MovesResponse, *pb.ChangeSlotsRequest)) bool {
	return c.retry(what, func() bool {
		current := c.readMoves()
		if current == nil || done(current) {
			return current != nil
		}
		change := &pb.ChangeSlotsRequest{Seen: current.GetState().GetVersion(), Slots: slices.Clone(current.GetMap().GetSlots())}
		edit(current, change)
		current = c.changeSlots(change)
		return current != nil && done(current)
	})
}

// ensureGroup returns a group, which may be new. Not only the operator adds shards: the coordinator replaces one that
// seems lost before it has slots.
func (c *cluster) ensureGroup(id uint32) *group {
	for next := uint32(len(c.groups)); next <= id; next++ {
		c.groups = append(c.groups, &group{id: next})
	}
	return c.groups[id]
}

// addShard adds a shard and gives it some keys. It first waits for repairs, because a shard that is founded on a lost node
// must be removed by hand.
func (c *cluster) addShard() {
	if !c.retry("find all groups complete", c.survivesLoss) {
		return
	}
	id := uint32(len(c.groups))
	c.ensureGroup(id)
	added := c.changeGoal("add a shard", func(m *pb.MovesResponse) bool { return m.GetNextShard() > id }, func(m *pb.MovesResponse, change *pb.ChangeSlotsRequest) {
		plan, _ := wire.ParsePlacement(m.GetMap().GetPlacement()) // the coordinator has validated it
		change.Adding = []uint32{id}
		for _, key := range c.randomKeys(3) {
			change.Slots[plan.Slot(key)] = id
		}
	})
	if added {
		c.params.Shards++
		c.nodes.ShardsAdded++
	}
}

// removeShard ends the random changes of the slots, and removes any shard.
func (c *cluster) removeShard() {
	c.stopMoves = true
	c.retry("stop changing the slots", func() bool { return c.movesStopped })
	id := uint32(c.random.Between(1, c.params.Shards))
	c.changeGoal("remove a shard", func(m *pb.MovesResponse) bool {
		return isLeaving(m, id)
	}, func(m *pb.MovesResponse, change *pb.ChangeSlotsRequest) {
		change.Removing = []uint32{id}
		for slot, shard := range change.GetSlots() {
			if shard == id {
				change.Slots[slot] = successor(m, id)
			}
		}
	})
	c.nodes.ShardsRemoved++
}

func isLeaving(m *pb.MovesResponse, shard uint32) bool {
	return slices.Contains(m.GetState().GetRemoving(), shard) || slices.Contains(m.GetMap().GetRemoved(), shard)
}

// successor returns the next shard that can take slots, in cyclic order.
func successor(m *pb.MovesResponse, shard uint32) uint32 {
	for {
		shard = shard%(m.GetNextShard()-1) + 1
		if !isLeaving(m, shard) {
			return shard
		}
	}
}

func (g *group) isMember(id uint32) bool {
	return slices.ContainsFunc(g.membership.Members, func(m replication.Member) bool { return uint32(m.ID) == id })
}

// observeMembers records the group's latest epoch, if this replica is in a later one, and checks its members.
func (n *node) observeMembers() {
	if n.replica == nil {
		return
	}
	c, g, next := n.cluster, n.group, n.replica.Membership()
	before := g.membership
	if next.Epoch < before.Epoch || next.Epoch == before.Epoch && (len(before.Members) > 0 || n.joining) {
		return
	}
	g.membership = next
	c.nodes.Changes += next.Epoch - before.Epoch
	if size := len(next.Members); size < len(before.Members) || size%2 == 0 {
		c.problem("group %d has %d members in epoch %d, after %d", g.id, size, next.Epoch, len(before.Members))
	}
	for _, former := range g.former {
		was := slices.ContainsFunc(before.Members, func(m replication.Member) bool { return uint32(m.ID) == former.id })
		switch is := g.isMember(former.id); {
		case is && former.lostAt == 0:
			former.checkDeletion()
		case was && !is && former.lostAt > 0:
			c.nodes.Repairs++
		}
	}
}

// checkDeletion notes that a member is deleted, or that a deleted replica has become one. That is right only if its shard
// was removed, which fleetSettled checks.
func (n *node) checkDeletion() {
	if g := n.group; g.lastEntry == nil && (g.isMember(n.id) || len(g.membership.Members) == 0) {
		n.machine.Tracef("%v is deleted, and a member", n)
		g.lastEntry = n.cluster.findLastEntry(g)
	}
}

// fleetSettled reports whether every group has exactly its members, none of them on the drained node, and a removed shard
// has no replica.
func (c *cluster) fleetSettled() bool {
	for _, g := range c.groups {
		if g.id != route.CoordinatorGroup && !slices.ContainsFunc(c.finalMap.GetShards(), func(shard *pb.Group) bool { return shard.GetId() == g.id }) {
			if len(g.nodes) > 0 {
				return false
			}
			continue
		}
		if g.lastEntry != nil {
			c.problem("a member of group %d was deleted", g.id)
			g.lastEntry = nil
		}
		for _, n := range g.nodes {
			n.observeMembers()
			if n.replica == nil || !g.isMember(n.id) || n.host.id == c.drained {
				return false
			}
		}
		if len(g.nodes) != fleetReplicas || g.primary() == nil {
			return false
		}
	}
	return true
}

// joins: nodes join, and one is lost, while slots move. Some seeds also drain a node, or add or remove a shard.
func joins(p *Params) {
	const ms = time.Millisecond
	r := virtual.NewRandom(uint64(p.Trouble), 108) // the base parameters differ in each seed
	briefMoves(p)
	p.Shards, p.Objects, p.Watchers = 2, min(p.Objects, 5), r.Below(16)/15
	p.Trouble, p.FaultEvery, p.MoveEvery, p.PauseMax = r.Span(600*ms, 1400*ms), 250*ms, 300*ms, 400*ms
	p.Callers, p.Calls = max(p.Callers, 2), 5
	if p.ByRange { // each range is a part
		p.MovePartBytes = 1
	}
	p.Fleet = Fleet{
		Founders: 1 + 2*r.Below(2), Losses: 1 + r.Below(8)/7, Drain: r.Below(8) == 0, AddShard: r.Below(8) == 0, RemoveShard: r.Below(16) == 0,
		DeadAfter: r.Span(100*ms, 200*ms), CrashInStep: r.Below(2) * 50, StaleResponses: r.Below(2) * 100,
	}
	if p.Fleet.RemoveShard { // it must forget its transactions first
		p.Threshold, p.Versions, p.Records = boundAhead, boundAhead, boundAhead
	}
}
