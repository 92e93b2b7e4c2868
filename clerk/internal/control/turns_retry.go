package control

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/contention/turns"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A retry holds its turn while it reads, so it should need at most one round trip. It gets the values of the previous
// run's keys with the rejection, or reads them all in one round.

// rejectedRun describes the last run that a shard has rejected.
type rejectedRun struct {
	Footprint
	// waitsByReading is set if the run has read all keys that it writes, so that its reads wait for its turn.
	waitsByReading bool
	// known has the values that the retry need not read again. It is nil unless the call has its turn.
	known map[string]workset.Read
	// rangeWrites has a key from each scanned range in which the run has written. The retry's scan may lead to another
	// key, so it waits for its turn at the whole range before it runs.
	rangeWrites [][]byte
}

// rangeWritesMax limits the scans of a run in which rangeWritesOf looks for writes.
const rangeWritesMax = 64

// rangeWritesOf returns one written key from each of the first scans of a run that covers any.
func rangeWritesOf(set *workset.Set) (oids [][]byte) {
	for _, scan := range set.Scans[:min(len(set.Scans), rangeWritesMax)] {
		if oid := writeIn(set, scan); oid != "" {
			oids = append(oids, []byte(oid))
		}
	}
	return oids
}

// writeIn returns a key that a run has written in the range of a scan, or "". It omits an update of the key at which
// the scan begins and ends, because the retry will find that key again. A run that has scanned a single key, and then
// found it absent, has lost that key before it could write it.
func writeIn(set *workset.Set, scan *workset.Scan) string {
	for oid, write := range set.Writes.All {
		isPredicted := oid == scan.Covers.From && len(scan.Found) == 1 && write.Kind != txn.Delete && !scan.Reverse
		if scan.Covers.Contains(oid) && !isPredicted {
			return oid
		}
	}
	if set.Writes.Len() == 0 && len(scan.Found) == 1 {
		if read, isRead := set.Reads.Get(scan.Found[0].OID); isRead && !read.Present {
			return scan.Found[0].OID
		}
	}
	return ""
}

// keepForRetry records a rejected run. A shard sends no newer values to a multi-shard transaction, which may be behind
// older transactions at another shard. The caller holds the lock.
func (t *Turns) keepForRetry(run *Run, newest map[string]*workset.Read) {
	set := run.Set
	rejected := rejectedRun{Footprint: Footprint{Reads: set.Reads.Keys()}}
	rejected.writes = make(map[string]bool, set.Writes.Len())
	rejected.waitsByReading = set.Reads.Len() > 0 && len(set.Conditions) == 0 && !set.IsStamped()
	if run.SharesSnapshot { // the retry needs its turn before it chooses a snapshot; rule: SharedSnapshotFollowsTurn
		rejected.waitsByReading = false
	}
	for oid := range set.Writes.All {
		rejected.writes[oid] = true
		rejected.waitsByReading = rejected.waitsByReading && set.Reads.Has(oid)
	}
	hasValue := func(oid string) bool { return newest[oid] != nil }
	if slices.ContainsFunc(rejected.Reads, hasValue) { // rule: RejectionHasValues
		rejected.known = map[string]workset.Read{}
		for oid, read := range set.Reads.All {
			if newer, isRejected := newest[oid]; newer != nil {
				rejected.known[oid] = *newer
			} else if !isRejected {
				rejected.known[oid] = read
			}
		}
	}
	if oids := rangeWritesOf(set); len(oids) > 0 { // rule: RetryExpectsItsWrites
		rejected.rangeWrites = oids
		rejected.waitsByReading = false
		rejected.known = nil
	}
	t.rejected = rejected
	t.wroteElsewhere = false
}

// AwaitRetry waits for the call's turn, if a shard keeps a reservation for it. Its only error is ErrOverloaded.
func (t *Turns) AwaitRetry(ctx context.Context, run *Run, retry Retry) (isDue bool, err error) {
	t.mu.Lock()
	isDue = retry != RetryRefreshed && t.recordRejection(run, retry)
	waits := !isDue && t.call.BeginWait()
	t.mu.Unlock()
	if !waits {
		return isDue, nil
	}
	defer run.Watch.Start(link.StageQueued).End()
	return true, t.awaitUnblocked(ctx)
}

// recordRejection reports whether the call is first in its queues, or its first read will wait for that. The caller
// holds the lock.
func (t *Turns) recordRejection(run *Run, retry Retry) (isDue bool) {
	rejection := t.call.Rejected(t.now())
	if retry == RetryCommit {
		t.keepForRetry(run, nil)
		t.rejected.waitsByReading = false
		t.call.RepeatCommit()
	} else {
		t.overlongRun = max(t.overlongRun, time.Duration(rejection.OverlongRun))
	}
	t.isRetryStrict = rejection.IsRetryStrict
	if rejection.HasNewPriority {
		t.rejected.known = nil
		t.rejected.waitsByReading = false
	}
	return t.rejected.known != nil || (rejection.IsGranted && t.rejected.waitsByReading)
}

