package vr

import (
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// leadership records what Events has reported. Leading is reported once everything from earlier views is applied. Its
// end is reported at once, even if entries are still being applied.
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

// report sends a change to Events, unless a later one has replaced it. The channel has room for one event: after
// removing the old one, the new one fits.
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

func (o *owner) reportLeadership(change core.Leadership) {
	o.options.Logger.Info("leadership", "group", o.options.Group, "replica", o.options.Self, "leading", change.Leading, "view", change.View)
	event, number := replication.Event{Leading: change.Leading, View: replication.ViewNumber(change.View)}, o.leadership.next()
	if change.Leading {
		o.executor.after(func() { o.leadership.report(o.Replica, event, number) }, nil)
	} else {
		o.leadership.report(o.Replica, event, number)
	}
}

// lag measures for how long this replica has been its view's primary without having applied everything from earlier
// views.
type lag struct {
	ticks, passedOn int
}

// lagDoublingsMax bounds how often the patience is doubled.
const lagDoublingsMax = 5

// passOn passes the primary's role to the next replica if this one will take long until it can lead, because it is
// restoring a state or is far behind. If all replicas are, each next primary waits longer, and the first one that is
// ready leads.
func (o *owner) passOn() {
	switch {
	case !o.core.Status().Leading || len(o.seen.Members) < 2:
		o.lag.ticks = 0
	case o.leadership.isLeading():
		o.lag = lag{}
	default:
		o.lag.ticks++
		if wait := int(o.options.ViewChangeTimeoutMax / o.options.TickInterval); o.lag.ticks > wait<<min(o.lag.passedOn, lagDoublingsMax) {
			o.lag.ticks = 0
			o.lag.passedOn++
			o.options.Logger.Info("passing the role of the primary on: the state is not here yet", "group", o.options.Group, "replica", o.options.Self)
			o.core.YieldPrimary()
		}
	}
}
