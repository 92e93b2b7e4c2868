package virtual

import (
	"slices"
	"time"
)

// Network configures latency and message faults. Connections are only delayed, and keep their order; datagrams are also
// lost, duplicated and reordered. Rates are per thousand.
type Network struct {
	// Most messages have a latency between LatencyMin and LatencyMax. Tail is the rate of those that take up to
	// TailMax.
	LatencyMin, LatencyMax, TailMax time.Duration
	Tail                            int
	Loss, Repeat                    int
}

// link is one direction between two machines.
type link struct {
	blocked int
	stuck   []*pipe // connections with messages that wait for the link
}

// link returns the link from m to another machine.
func (m *Machine) link(to *Machine) *link {
	for len(m.links) <= to.number {
		m.links = append(m.links, link{})
	}
	return &m.links[to.number]
}

// Block cuts the link from one machine to another, until Unblock has been called as often. Data on connections is held
// back meanwhile.
func (w *World) Block(from, to *Machine) { from.link(to).blocked++ }

// Unblock undoes one call of Block.
func (w *World) Unblock(from, to *Machine) {
	l := from.link(to)
	l.blocked--
	if l.blocked > 0 {
		return
	}
	stuck := l.stuck
	l.stuck = nil
	for _, p := range stuck {
		p.stuck = false
		p.schedule()
	}
}

// Blocked reports whether the link from one machine to another is cut.
func (w *World) Blocked(from, to *Machine) bool { return from.link(to).blocked > 0 }

func (w *World) latency() time.Duration {
	n := &w.options.Network
	if w.network.Chance(n.Tail) {
		return w.network.Span(n.LatencyMax, n.TailMax)
	}
	return w.network.Span(n.LatencyMin, n.LatencyMax)
}

// Post sends a datagram. arrive is called zero, one or two times, in the process that runs on the other machine at the
// time of arrival.
func (p *Process) Post(to *Machine, arrive func()) {
	w, copies := p.world, 1
	if p.dead {
		return
	}
	if w.network.Chance(w.options.Network.Repeat) {
		copies = 2
	}
	for range copies {
		if w.network.Chance(w.options.Network.Loss) {
			continue
		}
		w.after(w.latency(), nil, true, func() {
			if target := to.process; target != nil && !w.Blocked(p.machine, to) {
				w.Fold(uint64(to.number))
				target.begin(arrive)
				target.runUntilBlocked()
			}
		})
	}
}

// pipe carries one direction of a connection, in order.
type pipe struct {
	world      *World
	from, to   *Machine
	deliveries []delivery
	stuck      bool // behind a blocked link
	due        bool // an event is scheduled for the first delivery
	timer      timer
}

// delivery is a callback that runs at the receiving end of a pipe.
type delivery struct {
	at     int64
	arrive func()
}

func (w *World) pipe(from, to *Machine) *pipe {
	p := &pipe{world: w, from: from, to: to}
	p.timer = timer{world: w, direct: true, run: p.arrived}
	return p
}

func (p *pipe) send(arrive func()) {
	at := p.world.now + int64(p.world.latency())
	if last := len(p.deliveries) - 1; last >= 0 {
		at = max(at, p.deliveries[last].at)
	}
	p.deliveries = append(p.deliveries, delivery{at: at, arrive: arrive})
	p.schedule()
}

func (p *pipe) schedule() {
	if p.due || p.stuck || len(p.deliveries) == 0 {
		return
	}
	p.due = true
	p.timer.set(time.Duration(p.deliveries[0].at - p.world.now))
}

// arrived delivers everything that is due.
func (p *pipe) arrived() {
	p.due = false
	if l := p.from.link(p.to); l.blocked > 0 {
		p.stuck = true
		l.stuck = append(l.stuck, p)
		return
	}
	for len(p.deliveries) > 0 && p.deliveries[0].at <= p.world.now {
		arrive := p.deliveries[0].arrive
		p.deliveries = slices.Delete(p.deliveries, 0, 1) // there are few, and the next ones use the memory again
		arrive()
	}
	p.schedule()
	if target := p.to.process; target != nil {
		p.world.Fold(uint64(p.to.number))
		target.runUntilBlocked()
	}
}
