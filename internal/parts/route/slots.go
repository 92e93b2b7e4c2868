package route

import (
	"maps"
	"slices"

	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A request takes one of its group's slots at a node while it is in flight, unless it waits for another transaction.
// See "Slots" in docs/internals/NETWORK.md.

// slots counts requests in flight.
type slots struct {
	all    int // apart from watches
	others int // those that do not end a transaction
}

func (s *slots) add(q *request, change int) {
	s.all += change
	if !q.endsTxn {
		s.others += change
	}
}

// waitKind says whether a request waits for another transaction, and so takes no slot.
type waitKind uint8

const (
	notWaiting waitKind = iota
	// firstWait is for a turn. It is load at the gate, because the queue of a key usually moves, and each of its calls
	// then needs the link.
	firstWait
	// longWait is no load. It has outlasted a request, or is for a decision, which may never come.
	longWait
)

// lane is the requests that take turns at one key of a group.
type lane struct {
	group *group
	key   string
}

// lanes has the priorities of the requests in flight.
type lanes map[lane][]waitqueue.Priority

// pick returns a group's next request for which the node has a slot, or nil.
func (r *Router) pick(n *node, g *group) *request {
	most, reserved := r.options.OutstandingMax, r.options.ReservedForEnd
	nodeMost := n.requestsMax
	taken := n.taken[g]
	if taken.all < most && n.inFlight.all < nodeMost {
		if g.ends.first != nil && taken.all-taken.others < most-reserved {
			return g.ends.first
		}
		if room := nodeMost - reserved - n.inFlight.others; room > 0 && taken.others < most-reserved {
			// A lane never takes the last of the node's room, which the holder of the turn may need.
			if q := g.firstUncrowded(n, min(max((most-reserved)/2, 1), room)); q != nil {
				return q
			}
		}
	}
	if n.watches < n.watchesMax {
		return g.watches.first
	}
	return nil
}

// count adjusts the numbers of requests in flight, by 1 or -1.
func (n *node) count(q *request, change int) {
	if q.watch {
		n.watches += change
		return
	}
	n.inFlight.add(q, change)
	if n.inFlight.others == 0 {
		n.lanes = nil
	}
	n.countInLanes(q, change)
	n.countSlot(q, change)
}

func (n *node) countSlot(q *request, change int) {
	if q.wait != notWaiting {
		return
	}
	taken := n.taken[q.group]
	taken.add(q, change)
	if taken.all == 0 {
		delete(n.taken, q.group)
	} else {
		n.taken[q.group] = taken
	}
}

// setWait changes the kind of wait of a request in the table.
func (r *request) setWait(wait waitKind) {
	if r.wait == wait {
		return
	}
	count := func(change int) {
		if r.node != nil && !r.watch {
			r.node.countSlot(r, change)
		}
		if r.done != nil && r.isLoad() {
			r.group.gate.AddPending(change)
		}
	}
	count(-1)
	r.wait = wait
	count(1)
}

// noteParked handles a node's report of parked requests.
func (r *Router) noteParked(n *node, report *pb.ParkedRequests) {
	hashes := report.GetKeyHashes()
	for i, id := range report.GetIds() {
		q := n.sent[id]
		if q == nil || i >= len(hashes) { // rule: ParkedTakesNoSlot (true)
			continue
		}
		if hashes[i] == wire.KeyHash("") {
			q.setWait(longWait)
		} else {
			q.setWait(max(q.wait, firstWait))
		}
		if len(q.keys) > 1 { // rule: ParkedLeavesOtherLanes
			r.keepOneLane(q, hashes[i])
		}
	}
}

// keepOneLane takes a request in flight out of the lanes of the keys at which it does not wait.
func (r *Router) keepOneLane(q *request, hash uint32) {
	var kept []string
	for i, key := range q.keys {
		if wire.KeyHash(key) == hash {
			kept = q.keys[i : i+1]
		} else {
			q.group.releaseLane(key)
		}
	}
	q.node.countInLanes(q, -1)
	q.keys = kept
	q.node.countInLanes(q, 1)
	r.dispatch(q.group)
}

// firstUncrowded returns the first of the other queued requests that may be sent, or nil. A request that waits for a
// turn is repeated ten times a second, so it holds back those that have laneMax older ones ahead of them.
func (g *group) firstUncrowded(n *node, laneMax int) *request {
	for q := g.others.first; q != nil; q = g.others.first {
		if n.inFlight.others < laneMax || q.impatient {
			return q
		}
		crowded := slices.IndexFunc(q.keys, func(key string) bool { return n.isCrowded(q, key, laneMax) })
		if crowded < 0 { // rule: LongQueueIsHeld (true)
			return q
		}
		g.others.remove(q)
		g.hold(q, q.keys[crowded])
		g.heldAt = n.address
	}
	return nil
}

// isCrowded reports whether the lane of a key has no room for q. Requests of younger transactions do not count, because
// q may be blocking them. The lanes are built at the first call, because most nodes never have enough requests.
func (n *node) isCrowded(q *request, key string, laneMax int) bool {
	if n.lanes == nil {
		n.lanes = lanes{}
		for _, sent := range n.sent {
			n.countInLanes(sent, 1)
		}
	}
	older := 0
	for _, priority := range n.lanes[lane{q.group, key}] {
		if priority.Compare(q.priority) <= 0 {
			older++
		}
	}
	return older >= laneMax
}

// countInLanes adds a request to the lanes of its keys if change is 1, and removes it if that is -1.
func (n *node) countInLanes(q *request, change int) {
	if n.lanes == nil {
		return
	}
	for _, key := range q.keys {
		target := lane{q.group, key}
		switch priorities := n.lanes[target]; {
		case change > 0:
			n.lanes[target] = append(priorities, q.priority)
		case len(priorities) == 1:
			delete(n.lanes, target)
		default:
			i := slices.Index(priorities, q.priority)
			n.lanes[target] = slices.Delete(priorities, i, i+1)
		}
	}
}

// hold holds back a request, in the order of the shard's wait queue. In arrival order, the transaction at the head of
// that queue would wait here for all the requests that it blocks there.
func (g *group) hold(q *request, crowded string) {
	if g.held == nil {
		g.held = map[string]*queue{}
	}
	if g.held[crowded] == nil {
		g.held[crowded] = &queue{}
	}
	if q.onHeld != nil {
		g.onHeld, q.onHeld = append(g.onHeld, q.onHeld), nil
	}
	q.held = true
	q.setWait(max(q.wait, firstWait))
	g.held[crowded].insertByPriority(q)
}

// release requeues the requests that were held back for one that has completed.
func (g *group) release(completed *request) {
	for _, key := range completed.keys {
		g.releaseLane(key)
	}
}

// releaseLane requeues two requests, so that their number can grow again.
func (g *group) releaseLane(key string) {
	held := g.held[key]
	for n := 0; held != nil && held.first != nil && n < 2; n++ {
		q := held.first
		held.remove(q)
		g.others.push(q)
	}
	if held != nil && held.first == nil {
		delete(g.held, key)
	}
}

// releaseIfMoved requeues all held requests if the group has left the node of those that they wait for.
func (g *group) releaseIfMoved() {
	for len(g.held) > 0 && g.heldAt != g.choose() {
		for _, key := range slices.Sorted(maps.Keys(g.held)) { // in an order that a seed can replay
			g.releaseLane(key)
		}
	}
}
