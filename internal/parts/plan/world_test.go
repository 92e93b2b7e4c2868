package plan

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/roster"
)

// tickMillis is the time of one step of a world.
const tickMillis = 1000

// world runs the real Planner, Inventory and coordinator state against a model of nodes and groups.
type world struct {
	omitted omit.Set
	random  *rand.Rand
	now     uint64
	state   *state.State
	// primary is the coordinator's primary. deposed, if set, still answers heartbeats from the state that it last saw.
	primary, deposed *term
	nodes            []*modelNode
	groups           map[uint32]*modelGroup
	nodeMemory       uint64 // of new nodes
	// lossy makes the network lose, delay and reorder messages, which wait in inFlight.
	lossy    bool
	inFlight []message
	// created has every replica that a node has ever created, and violation is the first broken invariant.
	created   map[[2]uint32]bool
	violation error
	// The counts of assignments, transfers and suspicions.
	assigned, transfers, suspicions int
}

type term struct {
	planner *Planner
	cluster Cluster
	plan    *Plan
}

type message struct {
	at      uint64
	deliver func()
}

type modelNode struct {
	Report
	// A node that is cut cannot reach the coordinator. One that is down or wiped reaches nothing.
	cut, down, wiped bool
	// An unreachable node sends heartbeats, but no primary hears its replicas.
	unreachable bool
}

type modelGroup struct {
	GroupReport
	primary uint32
	// The primary of a slow group is missing from heartbeats.
	slow bool
	// voters are the former members that still vote, until settleAt.
	voters   []Member
	settleAt uint64
}

// newWorld returns a cluster of one node with all groups.
func newWorld(omitted omit.Set, seed uint64, shards int) *world {
	w := &world{
		omitted: omitted, random: rand.New(rand.NewPCG(seed, 1)), state: state.New(),
		groups: map[uint32]*modelGroup{}, created: map[[2]uint32]bool{},
	}
	first := w.addNode("a")
	layout := &state.Map{Version: 1, Technique: state.Hash, Coordinator: state.Group{Members: []state.Member{{Replica: 1, Address: first.Address}}}}
	var ids []uint32
	for id := range uint32(shards + 1) {
		w.create(first, roster.Assignment{Group: id, Replica: 1, Incarnation: 1})
		if id > 0 {
			ids, layout.Shards = append(ids, id), append(layout.Shards, state.Group{ID: id, Members: layout.Coordinator.Members})
		}
	}
	layout.Slots = placement.Even(ids)
	w.check(w.state.Apply(state.Bootstrap{Map: layout, Format: state.FormatMoves}) == nil, "bootstrap")
	w.newTerm()
	return w
}

// grownWorld returns a settled cluster with a node in each of the zones after the first.
func grownWorld(omitted omit.Set, shards int, zones ...string) *world {
	w := newWorld(omitted, 1, shards)
	for _, zone := range zones {
		w.addNode(zone)
	}
	w.run(200)
	return w
}

func (w *world) check(holds bool, format string, arguments ...any) {
	if !holds && w.violation == nil {
		w.violation = fmt.Errorf("at %d s: %s", w.now/1000, fmt.Sprintf(format, arguments...))
	}
}

func (w *world) cluster() Cluster { return Cluster{Roster: w.state.Roster(), Map: w.state.Map()} }

func (w *world) newTerm() {
	w.primary, w.deposed = &term{planner: omit.In(w.omitted, New()), cluster: w.cluster(), plan: &Plan{}}, w.primary
}

func (w *world) addNode(zone string) *modelNode {
	n := &modelNode{Report: Report{
		Node: roster.NodeID(w.random.Uint64() | 1), Process: w.random.Uint64(), Address: fmt.Sprintf("n%d:1", len(w.nodes)), Zone: zone,
		InitialPolicy: roster.Policy{Mode: roster.On, Replicas: 3, DeadAfterMillis: 10_000},
		MemoryBytes:   w.nodeMemory,
	}}
	w.nodes = append(w.nodes, n)
	return n
}

