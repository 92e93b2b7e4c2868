// Package lograte limits how often a kind of message is logged.
package lograte

import (
	"sync"
	"time"
)

// Window is the period to which a limit applies.
const Window = time.Minute

// Limiter is a fixed-window rate limiter that counts the messages it suppresses. A window starts with the first message after
// the previous one has ended. The zero value is ready to use, and is safe for concurrent use.
type Limiter struct {
	mu         sync.Mutex
	windowEnd  time.Time
	allowed    int // in the current window
	suppressed int // since the last allowed message
}

// Allow reports whether a message may be logged at time now, given a limit of messages per Window. If so, it also returns the
// number of messages that were suppressed since the previous one, which the caller should add to the message.
func (l *Limiter) Allow(now time.Time, limit int) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !now.Before(l.windowEnd) {
		l.windowEnd, l.allowed = now.Add(Window), 0
	}
	if l.allowed >= limit {
		l.suppressed++
		return 0, false
	}
	l.allowed++
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}

// WindowEnd returns when the current window ends.
func (l *Limiter) WindowEnd() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.windowEnd
}
