package starvation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// promise is something that every transaction of a scene can rely on.
type promise string

// A commit aborts only if something that it has read has changed, if it yields to a call of Update, or for its context.
// The first five name the circumstances of an abort that has no such reason.
const (
	survivesMoves     promise = "a commit survives a move"
	survivesHandovers promise = "a commit survives a handover"
	survivesOutages   promise = "a commit survives an outage that ends in time"
	survivesUndecided promise = "a commit survives a writer that is only undecided"
	stampsSurviveRead promise = "a stamped commit survives readers of its fixed keys"
	failsForAReason   promise = "a transaction fails only for a reason of its own"
)

// A call waits only for the coordinator, its transaction's keys and shards, and their undecided writers.
const (
	ignoresOtherCalls promise = "a call does not wait for what other calls wait for"
	ignoresOtherReads promise = "a goroutine does not wait for another one's read at a hung shard"
	waitersAreKept    promise = "5,000 calls can wait without being refused"
	errorNamesWait    promise = "an error names the shard or key that the call waited for"
)

// Every wait ends with its contexts.
const (
	endsWithUpdate  promise = "a wait ends with the context of its Update"
	endsWithContext promise = "a wait ends with its own context"
)

// outlivesCrowd is the promise of a siege.
const outlivesCrowd promise = "a session, lease or claim outlives a crowd at its key"

// target is what an action uses.
type target struct {
	kind    actionKind
	key     string   // or the prefix of a scan, or of a stamped key
	shards  []uint32 // that may have it
	inDoubt bool
}

func (t target) keys() clerk.Range {
	if t.kind.scans() {
		return clerk.Prefix(t.key)
	}
	return clerk.Key(t.key)
}

// operation is an action that has been performed.
type operation struct {
	target
	span
	run          int           // of the function, from 1
	deadline     time.Duration // of the context that it was given
	err          error
	isOmitted    bool // the function has done without it
	sawUndecided bool
}

func (o operation) failsFunction() bool { return o.err != nil && !o.isOmitted }

// transaction is one call of an actor. Its operations cover its whole span.
type transaction struct {
	*role
	span
	caller     string
	targets    []target
	deadline   time.Duration
	operations []operation
	err        error
}

// ranOutOfTime reports whether an error came at a deadline, or says that the call could not have met it.
func ranOutOfTime(err error, at, deadline time.Duration) bool {
	isRefusal := errors.Is(err, clerk.ErrOverloaded) && errors.Is(err, context.DeadlineExceeded)
	return err != nil && (at >= deadline || isRefusal)
}

// breach is a promise that a transaction shows to be broken.
type breach struct {
	promise     promise
	transaction *transaction
	operation   int // the index of the evidence
}

// sceneJudge compares the transactions of a scene with the promises.
type sceneJudge struct {
	*scene
	faulty span // without the recovery, which lasts until the end of the scene
}

// judge gets a transaction, and all calls of its company.
func (j sceneJudge) judge(t *transaction, company []access) (found []breach) {
	add := func(broken promise, operation int) {
		if broken != "" {
			found = append(found, breach{broken, t, operation})
		}
	}
	add(j.judgeResult(t, company), len(t.operations)-1)
	for i, o := range t.operations {
		add(j.judgeEnd(t, o), i)
		if t.company == companyNone { // otherwise it may wait for the other users of its keys
			add(j.judgeWait(t, o), i)
		}
	}
	return found
}

// judgeResult returns the promise that the error of a transaction breaks, or "".
func (j sceneJudge) judgeResult(t *transaction, company []access) promise {
	isTimeout := ranOutOfTime(t.err, t.to, t.deadline)
	if t.err == nil || (isTimeout && t.timeout < patience) || j.hasReasonToAbort(t, company) {
		return ""
	}
	hasReaders := t.company != companyNone && !t.company.writes()
	isInFault := t.to >= j.faulty.from
	usesKeyInDoubt := slices.ContainsFunc(t.targets, func(one target) bool { return one.inDoubt })
	isConflict := t.verdict().Reason == txn.ConflictWithPrepared || t.verdict().Reason == txn.StaleRead
	switch {
	case t.has(actionPutStamped) && hasReaders && (isTimeout || isOvertaken(t.err)):
		return stampsSurviveRead
	case errors.Is(t.err, clerk.ErrOverloaded) && j.fault.crowd > 0:
		return waitersAreKept
	case t.verdict().Reason == txn.WrongShard:
		return survivesMoves
	case t.company == companyUndecided, usesKeyInDoubt && isConflict, t.company == companyPuts && isConflict:
		return survivesUndecided
	case isInFault && j.fault.kind == faultMove:
		return survivesMoves
	case isInFault && j.fault.kind == faultHandover:
		return survivesHandovers
	case isInFault && j.fault.kind == faultOutage:
		return survivesOutages
	default:
		return failsForAReason
	}
}

func (t *transaction) verdict() txn.Verdict {
	if aborted, ok := errors.AsType[*clerk.AbortedError](t.err); ok {
		return aborted.Verdict
	}
	return txn.Verdict{}
}

