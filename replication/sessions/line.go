package sessions

import (
	"sync"

	"github.com/viewline/viewline/replication/sessions/table"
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
func (l *clientSession) take(operation []byte) (r request, wait <-chan struct{}, ok bool) {
	l.mu.Lock()
	number, acknowledged, ok := l.window.take()
	if !ok {
		defer l.mu.Unlock()
		if l.window.stuck() {
			return request{}, nil, false
		}
		if l.changed == nil {
			l.changed = make(chan struct{})
		}
		return request{}, l.changed, false
	}
	l.mu.Unlock()
	encoded := table.Request{Session: l.id, Nonce: l.nonce, Number: number, Acknowledged: acknowledged, Operation: operation}.Encode()
	return request{session: l, number: number, operation: encoded}, nil, true
}

// close closes the request's number, because its outcome is known.
func (r request) close() {
	if r.session != nil {
		r.session.update(func(n *requestWindow) { n.close(r.number) })
	}
}

// abandon records that no caller waits for the request any more, although its outcome is not known.
func (r request) abandon() { r.session.update(func(n *requestWindow) { n.abandon(r.number) }) }

func (l *clientSession) update(how func(*requestWindow)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	how(&l.window)
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// unknownError returns the UnknownError for the request.
func (r request) unknownError(err error) *UnknownError {
	return &UnknownError{Session: r.session.id, Request: r.number, Operation: r.operation, Err: err, session: r.session}
}
