package shardserver

import (
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// turnSnapshot serves a read for update from a snapshot that the shard chooses when the read has its turn. A run with
// consistent reads would otherwise hold the turn during a second request. The barrier and the replication of the
// previous turn overlap, so a turn takes one round of replication and one round trip to the clerk.
//
// The snapshot has the guarantees of any other. Whatever prevents it, the read continues as an ordinary one.
type turnSnapshot struct {
	read     *updateRead
	compared []string // see pb.ReadRequest
	// keys are those of the read and compared.
	keys []string
	// at is the snapshot's timestamp. commitTS is above it, or 0.
	at, commitTS txn.Timestamp
}

func (r *updateRead) parseTurnSnapshot(request *pb.ReadRequest) error {
	if !request.GetSnapshot() || r.claim == 0 {
		return nil
	}
	compared, err := r.parseKeys(request.GetCompared())
	r.snapshot = &turnSnapshot{read: r, compared: compared}
	return err
}

// begin gets a timestamp that was issued after the read arrived, and continues at record.
func (t *turnSnapshot) begin() {
	r, s := t.read, t.read.server
	r.timestamped = true
	if !r.queuedAt.IsZero() {
		if at := s.timestamps.takePrefetched(r.lastAccess(), r.queuedAt); at != 0 {
			t.record(at)
			return
		}
	}
	s.timestamps.refill(func(at txn.Timestamp) {
		switch err := r.checkDeadline(); {
		case err != nil:
			r.fail(err)
		case at == 0: // it would wait in vain for a commit timestamp too
			r.finish()
		default:
			t.record(at)
		}
	})
	s.queues.resume()
}

// record protects the snapshot from later writes and from later primaries, like snapshotRead.record.
func (t *turnSnapshot) record(at txn.Timestamp) {
	r, s := t.read, t.read.server
	t.keys = slices.Concat(r.oids, t.compared)
	isForeign := func(oid string) bool { return !s.state.Owns(oid) }
	if !r.termIsCurrent() || slices.ContainsFunc(t.keys, isForeign) || s.queues.SnapshotBlocker(t.keys, nil).Found() {
		t.decline()
		return
	}
	t.at = at
	t.commitTS = s.timestamps.takePrefetched(at, r.queuedAt)
	s.primary.RecordSnapshotRead(t.keys, at) // rule: TurnRecordsSnapshot
	s.loop.ReadBarrier(r.term.view, func(err error) {
		if err != nil { // rule: TurnBarrier
			r.failBarrier(err)
			return
		}
		r.term.offered = max(r.term.offered, at)
		t.awaitWriters()
	})
	s.queues.resume()
}

// awaitWriters responds once every writer below the snapshot has aborted or is known to be committed.
func (t *turnSnapshot) awaitWriters() {
	r, s := t.read, t.read.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	if blocker := r.takeTurn(); blocker.Found() { // see updateRead.finish
		r.waitInQueue(blocker)
		return
	}
	writers := s.primary.Uncommitted(s.primary.BlockersAt(t.keys, t.at))
	if len(writers) > 0 { // rule: TurnAwaitsCommits
		r.awaitBlockers(s.primary.WaitForNewest, writers, s.options.readWait, t.awaitWriters, t.decline)
		return
	}
	isOvertaken := slices.ContainsFunc(r.oids, func(oid string) bool { return s.primary.LastWrite(oid) > t.at })
	response := t.response()
	if isOvertaken || response == nil {
		t.decline()
		return
	}
	r.reply(&pb.Response{Reserved: r.renew(), Body: &pb.Response_Read{Read: response}})
}

// response reads the snapshot. It returns nil if that is too old or too large.
func (t *turnSnapshot) response() *pb.ReadResponse {
	s := t.read.server
	response := &pb.ReadResponse{Snapshot: uint64(t.at), Timestamp: uint64(t.commitTS)}
	size := 0
	for i, oid := range t.keys {
		value, err := s.primary.ReadCommittedAt(oid, t.at)
		size += len(value.Value)
		if err != nil || size > s.options.replyBytesMax {
			return nil
		}
		if i < len(t.read.oids) {
			response.Values = append(response.Values, valueOf(value))
		} else {
			response.Compared = append(response.Compared, &pb.Value{Print: new(value.Print)})
		}
	}
	return response
}

// decline continues the read without a snapshot.
func (t *turnSnapshot) decline() {
	t.read.snapshot = nil
	t.read.timestamped = false
	t.read.finish()
}

// lastAccess returns the highest timestamp at which a key of the read is written or has been read.
func (r *updateRead) lastAccess() (last txn.Timestamp) {
	for _, oid := range r.oids {
		last = max(last, r.server.primary.LastWrite(oid), r.server.primary.LastRead(oid))
	}
	return last
}
