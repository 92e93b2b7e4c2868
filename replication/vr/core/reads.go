package core

import "fmt"

// ReadBarrier requests a Read with this token. The Read is OK at once under a lease. Otherwise it is OK once a quorum
// has confirmed this primary's view in a round of COMMITs that started after the call, as with Raft's ReadIndex. The
// state that the caller then reads includes every operation acknowledged before the call: no later primary can have
// acknowledged anything while the lease was valid or the quorum was still in this view. Errors are ErrNotPrimary,
// ErrOverloaded and ErrStopped.
func (r *Replica) ReadBarrier(view ViewNumber, token uint64) error {
	switch {
	case r.failure != nil:
		return ErrStopped
	case r.lease.valid(view, r.now):
		r.reads = append(r.reads, Read{Token: token, OK: true, Lease: true})
	case !r.leadsView(view):
		return fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.active.primaryOf(r.view))
	case r.primary.reads.len() >= r.config.ReadsMax:
		return fmt.Errorf("%w: %d read barriers are pending", ErrOverloaded, r.config.ReadsMax)
	default:
		r.primary.reads.add(token)
	}
	return nil
}

// wantsRound reports whether a read is waiting for a round to start.
func (p *primaryState) wantsRound() bool { return len(p.reads.queued) > 0 || p.needsRound }

// startReadRound starts one round for all reads since the last one.
func (p *primaryState) startReadRound() {
	p.round++
	p.needsRound = false
	p.reads.startRound(p.round)
}

// completeReads appends to results the reads whose round a quorum has responded to.
func (p *primaryState) completeReads(quorum int, results []Read) []Read {
	if len(p.reads.inFlight) == 0 {
		return results
	}
	return p.reads.complete(p.backups.quorumRound(p.round, quorum), results) // rule: ReadRound
}

// readQueue holds the read barriers that need a round. Invariant: a read joins the next round, never the one in flight.
type readQueue struct {
	queued   []uint64      // the tokens of the reads that wait for the next round
	inFlight []pendingRead // in ascending order of round
}

// pendingRead is a read and the round that confirms it.
type pendingRead struct{ token, round uint64 }

func (q *readQueue) len() int { return len(q.queued) + len(q.inFlight) }

func (q *readQueue) add(token uint64) { q.queued = append(q.queued, token) }

// startRound assigns all queued reads to a new round.
func (q *readQueue) startRound(round uint64) {
	for _, token := range q.queued {
		q.inFlight = append(q.inFlight, pendingRead{token: token, round: round})
	}
	q.queued = q.queued[:0]
}

// complete removes the reads of all rounds up to the confirmed one, and appends them to results.
func (q *readQueue) complete(confirmed uint64, results []Read) []Read {
	for len(q.inFlight) > 0 && q.inFlight[0].round <= confirmed {
		results = append(results, Read{Token: q.inFlight[0].token, OK: true})
		q.inFlight = q.inFlight[1:]
	}
	return results
}

// fail removes all reads, and appends them to results as failed.
func (q *readQueue) fail(results []Read) []Read {
	for _, read := range q.inFlight {
		results = append(results, Read{Token: read.token})
	}
	for _, token := range q.queued {
		results = append(results, Read{Token: token})
	}
	*q = readQueue{}
	return results
}
