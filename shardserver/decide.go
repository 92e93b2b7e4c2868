package shardserver

import (
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// deciding is a CommitTxn, AbortTxn, Fence or EndTxn in progress. These always go through the log, whatever this
// replica's state says about the transaction, because they are decided when they are applied. They do not depend on a
// Lead, so they are served as soon as the replica leads.
type deciding struct {
	*call
	operation history.Operation
	encoded   []byte
	// ending is the attempt of an AbortTxn or a Fence. The log remembers these, if it does not know the transaction, until
	// the record horizon passes the timestamp; therefore it must be one that was really issued.
	ending txn.Attempt
}

func (c *call) parseDecision(message *pb.ShardOperation) (*deciding, error) {
	c.ends = true
	operation, err := parseOperation(message)
	if err != nil {
		return nil, err
	}
	d := &deciding{call: c, operation: operation}
	switch operation := operation.(type) {
	case history.AbortTxn:
		d.ending = operation.Attempt
	case history.Fence:
		d.ending = operation.Attempt
	}
	d.encoded, err = encodeDecision(message, operation)
	return d, err
}

func (d *deciding) begin() {
	if t := d.server.timestamps; t.isIssued(d.ending.TS) {
		d.propose()
	} else {
		t.awaitIssued(d.call, d.ending.TS, d.propose)
	}
}

func (d *deciding) propose() {
	if d.server.view == nil {
		d.failNotServing()
		return
	}
	if d.ending.Number > 0 {
		d.server.front.AddPendingFence(d.ending)
	}
	s, in := d.server, d.server.view.number
	switch operation := d.operation.(type) {
	case history.CommitTxn: // its clerk has answered the caller; others can read what was written, unless they wait already
		s.front.AddPendingCommit(operation.Attempt)
		s.proposeCommit(in, d.encoded, operation, d.finish)
		if s.front.Waiting() > 0 {
			s.proposeNow()
		}
	case history.EndTxn:
		s.proposeLater(in, d.encoded, operation, d.finish)
	default:
		s.propose(in, d.encoded, operation, d.finish)
	}
	s.release()
}

func (d *deciding) finish(result outcome) {
	if d.ending.Number > 0 {
		d.server.front.RemovePendingFence(d.ending)
	}
	_, end := d.operation.(history.EndTxn)
	switch {
	case result.Err != nil:
		if commit, ok := d.operation.(history.CommitTxn); ok {
			d.server.front.RemovePendingCommit(commit.Attempt)
		}
		d.failReplication(result.Err)
	case end:
		d.answer(&pb.Response{Body: &pb.Response_EndTxn{EndTxn: &pb.EndTxnResponse{}}})
	default:
		d.answerVerdict(result.verdict)
	}
}
