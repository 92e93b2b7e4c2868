package shardserver

import (
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// updateRead reads the newest versions that this primary knows. Its transaction validates them at its commit, so it
// needs no read barrier. With a claim, there are two more optimizations:
//
//   - The read of a hot key waits for its turn (queue.go), instead of returning a value that will be stale.
//   - It sees writes that are not applied or decided yet (readsUndecided), instead of waiting for their replication.
//
// It can also ask for the span of its values (span.go), or for a snapshot at its turn (turnSnapshot).
type updateRead struct {
	newestRead
	writeIntent    bool          // the transaction has declared that it will write the keys
	expectedWrites []byte        // see pb.ReadRequest
	readOnly       []byte        // see pb.ReadRequest
	commitTS       txn.Timestamp // the timestamp piggybacked on the response after a wait in a queue, or 0
	timestamped    bool          // see needsTimestamp
	isBehind       bool          // see awaitApplied
	snapshot       *turnSnapshot // nil unless the read asks for one, and the shard has not declined
}

func (c *call) parseUpdateRead(request *pb.ReadRequest) (_ *updateRead, err error) {
	r := &updateRead{
		newestRead: newestRead{read: c.newRead()}, writeIntent: request.GetWriteIntent(),
		expectedWrites: request.GetExpectedWrites(), readOnly: request.GetReadOnly(),
	}
	r.claim = request.GetClaim()
	if err := r.parseTurnSnapshot(request); err != nil {
		return nil, err
	}
	r.oids, err = c.parseOIDs(request.GetOids())
	return r, err
}

func (r *updateRead) begin() {
	r.server.counters.updateReads++
	r.start()
}

func (r *updateRead) start() {
	if err := r.bindTerm(); err != nil {
		r.fail(err)
		return
	}
	r.awaitWriters()
}

// awaitWriters waits for the read's turn, and for the undecided writers of its keys. Validation detects later ones.
func (r *updateRead) awaitWriters() {
	s := r.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	if r.claim != 0 && !r.enqueued {
		r.reserveKeys()
	}
	if blocker := r.takeTurn(); blocker.Found() {
		r.waitInQueue(blocker)
		return
	}
	writers := r.blockingWriters()
	if len(writers) == 0 {
		r.finish()
		return
	}
	s.hot.waits(s.loop.Now(), r.contended())
	if r.claim != 0 {
		r.awaitNewest(writers, s.options.readWait, r.finish)
	} else {
		r.awaitDecisions(writers, s.options.readWait, r.finish, func() { r.awaitApplied(writers) })
	}
}

// blockingWriters returns the undecided transactions for which the read must wait.
func (r *updateRead) blockingWriters() []txn.Attempt {
	switch primary := r.server.primary; {
	case r.readsUndecided():
		return nil
	case r.claim != 0:
		return primary.Undecided(r.oids)
	default:
		return primary.Blockers(r.oids)
	}
}

// awaitApplied extends the wait of a read of the applied state, for those writers that only need replication. Their
// clerks may have reported the commit, so on a slow shard a caller would otherwise conflict with its own last write.
//
// The clerks of the other writers may have done so too, for example if a handover has delayed their CommitTxn. So the
// values get no span, and a clerk that needs one reads a snapshot, which waits for all writers.
func (r *updateRead) awaitApplied(writers []txn.Attempt) {
	s := r.server
	r.isBehind = true
	undecided := map[txn.Attempt]bool{}
	for _, writer := range s.primary.Undecided(r.oids) {
		undecided[writer] = true
	}
	decided := slices.DeleteFunc(slices.Clone(writers), func(writer txn.Attempt) bool {
		isApplied := !s.primary.IsUndecided(writer)
		return isApplied || undecided[writer]
	})
	if len(decided) == 0 {
		r.finish()
		return
	}
	r.awaitDecisions(decided, latestTimeoutFactor*s.options.HandBackAfter, r.finish, r.finish)
}

// finish responds, provided that the read's term is still current and it is still its turn.
func (r *updateRead) finish() {
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	// An older transaction may have aborted while the read waited for a timestamp or a decision. Its retry goes first,
	// so a value that is returned now would abort this transaction too, and that one the next.
	switch blocker := r.takeTurn(); {
	case blocker.Found():
		r.waitInQueue(blocker)
	case r.snapshot != nil && !r.timestamped:
		r.snapshot.begin()
	case r.needsTimestamp():
		r.awaitTimestamp()
	default:
		r.readValues()
	}
}

func (r *updateRead) readValues() {
	s := r.server
	// A client with neither a claim nor a span may have no fingerprints, so the version must identify the value.
	comparesVersions := r.claim == 0 && r.holdUntil == 0
	switch values, ok := r.values(r.maxObserved, r.value); {
	case !ok:
	case r.mayHaveExpired(values.expires):
		r.restartAtCurrentTime(r.start)
	case comparesVersions && r.needsToSettle(values):
		r.settle(s.options.HandBackAfter, r.finish)
	default:
		at := s.state.Applied()
		if r.claim != 0 {
			at = s.primary.ProposedOp()
		}
		response, body := newReadResponse(values.all, at)
		body.Timestamp = uint64(r.commitTS)
		if !r.isBehind {
			r.holdValues(r.oids, body)
		}
		response.Reserved = r.renew()
		r.reply(response)
	}
}

func (r *updateRead) value(oid string) (history.Value, error) {
	if r.claim != 0 {
		return r.readForUpdate(oid), nil
	}
	return r.appliedValue(oid)
}

// readsUndecided reports whether a request gets the writes of prepared transactions without waiting for their
// decisions. That needs validation by fingerprints, which every clerk with priorities supports.
func (c *contender) readsUndecided() bool {
	return c.claim != 0 && c.priority != 0
}

// readForUpdate returns the value of a key for a request with a claim.
func (c *contender) readForUpdate(oid string) history.Value {
	if c.readsUndecided() {
		return c.server.primary.ReadUndecided(oid)
	}
	return c.server.primary.Read(oid)
}
