package clerk

import (
	"context"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// unqueuedPriority is implausible, so a shard neither reserves nor waits for a read that has it.
	unqueuedPriority = 2
	// A turns.Call begins at the time callOrigin. Its other times are within callSpan of that, which is 36 years, so
	// they are positive and do not overflow.
	callOrigin, callSpan = 1 << 61, 1 << 60
)

// reservations drives the turns.Call of one call of Update: it has the lock, the clock and the timer, and sends the
// requests. A nil pointer belongs to a transaction that does not wait in queues; see Txn.reservations.
type reservations struct {
	clerk *Clerk
	claim uint64
	began time.Time
	// remoteDeadline is nil unless it replaces the context's deadline, which is fixedDeadline.
	remoteDeadline func() time.Time
	fixedDeadline  time.Time
	mode           callopt.Mode

	mu        sync.Mutex // a goroutine that the function has started may outlive its run
	turns     turns.Call
	turnTimer *turnTimer
	hasEnded  bool
	// priority is the cluster's time at priorityAt. It is provisional until the clerk has seen a timestamp.
	priority    txn.Timestamp
	priorityAt  int64
	provisional bool
	firstShard  txn.ShardID // whose gate has admitted the current run, or 0
	rounds      int         // of reads in the current run
}

// init prepares the reservations of a call that begins.
func (r *reservations) init(ctx context.Context, c *Clerk) {
	schedule := callopt.ScheduleOf(ctx)
	r.clerk = c
	r.claim = c.claims.Add(1)
	r.began = c.env.Now()
	r.remoteDeadline = schedule.Deadline
	r.fixedDeadline, _ = ctx.Deadline()
	r.mode = callopt.ModeOf(ctx)
	r.provisional = true
	options := turns.Options{
		Profiles: c.profiles, Began: callOrigin,
		IsRenewal: callopt.IsRenewal(ctx), RenewalDelay: int64(callopt.RenewalDelay),
		IsRemote: r.isRemote(), ExcludesFunction: schedule.ExcludesFunction, FirstRun: int64(schedule.FirstRun),
	}
	if !schedule.Began.IsZero() {
		options.Age = callOrigin - r.callTime(schedule.Began)
	}
	r.turns.Begin(options)
}

// callTime converts a time to that of the turns.Call.
func (r *reservations) callTime(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return callOrigin + int64(min(max(t.Sub(r.began), -callSpan), callSpan))
}

func (r *reservations) now() int64 { return r.callTime(r.clerk.env.Now()) }

func (r *reservations) moment() turns.Moment {
	return turns.Moment{Deadline: r.callTime(r.deadline()), Now: r.now()}
}

// deadline returns the zero time if the call is never refused.
func (r *reservations) deadline() time.Time {
	switch {
	case r.turns.IgnoresDeadline():
		return time.Time{}
	case r.isRemote():
		return r.remoteDeadline()
	default:
		return r.fixedDeadline
	}
}

// isRemote reports whether a server makes the call for a client, whose function runs between its requests.
func (r *reservations) isRemote() bool { return r.remoteDeadline != nil }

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

// annotateLocked is annotate for a caller that holds the lock.
func (r *reservations) annotateLocked(request *pb.Request) *pb.Request {
	if at := r.turns.PriorityTime(); r.provisional || at != r.priorityAt {
		r.priorityAt = at
		r.priority, r.provisional = r.clerk.clusterTime(r.began.Add(time.Duration(at - callOrigin)))
		r.turns.SetRoundTrip(int64(r.clerk.router.TimestampRTT()))
	}
	flags := r.turns.Request(request.GetRead() != nil || request.GetScan() != nil, r.moment())
	switch flags.Place {
	case turns.PlaceByAge:
		request.Priority = uint64(r.priority)
	case turns.PlaceFirst:
		request.Priority = uint64(callopt.RenewalPriority)
	case turns.PlaceNone:
		request.Priority = unqueuedPriority
	}
	request.ReserveAll = flags.ReserveAll
	request.LeaseMillis = uint32(time.Duration(flags.Extension).Milliseconds())
	request.RunFlags = 0
	if flags.Optimistic {
		request.RunFlags |= wire.RunOptimistic
	}
	if flags.LastWait {
		request.RunFlags |= wire.RunLastWait
	}
	if flags.KeepsTurn {
		request.RunFlags |= wire.RunKeepsTurn
	}
	if flags.LimitsWait {
		request.QueueMillis = wire.QueueMillis(time.Duration(flags.WaitMax))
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

func (r *reservations) request(action pb.ReserveAction) *pb.Request {
	return &pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: r.claim, Action: action}}}
}

// notify sends a request without waiting for the response. If it is lost, the reservation expires.
func (r *reservations) notify(shard txn.ShardID, request *pb.Request) {
	r.clerk.router.Send(route.Call{Group: uint32(shard), Request: request, Paced: true}, func(*pb.Response, error) {})
}

// renewal returns a request that renews a reservation, and updates its flags. The caller holds the lock.
func (r *reservations) renewal() *pb.Request {
	return r.annotateLocked(r.request(pb.ReserveAction_RESERVE_ACTION_RENEW))
}

// renew renews the reservations that could otherwise expire during the next read.
func (r *reservations) renew() {
	if r == nil {
		return
	}
	for _, shard := range r.shardsToRenew((*turns.Call).RenewExpiring) {
		r.notify(shard, r.annotate(r.request(pb.ReserveAction_RESERVE_ACTION_RENEW)))
	}
}

func (r *reservations) shardsToRenew(choose func(call *turns.Call, now int64) []txn.ShardID) []txn.ShardID {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.turns.Held()) == 0 {
		return nil
	}
	return choose(&r.turns, r.now())
}

// endTurn releases the reservations. The caller holds the lock.
func (r *reservations) endTurn() {
	for _, held := range r.turns.Held() {
		request := r.annotateLocked(r.request(pb.ReserveAction_RESERVE_ACTION_RELEASE))
		if r.hasEnded && r.turns.WroteNothing(r.moment()) {
			request.RunFlags |= wire.RunWroteNothing
		}
		r.notify(held.Shard, request)
	}
	r.turns.Released()
}

// release ends the remaining reservations when Update returns.
func (r *reservations) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turnTimer != nil {
		r.clerk.returnTurnTimer(r.turnTimer)
		r.turnTimer = nil
	}
	r.hasEnded = true
	r.endTurn() // rule: TurnEndsWithCall
}

// awaitUnblocked waits until no older transaction conflicts with the reservations, or ctx ends. Its only error is that
// of checkWait, because the retry does not depend on the reservations. The responses have neither values nor
// timestamps: a run must not use a timestamp from before it began.
func (r *reservations) awaitUnblocked(ctx context.Context, watch *stopwatch) error {
	defer watch.start(stageQueued).end()
	r.beginWait()
	for ctx.Err() == nil {
		shards := r.shardsToRenew((*turns.Call).RenewAll)
		limited, stop := r.whileResponsive(ctx, shards)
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
		stop()
		r.recordWait(r.clerk.env.Now().Sub(sent))
		if err := r.checkWait(wait); err != nil || !wait.Found() {
			return err
		}
	}
	return nil
}
