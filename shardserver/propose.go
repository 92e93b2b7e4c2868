package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// deferDelay is how long an operation that nobody waits for may wait for others, and laterMax how many may.
	deferDelay  = 4 * time.Millisecond
	deferredMax = 1024
	// A Replicator takes 65,536 operations of 64 MiB at a time, and each has at most 20 MiB. If it refuses one that the
	// primary has decided, others that have read its writes are in vain; so a primary that decides stays below that.
	proposedMax      = 60_000
	proposedBytesMax = 24 << 20
)

// deferredProposals are operations that are not submitted yet, because nobody waits for them. Each batch of operations costs a round of
// the group and a write to each disk, whatever is in it.
type deferredProposals struct {
	proposals []*proposal
	commits   commitBatch
	timer     timer
}

// proposal is an operation that this replica has proposed.
type proposal struct {
	server   *Server
	view     replication.ViewNumber
	encoded  []byte
	parsed   history.Operation
	sequence uint64 // see Server.sent
	done     func(outcome)
	result   outcome // once it was applied here
}

// outcome is what has become of a proposal: Err, or the result of applying it.
type outcome struct {
	Err        error
	verdict    *pb.Verdict // nil if the result cannot be read
	tookEffect bool
	each       []outcome // of the commits in a CommitMany
}

// commitBatch are CommitTxn of one view that will be one operation, in the place of the first.
type commitBatch struct {
	first    *proposal
	attempts []txn.Attempt
	done     []func(outcome)
}

// propose submits an operation, whose parsed form is known, and calls done in a later turn.
func (s *Server) propose(view replication.ViewNumber, encoded []byte, parsed history.Operation, done func(outcome)) {
	s.enqueue(view, encoded, parsed, done)
	s.flushProposals()
}

// proposeDeferred is propose for an operation that nobody waits for. It goes into the log with the next one, or after
// laterPause.
func (s *Server) proposeDeferred(view replication.ViewNumber, encoded []byte, parsed history.Operation, done func(outcome)) {
	s.enqueue(view, encoded, parsed, done)
	s.scheduleFlush()
}

func (s *Server) scheduleFlush() {
	if len(s.deferred.proposals) >= deferredMax || len(s.deferred.commits.attempts) >= history.CommitManyMax {
		s.flushProposals()
	} else if !s.deferred.timer.isSet() {
		s.setTimer(&s.deferred.timer, s.loop.Now().Add(deferDelay))
	}
}

// proposeCommit is proposeLater for a CommitTxn. From format 3 on, those that are submitted together are one operation.
//
// A read of the proposed state may already have named the place of that operation as seen. If it has missed what a later one of
// these commits writes, validation finds that by the timestamps.
func (s *Server) proposeCommit(view replication.ViewNumber, encoded []byte, commit history.CommitTxn, done func(outcome)) {
	if s.state.Format() < history.FormatCommitMany {
		s.proposeDeferred(view, encoded, commit, done)
		return
	}
	c := &s.deferred.commits
	if c.first != nil && c.first.view != view {
		s.flushProposals()
	}
	if c.first == nil {
		c.first = s.enqueue(view, encoded, commit, done)
	}
	c.attempts, c.done = append(c.attempts, commit.Attempt), append(c.done, done)
	s.scheduleFlush()
}

// enqueue gives an operation its place behind all others that were proposed.
func (s *Server) enqueue(view replication.ViewNumber, encoded []byte, parsed history.Operation, done func(outcome)) *proposal {
	s.proposalCount++
	p := &proposal{server: s, view: view, encoded: encoded, parsed: parsed, sequence: s.proposalCount, done: done}
	s.primary.SetProposedOp(txn.OpNumber(p.sequence + s.opOffset))
	s.deferred.proposals = append(s.deferred.proposals, p)
	return p
}

// flushProposals submits the operations that are not submitted yet.
func (s *Server) flushProposals() {
	s.deferred.commits.seal()
	for _, p := range s.deferred.proposals {
		s.proposed[&p.encoded[0]] = p
		s.proposedBytes += len(p.encoded)
		s.loop.Propose(p.view, p.encoded, p.finish)
	}
	clear(s.deferred.proposals)
	s.deferred.proposals = s.deferred.proposals[:0]
	s.stopTimer(&s.deferred.timer)
}

// seal makes one operation of the commits, if there are several. Then others may come.
func (c *commitBatch) seal() {
	if len(c.attempts) > 1 {
		many, done := history.CommitMany{Attempts: slices.Clone(c.attempts)}, slices.Clone(c.done)
		c.first.encoded, c.first.parsed = encodeMany(many), many
		c.first.done = func(result outcome) {
			for i, done := range done {
				one := outcome{Err: result.Err}
				if i < len(result.each) {
					one = result.each[i]
				}
				done(one)
			}
		}
	}
	clear(c.done)
	*c = commitBatch{attempts: c.attempts[:0], done: c.done[:0]}
}

// finish is called in a turn when the Replicator has answered.
func (p *proposal) finish(result replication.Result) {
	s := p.server
	delete(s.proposed, &p.encoded[0])
	s.proposedBytes -= len(p.encoded)
	if result.Err != nil {
		p.done(outcome{Err: result.Err})
		return
	}
	s.opOffset = uint64(result.Op) - p.sequence // modulo 2^64
	if p.result.verdict == nil {                // the backend has applied a copy of the operation
		decoded, _ := decodeResult(result.Value)
		p.result = parseOutcome(decoded)
	}
	p.done(p.result)
}

func outcomeOf(result *history.Result) outcome {
	o := outcome{verdict: wire.Verdict(result.Verdict), tookEffect: result.TookEffect}
	if len(result.Each) > 0 {
		o.each = make([]outcome, len(result.Each))
		for i := range result.Each {
			o.each[i] = outcomeOf(&result.Each[i])
		}
	}
	return o
}

// parseOutcome is outcomeOf for a result that was encoded.
func parseOutcome(message *pb.OperationResult) outcome {
	o := outcome{verdict: message.GetVerdict(), tookEffect: message.GetTookEffect()}
	for _, one := range message.GetEach() {
		o.each = append(o.each, parseOutcome(one))
	}
	return o
}
