package starvation

import (
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// The terms of the promise.
const (
	countedRunsMax = 4
	longestTurn    = 10 * time.Second
	// beginHeadStart is how much older than it is a transaction from Begin counts.
	beginHeadStart = 200 * time.Millisecond
)

var errOwn = errors.New("the function's own error")

// forever is the end of a span that has not ended.
const forever = time.Duration(math.MaxInt64)

// span is an interval of time since the start of a seed.
type span struct{ from, to time.Duration }

func (s span) length() time.Duration { return s.to - s.from }

func (s span) overlaps(other span) bool { return s.from <= other.to && other.from <= s.to }

// run is a run of the function, up to the end of its commit.
type run struct {
	span
	reads  []clerk.Range // also those of conditions and of Txn.Snapshot
	writes []clerk.Range
	// unforeseen are the reads that the previous run lacked, if a consistent run has seen its snapshot's timestamp.
	unforeseen []clerk.Range
	returned   error
	verdicts   []txn.Verdict
}

// access is the call of a neighbor on one key.
type access struct {
	span      // of the whole call
	key       string
	isWrite   bool
	fromBegin bool
	sent      time.Duration // when its last commit began, or forever
}

// expiry is the interval within which a key expires.
type expiry struct {
	span
	key string
}

// record is what has happened in a seed.
type record struct {
	history  time.Duration
	transfer time.Duration // the time that the commit needs to arrive
	// tolerance is how far the clerk's view of an instant may be from that of a shard.
	tolerance                   time.Duration
	conditionMayFail, mustAbort bool

	runs     []run
	accesses []access
	expiries []expiry
	fault    *span // with its recovery, or nil

	err error
	// isCancelled is set if the search has ended the call, and isStuck if the reason was a run that did not end.
	isCancelled, isStuck bool
}

// outcome is the judgment of a call.
type outcome string

const (
	committed       outcome = "committed"
	ownError        outcome = "returned its own error"
	conditionFailed outcome = "failed a condition"
	snapshotTooOld  outcome = "outlasted the history"
	commitTooSlow   outcome = "had a commit that was too slow"
	overtaken       outcome = "had a stamped commit that scans kept overtaking"
	outlastedTurn   outcome = "outlasted the longest turn"
	endedByFault    outcome = "was ended by the fault"
	undecided       outcome = "had too few runs that count"

	starved      outcome = "FAILED: starved"
	stuck        outcome = "FAILED: neither ended nor ran again"
	turnNotNamed outcome = "FAILED: the error does not name the longest turn"
	falseLimit   outcome = "FAILED: the error names a limit that was not exceeded"
	wrongResult  outcome = "FAILED: wrong result"
)

func (o outcome) isFailure() bool { return strings.HasPrefix(string(o), "FAILED") }

// judge compares a call that has returned with the promise.
func judge(r *record) outcome {
	last := r.runs[len(r.runs)-1]
	lost := r.counted(r.runs[:len(r.runs)-1])
	outlasts := slices.ContainsFunc(lost, func(one run) bool { return one.length() >= longestTurn && r.isBusy(one) })
	isStarved := len(lost) >= countedRunsMax
	switch {
	case r.isStuck:
		return stuck
	case isStarved && !outlasts:
		return starved
	case isStarved && r.isCancelled:
		return provided(r.err != nil && strings.Contains(r.err.Error(), "longest turn"), outlastedTurn, turnNotNamed)
	case r.isCancelled:
		return undecided
	case r.err == nil:
		return provided(last.returned == nil && !r.mustAbort, committed, wrongResult)
	case errors.Is(r.err, errOwn):
		return provided(errors.Is(last.returned, errOwn), ownError, wrongResult)
	case errors.Is(r.err, clerk.ErrCondition):
		return provided(r.conditionMayFail, conditionFailed, wrongResult)
	case errors.Is(r.err, clerk.ErrSnapshotTooOld):
		return provided(last.length()+r.tolerance >= r.history, snapshotTooOld, falseLimit)
	case isOvertaken(r.err):
		return provided(errors.Is(r.err, clerk.ErrAborted) && r.polls(last) >= overtakenMax, overtaken, falseLimit)
	case errors.Is(r.err, txn.ErrLimit): // the limit is half of the history, and transfer is an estimate
		return provided(r.transfer >= r.history*2/5, commitTooSlow, falseLimit)
	case errors.Is(r.err, clerk.ErrOutcomeUnknown), errors.Is(r.err, clerk.ErrUnavailable):
		return provided(r.fault != nil && r.fault.overlaps(last.span), endedByFault, wrongResult)
	default:
		return wrongResult
	}
}

func provided(holds bool, then, otherwise outcome) outcome {
	if holds {
		return then
	}
	return otherwise
}

// excuse is the reason why a run does not count.
type excuse string

const (
	noExcuse     excuse = ""
	excuseFault  excuse = "not after the fault"
	excuseOlder  excuse = "an older call changed a read"
	excuseExpiry excuse = "a key expired"
	excusePinned excuse = "a pinned snapshot met a new busy key"
)

func (r *record) excuse(one run) excuse {
	during := span{one.from - r.tolerance, one.to}
	isOlderChange := func(a access) bool {
		age := a.from
		if a.fromBegin {
			age = a.sent - beginHeadStart
		}
		isOlder := age <= r.runs[0].from+r.tolerance
		return a.isWrite && isOlder && during.overlaps(span{a.sent, a.to}) && covers(one.reads, a.key)
	}
	expires := func(e expiry) bool { return during.overlaps(e.span) && covers(one.reads, e.key) }
	isUnforeseen := func(a access) bool { return a.isWrite && during.overlaps(a.span) && covers(one.unforeseen, a.key) }
	switch {
	case r.fault != nil && one.from <= r.fault.to:
		return excuseFault
	case slices.ContainsFunc(r.accesses, isOlderChange):
		return excuseOlder
	case slices.ContainsFunc(r.expiries, expires):
		return excuseExpiry
	case slices.ContainsFunc(r.accesses, isUnforeseen):
		return excusePinned
	default:
		return noExcuse
	}
}

func (r *record) counted(runs []run) []run {
	return slices.DeleteFunc(slices.Clone(runs), func(one run) bool { return r.excuse(one) != noExcuse })
}

// isBusy reports whether another call during a run conflicts with it.
func (r *record) isBusy(one run) bool {
	return slices.ContainsFunc(r.accesses, func(a access) bool {
		return a.overlaps(one.span) && (covers(one.writes, a.key) || (a.isWrite && covers(one.reads, a.key)))
	})
}

func covers(ranges []clerk.Range, key string) bool {
	return slices.ContainsFunc(ranges, func(within clerk.Range) bool { return within.Contains(key) })
}

// visit is the call of a bystander, on a key that nobody else uses.
type visit struct {
	span
	shard       uint32
	sharesClerk bool
	err         error
}

// latencyMax returns how long a visit may take: one short wait, and the round trips of a clerk's first call. On the
// link of the call, it may also be behind some copies of the commit.
func latencyMax(p *program, v visit) time.Duration {
	const roundTrips, copies, wait = 10, 4, 250 * time.Millisecond
	if !v.sharesClerk {
		return wait
	}
	return wait + roundTrips*(p.roundTrip()+p.onLink(2048)) + copies*(p.transfer()-p.delay)
}

// isDisturbed reports whether a visit has failed or was slow, although it needs nothing that the fault affects.
func isDisturbed(p *program, faulty *span, v visit) bool {
	if v.err == nil && v.length() <= latencyMax(p, v) {
		return false
	}
	if faulty == nil || !faulty.overlaps(v.span) {
		return true
	}
	switch p.fault.kind {
	case faultLink, faultReset:
		return !v.sharesClerk
	case faultOutage, faultRestart, faultFailover:
		return p.fault.group != 0 && p.fault.group != v.shard
	case faultMove: // it may take the bystander's key along
		return p.fault.group != v.shard
	default:
		return true
	}
}