// hasReasonToAbort reports whether the error is a conflict that the transaction has to accept. Update has none but a
// failed condition, because it can run its function again.
func (j sceneJudge) hasReasonToAbort(t *transaction, company []access) bool {
	// The transaction in doubt can commit once the outage is over.
	isDecided := func(one target) bool { return one.inDoubt && t.to >= j.faulty.to }
	if errors.Is(t.err, clerk.ErrCondition) {
		mayFail := func(one target) bool { return one.kind == actionExpect && isDecided(one) }
		return slices.ContainsFunc(t.targets, mayFail)
	}
	if t.form != formBegin || !errors.Is(t.err, clerk.ErrAborted) {
		return false
	}
	takesTurns := t.company == companyReads || t.company.writes()
	isDuring := func(a access) bool { return a.overlaps(t.span) }
	if takesTurns && callopt.IsReserved(t.verdict()) && slices.ContainsFunc(company, isDuring) {
		return true
	}
	return slices.ContainsFunc(t.operations, func(o operation) bool {
		changes := func(a access) bool { return a.isWrite && isDuring(a) && o.keys().Contains(a.key) }
		return o.kind.reads() && (isDecided(o.target) || o.sawUndecided || slices.ContainsFunc(company, changes))
	})
}

// judgeEnd returns the promise that an operation breaks by outlasting a context, or "".
func (j sceneJudge) judgeEnd(t *transaction, o operation) promise {
	outlasts := func(deadline time.Duration) bool { return o.to-j.roundTrip() > max(deadline, o.from) }
	switch {
	case t.form == formUpdate && o.kind != actionCommit && o.deadline != t.deadline && outlasts(t.deadline):
		return endsWithUpdate
	case outlasts(o.deadline):
		return endsWithContext
	default:
		return ""
	}
}

// judgeWait returns the promise that an operation breaks by its wait, or by what its error says about that, or "".
func (j sceneJudge) judgeWait(t *transaction, o operation) promise {
	limit := j.latencyMax(t.isFar)
	if j.mayWait(t, o) {
		isCertain := j.fault.kind == faultOutage && o.to < j.faulty.to && o.to-max(o.from, j.faulty.from) > limit
		if isCertain && o.err != nil && !j.namesCause(t, o.err) {
			return errorNamesWait
		}
		return ""
	}
	end, deadline := o.to, o.deadline
	if t.form == formUpdate {
		deadline = min(deadline, t.deadline)
	}
	if j.fault.crowd > 0 { // after the outage, the crowd is a burst of real work
		end = min(end, j.faulty.to)
	}
	isRefused := errors.Is(o.err, clerk.ErrOverloaded) && deadline-o.from > limit && end == o.to
	isBeside := slices.ContainsFunc(t.operations, func(other operation) bool { return j.hangsBeside(other, o) })
	switch {
	case end-o.from <= limit && !isRefused:
		return ""
	case isBeside && j.fault.crowd == 0:
		return ignoresOtherReads
	default:
		return ignoresOtherCalls
	}
}

// mayWait reports whether the fault affects an operation, or something else that its transaction needs.
func (j sceneJudge) mayWait(t *transaction, o operation) bool {
	switch {
	case o.to < j.faulty.from:
		return false
	case o.kind == actionCommit || o.run > 1: // a later run may first ask for the keys of the earlier one
		return slices.ContainsFunc(t.targets, j.isAffected)
	default:
		return slices.ContainsFunc(t.operations, func(other operation) bool {
			return other.kind.reads() && other.from <= o.to && j.isAffected(other.target) && !j.hangsBeside(other, o)
		})
	}
}

func (j sceneJudge) isAffected(t target) bool {
	switch {
	case j.fault.kind == faultNone:
		return false
	case j.fault.kind == faultMove && slices.Contains(t.shards, j.nextShard()):
		return true
	default:
		return j.fault.group == 0 || t.inDoubt || slices.Contains(t.shards, j.fault.group)
	}
}

// hangsBeside reports whether a read of other keys waits for the hung shard during an operation.
func (j sceneJudge) hangsBeside(read, o operation) bool {
	isAtHungShard := j.fault.kind == faultOutage && read.kind.reads() && slices.Contains(read.shards, j.fault.group)
	isPending := read.from < o.to && read.to > max(o.from, j.faulty.from+j.roundTrip())
	return isAtHungShard && isPending && read.key != o.key
}

// namesCause reports whether an error names the hung group, or an affected key of the transaction or its shard.
func (j sceneJudge) namesCause(t *transaction, err error) bool {
	names := []string{groupname.Label(j.fault.group)}
	for _, one := range t.targets {
		if j.isAffected(one) {
			names = append(names, one.key)
		}
		if one.inDoubt || j.fault.group == 0 { // that shard waits on its behalf
			for _, shard := range one.shards {
				names = append(names, groupname.Label(shard))
			}
		}
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(err.Error(), name) })
}
