package operator

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/route"
)

// IdleDetector tells a client that sends only stale reads whether the shards serve anyone else. It is not safe for
// concurrent use.
type IdleDetector struct {
	router *route.Router
	dial   []grpc.DialOption
	pool   Pool
	others otherRequests
}

// NewIdleDetector starts to observe the cluster of a client's router. The caller must call Close.
func NewIdleDetector(ctx context.Context, router *route.Router, dial ...grpc.DialOption) *IdleDetector {
	d := &IdleDetector{router: router}
	d.dial = append(slices.Clone(dial), &d.pool)
	d.IsIdle(ctx) // for the first count
	return d
}

// IsIdle reports whether no replica has served a read or a commit of another client since the last call. It returns
// false if a replica does not respond promptly.
func (d *IdleDetector) IsIdle(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var served uint64
	for _, replica := range Survey(ctx, GroupsOf(d.router.Map())[1:], d.dial...) {
		if replica.Error != "" {
			d.others = otherRequests{} // it may lose its count, or requests that were sent to it
			return false
		}
		served += counters.OfShard(replica.Counters).Requests
	}
	return d.others.observe(served, d.router.StaleReads()) // in this order, own has all that were served
}

// Close closes the connections.
func (d *IdleDetector) Close() error { return d.pool.Close() }

// otherRequests follows how many more requests the shards have served than one client has sent. That difference falls
// while the client's requests are in flight, so only a new maximum shows another client.
type otherRequests struct {
	hasSample bool
	served    uint64
	highest   int64
}

// observe takes the totals of all replicas and of the client, and reports whether they show no new request of another.
func (o *otherRequests) observe(served, own uint64) (isIdle bool) {
	others := int64(served) - int64(own)
	isComparable := o.hasSample && served >= o.served // the total falls if a replica restarts or leaves
	isIdle = isComparable && others <= o.highest
	o.hasSample, o.served = true, served
	if !isIdle {
		o.highest = others
	}
	return isIdle
}
