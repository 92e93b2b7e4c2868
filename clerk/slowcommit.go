package clerk

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// An attempt that is long in transit usually fails: its timestamp is too old on arrival, or the shard that gets its
// part first terminates it. The clerk measures that attempt, and tells the shards how long the next one will take. If
// both exceed the shards' limit, the commit fails.

const (
	// transitMin is the shortest transit time that counts.
	transitMin = 100 * time.Millisecond
	// transitWithinSpan is the longest one after which a placeholder is certainly within txn.AttemptSpan.
	transitWithinSpan = time.Duration(txn.AttemptSpan>>txn.CounterBits)*time.Millisecond - placeholderAgeMax
	// largeCommitBytes is the size from which a copy of a commit may occupy a link for long.
	largeCommitBytes = 64 << 10
	// defaultTransitMax stands in for the limit of an older shard, which does not report it.
	defaultTransitMax = time.Minute
	// transitLimit is the name of that limit.
	transitLimit = "milliseconds for a commit to reach its shards"
)

// largestTransfer remembers the largest of a clerk's slow attempts that have overlapped with its latest one.
type largestTransfer struct {
	mu      sync.Mutex
	bytes   int
	arrived time.Time
}

func (l *largestTransfer) add(bytes int, sent, arrived time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bytes >= l.bytes || l.arrived.Before(sent) {
		l.bytes = bytes
		l.arrived = arrived
	}
}

// since returns the size of that attempt, or 0 if it had arrived by a time.
func (l *largestTransfer) since(at time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.arrived.Before(at) {
		return 0
	}
	return l.bytes
}

// recordTransit measures a completed request. A fence counts too, because it follows a prepare that has timed out on
// the same stream. The caller holds the lock.
func (call *commitCall) recordTransit(sent route.Sent) {
	if arrived := sent.Arrived(); !arrived.IsZero() && arrived.Sub(call.attemptSent) >= transitMin {
		call.bytes = max(call.bytes, partsBytes(call.parts))
		call.attemptTransit = max(call.attemptTransit, arrived.Sub(call.attemptSent))
		call.transit = max(call.transit, call.attemptTransit)
		call.reservations.recordTransit(call.attemptTransit)
		call.clerk.largestTransfer.add(call.bytes, call.attemptSent, arrived)
	}
}

func partsBytes(parts []commit.Part) (bytes int) {
	for i := range parts {
		bytes += partBytes(&parts[i])
	}
	return bytes
}

func partBytes(part *commit.Part) int {
	return requestBytes(&txn.Transaction{
		Reads: part.Reads, Writes: part.Writes, Ranges: part.Ranges, Conditions: part.Conditions,
	})
}

// checkTransit returns a *txn.LimitError if the last attempt is the second that has needed more time than the shards
// grant. One may be a stall. The error goes to the largest of the commits that share the link, because the others may
// fit without it.
func (call *commitCall) checkTransit() error {
	call.mu.Lock()
	defer call.mu.Unlock()
	if call.transitMax == 0 || call.attemptTransit < call.transitMax { // rule: TransitIsLimited
		return nil
	}
	if call.clerk.largestTransfer.since(call.attemptSent) > call.bytes {
		return nil
	}
	exceeded := &txn.LimitError{
		Name: transitLimit, Limit: uint64(call.transitMax.Milliseconds()), Actual: uint64(call.attemptTransit.Milliseconds()),
	}
	return fmt.Errorf("%w; write less in one transaction, or configure a longer history", exceeded)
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
// their watches, and the snapshots that would overtake it again. So it is skipped if a single shard can assign the
// timestamp on arrival. Errors cost only an attempt.
func (call *commitCall) announceTransit(ctx context.Context, transit time.Duration, source timestampSource) {
	if transit == 0 || (source == sourceShard && len(call.shards) == 1 && transit <= transitWithinSpan) {
		return
	}
	c := call.clerk
	request := call.reservations.annotate(&pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{
		Claim:         cmp.Or(call.reservations.id(), c.claims.Add(1)),
		Action:        pb.ReserveAction_RESERVE_ACTION_RENEW,
		TransitMillis: uint32(transitAllowance(transit).Milliseconds()),
	}}})
	limits := make(chan time.Duration, len(call.shards))
	for _, shard := range call.shards {
		routed := route.Call{Group: uint32(shard), Request: request, Paced: true}
		c.router.Send(routed, func(response *pb.Response, _ error) {
			limit := time.Duration(response.GetReserve().GetTransitMillisMax()) * time.Millisecond
			limits <- cmp.Or(limit, defaultTransitMax)
		})
	}
	least := time.Duration(math.MaxInt64)
	for range call.shards {
		limit, _ := env.Receive(ctx, c.env, limits)
		least = min(least, limit)
	}
	if transit >= least {
		call.transitMax = least
	}
}

// transitAllowance adds a margin to a transit time, for a link whose speed varies and for the round trips before the
// attempt. Those matter only for a short transit.
func transitAllowance(transit time.Duration) time.Duration {
	return transit + transit/2 + min(2*transit, time.Second)
}
