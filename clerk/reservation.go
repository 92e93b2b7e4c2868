package clerk

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// reservations is the state that one call of Update has in the shards' wait queues. It lasts for all runs of the
// function. A nil pointer belongs to a transaction that does not wait in queues; see Txn.reservations.
type reservations struct {
	clerk *Clerk
	claim uint64
	began time.Time
	// schedule has a Deadline only if that replaces the context's, which is fixedDeadline.
	schedule      callopt.Schedule
	fixedDeadline time.Time
	// isRenewal gives the call the first place in all queues after callopt.RenewalDelay.
	isRenewal bool
	mode      callopt.Mode

	mu sync.Mutex // a goroutine that the function has started may outlive its run
	// priority is the cluster's time at began. It is provisional until the clerk has seen a timestamp.
	priority    txn.Timestamp
	provisional bool
	roundTrip   time.Duration
	run         runState
	turnTimer   *turnTimer
	history     callRecord
	// granted is set if a shard has reported a reservation since the last commit began.
	granted bool
	// retries is the number of runs before the current one.
	retries int
	// promisedTo is the shard that has last been told that the call waits nowhere else, or 0.
	promisedTo txn.ShardID
	shards     []reservedShard // where there may be a reservation
}

type reservedShard struct {
	id      txn.ShardID
	renewed time.Time
}

// init prepares the reservations of a call that begins.
func (r *reservations) init(ctx context.Context, c *Clerk) {
	r.clerk, r.claim, r.provisional = c, c.claims.Add(1), true
	r.began, r.isRenewal, r.mode = c.env.Now(), callopt.IsRenewal(ctx), callopt.ModeOf(ctx)
	r.run.began, r.schedule = r.began, callopt.ScheduleOf(ctx)
	r.fixedDeadline, _ = ctx.Deadline()
	r.history.coverRun(r.schedule.FirstRun) // rule: TurnCoversRemoteRun
}

// deadline returns the zero time if the call is never refused.
func (r *reservations) deadline() time.Time {
	switch {
	case r.isRenewal: // rule: RenewalIsNotRefused
		return time.Time{}
	case r.schedule.Deadline != nil:
		return r.schedule.Deadline()
	default:
		return r.fixedDeadline
	}
}

// isRemote reports whether a server makes the call for a client, whose function runs between its requests.
func (r *reservations) isRemote() bool { return r.schedule.Deadline != nil }

// priorityTime returns the time that decides the call's place in the queues.
func (r *reservations) priorityTime() time.Time {
	if r.schedule.Began.IsZero() { // rule: RemoteCallKeepsItsAge
		return r.began
	}
	return r.began.Add(-min(r.began.Sub(r.schedule.Began), timeouts.AgeMax)) // rule: RemoteAgeIsBounded
}

// id returns the claim that requests carry, or 0.
func (r *reservations) id() uint64 {
	if r == nil {
		return 0
	}
	return r.claim
}

// forbidsDependencies reports whether the call uses wait queues without commit dependencies.
func (r *reservations) forbidsDependencies() bool { return r != nil && r.mode == callopt.ModeQueues }

