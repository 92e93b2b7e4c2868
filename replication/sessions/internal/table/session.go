package table

// session is the table's state of one session.
type session struct {
	id, nonce uint64
	// used is the op-number of the last operation that named the session. It is different for each session.
	used uint64
	// base is the lowest number of the window. low equals base, except while requests of this session are admitted but
	// not executed: then it is the value that base will have afterwards.
	base, low uint64
	// slots is a ring buffer whose length is a power of two. It has the state of each number from base to
	// base+len(slots)-1.
	slots []slot
	// frozen: a snapshot shares the slots, so they are copied before they are changed.
	frozen bool
	// bytes is the length of the stored replies.
	bytes int

	links [2]link
}

// slot is one number of a window.
type slot struct {
	op    uint64 // where it was executed, or is about to be; 0: it was not executed
	reply []byte // the whole encoded result; nil: not stored
}

// at returns the slot of a number in the window for reading, or nil if the number was never used.
func (s *session) at(number uint64) *slot {
	if number-s.base >= uint64(len(s.slots)) {
		return nil
	}
	return &s.slots[number&uint64(len(s.slots)-1)]
}

// executed reports whether a number in the window was executed, or is about to be.
func (s *session) executed(number uint64) bool {
	entry := s.at(number)
	return entry != nil && entry.op != 0
}

// mutableSlot returns a slot for writing. The number must be within the window.
func (s *session) mutableSlot(number uint64) *slot {
	if size := max(1, len(s.slots)); number-s.base >= uint64(size) || len(s.slots) == 0 {
		for uint64(size) <= number-s.base {
			size *= 2
		}
		s.resize(size)
	}
	return &s.mutableSlots()[number&uint64(len(s.slots)-1)]
}

// mutableSlots returns the slots for writing, after copying them if a snapshot shares them.
func (s *session) mutableSlots() []slot {
	if s.frozen {
		s.resize(len(s.slots))
	}
	return s.slots
}

func (s *session) resize(size int) {
	slots := make([]slot, size)
	for offset := range uint64(len(s.slots)) {
		number := s.base + offset
		slots[number&uint64(size-1)] = s.slots[number&uint64(len(s.slots)-1)]
	}
	s.slots, s.frozen = slots, false
}

// oldest returns the number below base+len(slots) whose stored reply is the oldest. There must be one.
func (s *session) oldest() (number uint64) {
	first := uint64(0)
	for offset := range uint64(len(s.slots)) {
		entry := s.at(s.base + offset)
		if entry.reply != nil && (first == 0 || entry.op < first) {
			first, number = entry.op, s.base+offset
		}
	}
	return number
}

// The lists that a session is in.
const (
	byUse     = 0 // every session
	byReplies = 1 // sessions with a cached reply
)

type link struct{ older, newer *session }

// list is an intrusive LRU list of sessions.
type list struct {
	which          int
	oldest, newest *session
}

func (l *list) push(s *session) {
	s.links[l.which] = link{older: l.newest}
	if l.newest == nil {
		l.oldest = s
	} else {
		l.newest.links[l.which].newer = s
	}
	l.newest = s
}

func (l *list) remove(s *session) {
	at := s.links[l.which]
	if at.older == nil {
		l.oldest = at.newer
	} else {
		at.older.links[l.which].newer = at.newer
	}
	if at.newer == nil {
		l.newest = at.older
	} else {
		at.newer.links[l.which].older = at.older
	}
	s.links[l.which] = link{}
}

func (l *list) moveToNewest(s *session) {
	if l.newest != s {
		l.remove(s)
		l.push(s)
	}
}
