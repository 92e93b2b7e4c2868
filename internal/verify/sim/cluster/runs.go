package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// A run that does not commit must have seen one state too, if its clerk promises that. The checker searches the logs
// for that state. It may include the writes of a lost attempt: one that every participant has validated, and that was
// then taken back by a change of term, by a full log, or by the abort of a stalled chain.
//
// The state of a run from Begin must also have every commit that was acknowledged before it began, and no lost attempt.

const (
	// readPauseMax limits the pause between two successive reads.
	readPauseMax = 20 * time.Millisecond
	branchesMax  = 4096
)

// runCounts counts the runs that were judged without having committed, and those of them that saw a lost attempt.
type runCounts struct{ judged, sawLost uint64 }

// successiveReads: most runs get and scan several times, while keys on one or several shards change and expire,
// primaries change, and clerks crash.
func successiveReads(p *Params) {
	shards := p.Shards
	chains(p)
	p.Shards = shards
	p.Objects = 4
	p.successive = 600
	p.consistent = 300
	p.Scans = 300
	p.Blind = 400
	p.Deletes = 300
	p.Delays = Delays{Requests: 50, Answers: 50, Max: 50 * time.Millisecond}
}

// readSuccessively gets and scans a few times. It pauses in between, so that other transactions commit meanwhile.
func (c *cluster) readSuccessively(ctx context.Context, p *virtual.Process, tx *clerk.Txn, r *run) (err error) {
	for left := c.random.Between(2, 5); left > 0 && err == nil; left-- {
		if c.random.Chance(c.params.Scans) {
			var scanned scan
			scanned, err = c.randomScan(ctx, tx.Scan, nil, false)
			r.scans = append(r.scans, scanned)
		} else {
			var seen []observation
			seen, err = readWith(ctx, tx.GetMulti, c.randomReadKeys(2))
			r.seen = append(r.seen, seen...)
		}
		if err == nil && c.random.Below(4) > 0 {
			err = env.Sleep(ctx, p, c.random.Span(0, readPauseMax))
		}
	}
	return err
}

// readAndAbort reads in a transaction from Begin, which nothing validates.
func (c *cluster) readAndAbort(ctx context.Context, p *virtual.Process, k *clerk.Clerk) {
	u := &call{reported: outcomeAborted}
	r := c.beginRun(u, k)
	r.isJudged = true
	r.isManual = true
	tx := k.Begin()
	defer tx.Abort()
	err := c.readSuccessively(ctx, p, tx, r)
	c.endRun(r, k, tx)
	if c.trace {
		p.Machine().Tracef("run %d: read %v, scanned %v: %s", r.number, r.seen, r.scans, resultText(err, "aborted"))
	}
}

// proposal is an operation that a shard's primary has submitted to its log.
type proposal struct {
	payload    []byte
	overflowed bool // the log had no room for it
}

// observedReplica records the proposals of a shard, because a read can see one that no disk ever stores.
type observedReplica struct {
	*vr.Replica
	group *group
}

// Submit implements replication.Replicator.
func (o observedReplica) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	p := &proposal{payload: operation}
	o.group.proposals = append(o.group.proposals, p)
	o.Replica.Submit(view, operation, func(result replication.Result) {
		p.overflowed = errors.Is(result.Err, replication.ErrOverloaded)
		done(result)
	})
}

// validation returns the transaction of an operation that follows a successful validation, and its term.
func validation(operation history.Operation) (_ *txn.Transaction, term uint64) {
	switch o := operation.(type) {
	case history.PrepareTxn:
		return o.Txn, o.Lead
	case history.CommitOnePhase:
		return o.Txn, o.Lead
	default:
		return nil, 0
	}
}

// noteLosses records what an applied operation shows about the causes of lost attempts.
func (chk *checker) noteLosses(g *group, operation history.Operation, result *history.Result) {
	if !result.TookEffect {
		return
	}
	if t, _ := validation(operation); t != nil && result.Verdict.Status != txn.StatusAborted {
		chk.known[t.Attempt].logged |= g.mask()
	}
	switch o := operation.(type) {
	case history.BeginTerm:
		g.terms = append(g.terms, o)
	case history.AbortDependent:
		chk.known[o.Attempt].hasStalled = true
	}
}

func (g *group) mask() uint8 { return 1 << (g.id - 1) }

// validated describes the proposals of an attempt.
type validated struct {
	shards       uint8
	dependencies []txn.Attempt
	// isTakenBack means that a log lacks it, because the term has ended or the log was full.
	isTakenBack bool
	earliest    txn.Timestamp // see check.Change
}

// findValidated returns all attempts that a primary has validated, in timestamp order.
func (chk *checker) findValidated() ([]*attempt, map[txn.Attempt]*validated) {
	proposed := &checker{cluster: chk.cluster, known: map[txn.Attempt]*attempt{}}
	all := map[txn.Attempt]*validated{}
	for _, g := range chk.cluster.groups[1:] {
		overflowed := map[uint64]bool{} // by term; later proposals may rely on the one that is missing
		for _, p := range g.proposals {
			t, term := validation(decodeOperation(p.payload))
			if t == nil {
				continue
			}
			proposed.sent(t)
			v := cmp.Or(all[t.Attempt], &validated{earliest: t.TS})
			all[t.Attempt] = v
			v.shards |= g.mask()
			v.dependencies = append(v.dependencies, t.Dependencies...)
			overflowed[term] = overflowed[term] || p.overflowed
			if a := chk.known[t.Attempt]; a != nil && a.logged&g.mask() != 0 {
				continue
			}
			next := slices.IndexFunc(g.terms, func(b history.BeginTerm) bool { return b.Number > term })
			v.isTakenBack = v.isTakenBack || next >= 0 || overflowed[term]
			if next >= 0 {
				v.earliest = min(v.earliest, g.terms[next].Floor)
			}
		}
	}
	slices.SortStableFunc(proposed.attempts, func(a, b *attempt) int { return cmp.Compare(a.TS, b.TS) })
	return proposed.attempts, all
}

