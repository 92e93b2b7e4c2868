package table

// Execute is the state machine behind the table: it executes operations first, first+1 ... and returns one result for
// each.
type Execute func(first uint64, operations [][]byte) [][]byte

// admittedRequest is a new request that is about to be executed.
type admittedRequest struct {
	session              *session
	op                   uint64
	number, acknowledged uint64
	at                   int // its index in the batch
}

// batch is the state of one call of Apply.
type batch struct {
	first    uint64
	results  [][]byte
	payloads [][]byte // for the state machine
	executed int      // how many of payloads have been executed
	execute  Execute
}

// Apply applies operations first, first+1 ... of the log and returns an encoded Result for each. Consecutive new
// requests are passed to the state machine in one call. The machine sees increasing op-numbers, with a gap forevery
// Register, duplicate or rejected operation. The table retains the results and does not modify them.
//
// The error is an ErrInvariant: op-numbers that do not increase, or a wrong number of results from the state machine.
func (t *Table) Apply(first uint64, operations [][]byte, execute Execute) ([][]byte, error) {
	if t.broken != nil {
		return nil, t.broken
	}
	if len(operations) == 0 {
		return nil, nil
	}
	last := first + uint64(len(operations)-1)
	if first <= t.applied || last < first {
		return nil, t.fail("operation %d after %d", first, t.applied)
	}
	b := batch{first: first, results: make([][]byte, len(operations)), payloads: make([][]byte, 0, len(operations)), execute: execute}
	for i, operation := range operations {
		if err := t.applyOne(&b, i, operation); err != nil {
			return nil, err
		}
	}
	if err := t.executeAdmitted(&b); err != nil {
		return nil, err
	}
	t.applied = last
	return b.results, nil
}

// applyOne admits a new request, or responds to any other operation after executing the admitted requests.
func (t *Table) applyOne(b *batch, i int, operation []byte) error {
	op := b.first + uint64(i)
	what, r := decodeOperation(operation)
	if what == kindRequest {
		if s := t.find(&r); s != nil && t.isNew(s, &r) {
			return t.admit(b, s, admittedRequest{session: s, op: op, number: r.Number, acknowledged: r.Acknowledged, at: i}, r.Operation)
		}
	}
	if err := t.executeAdmitted(b); err != nil { // rule: SettledFirst
		return err
	}
	switch what {
	case kindRegister:
		b.results[i] = t.register(op, r.Nonce)
	case kindRequest:
		b.results[i] = t.respond(op, &r)
	default:
		b.results[i] = encodeStatus(StatusMalformed)
		t.counts.RefusedMalformed++
	}
	return nil
}

// isNew reports whether a request must be executed, given all requests admitted before it: its number is in the window,
// and it is not a duplicate (4.1, step 2).
func (t *Table) isNew(s *session, r *Request) bool {
	low := max(s.low, r.Acknowledged) // rule: Acknowledged
	switch {
	case r.Number < low:
		return false // rule: BelowWindow (true)
	case r.Number-low >= uint64(t.options.WindowMax):
		return false // rule: AboveWindow (true)
	}
	return !s.executed(r.Number) // rule: Once (true)
}

// admit records that a request is about to be executed. Nothing else in the table changes before executeAdmitted, so
// each change takes effect at its own op-number, however the log is divided into batches.
func (t *Table) admit(b *batch, s *session, a admittedRequest, payload []byte) error {
	if a.number-s.base >= uint64(t.options.WindowMax) { // rule: InTurn (true)
		// This number fits only after the request's acknowledgement has freed slots, which must wait for the earlier
		// requests.
		if err := t.executeAdmitted(b); err != nil { // rule: InTurn
			return err
		}
		t.acknowledge(s, a.acknowledged)
	}
	s.low = max(s.low, a.acknowledged)
	if a.number >= s.base {
		s.mutableSlot(a.number).op = a.op
	}
	b.payloads = append(b.payloads, payload)
	t.admitted = append(t.admitted, a)
	return nil
}

// executeAdmitted executes the admitted requests in one call, since they are consecutive in the log, and records the
// results, each at its own op-number.
func (t *Table) executeAdmitted(b *batch) error {
	length := len(t.admitted)
	if length == 0 {
		return nil
	}
	end := b.executed + length
	replies := b.execute(t.admitted[0].op, b.payloads[b.executed:end:end])
	if len(replies) != length {
		return t.fail("the state machine returned %d results for %d operations starting at %d", len(replies), length, t.admitted[0].op)
	}
	for i, reply := range replies {
		b.results[t.admitted[i].at] = t.record(&t.admitted[i], reply)
	}
	b.executed = end
	clear(t.admitted)
	t.admitted = t.admitted[:0]
	return nil
}

// record stores the reply of an executed request (4.1, step 5).
func (t *Table) record(a *admittedRequest, reply []byte) []byte {
	result := encodeExecuted(a.op, reply)
	t.touch(a.session, a.op)
	t.acknowledge(a.session, a.acknowledged)
	if a.number >= a.session.base {
		t.cacheReply(a.session, a.number, result)
	}
	t.counts.Executed++
	return result
}

// respond returns the result of a duplicate or rejected request. All admitted requests have been executed.
func (t *Table) respond(op uint64, r *Request) []byte {
	s := t.find(r)
	if s == nil {
		t.counts.RefusedDropped++
		return encodeStatus(StatusSessionDropped)
	}
	t.touch(s, op)
	t.acknowledge(s, r.Acknowledged)
	if r.Number < s.base {
		t.counts.RefusedBelow++
		return encodeWithNumber(StatusBelowWindow, s.base, 0)
	}
	entry := s.at(r.Number)
	if entry == nil || entry.op == 0 {
		t.counts.RefusedAbove++
		return encodeWithNumber(StatusAboveWindow, s.base, 0)
	}
	t.counts.Repeated++
	if entry.reply == nil { // rule: SameReply (true)
		return encodeWithNumber(StatusReplyDropped, entry.op, 0)
	}
	return entry.reply
}
