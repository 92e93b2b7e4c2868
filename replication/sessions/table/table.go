package table

import "fmt"

// Table is the client-table of one replica.
type Table struct {
	options Options
	// applied is the op-number of the last operation.
	applied  uint64
	sessions map[uint64]*session // by id, for lookups only: its order is random, unlike that of the lists
	used     list                // every session
	replying list                // those with replies
	bytes    int                 // of all stored replies
	admitted []admitted          // requests that are about to be executed; empty between calls of Apply
	counts   Counts
	broken   error
}

// Counts are totals since the table was made or restored, and its present size.
type Counts struct {
	// Operations that were executed, repeated and registered, and requests that were refused because the session was
	// dropped, the number was below or above the window, or the data was malformed.
	Executed, Repeated, Registered, RefusedDropped, RefusedBelow, RefusedAbove, RefusedMalformed uint64
	// SessionsDropped counts sessions dropped to make room, RepliesDropped replies dropped because of the bounds.
	SessionsDropped, RepliesDropped uint64
	// Sessions and ReplyBytes are the present numbers.
	Sessions, ReplyBytes uint64
}

// New returns an empty table. The options must be valid.
func New(options Options) *Table {
	t := &Table{options: options.WithDefaults(), sessions: map[uint64]*session{}}
	t.used.which, t.replying.which = byUse, byReplies
	return t
}

// Counts returns the counts.
func (t *Table) Counts() Counts {
	counts := t.counts
	counts.Sessions, counts.ReplyBytes = uint64(len(t.sessions)), uint64(t.bytes)
	return counts
}

// register makes a session. Its id is its op-number, so ids are unique. A client that has forgotten its requests
// makes a new session; in the paper it would ask for its last number, and guess how many requests are still on their
// way (4.5).
func (t *Table) register(op, nonce uint64) []byte {
	if len(t.sessions) >= t.options.SessionsMax { // rule: SessionsMax
		t.drop(t.used.oldest) // rule: LeastRecentlyUsed
	}
	t.add(&session{id: op, nonce: nonce, used: op, base: 1, low: 1})
	t.counts.Registered++
	return registered(op, t.options.WindowMax)
}

func (t *Table) add(s *session) {
	t.sessions[s.id] = s
	t.used.push(s)
}

func (t *Table) drop(s *session) {
	delete(t.sessions, s.id)
	t.used.remove(s)
	if s.bytes > 0 {
		t.replying.remove(s)
		t.bytes -= s.bytes
	}
	t.counts.SessionsDropped++
}

// find returns the session that a request may use, or nil.
func (t *Table) find(r *Request) *session {
	s := t.sessions[r.Session]
	if s == nil || s.nonce != r.Nonce { // rule: Dropped, Nonce
		return nil
	}
	return s
}

// use makes a session the most recently used one.
func (t *Table) use(s *session, op uint64) {
	s.used = op
	t.used.moveToNewest(s)
	if s.bytes > 0 {
		t.replying.moveToNewest(s)
	}
}

// acknowledge forgets everything below a number.
func (t *Table) acknowledge(s *session, number uint64) {
	if number <= s.base { // rule: NeverBack, Acknowledged (true)
		return
	}
	if len(s.slots) > 0 { // rule: NeverBack
		slots := s.own()
		for offset := range min(number-s.base, uint64(len(slots))) {
			at := (s.base + offset) & uint64(len(slots)-1)
			t.forget(s, &slots[at])
			slots[at] = slot{}
		}
	}
	s.base, s.low = number, max(s.low, number) // rule: NeverBack
}

// keep stores a reply for later copies of its request, and drops others to stay within the bounds: within this
// session the oldest reply first, among all sessions those of the least recently used one.
func (t *Table) keep(s *session, number uint64, reply []byte) {
	if len(reply) > t.options.SessionReplyBytesMax { // rule: SessionReplyBytes
		t.counts.RepliesDropped++
		return
	}
	s.change(number).reply = reply
	if s.bytes == 0 {
		t.replying.push(s)
	}
	s.bytes += len(reply)
	t.bytes += len(reply)
	for s.bytes > t.options.SessionReplyBytesMax { // rule: SessionReplyBytes
		t.shed(s)
	}
	for t.bytes > t.options.ReplyBytesMax { // rule: ReplyBytes
		t.shed(t.replying.oldest)
	}
}

func (t *Table) shed(s *session) {
	t.forget(s, s.change(s.oldest()))
	t.counts.RepliesDropped++
}

// forget drops a reply; the table still knows that the request was executed.
func (t *Table) forget(s *session, place *slot) {
	if place.reply == nil {
		return
	}
	s.bytes -= len(place.reply)
	t.bytes -= len(place.reply)
	place.reply = nil
	if s.bytes == 0 {
		t.replying.remove(s)
	}
}

// fail stops the table for good.
func (t *Table) fail(format string, arguments ...any) error {
	t.broken = fmt.Errorf("%w: %s", ErrInvariant, fmt.Sprintf(format, arguments...))
	return t.broken
}
