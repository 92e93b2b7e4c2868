package telemetry

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/logging/lograte"
)

const (
	// subjectsMax limits the tracked subjects. Beyond it, all new subjects of a message share the subject overflowSubject.
	subjectsMax     = 1024
	overflowSubject = "others"
)

// Notices logs warnings that a remote peer can trigger, without letting the peer flood the log. Each pair of message and subject
// is logged at most once a minute, with the number of suppressed repetitions. Memory use is bounded. Notices is safe for
// concurrent use.
type Notices struct {
	logger *slog.Logger
	now    func() time.Time

	mu        sync.Mutex
	limiters  map[noticeKey]*lograte.Limiter
	nextEvict time.Time // no limiter can be evicted before this time
}

type noticeKey struct{ message, subject string }

// NewNotices returns Notices that write to a logger.
func NewNotices(logger *slog.Logger) *Notices { return NoticesByClock(logger, time.Now) }

// NoticesByClock is NewNotices with a custom clock.
func NoticesByClock(logger *slog.Logger, now func() time.Time) *Notices {
	return &Notices{logger: logger, now: now, limiters: map[noticeKey]*lograte.Limiter{}}
}

// Warn logs a message about a subject, unless it did so within the last minute. message must be a constant; only the subject
// and the attributes may come from a peer.
func (n *Notices) Warn(message, subject string, attributes ...any) {
	suppressed, ok := n.allow(noticeKey{message, subject}, n.now())
	if !ok {
		return
	}
	if suppressed > 0 {
		attributes = append(slices.Clip(attributes), "held_back", suppressed)
	}
	n.logger.Warn(message, attributes...)
}

func (n *Notices) allow(key noticeKey, now time.Time) (suppressed int, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.limiters[key] == nil && len(n.limiters) >= subjectsMax {
		n.evict(now)
		if len(n.limiters) >= subjectsMax {
			key.subject = overflowSubject
		}
	}
	if n.limiters[key] == nil {
		n.limiters[key] = &lograte.Limiter{}
	}
	return n.limiters[key].Allow(now, 1)
}

// evict removes the limiters whose window has ended.
func (n *Notices) evict(now time.Time) {
	if now.Before(n.nextEvict) {
		return
	}
	n.nextEvict = now.Add(lograte.Window)
	for key, limiter := range n.limiters {
		switch end := limiter.WindowEnd(); {
		case !now.Before(end):
			delete(n.limiters, key)
		case end.Before(n.nextEvict):
			n.nextEvict = end
		}
	}
}
