package route

import (
	"slices"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// probeInterval is how often one read measures the RTT to each replica.
	measureEvery = time.Minute
	// rttTolerance is how much slower than the nearest a replica may be, in addition to 25%, and still count as
	// nearest.
	equalBy = time.Millisecond
	// A replica receives no reads for a while after it was behind or did not respond.
	behindRest  = 100 * time.Millisecond
	troubleRest = 10 * time.Second
)

// replica is a one-member group for reads that any replica may serve. A read that it rejects falls back to the whole
// group, and so to the primary.
type replica struct {
	group
	whole *group
	// rtt is the minimum response time since the last probe. While it is 0, the replica receives only the next probe.
	took     time.Duration
	due      int64
	measures bool
}

// servedAnywhere reports whether any replica may serve a request.
func answeredAnywhere(request *pb.Request) bool {
	switch body := request.GetBody().(type) {
	case *pb.Request_Snapshot:
		return body.Snapshot.GetAnywhere()
	case *pb.Request_Scan:
		return body.Scan.GetAnywhere()
	default:
		return false
	}
}

// nearest returns the destination of a read that any replica may serve: the first replica that is about as near as the
// nearest. Each Router has its own random order, so that equally near replicas share the load.
func (g *group) near(now int64, random uint64) *group {
	if !slices.Equal(g.replicasOf, g.members) {
		g.replicas, g.replicasOf = nil, g.members
		for i := range g.members {
			address := g.members[(i+int(random%uint64(len(g.members))))%len(g.members)]
			one := &replica{whole: g, group: group{id: g.id, epoch: g.epoch, members: []string{address}}}
			one.alone = one
			g.replicas = append(g.replicas, one)
		}
	}
	if len(g.replicas) < 2 {
		return g
	}
	shortest := time.Duration(never)
	for _, one := range g.replicas {
		if one.due <= now {
			one.due, one.measures = now+int64(measureEvery), true
			return &one.group
		}
		if one.took > 0 {
			shortest = min(shortest, one.took)
		}
	}
	for _, one := range g.replicas {
		if one.took > 0 && one.took <= shortest+shortest/4+equalBy {
			return &one.group
		}
	}
	return g
}

// observe records a response time.
func (one *replica) answered(took time.Duration) {
	if one.measures || one.took == 0 || took < one.took {
		one.took, one.measures = max(took, 1), false
	}
}

// suspend stops reads to the replica for a while.
func (one *replica) rest(now int64, while time.Duration) { one.took, one.due = 0, now+int64(while) }

// redirectRead resends a read that its replica did not serve: to the whole group after a rejection, and otherwise to
// the next replica. It reports whether it did.
func (r *Router) passOn(q *request, e event) bool {
	one, now := q.group.alone, r.now()
	if one == nil {
		return false
	}
	next := one.whole
	switch e.kind {
	case answered:
		one.answered(time.Duration(now - q.written))
		return false
	case expired, ended:
		if e.silent {
			one.rest(now, troubleRest)
		}
		return false
	case refused:
		one.rest(now, behindRest)
	default:
		one.rest(now, troubleRest)
		next = next.near(now, r.random())
	}
	r.withdraw(q)
	q.tries.silences = 0 // this replica's silence must not extend the next one's timeout
	q.last, q.lastAt = e.err, e.address
	q.group.calls, q.group.bytes = q.group.calls-1, q.group.bytes-q.size
	next.calls, next.bytes = next.calls+1, next.bytes+q.size
	q.group = next
	r.enqueue(q)
	return true
}
