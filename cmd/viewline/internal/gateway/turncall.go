package gateway

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
)

// This file has what requests do with a turn.

// turnHeader is newTurn, or the token of a turn.
const turnHeader, newTurn = "Viewline-Turn", "new"

// takeTurn gives the call the turn that its header names, if that exists.
func (c *call) takeTurn() {
	var token readSet
	if token.UnmarshalText([]byte(c.r.Header.Get(turnHeader))) == nil {
		c.resumeTurn(token.sum)
	}
}

// resumeTurn gives the call a parked turn, if that exists.
func (c *call) resumeTurn(id turnID) {
	c.turn = c.turns.take(id, c.entry)
	if c.turn == nil || c.client == nil {
		return
	}
	if _, hard := c.turn.ctx.Deadline(); !hard {
		c.turn.setTimeout(c.timeout)
	}
}

// openTurn gives the call a new turn, if there is room.
func (c *call) openTurn() {
	if c.client == nil {
		c.turn = c.turns.open(c.entry, min(cmp.Or(c.timeout, turnLifetimeMax), turnLifetimeMax), clientCall{})
	} else {
		c.turn = c.turns.open(c.entry, c.timeout, *c.client)
	}
}

// parkTurn keeps the call's turn for the next request, and returns its token. It returns nil if the turn cannot go on.
func (c *call) parkTurn() *readSet {
	if !c.turn.isOpen() {
		return nil
	}
	token := c.turns.park(c.turn, c.retained)
	if token != nil {
		c.turn = nil
	}
	return token
}

// endTurn ends the turn that the call still owns, if any.
func (c *call) endTurn() {
	c.turns.end(c.turn)
	c.turn = nil
}

// release ends the turn of a transaction that will not commit.
func (c *call) release() error {
	if c.r.Header.Get(turnHeader) == "" {
		return errorf(codeInvalid, "send the turn to release in the header %s", turnHeader)
	}
	c.takeTurn()
	c.endTurn()
	return c.sendJSON(http.StatusOK, struct{}{})
}

// readWithTurn serves a read that has the header. Without the turn, or if the reads exceed the limits of a transaction,
// it is an ordinary read.
func (c *call) readWithTurn(ctx context.Context, request *readRequest) (*reader, error) {
	if request.Age != 0 {
		return nil, errorf(codeInvalid, "a read with %s cannot have an age", turnHeader)
	}
	if c.r.Header.Get(turnHeader) == newTurn {
		c.openTurn()
	} else {
		c.takeTurn()
	}
	if c.turn == nil {
		return c.readSnapshot(ctx, request)
	}
	if !c.turn.isOpen() {
		return nil, c.turn.result
	}
	r, err := c.readInTurn(ctx, request)
	if err == nil {
		return r, nil
	}
	c.endTurn()
	if failure, _ := classify(err); failure.Code == codeLimit {
		return c.readSnapshot(ctx, request)
	}
	return nil, err
}

// readInTurn waits for the turn at the keys, and then reads a snapshot. The values of the Txn would save a round trip,
// but they may be inconsistent or uncommitted, and a client relies on its reads even if it never commits.
func (c *call) readInTurn(ctx context.Context, request *readRequest) (r *reader, err error) {
	t := c.turn
	if err := c.prefetch(ctx, t.tx, request.keys()); err != nil {
		return nil, err
	}
	if request.At == 0 {
		t.seen = nil
		r, err = t.readLatest(ctx, request)
	} else {
		r, err = c.readSnapshot(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	scanned, err := r.response.Seen.validate(ctx, t.tx) // it adds the ranges to the Txn
	c.retained += scanned + r.bytes + keyOverheadBytes*(1+len(request.Keys))
	continues := request.At == 0 || request.At == t.at
	if isConflict(err) && continues && request.At != 0 { // the predecessors in the queue wrote after the snapshot
		var later *reader
		later, err = t.readLatest(ctx, request)
		r = cmp.Or(later, r)
	}
	if err != nil && !isConflict(err) { // the commit reports a conflict
		return nil, err
	}
	t.at = 0
	if continues {
		t.at, t.seen = r.response.At, append(t.seen, r.response.Seen)
	}
	return r, nil
}

// readLatest reads from a new snapshot. It returns nil if the run's earlier reads have other results there.
func (t *turn) readLatest(ctx context.Context, request *readRequest) (*reader, error) {
	s, err := t.tx.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	for _, seen := range t.seen {
		_, err := seen.validate(ctx, s)
		if isConflict(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
	}
	r := newReader()
	return r, r.read(ctx, s, request)
}

// takeCommitTurn gives the call the turn whose token is in seen, if that exists, and removes the token.
func (c *call) takeCommitTurn(request *commitRequest) {
	i := slices.IndexFunc(request.Seen, (*readSet).isToken)
	if i < 0 {
		return
	}
	c.resumeTurn(request.Seen[i].sum)
	if c.turn != nil {
		request.Seen = slices.Delete(request.Seen, i, i+1)
	}
}

// openCommitTurn opens the turn that a commit asks for, and returns its Txn, in which it has validated the reads. The
// validation waits in the queues. If it finds a conflict, the turn keeps the place that it has reached for the next
// run. It returns nil without such a turn.
func (c *call) openCommitTurn(ctx context.Context, request *commitRequest) (*clerk.Txn, error) {
	if c.client == nil || c.r.Header.Get(turnHeader) != newTurn || c.turn != nil ||
		slices.ContainsFunc(request.Seen, (*readSet).isToken) {
		return nil, nil
	}
	c.client.firstRun = time.Since(c.client.began)
	c.openTurn()
	if !c.turn.isOpen() {
		return nil, nil
	}
	return c.turn.tx, c.validateReads(ctx, c.turn.tx, request)
}

// rejectBesideTurn returns the failure of openCommitTurn. The commit has no token, so a delayed copy could succeed if
// the values return. Its conflict therefore needs a record, which a transaction other than the turn's must write.
func (c *call) rejectBesideTurn(ctx context.Context, identity []string, body []byte, failure error) (timestamp, error) {
	if !isConflict(failure) {
		c.endTurn()
	}
	slot, err := c.recordSlot()
	if err != nil {
		return 0, err
	}
	held := c.turn
	c.turn = nil
	defer func() { c.turn = held }()
	return c.reject(ctx, slot, newRecord(identity, body), failure)
}
