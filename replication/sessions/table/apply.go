package table

// Execute is the state machine behind the table: it executes operations first, first+1 ... and returns one result for
// each.
type Execute func(first uint64, operations [][]byte) [][]byte

// admitted is a fresh request that is about to be executed.
type admitted struct {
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
	settled  int      // how many of payloads have been executed
	execute  Execute
}

// Apply applies operations first, first+1 ... of the log and returns an encoded Result for each. Fresh requests go to
// the state machine, with as many consecutive ones as possible in one call. The machine sees op-numbers that only
// rise, with gaps at every Register, copy or refused operation. The table keeps the results and does not change them.
//
// The error is an ErrInvariant: op-numbers that do not rise, or a wrong number of results from the state machine.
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
		if err := t.take(&b, i, operation); err != nil {
			return nil, err
		}
	}
	if err := t.executeAdmitted(&b); err != nil {
		return nil, err
	}
	t.applied = last
	return b.results, nil
}

// take admits one operation, or answers it after executing everything admitted before it.
func (t *Table) take(b *batch, i int, operation []byte) error {
	op := b.first + uint64(i)
	what, r := read(operation)
	if what == kindRequest {
		if s := t.find(&r); s != nil && t.fresh(s, &r) {
			return t.admit(b, s, admitted{session: s, op: op, number: r.Number, acknowledged: r.Acknowledged, at: i}, r.Operation)
		}
	}
	if err := t.executeAdmitted(b); err != nil { // rule: SettledFirst
		return err
	}
	switch what {
	case kindRegister:
		b.results[i] = t.register(op, r.Nonce)
	case kindRequest:
		b.results[i] = t.answer(op, &r)
	default:
		b.results[i] = plain(StatusMalformed)
		t.counts.RefusedMalformed++
	}
	return nil
}

// fresh reports whether a request is to be executed, given all requests admitted before it: its number is in the
// window, and it is the first copy (4.1, step 2).
func (t *Table) fresh(s *session, r *Request) bool {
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
// each step happens at its own op-number, however the log is divided into batches.
func (t *Table) admit(b *batch, s *session, a admitted, payload []byte) error {
	if a.number-s.base >= uint64(t.options.WindowMax) { // rule: InTurn (true)
		// The slots have no room for this number until they are freed by what the request acknowledges, and that has
		// to wait for the requests before it.
		if err := t.executeAdmitted(b); err != nil { // rule: InTurn
			return err
		}
		t.acknowledge(s, a.acknowledged)
	}
	s.low = max(s.low, a.acknowledged)
	if a.number >= s.base {
		s.change(a.number).op = a.op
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
	end := b.settled + length
	replies := b.execute(t.admitted[0].op, b.payloads[b.settled:end:end])
	if len(replies) != length {
		return t.fail("the machine answered %d of %d operations from %d", len(replies), length, t.admitted[0].op)
	}
	for i, reply := range replies {
		b.results[t.admitted[i].at] = t.record(&t.admitted[i], reply)
	}
	b.settled = end
	clear(t.admitted)
	t.admitted = t.admitted[:0]
	return nil
}

// record stores the reply of an executed request (4.1, step 5).
func (t *Table) record(a *admitted, reply []byte) []byte {
	result := executed(a.op, reply)
	t.use(a.session, a.op)
	t.acknowledge(a.session, a.acknowledged)
	if a.number >= a.session.base {
		t.keep(a.session, a.number, result)
	}
	t.counts.Executed++
	return result
}

// answer answers a request that is not to be executed. All admitted requests have been executed before.
func (t *Table) answer(op uint64, r *Request) []byte {
	s := t.find(r)
	if s == nil {
		t.counts.RefusedDropped++
		return plain(StatusSessionDropped)
	}
	t.use(s, op)
	t.acknowledge(s, r.Acknowledged)
	if r.Number < s.base {
		t.counts.RefusedBelow++
		return numbered(StatusBelowWindow, s.base, 0)
	}
	place := s.at(r.Number)
	if place == nil || place.op == 0 {
		t.counts.RefusedAbove++
		return numbered(StatusAboveWindow, s.base, 0)
	}
	t.counts.Repeated++
	if place.reply == nil { // rule: SameReply (true)
		return numbered(StatusReplyDropped, place.op, 0)
	}
	return place.reply
}
