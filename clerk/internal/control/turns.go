package control

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/turns"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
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

// Turns keeps the place of a call in the wait queues of contended keys, for all its runs. A shard reserves such a key
// for the call that reads it, and a retry waits for its turn. With backoff alone, most runs on a hot key would be
// wasted, and a slow function could starve. A run that loses its turn continues as with Plain. In BENCHMARKS.md,
// "Contention" measures the gain.
//
// The turns.Call makes the decisions. Turns has the lock, the clock and the timer, and sends the requests.
type Turns struct {
	Plain
	claim            uint64
	began            time.Time
	usesDependencies bool
	// remoteDeadline is nil unless it replaces fixedDeadline. That is zero if the call is never refused.
	remoteDeadline func() time.Time
	fixedDeadline  time.Time

	mu                           sync.Mutex
	call                         turns.Call
	timer                        *turnTimer
	hasBegun, isStrict, hasEnded bool // for isStrict, see turns.Call.BeginRetry
	// priority is the cluster's time at priorityAt. It is provisional until the clerk has seen a timestamp.
	priority      txn.Timestamp
	priorityAt    int64
	provisional   bool
	firstShard    txn.ShardID // whose gate has admitted the current run, or 0
	rounds        int         // of reads in the current run
	reading       int         // the reads in progress
	waitEnded     int64       // see countWait
	rejected      rejectedRun
	isRetryStrict bool // see turns.Rejection
	// wroteElsewhere is set during the commit of a retry that was wrongly expected to write in a scanned range.
	wroteElsewhere bool
	isCutShort     bool // see Run.IsCutShort
	// overlongRun is the duration of the longest run that has failed, if no turn could have covered it.
	overlongRun time.Duration
}

func (t *Turns) begin(ctx context.Context, s *Shared, usesDependencies bool) {
	schedule := callopt.ScheduleOf(ctx)
	t.Shared = s
	t.claim = s.NewClaim()
	t.began = s.Env.Now()
	t.usesDependencies = usesDependencies
	t.provisional = true
	options := turns.Options{
		Profiles: &s.profiles, CountShards: s.countShards, Began: callOrigin,
		IsRenewal: callopt.IsRenewal(ctx), RenewalDelay: int64(callopt.RenewalDelay),
		IsRemote: schedule.Deadline != nil, ExcludesFunction: schedule.ExcludesFunction,
		FirstRun: int64(schedule.FirstRun),
	}
	if !schedule.Began.IsZero() {
		options.Age = callOrigin - t.callTime(schedule.Began)
	}
	if ignoresDeadline := t.call.Begin(options); !ignoresDeadline {
		t.remoteDeadline = schedule.Deadline
		t.fixedDeadline, _ = ctx.Deadline()
	}
}

// callTime converts a time to that of the turns.Call.
func (t *Turns) callTime(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return callTimeAfter(at.Sub(t.began))
}

func callTimeAfter(elapsed time.Duration) int64 {
	return callOrigin + int64(min(max(elapsed, -callSpan), callSpan))
}

func (t *Turns) now() int64 { return callTimeAfter(env.Since(t.Env, t.began)) }

func (t *Turns) moment() turns.Moment {
	deadline := t.fixedDeadline
	if t.remoteDeadline != nil {
		deadline = t.remoteDeadline()
	}
	return turns.Moment{Deadline: t.callTime(deadline), Now: t.now()}
}

// Annotate adds the claim, the priority, the reservation timeout and the limit of the wait to a request.
func (t *Turns) Annotate(request *pb.Request) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		body.Read.Claim = t.claim
	case *pb.Request_Scan:
		body.Scan.Claim = t.claim
	case *pb.Request_Reserve:
		body.Reserve.Claim = t.claim
	default:
		claimCommit(request, t.claim, !t.usesDependencies)
		if t.WantsSpans {
			request.HoldUntil = 1 // the shortest span
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if scan := request.GetScan(); scan != nil && scan.GetTimestamp() == 0 && len(t.rejected.rangeWrites) > 0 {
		// With wire.RunLastWait it waits for its turn, so that flag must be true of its shards.
		shards := t.Router.Map().Holding(string(scan.GetFrom()), string(scan.GetTo()))
		t.renew(t.call.RepeatRound(shards).Renew, 0)
	}
	flags := t.flags(request.GetRead() != nil || request.GetScan() != nil)
	t.setFlags(request, flags)
	if t.wroteElsewhere {
		request.RunFlags |= wire.RunWroteElsewhere
	}
	if t.isCutShort {
		request.RunFlags |= wire.RunIsCutShort
	}
}

// flags returns those of a request. The caller holds the lock, as for the next four methods.
func (t *Turns) flags(isRead bool) turns.Flags {
	at := t.moment()
	flags := t.call.Request(isRead, at)
	if t.updatePriority(flags.Priority) {
		flags = t.call.Request(isRead, at) // they depend on the round trip
	}
	return flags
}

// updatePriority converts a priority to the cluster's time, and measures the round trip, unless it has done so.
func (t *Turns) updatePriority(at int64) (isNew bool) {
	if !t.provisional && at == t.priorityAt {
		return false
	}
	t.priorityAt = at
	t.priority, t.provisional = t.Router.ClusterTime(t.began.Add(time.Duration(at - callOrigin)))
	t.call.SetRoundTrip(int64(t.Router.TimestampRTT()))
	return true
}

