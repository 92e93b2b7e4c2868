package shardserver

import (
	"fmt"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// snapshotRead sees every version committed up to its timestamp, and none after it. The primary records the timestamp
// (record), proves that it is still the primary (confirmPrimary), waits for the undecided writers of the keys
// (awaitWriters), and responds (finish).
type snapshotRead struct {
	read
	ts        txn.Timestamp
	isCurrent bool // the shard fetches ts
}

func (c *call) parseSnapshot(request *pb.SnapshotRequest) (_ handler, err error) {
	r := &snapshotRead{read: c.newRead(), ts: txn.Timestamp(request.GetTimestamp()), isCurrent: request.GetCurrent()}
	if r.isCurrent && (r.ts != 0 || request.GetAnywhere()) {
		return nil, fmt.Errorf("%w: a current snapshot excludes `timestamp` and `anywhere`", wire.ErrMalformed)
	}
	if r.ts == 0 && !r.isCurrent {
		return nil, fmt.Errorf("%w: a snapshot has no timestamp", wire.ErrMalformed)
	}
	r.oids, err = c.parseOIDs(request.GetOids())
	if request.GetAnywhere() {
		return &staleRead{call: c, snapshot: r, isEstimated: request.GetEstimated()}, err
	}
	return r, err
}

func (r *snapshotRead) target() readTarget { return readTarget{oids: r.oids, at: r.ts} }

func (r *snapshotRead) begin() {
	r.server.counters.snapshotReads++
	if r.isCurrent {
		r.beginCurrent()
	} else {
		r.beginAtPrimary()
	}
}

func (r *snapshotRead) beginAtPrimary() {
	if t := r.server.timestamps; t.isIssued(r.ts) {
		r.record()
	} else {
		t.awaitIssued(r.call, r.ts, r.record)
	}
}

// beginCurrent fetches the timestamp, and continues at resumeCurrent.
func (r *snapshotRead) beginCurrent() {
	if err := r.bindTerm(); err != nil {
		r.fail(err)
		return
	}
	r.server.timestamps.assignRead(r) // rule: FreshSnapshot
}

// resumeCurrent serves the read as if it had just arrived with this timestamp. If that is 0, it leaves the timestamp to
// the clerk, which may still reach the coordinator.
func (r *snapshotRead) resumeCurrent(ts txn.Timestamp) {
	r.ts = ts
	switch err := r.checkDeadline(); {
	case err != nil:
		r.fail(err)
	case ts == 0:
		r.replyValues(nil)
	default:
		r.record()
	}
}

// record raises the read timestamps before the read waits for the barrier or for writers, so that validation rejects
// later writes at or below the snapshot.
func (r *snapshotRead) record() {
	s := r.server
	if err := r.bindTerm(); err != nil {
		r.fail(err)
		return
	}
	if writer := s.queues.SnapshotBlocker(r.oids, nil); writer.Found() && r.yieldsTo(writer, r.record) {
		return
	}
	s.primary.RecordSnapshotRead(r.oids, r.ts) // rule: ReadTimestampFirst
	if r.ts <= r.term.offered {                // an earlier barrier covers this snapshot
		r.awaitWriters()
		return
	}
	r.confirmPrimary(r.ts, r.awaitWriters)
}

// yieldsTo suspends or fails a snapshot that would overtake a writer again. It returns false if that may continue.
func (r *read) yieldsTo(writer waitqueue.Blocker, resume func()) bool {
	s := r.server
	r.recordBlocked(writer)
	switch {
	case r.mayWait(timeouts.Blocked):
		r.await(writer, timeouts.Blocked, resume)
	case s.loop.Now().Before(writer.Reservation.ArrivesBy): // the clerk retries, as for an undecided writer
		s.counters.readsReturned++
		r.failf(pb.Code_CODE_DEADLINE, "the read is blocked by a commit that is arriving over a slow link")
	default:
		return false
	}
	return true
}

// awaitWriters waits for the undecided transactions that write the keys and may commit within the snapshot. The read
// timestamps reject any further ones.
func (r *snapshotRead) awaitWriters() {
	s := r.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	writers := s.primary.BlockersAt(r.oids, r.ts)
	if len(writers) == 0 {
		r.finish()
		return
	}
	s.hot.waits(s.loop.Now(), r.contended())
	r.awaitCommits(writers)
}

// awaitCommits finishes the read once all writers are decided or known to be committed at the same time. A proposed
// CommitTxn may be lost while the read waits for another writer.
func (r *snapshotRead) awaitCommits(writers []txn.Attempt) {
	s := r.server
	left := s.primary.Uncommitted(writers)
	if len(left) == 0 || !r.termIsCurrent() {
		r.finish()
		return
	}
	wait := writerWait{blockers: left, register: s.primary.WaitForNewest, timeout: s.options.HandBackAfter}
	wait.resume = func() { r.awaitCommits(writers) }
	if r.isCurrent { // the retry keeps the timestamp, or it could wait for ever newer writers
		wait.giveUp = func() { r.replyValues(nil) }
	}
	r.awaitOrReturn(wait)
}

func (r *snapshotRead) finish() {
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	r.replyFrom(r.server.primary.ReadCommittedAt)
}

// readResolved implements resolvable.
func (r *snapshotRead) readResolved() {
	if err := r.checkKeys(); err != nil {
		r.fail(err)
		return
	}
	r.replyFrom(r.server.state.ReadAt)
}

func (r *snapshotRead) replyFrom(readAt func(string, txn.Timestamp) (history.Value, error)) {
	if values, ok := r.values(r.ts, func(oid string) (history.Value, error) { return readAt(oid, r.ts) }); ok {
		r.replyValues(values.all)
	}
}

func (r *snapshotRead) replyValues(values []*pb.Value) {
	response := &pb.SnapshotResponse{Values: values}
	if r.isCurrent {
		response.Timestamp = uint64(r.ts)
	}
	r.reply(&pb.Response{Body: &pb.Response_Snapshot{Snapshot: response}})
}