// wipe replaces a node by an empty one at its address.
func (w *world) wipe(n *modelNode) *modelNode {
	n.wiped, n.down, n.Replicas = true, true, nil
	fresh := w.addNode(n.Zone)
	fresh.Address = n.Address
	return fresh
}

// send delivers a message now or, in a lossy network, perhaps late or never.
func (w *world) send(deliver func()) {
	switch chance := w.random.IntN(100); {
	case !w.lossy || chance >= 20:
		deliver()
	case chance >= 8:
		w.inFlight = append(w.inFlight, message{w.now + uint64(w.random.IntN(1+chance*chance/8))*tickMillis, deliver})
	}
}

func (w *world) propose(change roster.Change) {
	if !change.Empty() {
		w.send(func() {
			if w.state.Apply(state.ChangeRoster{Change: change}) == nil {
				w.assigned += len(change.Assign)
			}
		})
	}
}

func (w *world) command(command Command) error {
	change, _, err := w.primary.planner.Command(w.cluster(), command)
	if err == nil && !change.Empty() {
		err = w.state.Apply(state.ChangeRoster{Change: change})
	}
	return err
}

func (w *world) run(seconds int) {
	for range seconds * 1000 / tickMillis {
		w.step()
	}
}

func (w *world) step() {
	w.now += tickMillis
	waiting := w.inFlight
	w.inFlight = nil
	for _, m := range waiting {
		if m.at <= w.now {
			m.deliver()
		} else {
			w.inFlight = append(w.inFlight, m)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(w.groups)) {
		w.stepGroup(id, w.groups[id])
	}
	w.tick(w.primary, tickMillis)
	if !w.lossy || w.random.IntN(20) == 0 {
		w.deposed = nil
	} else if w.deposed != nil {
		w.tick(w.deposed, tickMillis)
	}
	for _, n := range w.nodes {
		if to := w.primary; !n.down && !n.cut {
			if w.deposed != nil && w.random.IntN(3) == 0 {
				to = w.deposed
			}
			w.heartbeat(n, to)
		}
	}
}

func (w *world) tick(t *term, elapsedMillis uint64) {
	if t == w.primary {
		t.cluster = w.cluster()
	}
	var events []Event
	t.plan, events = t.planner.Tick(t.cluster, elapsedMillis, w.now)
	for _, event := range events {
		if event.From == Up {
			w.suspicions++
		}
	}
	w.propose(t.plan.Change)
}

// holder returns the node that has the directory of a replica, or nil.
func (w *world) holder(group, replica uint32) *modelNode {
	for _, n := range w.nodes {
		if r := replicaOf(n.Replicas, group); r.Replica == replica && r.Present {
			return n
		}
	}
	return nil
}

func (w *world) alive(group, replica uint32) bool {
	n := w.holder(group, replica)
	return n != nil && !n.down && !n.unreachable && !replicaOf(n.Replicas, group).Failed
}

// survives returns how many more directories a membership can lose, if those on the node except are lost too.
func (w *world) survives(group uint32, members []Member, except *modelNode) int {
	spare := -(len(members)/2 + 1)
	for _, m := range members {
		if n := w.holder(group, m.Replica); n != nil && n != except {
			spare++
		}
	}
	return spare
}

func (w *world) hasQuorum(group uint32, members []Member) bool {
	return len(slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !w.alive(group, m.Replica) })) > len(members)/2
}

// stepGroup elects a primary, which reports the members to the coordinator.
func (w *world) stepGroup(id uint32, g *modelGroup) {
	if !w.hasQuorum(id, g.Members) {
		g.primary = 0
		return
	}
	if !g.has(g.primary) || !w.alive(id, g.primary) {
		g.primary = g.Members[slices.IndexFunc(g.Members, func(m Member) bool { return w.alive(id, m.Replica) })].Replica
		g.View++
	}
	if w.now >= g.settleAt {
		g.voters = nil
	}
	if known := w.state.Map().Group(id); known != nil && known.Epoch < g.Epoch {
		change := state.ChangeGroup{Group: state.Group{ID: id, Epoch: g.Epoch}}
		for _, m := range g.Members {
			change.Group.Members = append(change.Group.Members, state.Member{Replica: m.Replica, Address: m.Address})
		}
		w.send(func() { _ = w.state.Apply(change) })
	}
}