func (t *Turns) setFlags(request *pb.Request, flags turns.Flags) {
	switch flags.Place {
	case turns.PlaceByAge:
		request.Priority = uint64(t.priority)
	case turns.PlaceFirst:
		request.Priority = uint64(callopt.RenewalPriority)
	case turns.PlaceNone:
		request.Priority = unqueuedPriority
	}
	request.ReserveAll = flags.ReserveAll
	request.LeaseMillis = uint32(time.Duration(flags.Extension).Milliseconds())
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
}

// renew renews the reservations at some shards, and updates their flags.
func (t *Turns) renew(shards []txn.ShardID, withoutFlags uint32) {
	for _, shard := range shards {
		request := t.request(pb.ReserveAction_RESERVE_ACTION_RENEW)
		t.setFlags(request, t.flags(false))
		request.RunFlags &^= withoutFlags
		t.notify(shard, request)
	}
}

// release ends the reservations that the call has given up.
func (t *Turns) release(release turns.Release) {
	for _, held := range release.Held {
		request := t.request(pb.ReserveAction_RESERVE_ACTION_RELEASE)
		t.updatePriority(release.Flags.Priority)
		t.setFlags(request, release.Flags)
		if t.hasEnded && release.WroteNothing {
			request.RunFlags |= wire.RunWroteNothing
		}
		t.notify(held.Shard, request)
	}
}

func (t *Turns) request(action pb.ReserveAction) *pb.Request {
	return &pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: t.claim, Action: action}}}
}

// notify sends a request without waiting for the response. If it is lost, the reservation expires.
func (t *Turns) notify(shard txn.ShardID, request *pb.Request) {
	t.Router.Send(route.Call{Group: uint32(shard), Request: request, Paced: true}, func(*pb.Response, error) {})
}

// RequestHeld implements route.HoldObserver. It withdraws wire.RunLastWait while a request is held back in the clerk.
// The request restores the promise if it has the flag.
func (t *Turns) RequestHeld() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renew(t.call.RequestHeld(), wire.RunLastWait)
}

// Observe passes an event to the turns.Call.
func (t *Turns) Observe(event Event) {
	if event.Kind == Responded && event.Response != nil && !event.Response.GetReserved() {
		return // the usual case needs no lock
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch event.Kind {
	case Admitted:
		t.call.Waited(t.countWait(event.Duration, t.now()))
		t.firstShard = event.Shard
	case Reading:
		t.renew(t.call.RenewExpiring(t.now()), 0)
	case Responded: // a request that has failed may have reserved keys too
		t.call.Reserved(event.Shard, event.Response != nil, t.now())
	case Delayed:
		t.call.CommitArrived(int64(event.Duration))
	case Committed:
		t.call.Committed(event.Shards)
	case NotCommitted:
		if len(event.Shards) > 1 { // the only shard of a commit has responded
			for _, shard := range event.Shards {
				t.call.Reserved(shard, false, t.now())
			}
		}
	case Rejected:
		t.keepForRetry(event.Run, event.Newest)
	case Revalidating:
		t.keepForRetry(event.Run, nil) // the result of that supersedes an earlier rejection
		t.call.FunctionFailed()
		t.isCutShort = event.Run.IsCutShort
	}
}

// BeforeCommit ends the measurement of a run, and aborts it without a request if that would probably be rejected.
func (t *Turns) BeforeCommit(_ context.Context, run *Run, all workset.Content) error {
	t.mu.Lock()
	commit := t.call.BeginCommit(all.Writes, t.moment())
	t.wroteElsewhere = len(t.rejected.rangeWrites) > 0 && len(rangeWritesOf(run.Set)) == 0
	if commit.IsFirst && t.firstShard != 0 && t.rounds > 0 {
		t.roundsAt(t.firstShard).add(t.rounds)
	}
	t.mu.Unlock()
	if commit.SkipFor == "" {
		return nil
	}
	t.Observe(Event{Kind: Rejected, Run: run})
	return t.Abort(txn.Verdict{
		Status: txn.StatusRefused, Reason: txn.ConflictWithPrepared, OIDs: []string{commit.SkipFor},
		Shard: t.Router.Map().Locate(commit.SkipFor),
	}, nil)
}

// EndRun ends the reservations, unless a retry may need them.
func (t *Turns) EndRun(outcome Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if outcome.MayBeRetried || t.hasEnded {
		return
	}
	t.hasEnded = true
	if t.timer != nil {
		t.returnTimer(t.timer)
		t.timer = nil
	}
	t.release(t.call.Release(t.moment())) // rule: TurnEndsWithCall
}

// End adds the call to the profiles of its keys.
func (t *Turns) End(ctx context.Context, result error) error {
	t.EndRun(Outcome{})
	t.mu.Lock()
	defer t.mu.Unlock()
	outcome := turns.Failed
	isLate := link.RanOutOfTime(ctx, result)
	if result == nil {
		outcome = turns.Succeeded
	} else if isLate && !errors.Is(ctx.Err(), context.Canceled) {
		outcome = turns.OutOfTime
	}
	refusedAt := t.call.End(outcome, t.now())
	if _, refused := errors.AsType[link.RefusalError](result); refused && refusedAt != 0 {
		t.Router.CountRefusal(uint32(refusedAt))
	}
	if !isLate || t.overlongRun == 0 {
		return result
	}
	return fmt.Errorf("%w; a run took %v, but the longest turn at a busy key is %v: shorten or split the function",
		result, t.overlongRun.Round(time.Millisecond), timeouts.ReservationMax)
}
