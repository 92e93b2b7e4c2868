package raft

import (
	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// ReadBarrier implements replication.Replicator. Operations of this view were applied here before they were
// acknowledged, and earlier ones before the view's barrier (beginLeading). So a read only has to wait for a quorum to
// confirm leadership (readQuorum).
func (r *Replica) ReadBarrier(view replication.ViewNumber, done func(error)) {
	if err := r.checkLeading(view); err != nil {
		done(err)
		return
	}
	if err := r.reads.add(view, done); err != nil {
		r.countRefusal(err)
		done(err)
		return
	}
	// If the replica lost leadership just before the read was added, nothing else would complete the read.
	if err := r.checkLeading(view); err != nil {
		r.failReads(r.reads.take(view+1), err)
		return
	}
	select {
	case r.readDue <- struct{}{}:
	default: // already signaled, and the heartbeats are not sent yet
	}
}

// confirmReads triggers one round of heartbeats for all waiting reads, and another round for reads that arrive later.
func (r *Replica) confirmReads() {
	for {
		select {
		case <-r.readDue:
			r.completeReads() // a single voter needs no round
			if r.reads.isWaiting() {
				_ = r.raft.VerifyLeader().Error() // the result is ignored; see readQuorum
				r.completeReads()
			}
		case <-r.readAcked:
			r.completeReads()
		case <-r.stopping:
			return
		}
	}
}

// completeReads completes the reads that a majority has confirmed. The term is checked afterwards. Terms only increase,
// so if it still equals a read's view, it has not changed since the read was accepted.
func (r *Replica) completeReads() {
	reads := r.reads.verified(voters(r.raft.GetConfiguration().Configuration()), r.options.self().server())
	if len(reads) == 0 {
		return
	}
	term, leader := replication.ViewNumber(r.raft.CurrentTerm()), r.raft.State() == hraft.Leader
	finishReads(reads, func(read waitingRead) {
		if leader && read.view == term && r.machine.haltReason() == nil {
			r.counters.readsByRound.Add(1)
			read.done(nil)
		} else {
			read.done(r.lostLeadershipError(read.view))
		}
	})
}

// finishReads runs the callbacks of reads on a separate goroutine, and continues on a new one if a callback calls
// runtime.Goexit (see fsm.call).
func finishReads(reads []waitingRead, answer func(waitingRead)) {
	for len(reads) > 0 {
		next, finished := 0, make(chan struct{})
		go func() {
			defer close(finished)
			for next < len(reads) {
				next++
				answer(reads[next-1])
			}
		}()
		<-finished
		reads = reads[next:]
	}
}

// lostLeadershipError returns the error for a read that was accepted in a view that this replica no longer leads.
func (r *Replica) lostLeadershipError(view replication.ViewNumber) error {
	if err := r.stopErr(); err != nil {
		return err
	}
	if replication.ViewNumber(r.leading.Load()) != view {
		return r.notPrimary()
	}
	return &replication.NotPrimaryError{View: replication.ViewNumber(r.raft.CurrentTerm())}
}

func (r *Replica) failReads(reads []waitingRead, err error) {
	finishReads(reads, func(read waitingRead) { read.done(err) })
}
