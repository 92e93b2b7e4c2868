package route

import (
	"slices"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// probeInterval is how often one read measures the RTT to each replica.
	probeInterval = time.Minute
	// rttTolerance is how much slower than the nearest a replica may be, in addition to 25%, and still count as
	// nearest.
	rttTolerance = time.Millisecond
	// A replica receives no reads for a while after it was behind or did not respond.
	behindSuspension  = 100 * time.Millisecond
	failureSuspension = 10 * time.Second
)

// replica is a one-member group for reads that any replica may serve. A read that it rejects falls back to the whole
// group, and so to the primary.
type replica struct {
	group
	parent *group
	// rtt is the minimum response time since the last probe. While it is 0, the replica receives only the next probe.
	rtt      time.Duration
	probeDue int64
	probing  bool
}

// servedAnywhere reports whether any replica may serve a request.
func servedAnywhere(request *pb.Request) bool {
	switch body := request.GetBody().(type) {
	case *pb.Request_Snapshot:
		return body.Snapshot.GetAnywhere()
	case *pb.Request_Scan:
		return body.Scan.GetAnywhere()
	default:
		return false
	}
}

// StaleReads returns how often the Router has sent a read that any replica may serve. Each attempt counts.
func (r *Router) StaleReads() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.staleReads
}

// nearest returns the destination of a read that any replica may serve: the first replica that is about as near as the
// nearest. Each Router has its own random order, so that equally near replicas share the load.
func (g *group) nearest(now int64, random uint64) *group {
	if !slices.Equal(g.replicasOf, g.members) {
		g.replicas, g.replicasOf = nil, g.members
		for i := range g.members {
			address := g.members[(i+int(random%uint64(len(g.members))))%len(g.members)]
			one := &replica{parent: g, group: group{id: g.id, epoch: g.epoch, members: []string{address}}}
			one.single = one
			g.replicas = append(g.replicas, one)
		}
	}
	if len(g.replicas) < 2 {
		return g
	}
	shortest := time.Duration(never)
	for _, one := range g.replicas {
		if one.probeDue <= now {
			one.probeDue, one.probing = now+int64(probeInterval), true
			return &one.group
		}
		if one.rtt > 0 {
			shortest = min(shortest, one.rtt)
		}
	}
	for _, one := range g.replicas {
		if one.rtt > 0 && one.rtt <= shortest+shortest/4+rttTolerance {
			return &one.group
		}
	}
	return g
}

// observe records a response time.
func (one *replica) observe(took time.Duration) {
	if one.probing || one.rtt == 0 || took < one.rtt {
		one.rtt, one.probing = max(took, 1), false
	}
}

// suspend stops reads to the replica for a while.
func (one *replica) suspend(now int64, while time.Duration) {
	one.rtt, one.probeDue = 0, now+int64(while)
}

// redirectRead resends a read that its replica did not serve: to the whole group after a rejection, and otherwise to
// the next replica. It reports whether it did.
func (r *Router) redirectRead(q *request, e event) bool {
	one := q.group.single
	if one == nil {
		return false
	}
	next, now := one.parent, r.now()
	switch e.kind {
	case eventResponse:
		one.observe(time.Duration(now - q.written))
		return false
	case eventDeadline, eventClosed:
		if e.silent {
			one.suspend(now, failureSuspension)
		}
		return false
	case eventRejected:
		one.suspend(now, behindSuspension)
	default:
		one.suspend(now, failureSuspension)
		next = next.nearest(now, r.random())
	}
	r.withdraw(q)
	q.retry.silences = 0 // this replica's silence must not extend the next one's timeout
	q.last, q.lastAt = e.err, e.address
	q.group.calls, q.group.bytes = q.group.calls-1, q.group.bytes-q.size
	next.calls, next.bytes = next.calls+1, next.bytes+q.size
	q.group = next
	r.enqueue(q)
	return true
}
