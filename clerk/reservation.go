package clerk

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/concurrency"
	"github.com/viewline/viewline/internal/renewal"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// renewalInterval is the age at which a read renews the reservations at other shards. A blocked read returns after
	// half the timeout of its reservation, which is at least 200 ms.
	renewalInterval = 40 * time.Millisecond
	// blockedExtensionMax limits how much the time that a transaction has been blocked adds to its timeout.
	blockedExtensionMax = 2 * time.Second
	// reservationTimeoutMax is the longest timeout that a shard grants.
	reservationTimeoutMax = 10 * time.Second
)

// reservations is the state that one call of Update has in the shards' wait queues. It lasts for all runs of the
// function. A nil pointer belongs to a transaction that does not wait in queues; see Txn.reservations.
type reservations struct {
	clerk *Clerk
	claim uint64
	began time.Time
	// isRenewal gives the call the first place in all queues after renewal.PriorityDelay.
	isRenewal bool
	mode      concurrency.Mode

	mu sync.Mutex // a goroutine that the function has started may outlive its run
	// priority is the cluster's time at began. It is provisional until the clerk has seen a timestamp.
	priority    txn.Timestamp
	provisional bool
	roundTrip   time.Duration
	reserveAll  bool // see pb.Request
	// runBegan is when the current run began, plus the time that it has been blocked. longestRun is the duration of the
	// longest run that a timeout could cover.
	runBegan   time.Time
	longestRun time.Duration
	blockedFor time.Duration // the total time of the requests that returned "blocked"
	// granted is set if a shard has reported a reservation since the last commit began.
	granted bool
	shards  []reservedShard // where there may be a reservation
}

type reservedShard struct {
	id      txn.ShardID
	renewed time.Time
}

func (c *Clerk) newReservations(isRenewal bool) reservations {
	now, claim := c.env.Now(), c.claims.Add(1)
	return reservations{clerk: c, claim: claim, began: now, isRenewal: isRenewal, runBegan: now, provisional: true}
}

// id returns the claim that requests carry, or 0.
func (r *reservations) id() uint64 {
	if r == nil {
		return 0
	}
	return r.claim
}

// forbidsDependencies reports whether the call uses wait queues without commit dependencies.
func (r *reservations) forbidsDependencies() bool { return r != nil && r.mode == concurrency.Queues }

// annotate adds the priority and the reservation timeout to a request. The timeout covers twice the longest run so far,
// so every retry of a slow function is protected for longer than the run that failed. It also grows with the time
// blocked, so the reads in a long queue are repeated with exponential backoff.
func (r *reservations) annotate(request *pb.Request) *pb.Request {
	if r == nil {
		return request
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.provisional {
		r.priority, r.provisional = r.clerk.clusterTime(r.began)
		r.roundTrip = r.clerk.router.TimestampRTT()
	}
	request.Priority, request.ReserveAll = uint64(r.priority), r.reserveAll
	extension := 2*(r.roundTrip+r.longestRun) + min(2*r.blockedFor, blockedExtensionMax)
	request.LeaseMillis = uint32(min(extension, reservationTimeoutMax).Milliseconds())
	if r.isRenewal && r.clerk.env.Now().Sub(r.began) >= renewal.PriorityDelay {
		request.Priority = uint64(renewal.Priority)
	}
	return request
}

// clusterTime converts a local time to a timestamp, relative to the last one that the coordinator issued. The counter
// holds the fraction of the millisecond. If no timestamp is known, it falls back to the local clock and reports that.
func (c *Clerk) clusterTime(at time.Time) (ts txn.Timestamp, fallback bool) {
	last, age := c.router.LastTimestamp()
	if last != 0 {
		at = time.UnixMilli(int64(last.Millis())).Add(age - c.env.Now().Sub(at))
	}
	micros := uint64(max(at.UnixMicro(), 1))
	return txn.TimestampAt(micros/1000) + txn.Timestamp(micros%1000), last == 0
}

// record notes a shard's response to a request. A nil response means that the request may have reserved keys.
func (r *reservations) record(shard txn.ShardID, response *pb.Response) {
	if r == nil || response != nil && !response.GetReserved() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.granted = r.granted || response != nil
	i := slices.IndexFunc(r.shards, func(s reservedShard) bool { return s.id == shard })
	if i < 0 {
		i, r.shards = len(r.shards), append(r.shards, reservedShard{id: shard})
	}
	r.shards[i].renewed = r.clerk.env.Now()
}

// recordWait excludes the time of a queued read from the duration of the run. If the read is still blocked, the wait is
// long enough for any key of the transaction to be overwritten meanwhile.
func (r *reservations) recordWait(waited time.Duration, blocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runBegan = r.runBegan.Add(waited)
	if blocked {
		r.reserveAll, r.blockedFor = true, r.blockedFor+waited
	}
}

// beginCommit ends the measurement of a run. A run that is longer than any timeout would block other transactions in
// vain.
func (r *reservations) beginCommit() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.longestRun = max(r.longestRun, r.clerk.env.Now().Sub(r.runBegan)); r.longestRun > reservationTimeoutMax {
		r.longestRun = 0
	}
	r.granted = false
}

