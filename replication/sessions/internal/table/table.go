package table

import "fmt"

// Table is the client-table of one replica.
type Table struct {
	options Options
	// applied is the op-number of the last operation.
	applied     uint64
	sessions    map[uint64]*session // by id, for lookups only: its order is random, unlike that of the lists
	used        list                // every session
	withReplies list                // sessions with cached replies
	bytes       int                 // of all stored replies
	admitted    []admittedRequest   // requests that are about to be executed; empty between calls of Apply
	counts      Counts
	broken      error
}

// Counts are totals since the table was made or restored, and its current size.
type Counts struct {
	// Operations that were executed, repeated and registered, and requests that were refused because the session was
	// dropped, the number was below or above the window, or the data was malformed.
	Executed, Repeated, Registered, RefusedDropped, RefusedBelow, RefusedAbove, RefusedMalformed uint64
	// SessionsDropped and RepliesDropped count evictions.
	SessionsDropped, RepliesDropped uint64
	// Sessions and ReplyBytes are the current numbers.
	Sessions, ReplyBytes uint64
}

// New returns an empty table. The options must be valid.
func New(options Options) *Table {
	t := &Table{options: options.WithDefaults(), sessions: map[uint64]*session{}}
	t.used.which, t.withReplies.which = byUse, byReplies
	return t
}

// Counts returns the counts.
func (t *Table) Counts() Counts {
	counts := t.counts
	counts.Sessions, counts.ReplyBytes = uint64(len(t.sessions)), uint64(t.bytes)
	return counts
}

// register creates a session. Its id is its op-number, so ids are unique. A client that has lost its state registers a
// new session; in the paper it would request its last number, and guess how many requests are still in flight (4.5).
func (t *Table) register(op, nonce uint64) []byte {
	if len(t.sessions) >= t.options.SessionsMax { // rule: SessionsMax
		t.evict(t.used.oldest) // rule: LeastRecentlyUsed
	}
	t.add(&session{id: op, nonce: nonce, used: op, base: 1, low: 1})
	t.counts.Registered++
	return encodeRegistered(op, t.options.WindowMax)
}

func (t *Table) add(s *session) {
	t.sessions[s.id] = s
	t.used.push(s)
}

func (t *Table) evict(s *session) {
	delete(t.sessions, s.id)
	t.used.remove(s)
	if s.bytes > 0 {
		t.withReplies.remove(s)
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

// touch makes a session the most recently used one.
func (t *Table) touch(s *session, op uint64) {
	s.used = op
	t.used.moveToNewest(s)
	if s.bytes > 0 {
		t.withReplies.moveToNewest(s)
	}
}

// acknowledge forgets everything below a number.
func (t *Table) acknowledge(s *session, number uint64) {
	if number <= s.base { // rule: NeverBack, Acknowledged (true)
		return
	}
	if len(s.slots) > 0 { // rule: NeverBack
		slots := s.mutableSlots()
		for offset := range min(number-s.base, uint64(len(slots))) {
			at := (s.base + offset) & uint64(len(slots)-1)
			t.dropReply(s, &slots[at])
			slots[at] = slot{}
		}
	}
	s.base, s.low = number, max(s.low, number) // rule: NeverBack
}

// cacheReply caches a reply for duplicates of its request, and evicts others to stay within the limits: a session's
// oldest reply first, and the least recently used session first.
func (t *Table) cacheReply(s *session, number uint64, reply []byte) {
	if len(reply) > t.options.SessionReplyBytesMax { // rule: SessionReplyBytes
		t.counts.RepliesDropped++
		return
	}
	s.mutableSlot(number).reply = reply
	if s.bytes == 0 {
		t.withReplies.push(s)
	}
	s.bytes += len(reply)
	t.bytes += len(reply)
	for s.bytes > t.options.SessionReplyBytesMax { // rule: SessionReplyBytes
		t.evictReply(s)
	}
	for t.bytes > t.options.ReplyBytesMax { // rule: ReplyBytes
		t.evictReply(t.withReplies.oldest)
	}
}

func (t *Table) evictReply(s *session) {
	t.dropReply(s, s.mutableSlot(s.oldest()))
	t.counts.RepliesDropped++
}

// dropReply drops a reply; the table still knows that the request was executed.
func (t *Table) dropReply(s *session, entry *slot) {
	if entry.reply == nil {
		return
	}
	s.bytes -= len(entry.reply)
	t.bytes -= len(entry.reply)
	entry.reply = nil
	if s.bytes == 0 {
		t.withReplies.remove(s)
	}
}

// fail stops the table permanently.
func (t *Table) fail(format string, arguments ...any) error {
	t.broken = fmt.Errorf("%w: %s", ErrInvariant, fmt.Sprintf(format, arguments...))
	return t.broken
}
