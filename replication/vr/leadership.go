package vr

import (
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// leadership records what Events has reported. The start of leadership is reported once all operations of earlier views
// are applied. Its end is reported at once, even while entries are being applied.
type leadership struct {
	mu      sync.Mutex // guards what follows
	last    uint64     // the number of the last change that the core reported
	leading bool
}

// next returns the number of a new change.
func (l *leadership) next() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return l.last
}

func (l *leadership) isLeading() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// report sends a change to Events, unless a later change has superseded it. The channel buffers one event, so the send
// cannot block once the old event is removed.
func (l *leadership) report(r *Replica, event replication.Event, number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if number != l.last || !event.Leading && !l.leading {
		return
	}
	l.leading = event.Leading
	select {
	case <-r.events:
	default:
	}
	r.events <- event
}

func (l *eventLoop) reportLeadership(change core.Leadership) {
	l.options.Logger.Info("leadership", "group", l.options.Group, "replica", l.options.Self, "leading", change.Leading, "view", change.View)
	event, number := replication.Event{Leading: change.Leading, View: replication.ViewNumber(change.View)}, l.leadership.next()
	if change.Leading {
		l.publishStatus() // the reader of the event must find its view and members
		l.executor.after(func() { l.leadership.report(l.Replica, event, number) }, nil)
	} else {
		l.leadership.report(l.Replica, event, number)
	}
}

// applyLag measures how long this replica has been primary without having applied the operations of earlier views.
type applyLag struct {
	ticks, yields int
}

// lagDoublingsMax bounds the backoff of yieldIfLagging.
const lagDoublingsMax = 5

// yieldIfLagging passes the primary's role to the next replica if this one is slow to start leading, because it is
// restoring a checkpoint or is far behind. If all replicas are slow, the timeout backs off until one of them is ready.
func (l *eventLoop) yieldIfLagging() {
	switch {
	case !l.core.Status().Leading || len(l.observed.Members) < 2:
		l.lag.ticks = 0
	case l.leadership.isLeading():
		l.lag = applyLag{}
	default:
		l.lag.ticks++
		if wait := int(l.options.ViewChangeTimeoutMax / l.options.TickInterval); l.lag.ticks > wait<<min(l.lag.yields, lagDoublingsMax) {
			l.lag.ticks = 0
			l.lag.yields++
			l.options.Logger.Info("yielding the primary's role: the state machine has not caught up", "group", l.options.Group, "replica", l.options.Self)
			l.core.YieldPrimary()
		}
	}
}