// endCommit notes the outcome of a commit. One that succeeds ends the reservations at its shards. One that fails may
// return before all of them have responded.
func (r *reservations) endCommit(shards []txn.ShardID, committed bool) {
	switch {
	case r == nil:
	case committed:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.shards = slices.DeleteFunc(r.shards, func(s reservedShard) bool { return slices.Contains(shards, s.id) })
	case len(shards) > 1:
		for _, shard := range shards {
			r.record(shard, nil)
		}
	}
}

// isGranted reports whether the last commit was rejected by a shard that keeps a reservation for the retry.
func (r *reservations) isGranted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.granted
}

// beginRetry begins the next run.
func (r *reservations) beginRetry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reserveAll, r.runBegan = true, r.clerk.env.Now()
}

// shardsRenewedBefore returns the shards whose reservations were last renewed at least minAge ago, and marks them as
// renewed.
func (r *reservations) shardsRenewedBefore(minAge time.Duration) (shards []txn.ShardID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.shards {
		if now := r.clerk.env.Now(); now.Sub(r.shards[i].renewed) >= minAge {
			shards, r.shards[i].renewed = append(shards, r.shards[i].id), now
		}
	}
	return shards
}

func (r *reservations) request(action pb.ReserveAction) *pb.Request {
	return r.annotate(&pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: r.claim, Action: action}}})
}

// notify sends a request to the shards without waiting for responses. If one is lost, the reservation expires.
func (r *reservations) notify(shards []txn.ShardID, action pb.ReserveAction) {
	for _, shard := range shards {
		r.clerk.router.Send(route.Call{Group: uint32(shard), Request: r.request(action), Paced: true}, func(*pb.Response, error) {})
	}
}

// renew renews the reservations that could otherwise expire during the next read.
func (r *reservations) renew() {
	if r != nil {
		r.notify(r.shardsRenewedBefore(renewalInterval), pb.ReserveAction_RESERVE_ACTION_RENEW)
	}
}

// release ends the remaining reservations when Update returns.
func (r *reservations) release() {
	r.notify(r.shardsRenewedBefore(0), pb.ReserveAction_RESERVE_ACTION_RELEASE)
}

// awaitUnblocked waits until no older transaction conflicts with the reservations, or ctx ends. It ignores errors,
// because the retry does not depend on the reservations. The responses have neither values nor timestamps: a run must
// not use a timestamp from before it began.
func (r *reservations) awaitUnblocked(ctx context.Context, watch *stopwatch) {
	defer watch.start(stageQueued).end()
	for blocked := true; blocked && ctx.Err() == nil; {
		round := &readRound{}
		for _, shard := range r.shardsRenewedBefore(0) {
			round.parts = append(round.parts, readPart{shard: shard})
		}
		sent := r.clerk.env.Now()
		r.clerk.sendAll(ctx, round, func([]string) *pb.Request {
			return r.request(pb.ReserveAction_RESERVE_ACTION_WAIT)
		})
		blocked = slices.ContainsFunc(round.parts, func(p readPart) bool { return p.response.GetBlocked() })
		r.recordWait(r.clerk.env.Now().Sub(sent), blocked)
	}
}