func (w *world) heartbeat(n *modelNode, to *term) {
	n.Sequence, n.History = n.Sequence+1, n.History.Start(n.Address)
	report := n.Report
	report.Replicas = slices.Clone(n.Replicas)
	for i, r := range report.Replicas {
		if g := w.groups[r.Group]; r.Present && g.primary == r.Replica && !g.slow {
			seen := g.GroupReport
			seen.Settled, seen.Members = len(g.voters) == 0, slices.Clone(g.Members)
			for j, m := range seen.Members {
				seen.Members[j].Heard, seen.Members[j].Current = w.alive(r.Group, m.Replica), w.alive(r.Group, m.Replica)
			}
			report.Replicas[i].Report = &seen
		}
	}
	w.send(func() {
		if to == w.primary {
			to.cluster = w.cluster()
		}
		response := to.planner.Heartbeat(to.cluster, to.plan, &report)
		w.propose(response.Change)
		if strings.Contains(response.Refusal, "left behind") {
			w.check(report.Process != n.Process, "the current directory is refused: %s", response.Refusal)
		}
		if response.Refusal == "" || report.Sequence == n.Sequence { // a node awaits only its last heartbeat
			w.send(func() { w.receive(n, report.Process, response) })
		}
	})
}

// receive handles the response to a heartbeat of a process, which may have ended.
func (w *world) receive(n *modelNode, process uint64, response Response) {
	// Nodes of the model are never copies. Its delays are longer than a node allows, and can make them look like one.
	if n.down || response.Pending != "" || response.Copy {
		return
	}
	if n.down = response.Refusal != ""; n.down {
		return
	}
	if process == n.Process {
		n.History = n.History.Confirm(n.Address, response.RosterVersion)
	}
	for _, task := range omit.In(w.omitted, NewInventory()).Tasks(n.Replicas, response.Assignments) {
		switch {
		case n.Problem != "":
		case task.Retired:
			w.delete(n, task)
		default:
			w.create(n, task)
		}
	}
	for _, order := range response.Orders {
		w.send(func() { w.execute(n, order) })
	}
}

func (n *modelNode) record(replica Replica) {
	n.Replicas = append(slices.DeleteFunc(n.Replicas, func(r Replica) bool { return r.Group == replica.Group }), replica)
	slices.SortFunc(n.Replicas, func(a, b Replica) int { return cmp.Compare(a.Group, b.Group) })
}

func (w *world) create(n *modelNode, a roster.Assignment) {
	w.check(!w.created[[2]uint32{a.Group, a.Replica}], "replica %d of group %d is created twice", a.Replica, a.Group)
	w.created[[2]uint32{a.Group, a.Replica}] = true
	if g := w.groups[a.Group]; g != nil && g.TableBytes > 0 && n.DiskBytes > 0 {
		w.check(g.TableBytes+copyBytesMin <= n.DiskFreeBytes, "%s lacks the disk space for group %d", n.Address, a.Group)
	}
	n.record(Replica{Group: a.Group, Replica: a.Replica, Incarnation: a.Incarnation, Present: true})
	if a.Founds() {
		w.check(w.groups[a.Group] == nil, "group %d is founded twice", a.Group)
		w.groups[a.Group] = &modelGroup{GroupReport: GroupReport{LargestReplica: 1, Members: []Member{{Replica: 1, Incarnation: 1, Address: n.Address}}}}
	}
}

