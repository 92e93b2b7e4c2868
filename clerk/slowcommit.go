package clerk

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// An attempt that is long in transit usually fails: its timestamp is too old on arrival, or the shard that gets its
// part first terminates it. The clerk measures that attempt, and tells the shards how long the next one will take.

const (
	// transitMin is the shortest transit time that counts.
	transitMin = 100 * time.Millisecond
	// transitWithinSpan is the longest one after which a placeholder is certainly within txn.AttemptSpan.
	transitWithinSpan = time.Duration(txn.AttemptSpan>>txn.CounterBits)*time.Millisecond - placeholderAgeMax
	// largeCommitBytes is the size from which a copy of a commit may occupy a link for long.
	largeCommitBytes = 64 << 10
)

// recordTransit measures a completed request. A fence counts too, because it follows a prepare that has timed out on
// the same stream. The caller holds the lock.
func (call *commitCall) recordTransit(sent route.Sent) {
	if arrived := sent.Arrived(); !arrived.IsZero() && arrived.Sub(call.attemptSent) >= transitMin {
		call.transit = max(call.transit, arrived.Sub(call.attemptSent))
	}
}

// awaitTransit waits for the remaining prepares of a large attempt that has failed, so that the next attempt does not
// compete with them for the link. It returns the commit's transit time.
func (call *commitCall) awaitTransit(ctx context.Context) time.Duration {
	for {
		call.mu.Lock()
		bytes := 0
		for _, p := range call.prepares {
			bytes += requestBytes(p.send.Txn)
		}
		waits := bytes > largeCommitBytes || (bytes > 0 && call.transit > 0)
		call.awaitsPrepares = waits
		transit := call.transit
		call.mu.Unlock()
		if !waits || !call.permit.wait(ctx) {
			return transit
		}
	}
}

// announceTransit asks the shards to keep accepting the timestamp that the next attempt is about to get. That delays
// their watches, so it is skipped if a single shard can assign the timestamp on arrival. Errors cost only an attempt.
func (call *commitCall) announceTransit(ctx context.Context, transit time.Duration, source timestampSource) {
	if transit == 0 || (source == sourceShard && len(call.shards) == 1 && transit <= transitWithinSpan) {
		return
	}
	c := call.clerk
	request := &pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{
		Claim:         c.claims.Add(1), // it has no reservation to renew
		Action:        pb.ReserveAction_RESERVE_ACTION_RENEW,
		TransitMillis: uint32(transitAllowance(transit).Milliseconds()),
	}}}
	done := make(chan struct{}, len(call.shards))
	for _, shard := range call.shards {
		routed := route.Call{Group: uint32(shard), Request: request, Paced: true}
		c.router.Send(routed, func(*pb.Response, error) { done <- struct{}{} })
	}
	for range call.shards {
		env.Receive(ctx, c.env, done)
	}
}

// transitAllowance adds a margin to a transit time, for a link whose speed varies and for the round trips before the
// attempt. Those matter only for a short transit.
func transitAllowance(transit time.Duration) time.Duration {
	return transit + transit/2 + min(2*transit, time.Second)
}
