package coordinator

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// While clients need the cluster, the mover pauses after a page pauseRatio times as long as it took, up to
	// pauseTicksMax.
	pauseRatio    = 4
	pauseTicksMax = 5
	// Each request of a client counts as a need of needPerRequest. The sum lasts up to needMax beyond the next count,
	// which bridges the gaps of an uneven load.
	needPerRequest = 200 * time.Millisecond
	needMax        = time.Second
	// The requests are counted once in a tick, but in at most one part in countSpacing of the time.
	countSpacing = 10
)

// clientNeed decides from the number of their requests until when clients need the cluster. It reads no clock.
type clientNeed struct {
	requests  uint64 // at the last count; 0 if that has failed
	nextCount time.Time
	until     time.Time
}

// record takes a count of the requests so far, or 0 for a failure. If that does not tell their rate, as after a
// failover, it assumes the need until the next count.
func (n *clientNeed) record(now, nextCount time.Time, requests uint64) {
	if n.until.Before(now) {
		n.until = now
	}
	if n.requests == 0 || requests < n.requests {
		n.until = n.until.Add(max(nextCount.Sub(n.until), 0))
	} else {
		room := nextCount.Add(needMax).Sub(n.until)
		added := min(requests-n.requests, uint64(max(room, 0)/needPerRequest))
		n.until = n.until.Add(time.Duration(added) * needPerRequest)
	}
	n.requests = requests
	n.nextCount = nextCount
}

// yield pauses after a page that took this long, if clients need the cluster.
func (m *mover) yield(ctx context.Context, round time.Duration) {
	tick, began := m.server.options.tickInterval, m.env.Now()
	if !began.Before(m.need.nextCount) {
		requests := m.countRequests(ctx)
		now := m.env.Now()
		m.need.record(now, now.Add(max(tick, countSpacing*now.Sub(began))), requests)
	}
	now := m.env.Now()
	pause := min(pauseRatio*round, pauseTicksMax*tick) - now.Sub(began)
	if pause > 0 && now.Before(m.need.until) {
		m.pause(ctx, pause)
	}
}

// countRequests returns the sum of the shards' counts of requests, or 0 if one is missing. The shards outside the move
// matter too, because they can share machines with it.
func (m *mover) countRequests(ctx context.Context) (sum uint64) {
	timeout := pauseTicksMax * m.server.options.tickInterval
	ctx, cancel := env.WithTimeout(ctx, m.env, timeout)
	defer cancel()
	for _, shard := range m.layout.Shards {
		described, err := m.describeShard(ctx, shard.ID, timeout)
		if err != nil {
			return 0
		}
		sum += described.GetRequests()
	}
	return sum
}

// describeShard asks a shard for its size and its count of requests.
func (m *mover) describeShard(ctx context.Context, shard uint32, timeout time.Duration) (*pb.MoveResponse, error) {
	return m.request(ctx, shard, timeout, &pb.MoveRequest{Step: pb.MoveStep_MOVE_STEP_EXPORT, Source: shard})
}
