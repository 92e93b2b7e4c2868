package route

import (
	"time"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// LocalNode is the node in whose process a Router runs. The Router asks it for timestamps in two cases:
//
//   - It has the coordinator's primary. The request then backs off, and so takes the usual path over the network if
//     the node rejects it or hangs.
//   - The response of another node is overdue. The local replica learns of a new primary before a timeout would.
//
// Every attempt follows the caller's request, so the first timestamps to arrive are used.
type LocalNode interface {
	// Advertise returns the node's address.
	Advertise() string
	// Handle serves a request as if it had arrived on a stream. It calls respond once, from any goroutine.
	Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response))
}

// localCalls tracks the requests that Options.Local has not answered. The Router's lock guards it.
type localCalls struct {
	count int
	// progressAt is the time of the last response, or of the first request if that is later.
	progressAt int64
}

// overdueAt returns when a request for timestamps that is sent now is overdue. Without a lease, it waits for the quorum
// round in flight and for its own. It returns never if the request is not for Options.Local.
func (r *Router) overdueAt(q *request, now int64) int64 {
	if r.options.Local == nil || q.body.GetTimestamps() == nil && q.body.GetCommonTimestamp() == nil {
		return never
	}
	return now + int64(r.options.BackoffMin+2*r.TimestampRTT()) // rule: OverdueAllowsRoundTrips
}

// tryLocal passes a new request to Options.Local if that has the primary and responds, and reports whether it did.
func (r *Router) tryLocal(q *request, now int64) bool {
	due := r.overdueAt(q, now)
	// rule: LocalFirst, LocalOnlyIfPrimary, SkipHungLocal
	if due == never || !q.group.hasPrimary() || q.group.primary.Address != r.options.Local.Advertise() ||
		r.local.count > 0 && r.overdueAt(q, r.local.progressAt) <= now {
		return false
	}
	q.timeout = int64(q.group.estimator.timeout(0))
	r.schedule(q, due) // rule: OverdueLocalUsesNetwork
	r.askLocal(q, now)
	return true
}

// pollLocal passes an overdue request to Options.Local as well, and schedules the next check of the request.
func (r *Router) pollLocal(q *request, now, timeoutAt int64) {
	due := r.overdueAt(q, now)
	r.schedule(q, min(due, timeoutAt))
	// rule: PollLocal, OnePollAtATime, PollOnlyForOtherNodes
	if due != never && r.local.count == 0 && q.address() != r.options.Local.Advertise() {
		r.askLocal(q, now)
	}
}

func (r *Router) askLocal(q *request, now int64) {
	if r.local.count == 0 {
		r.local.progressAt = now
	}
	r.local.count++
	message, deadline := q.takeMessage(now), r.start.Add(time.Duration(after(now, q.timeout)))
	r.work.Go(r.env, func() { // Handle blocks if the replica's event loop does
		env.GrowStack()
		r.options.Local.Handle(message, deadline, func(response *pb.Response) { r.receiveLocal(q, response) })
	})
}

// receiveLocal handles a response of Options.Local. Of the errors, only a redirect to a later view counts.
func (r *Router) receiveLocal(q *request, response *pb.Response) {
	r.mu.Lock()
	defer r.unlock()
	g, now, address := q.group, r.now(), r.options.Local.Advertise()
	r.local.count--
	r.local.progressAt = now
	switch refusal := response.GetError(); {
	case q.slot < 0: // it has completed
	case response.GetTimestamps() != nil:
		if g.primary.Address != address { // rule: LocalReplacesPrimary
			g.failed(g.primary.Address)
		}
		q.response = response
		g.noteServed(r.nodeAt(address), now)
		r.handleEvent(q, event{kind: eventResponse, address: address})
	// rule: LocalRedirects, LocalRedirectIsNewer
	case refusal.GetPrimaryAddress() != "" && refusal.GetEpoch() >= g.epoch &&
		g.compare(refusal.GetEpoch(), refusal.GetView()) < 0:
		redirect := serverError(refusal)
		r.handleEvent(q, event{kind: eventRejected, address: address, err: redirect, refusal: redirect})
	case q.node == nil && q.queue == nil && q.last == nil: // it backs off for tryLocal
		r.enqueueAt(q, now) // rule: RefusedLocalUsesNetwork
	}
}

// BesideCoordinator reports whether the known primaries of a shard and of the coordinator are on the same node.
func (r *Router) BesideCoordinator(shard uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, coordinator := r.groups[shard], r.groups[CoordinatorGroup]
	return g != nil && g.hasPrimary() && coordinator.hasPrimary() && g.primary.Address == coordinator.primary.Address
}