// writer is a committed or lost transaction.
type writer struct {
	check.Transaction
	earliest txn.Timestamp
}

// findLost returns the lost attempts. One with dependencies is lost with them, but only if they are committed or lost.
func (chk *checker) findLost() (lost []writer) {
	attempts, all := chk.findValidated()
	isLost := map[txn.Attempt]bool{}
	mayNotBeSeen := func(id txn.Attempt) bool { return !isLost[id] && !chk.isCommitted(id) }
	for _, a := range attempts {
		v := all[a.Attempt]
		isValid := v.shards == a.participants && !slices.ContainsFunc(v.dependencies, mayNotBeSeen)
		if !isValid || chk.isCommitted(a.Attempt) {
			continue
		}
		isLost[a.Attempt] = v.isTakenBack || chk.known[a.Attempt] != nil && chk.known[a.Attempt].hasStalled ||
			slices.ContainsFunc(v.dependencies, func(id txn.Attempt) bool { return isLost[id] })
		if isLost[a.Attempt] && a.run != nil {
			t := chk.readsOf(a.run)
			t.TS, t.Writes = a.TS, a.writes
			lost = append(lost, writer{t, v.earliest})
		}
	}
	return lost
}

func (chk *checker) isCommitted(id txn.Attempt) bool {
	return chk.known[id] != nil && chk.known[id].committed != 0
}

// readsOf returns what a run has read, without the results of its own writes.
func (chk *checker) readsOf(r *run) check.Transaction {
	t := check.Transaction{Start: r.start, Reads: chk.reads(r.seen)}
	chk.addScans(&t, r.scans, false)
	for _, s := range r.scans {
		if !s.after || len(r.deletedRanges) > 0 {
			continue
		}
		isOwn := func(o observation) bool { return slices.Contains(r.own, o.oid) }
		t.Reads = append(t.Reads, chk.reads(slices.DeleteFunc(slices.Clone(s.seen), isOwn))...)
		for _, within := range s.covers {
			t.Ranges = append(t.Ranges, subtractKeys(within, r.own)...)
		}
	}
	return t
}

// checkRuns checks that each run that has not committed has seen one state. check.Strict has judged the others.
func (chk *checker) checkRuns(recorded []check.Transaction) {
	c := chk.cluster
	var committed, lost []writer
	for _, t := range recorded {
		if len(t.Writes) > 0 {
			committed = append(committed, writer{Transaction: t})
		}
	}
	slices.SortFunc(committed, func(a, b writer) int { return cmp.Compare(a.TS, b.TS) })
	for _, r := range c.runs {
		if !r.isJudged || chk.committed[r] != nil {
			continue
		}
		c.judged.judged++
		seen := chk.readsOf(r)
		holds := func(s check.State) bool { return s.Matches(seen.Reads, seen.Ranges) }
		search := check.Search{Committed: changesFor(&seen, r.returned, committed), BranchesMax: branchesMax}
		if r.isManual {
			search.NotBefore = lastAcknowledged(committed, r.start)
		}
		if search.Finds(holds) {
			continue
		}
		if r.isManual {
			c.problem("run %d from Begin did not see one state from timestamp %d on: it read %v and scanned %v",
				r.number, search.NotBefore, r.seen, r.scans)
			return
		}
		if lost == nil {
			lost = chk.findLost()
		}
		search.Lost = changesFor(&seen, r.returned, lost)
		search.Lost = search.Lost[max(0, len(search.Lost)-check.LostMax):]
		if !search.Finds(holds) {
			c.problem("run %d did not see one state: it read %v and scanned %v", r.number, r.seen, r.scans)
			return
		}
		c.judged.sawLost++
	}
}

// lastAcknowledged returns the highest timestamp of the commits that had returned before a time, or 0.
func lastAcknowledged(committed []writer, before uint64) (last txn.Timestamp) {
	for _, w := range committed {
		if w.End != 0 && w.End < before {
			last = max(last, w.TS)
		}
	}
	return last
}

// changesFor restricts writers to the keys that a run has read, and omits those that began after it had returned.
func changesFor(seen *check.Transaction, returned uint64, writers []writer) (changes []check.Change) {
	isUnread := func(oid string) bool {
		return !slices.ContainsFunc(seen.Reads, func(r check.Read) bool { return r.OID == oid }) &&
			!slices.ContainsFunc(seen.Ranges, func(within txn.Range) bool { return within.Contains(oid) })
	}
	for _, w := range writers {
		writes := slices.DeleteFunc(slices.Clone(w.Writes), func(w check.Write) bool { return isUnread(w.OID) })
		if len(writes) == 0 || returned != 0 && w.Start > returned {
			continue
		}
		reads := slices.DeleteFunc(slices.Clone(w.Reads), func(r check.Read) bool { return isUnread(r.OID) })
		apply := func(s check.State, ts txn.Timestamp) bool {
			hasRead := s.Matches(reads, w.Ranges)
			for _, write := range writes {
				s.Write(write.Entry, ts)
			}
			return hasRead
		}
		changes = append(changes, check.Change{TS: w.TS, Earliest: w.earliest, Latest: w.TS, Apply: apply})
	}
	return changes
}
