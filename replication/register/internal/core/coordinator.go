package core

import "slices"

// A phase is retransmitted after backoffMin ticks, which is at least one full interval. The backoff then doubles.
const backoffMin, backoffMax = 2, 16

// operation is a Get, Prepare or Store in flight.
type operation struct {
	id RequestID
	// phase is the kind of the current request.
	phase Kind
	write Write
	// responded are the members that have responded in this phase.
	responded []uint32
	// highest is the query response with the highest tag. diverged is set if some response had another tag.
	highest  Write
	diverged bool
	// ticks have passed since the last transmission.
	ticks, backoff int
}

// Get starts a linearizable read.
func (m *Member) Get(key string) RequestID { return m.start(QueryValue, Write{Key: key}) }

// Prepare starts to choose the tag of a write. It changes nothing at any member.
func (m *Member) Prepare(w Write) RequestID { return m.start(QueryTag, w) }

// Store starts to store a prepared write at a majority. It may be repeated at any member, at any time.
func (m *Member) Store(w Write) RequestID {
	return m.start(Store, w) // rule: RetryKeepsTag
}

// Cancel abandons an operation. A cancelled Store may still take effect.
func (m *Member) Cancel(id RequestID) { delete(m.operations, id.Sequence) }

// Tick advances time, and retransmits the requests that are due.
func (m *Member) Tick() {
	var due []uint64
	for sequence, op := range m.operations { // any order: due is sorted below
		op.ticks++
		if op.ticks >= op.backoff {
			due = append(due, sequence)
		}
	}
	slices.Sort(due)
	for _, sequence := range due {
		if op := m.operations[sequence]; op != nil {
			op.ticks, op.backoff = 0, min(2*op.backoff, backoffMax)
			m.transmit(op) // rule: Retransmit
		}
	}
}

func (m *Member) start(phase Kind, w Write) RequestID {
	m.last.Sequence++
	op := &operation{id: m.last, write: w}
	m.operations[op.id.Sequence] = op
	m.beginPhase(op, phase)
	return op.id
}

func (m *Member) beginPhase(op *operation, phase Kind) {
	op.phase, op.responded, op.ticks, op.backoff = phase, op.responded[:0], 0, backoffMin
	m.transmit(op)
}

// transmit sends the current request to the members that have not responded.
func (m *Member) transmit(op *operation) {
	request := Message{Kind: op.phase, Request: op.id, Write: Write{Key: op.write.Key}}
	if op.phase == Store {
		request.Write = op.write
	}
	for _, to := range m.identity.Members {
		if !slices.Contains(op.responded, to) {
			m.send(to, request)
		}
	}
}

func (m *Member) onResponse(response Message) {
	op := m.operations[response.Request.Sequence] // rule: MatchOperation
	switch {
	case op == nil:
		return
	case response.Request.Session != m.last.Session: // rule: MatchSession
		return
	case (response.Kind == StoreResponse) != (op.phase == Store): // rule: MatchPhase
		return
	case slices.Contains(op.responded, response.From): // rule: DistinctMembers
		return
	}
	if w := response.Write; op.phase != Store {
		op.diverged = op.diverged || len(op.responded) > 0 && w.Tag != op.highest.Tag
		if w.Tag.After(op.highest.Tag) { // rule: HighestResponse (true)
			op.highest = w
		}
	}
	op.responded = append(op.responded, response.From)
	if 2*len(op.responded) > len(m.identity.Members) { // rule: Majority
		m.endPhase(op)
	}
}

func (m *Member) endPhase(op *operation) {
	switch op.phase {
	case QueryTag:
		op.write.Tag.Counter = op.highest.Tag.Counter + 1 // rule: NextCounter
		op.write.Tag.Writer = op.id                       // rule: UniqueTag
	case QueryValue:
		op.highest.Key = op.write.Key
		op.write = op.highest
		if op.diverged { // rule: WriteBack
			m.beginPhase(op, Store)
			return
		}
	default:
	}
	delete(m.operations, op.id.Sequence)
	m.output.Results = append(m.output.Results, Result{Request: op.id, Write: op.write})
}
