package core

import "fmt"

// asked is a read and the round that it waits for.
type asked struct {
	token uint64
	round uint64
}

// ReadBarrier requests a Read with this token. It is OK at once under a lease, and otherwise after a quorum has
// confirmed this primary's view in a round of COMMITs that began after the call. The state that the caller then reads
// includes everything that had been acknowledged to any client before the call: while the quorum was still in this
// view, or the lease valid, no later primary can have acknowledged anything. Errors are ErrNotPrimary, ErrOverloaded
// and ErrStopped.
func (r *Replica) ReadBarrier(view ViewNumber, token uint64) error {
	if r.failure != nil {
		return ErrStopped
	}
	if r.holdsLease(view) {
		r.reads = append(r.reads, Read{Token: token, OK: true, Lease: true})
		return nil
	}
	if !r.leadsView(view) {
		return fmt.Errorf("%w: view %d, primary %d", ErrNotPrimary, r.view, r.primaryOf(r.view))
	}
	p := r.primary
	if len(p.asked)+len(p.waiting) >= r.config.ReadsMax {
		return fmt.Errorf("%w: %d read barriers are pending", ErrOverloaded, r.config.ReadsMax)
	}
	p.asked = append(p.asked, asked{token: token})
	return nil
}

// flushReads starts one round for all reads since the last one.
func (r *Replica) flushReads() {
	p := r.primary
	if len(p.asked) == 0 && !p.needsRound {
		return
	}
	p.round++
	p.needsRound = false
	for _, a := range p.asked {
		a.round = p.round
		p.waiting = append(p.waiting, a)
	}
	p.asked = p.asked[:0]
	r.sendRound()
	r.finishReads()
}

// onCommitOK counts a backup's answer to a round.
func (r *Replica) onCommitOK(m *Message) {
	r.backoff.onCommitOK(m)
	p := r.primary
	if p == nil || m.View != r.view || m.Round > p.round || m.Op > r.log.last() {
		return
	}
	b := p.backup(m.From)
	if m.Agree {
		// This message only asks for a stamp, and does not answer the round: the backup may not hear this primary at
		// all.
		r.onClockReading(b, m)
		return
	}
	b.checkpoint, b.diskFull = max(b.checkpoint, m.Kept), m.Full
	r.recordAck(b, m.Op)
	if r.primary != p {
		return // the epoch is over
	}
	b.round = max(b.round, m.Round)
	if m.Lease >= r.config.LeaseDuration {
		b.leaseRound = max(b.leaseRound, m.Round)
	}
	r.sendLost(b, m)
	r.renewLease()
	r.finishReads()
	r.onClockReading(b, m)
}

// finishReads completes the reads whose round a quorum has answered. Rounds increase, so these are the first ones.
func (r *Replica) finishReads() {
	p := r.primary
	done := 0
	for _, a := range p.waiting {
		answered := 1
		for i := range p.backups {
			if p.backups[i].round >= a.round {
				answered++
			}
		}
		if answered < r.quorum { // rule: ReadRound
			break
		}
		r.reads = append(r.reads, Read{Token: a.token, OK: true})
		done++
	}
	p.waiting = p.waiting[done:]
}
