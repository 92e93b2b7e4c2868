package virtual

import "time"

// timer calls a function at a virtual time. clockTimer adapts it to env.Timer.
type timer struct {
	world      *World
	process    *Process // nil if the timer belongs to no machine
	direct     bool     // run is called directly, not as a task
	run        func()
	generation uint32 // events of earlier generations are canceled
	waiting    bool
	due        int64 // the uptime of its machine before which a clockTimer must not fire
}

// set schedules the timer after a duration of exact time.
func (t *timer) set(wait time.Duration) {
	t.generation++
	w := t.world
	w.events.add(event{at: w.now + max(0, int64(wait)), order: w.order.Uint64(), timer: t, generation: t.generation})
}

// event is the expiry of a timer.
type event struct {
	at         int64
	order      uint64 // random tie-breaker
	timer      *timer
	generation uint32
}

func (e *event) before(other *event) bool {
	return e.at < other.at || e.at == other.at && e.order < other.order
}

// queue is a heap of events.
type queue []event

func (q *queue) add(e event) {
	*q = append(*q, e)
	all := *q
	i := len(all) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if !e.before(&all[parent]) {
			break
		}
		all[i] = all[parent]
		i = parent
	}
	all[i] = e
}

// next removes the first event, if it is not later than end.
func (q *queue) next(end int64) (event, bool) {
	all := *q
	if len(all) == 0 || all[0].at > end {
		return event{}, false
	}
	first, last := all[0], all[len(all)-1]
	all[len(all)-1] = event{}
	all = all[:len(all)-1]
	*q = all
	i := 0
	for {
		child := 2*i + 1
		if child >= len(all) {
			break
		}
		if child+1 < len(all) && all[child+1].before(&all[child]) {
			child++
		}
		if !all[child].before(&last) {
			break
		}
		all[i] = all[child]
		i = child
	}
	if len(all) > 0 {
		all[i] = last
	}
	return first, true
}
