package route

import (
	"sync"
	"time"
)

// minRTTWindow is how long a sample counts at least; it counts for at most twice as long.
const shortestWindow = time.Minute

// MinRTT is a windowed minimum of round-trip times. It estimates network distance, since most samples also include
// queueing. The zero value is ready, and it is safe for concurrent use.
type Shortest struct {
	mu            sync.Mutex
	since         time.Time
	last, present time.Duration // the minimum of each window, or 0
}

// Add adds a sample.
func (s *Shortest) Add(now time.Time, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.move(now)
	if took = max(took, 1); s.present == 0 || took < s.present {
		s.present = took
	}
}

// At returns the recent minimum, or 0 if there is no recent sample.
func (s *Shortest) At(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.move(now)
	if s.last == 0 || s.present == 0 {
		return max(s.last, s.present)
	}
	return min(s.last, s.present)
}

// rotate starts a new window when the current one has ended. The caller holds the lock.
func (s *Shortest) move(now time.Time) {
	passed := now.Sub(s.since)
	if passed < shortestWindow {
		return
	}
	s.last = s.present
	if passed >= 2*shortestWindow {
		s.last = 0
	}
	s.since, s.present = now, 0
}