// annotate adds the priority, the reservation timeout and the limit of the wait to a request.
func (r *reservations) annotate(request *pb.Request) *pb.Request {
	if r == nil {
		return request
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.annotateLocked(request)
}

// annotateLocked is annotate for a caller that holds the lock. The timeout covers twice the longest run so far, so every
// retry of a slow function is protected for longer than the run that failed.
func (r *reservations) annotateLocked(request *pb.Request) *pb.Request {
	if r.provisional {
		r.priority, r.provisional = r.clerk.clusterTime(r.priorityTime())
		r.roundTrip = r.clerk.router.TimestampRTT()
	}
	request.Priority, request.ReserveAll = uint64(r.priority), r.run.isRetry
	// rule: TimeoutCoversOwnRun, TimeoutCoversUsualRun, TimeoutCoversRoundTrip
	extension := 2 * (r.roundTrip + max(r.history.longestRun, r.history.usual.run))
	request.LeaseMillis = uint32(min(extension, timeouts.ReservationMax).Milliseconds())
	if r.isRenewal && r.clerk.env.Now().Sub(r.priorityTime()) >= callopt.RenewalDelay { // rule: LateRenewalGoesFirst
		request.Priority = uint64(callopt.RenewalPriority)
	}
	isRead := request.GetRead() != nil || request.GetScan() != nil
	request.RunFlags = r.runFlags()
	switch {
	case isRead && r.run.unqueued: // rule: LostTurnReservesNothing
		request.Priority = unqueuedPriority
	case isRead && r.run.wontWait:
		request.QueueMillis = wire.QueueMillis(0)
	default:
		if left, limited := r.timeToWait(); limited {
			request.QueueMillis, r.run.isOverdue = wire.QueueMillis(left), left < time.Millisecond
		}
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
	r.granted, r.history.contended = r.granted || response != nil, true
	i := slices.IndexFunc(r.shards, func(s reservedShard) bool { return s.id == shard })
	if i < 0 {
		i, r.shards = len(r.shards), append(r.shards, reservedShard{id: shard})
	}
	r.shards[i].renewed = r.clerk.env.Now()
}

// recordWait excludes a wait from the duration of the run, its turn and its commit.
func (r *reservations) recordWait(waited time.Duration) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.addWait(waited)
	r.run.began = r.run.began.Add(waited) // rule: RunExcludesWaits
	if !r.run.turnBegan.IsZero() {        // rule: TurnExcludesWaits
		r.run.turnBegan = r.run.turnBegan.Add(waited)
	}
	if !r.run.commitBegan.IsZero() {
		r.run.commitBegan = r.run.commitBegan.Add(waited)
	}
}

// beginCommit ends the measurement of a run.
func (r *reservations) beginCommit(all content) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clerk.env.Now()
	if r.run.commitBegan.IsZero() {
		r.history.addRun(now.Sub(r.run.began), all)
		if r.run.firstShard != 0 && r.run.rounds > 0 {
			r.clerk.roundsAt(r.run.firstShard).add(r.run.rounds)
		}
	}
	r.granted, r.run.wontWait, r.run.inFunction, r.run.commitBegan = false, false, false, now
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

// beginRetry begins the next run, after a conflict on some keys.
func (r *reservations) beginRetry(conflicts []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.run.isRetry && len(conflicts) > 0 {
		r.history.lostAt = conflicts[0]
	}
	r.run = runState{isRetry: true, began: r.clerk.env.Now()}
	r.retries++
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
	return &pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: r.claim, Action: action}}}
}

// notify sends a request without waiting for the response. If it is lost, the reservation expires.
func (r *reservations) notify(shard txn.ShardID, request *pb.Request) {
	r.clerk.router.Send(route.Call{Group: uint32(shard), Request: request, Paced: true}, func(*pb.Response, error) {})
}

// renew renews the reservations that could otherwise expire during the next read.
func (r *reservations) renew() {
	if r == nil {
		return
	}
	for _, shard := range r.shardsRenewedBefore(timeouts.Renewal) { // rule: ReadsRenew
		r.notify(shard, r.annotate(r.request(pb.ReserveAction_RESERVE_ACTION_RENEW)))
	}
}

// release ends the remaining reservations when Update returns or pauses.
func (r *reservations) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turnTimer != nil {
		r.clerk.returnTurnTimer(r.turnTimer)
		r.turnTimer = nil
	}
	r.endTurn() // rule: TurnEndsWithCall
}

// awaitUnblocked waits until no older transaction conflicts with the reservations, or ctx ends. Its only error is that
// of checkWait, because the retry does not depend on the reservations. The responses have neither values nor
// timestamps: a run must not use a timestamp from before it began.
func (r *reservations) awaitUnblocked(ctx context.Context, watch *stopwatch) error {
	defer watch.start(stageQueued).end()
	r.beginWait()
	for ctx.Err() == nil {
		shards, limited, stop := r.responsiveShards(ctx, r.shardsRenewedBefore(0))
		round := &readRound{onHeld: r.onHeld()}
		for _, shard := range shards {
			round.parts = append(round.parts, readPart{shard: shard})
		}
		sent := r.clerk.env.Now()
		r.clerk.sendAll(limited, round, func([]string) *pb.Request {
			return r.annotate(r.request(pb.ReserveAction_RESERVE_ACTION_WAIT))
		})
		var wait blockage
		for i := range round.parts {
			wait.add(&round.parts[i])
		}
		interrupted := limited.Err() != nil
		stop()
		r.recordWait(r.clerk.env.Now().Sub(sent))
		if again, err := r.checkWait(wait); err != nil || !again && !interrupted {
			return err
		}
	}
	return nil
}
