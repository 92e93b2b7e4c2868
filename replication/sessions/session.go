package sessions

import (
	"sync"

	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// clientSession is the client's state of one session. It is safe for concurrent use.
type clientSession struct {
	id, nonce uint64

	mu      sync.Mutex // guards the fields below
	window  requestWindow
	changed chan struct{} // closed when a number is closed or abandoned; nil if no goroutine waits
}

// request is a request with its number.
type request struct {
	session   *clientSession
	number    uint64
	operation []byte // the encoded request, identical forevery attempt
}

// take assigns an operation its number. If the window is full, it returns a channel that is closed when the window
// changes, or nil if the window is stuck.
func (s *clientSession) take(operation []byte) (r request, wait <-chan struct{}, ok bool) {
	s.mu.Lock()
	number, acknowledged, ok := s.window.take()
	if !ok {
		defer s.mu.Unlock()
		if s.window.stuck() {
			return request{}, nil, false
		}
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		return request{}, s.changed, false
	}
	s.mu.Unlock()
	encoded := table.Request{Session: s.id, Nonce: s.nonce, Number: number, Acknowledged: acknowledged, Operation: operation}.Encode()
	return request{session: s, number: number, operation: encoded}, nil, true
}

// close closes the request's number, because its outcome is known.
func (r request) close() {
	if r.session != nil {
		r.session.update(func(n *requestWindow) { n.close(r.number) })
	}
}

// abandon records that no caller waits for the request any more, although its outcome is not known.
func (r request) abandon() { r.session.update(func(n *requestWindow) { n.abandon(r.number) }) }

func (s *clientSession) update(how func(*requestWindow)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	how(&s.window)
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// unknownError returns the UnknownError for the request.
func (r request) unknownError(err error) *UnknownError {
	return &UnknownError{Session: r.session.id, Request: r.number, Operation: r.operation, Err: err, session: r.session}
}

// requestWindow assigns the request numbers of one session. It does no I/O. A number is open from its assignment until
// its outcome is known; the client acknowledges all numbers below the lowest open one.
type requestWindow struct {
	lowest, next uint64
	// states is a ring buffer with the size of the window. It has the state of each number from lowest to next-1.
	states []numberState
}

type numberState uint8

const (
	numberDone numberState = iota
	// numberOpen: a caller waits for its outcome.
	numberOpen
	// numberAbandoned: its outcome is unknown and no caller waits for it, but Ask may still be called.
	numberAbandoned
)

func newRequestWindow(window int) requestWindow {
	return requestWindow{lowest: 1, next: 1, states: make([]numberState, window)}
}

func (w *requestWindow) at(number uint64) *numberState {
	return &w.states[number%uint64(len(w.states))]
}

// take opens the next number; ok is false if the window is full.
func (w *requestWindow) take() (number, acknowledged uint64, ok bool) {
	if w.next-w.lowest >= uint64(len(w.states)) {
		return 0, 0, false
	}
	number = w.next
	w.next++
	*w.at(number) = numberOpen
	return number, w.lowest, true
}

// close closes a number whose outcome is known. It is idempotent.
func (w *requestWindow) close(number uint64) {
	if number < w.lowest || number >= w.next {
		return
	}
	*w.at(number) = numberDone
	for w.lowest < w.next && *w.at(w.lowest) == numberDone {
		w.lowest++
	}
}

// abandon records that no caller waits for a number whose outcome is not known. The number stays open, because Ask does
// not work for acknowledged numbers.
func (w *requestWindow) abandon(number uint64) {
	if number >= w.lowest && number < w.next {
		*w.at(number) = numberAbandoned
	}
}

// stuck reports whether the window is full and starts with an abandoned number. The session is then useful only for
// Ask.
func (w *requestWindow) stuck() bool {
	return w.next-w.lowest >= uint64(len(w.states)) && *w.at(w.lowest) == numberAbandoned
}