// awaitUnblocked waits until no older transaction conflicts with the reservations, or ctx ends. It ignores failures,
// because the retry does not depend on the reservations. The responses have neither values nor timestamps: a run must
// not use a timestamp from before it began.
func (t *Turns) awaitUnblocked(ctx context.Context) error {
	var blockedAt txn.ShardID
	for ctx.Err() == nil {
		t.mu.Lock()
		footprint := t.rejected.Footprint
		shards := t.call.RenewAll(t.now())
		rangeWrites := t.rejected.rangeWrites
		isStrict := t.isRetryStrict
		t.mu.Unlock()
		limited, stop := t.whileResponsive(ctx, shards)
		round := &link.Round{}
		for _, shard := range shards {
			round.Parts = append(round.Parts, link.Part{Shard: shard, OIDs: footprint.writesAt(t.Router.Map(), shard)})
		}
		sent := t.Env.Now()
		t.SendAll(limited, round, func(part *link.Part) *pb.Request {
			request := t.request(pb.ReserveAction_RESERVE_ACTION_WAIT)
			request.GetReserve().RangeWrites = rangeWrites
			t.Annotate(request)
			part.Waits = part.Shard == blockedAt
			part.OnHeld = t
			if isStrict { // the flags of a wait describe the next run
				request.RunFlags |= wire.RunKeepsTurn
			}
			return request
		})
		stop()
		var wait blockage
		for i := range round.Parts {
			wait.add(&round.Parts[i])
		}
		t.mu.Lock()
		step := t.call.AfterWait(wait.Blockage, int64(t.Env.Now().Sub(sent)), t.moment())
		t.mu.Unlock()
		if step.Refuse {
			return wait.refusal(step)
		}
		if step.Read == turns.NoKeys {
			break
		}
		blockedAt = wait.queuedAt()
	}
	return nil
}

// writesAt returns the sorted keys that a run has written at a shard.
func (f Footprint) writesAt(current *route.Map, shard txn.ShardID) []string {
	isElsewhere := func(oid string) bool { return current.Locate(oid) != shard }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.writes)), isElsewhere)
}

// BeginRun gives a retry what it can use from the rejected run.
func (t *Turns) BeginRun(run *Run) Control {
	if !t.hasBegun {
		t.hasBegun = true
		return t
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.resumeFunction()
	run.Local = Local{Previous: t.rejected.Footprint, Known: t.rejected.known, KnownAt: t.Env.Now()}
	t.isStrict = t.call.BeginRetry(t.rejected.known != nil || !t.rejected.waitsByReading, t.now())
	t.rejected.known = nil
	t.firstShard = 0
	t.rounds = 0
	t.isCutShort = false
	return t
}

// ReadAhead reads the keys of the previous run together with the first keys that a retry asks for. They enter the read
// set only when the function reads them. Its only error is a refusal at one of those first keys: after any other
// failure, the function's own reads may still succeed.
func (t *Turns) ReadAhead(ctx context.Context, run *Run, oids []string) error {
	local := &run.Local
	if len(local.Previous.Reads) == 0 { // rule: ReadAhead (true)
		return nil
	}
	local.Known = map[string]workset.Read{}
	needed := t.ShardsOf(oids, nil)
	optional := t.ShardsOf(local.Previous.Reads, slices.Clone(needed))[len(needed):]
	ctx, stop := t.whileResponsive(ctx, optional)
	defer stop()
	defer run.Watch.Start(link.StageReads).End()
	ahead := &Run{Set: &workset.Set{}, Watch: run.Watch, Local: Local{Previous: local.Previous}, Offer: run.Offer}
	ahead.HoldUntil = run.HoldUntil
	all, err := ahead.Set.CheckReads(slices.Concat(oids, local.Previous.Reads)...)
	if err == nil {
		err = t.Read(ctx, ahead, all, ToRead)
	}
	run.TakeTimestamps(ahead)
	// rule: OptionalKeyRefusesNothing, NeededKeyRefuses
	if refusal, refused := errors.AsType[link.RefusalError](err); refused && slices.Contains(oids, refusal.HotKey) {
		return err
	}
	if err == nil {
		maps.Insert(local.Known, ahead.Set.Reads.All)
		local.KnownAt = t.Env.Now()
	}
	return nil
}

// whileResponsive returns a context that ends when one of some shards is silent. A retry waits for the keys of the
// previous run only that long, because its function may no longer need them. The caller must call stop.
func (t *Turns) whileResponsive(ctx context.Context, shards []txn.ShardID) (_ context.Context, stop func()) {
	if len(shards) == 0 {
		return ctx, func() {}
	}
	limited, stop := context.WithCancel(ctx)
	var check func()
	check = func() {
		left := t.untilSilent(shards)
		switch {
		case limited.Err() != nil:
		case left <= 0: // rule: LeaveSilentShard
			stop()
		default:
			t.Env.AfterFunc(checkDelay(left), check)
		}
	}
	t.Env.AfterFunc(checkDelay(t.patienceAfter(0)/4), check)
	return limited, stop
}

// checkDelay returns the time until the next check. A shard can lose its primary at any moment.
func checkDelay(left time.Duration) time.Duration {
	return min(max(left, time.Millisecond), timeouts.Blocked)
}

// untilSilent returns the time after which the first of some shards counts as silent, unless it responds.
func (t *Turns) untilSilent(shards []txn.ShardID) time.Duration {
	left := time.Duration(math.MaxInt64)
	for _, shard := range shards {
		silence, hasPrimary := t.Router.Silence(uint32(shard))
		if !hasPrimary {
			return 0
		}
		left = min(left, t.patienceAfter(silence))
	}
	return left
}

func (t *Turns) patienceAfter(silence time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Duration(t.call.ShardSilent(int64(silence), t.moment()))
}