func (w *world) delete(n *modelNode, a roster.Assignment) {
	if known, _ := w.state.Roster().Group(a.Group); !known.Removed {
		g := w.groups[a.Group]
		votes := g.has(a.Replica) || slices.ContainsFunc(g.voters, func(m Member) bool { return m.Replica == a.Replica })
		w.check(!votes && a.Replica <= g.LargestReplica, "replica %d of group %d is deleted, but is or may become needed", a.Replica, a.Group)
	}
	n.record(Replica{Group: a.Group, Replica: a.Replica, Incarnation: a.Incarnation})
}

// execute applies the checks of a backend to an order, and then the invariants of the planner.
func (w *world) execute(n *modelNode, order Order) {
	id, g := order.Group, w.groups[order.Group]
	if n.down || w.holder(id, g.primary) != n || !w.hasQuorum(id, g.Members) {
		return
	}
	if order.TransferTo != 0 {
		if g.has(order.TransferTo) && w.alive(id, order.TransferTo) {
			g.primary, g.View, w.transfers = order.TransferTo, g.View+1, w.transfers+1
		}
		return
	}
	if order.Epoch != 0 && order.Epoch != g.Epoch+1 || slices.Equal(order.Members, g.Members) || !w.hasQuorum(id, order.Members) ||
		slices.ContainsFunc(order.Members, func(m Member) bool {
			return !g.has(m.Replica) && (m.Replica <= g.LargestReplica || !w.alive(id, m.Replica))
		}) {
		return
	}
	w.checkChange(id, g, order.Members)
	for _, m := range g.Members {
		if !slices.ContainsFunc(order.Members, func(stays Member) bool { return stays.Replica == m.Replica }) {
			g.voters = append(g.voters, m)
		}
	}
	g.Epoch, g.Members, g.settleAt = g.Epoch+1, order.Members, w.now+uint64(w.random.IntN(8))*tickMillis
	g.LargestReplica = max(g.LargestReplica, g.Members[len(g.Members)-1].Replica)
}

func (w *world) checkChange(id uint32, g *modelGroup, next []Member) {
	w.check(len(next)%2 == 1, "group %d gets %d members", id, len(next))
	addresses := map[string]bool{}
	for _, m := range next {
		w.check(!addresses[m.Address], "group %d gets two members at %s", id, m.Address)
		addresses[m.Address] = true
	}
	if len(next) >= len(g.Members) || len(next) != int(w.state.Roster().Policy.Replicas) { // only the operator may lower it
		w.check(w.survives(id, next, nil) >= w.survives(id, g.Members, nil), "group %d survives fewer failures with %v than with %v", id, next, g.Members)
	}
}

// checkConverged checks that nothing is left to do, that all groups are whole, and that no other directory exists.
func (w *world) checkConverged() {
	_, incomplete := w.primary.planner.Describe(w.cluster())
	next := w.primary.planner.Next(w.cluster())
	w.check(len(next.Steps) == 0 && next.Change.Empty() && len(incomplete) == 0, "no convergence: %+v; incomplete: %v", next, incomplete)
	for _, n := range w.nodes {
		node, _ := w.state.Roster().Node(n.Node)
		for _, r := range n.Replicas {
			group, _ := w.state.Roster().Group(r.Group)
			needed := !group.Removed && !node.Draining && w.groups[r.Group].has(r.Replica)
			w.check(n.down || !r.Present || needed, "%s still has replica %d of group %d", n.Address, r.Replica, r.Group)
		}
	}
	for id, g := range w.groups {
		if w.state.Map().Group(id) == nil {
			continue
		}
		zones := map[string]int{}
		w.check(len(g.Members) == int(w.state.Roster().Policy.Replicas), "group %d has %d members", id, len(g.Members))
		for _, m := range g.Members {
			if w.check(w.alive(id, m.Replica), "replica %d of group %d is down", m.Replica, id); w.violation == nil {
				zone := w.holder(id, m.Replica).Zone
				zones[zone]++
				w.check(zones[zone] <= len(g.Members)/2, "group %d has a majority in zone %s", id, zone)
			}
		}
	}
}
