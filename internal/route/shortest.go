package route

import (
	"sync"
	"time"
)

// minRTTWindow is how long a sample counts at least; it counts for at most twice as long.
const minRTTWindow = time.Minute

// MinRTT is a windowed minimum of round-trip times. It estimates network distance, since most samples also include
// queueing. The zero value is ready, and it is safe for concurrent use.
type MinRTT struct {
	mu                sync.Mutex
	since             time.Time
	previous, current time.Duration // the minimum of each window, or 0
}

// Add adds a sample.
func (s *MinRTT) Add(now time.Time, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate(now)
	if took = max(took, 1); s.current == 0 || took < s.current {
		s.current = took
	}
}

// At returns the recent minimum, or 0 if there is no recent sample.
func (s *MinRTT) At(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate(now)
	if s.previous == 0 || s.current == 0 {
		return max(s.previous, s.current)
	}
	return min(s.previous, s.current)
}

// rotate starts a new window when the current one has ended. The caller holds the lock.
func (s *MinRTT) rotate(now time.Time) {
	passed := now.Sub(s.since)
	if passed < minRTTWindow {
		return
	}
	s.previous = s.current
	if passed >= 2*minRTTWindow {
		s.previous = 0
	}
	s.since, s.current = now, 0
}
