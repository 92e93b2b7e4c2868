package shardserver

import (
	"container/heap"
	"time"
)

// timer calls a function on the event loop at a given time. All timers of a server share the loop's one system timer.
type timer struct {
	fire  func()
	at    time.Time
	order uint64 // timers with the same time fire in the order in which they were set
	index int    // position in the heap, from 1; 0 if the timer is not set
}

func (t *timer) isSet() bool { return t.index > 0 }

// setTimer sets a timer. If it is already set, the earlier time wins.
func (s *Server) setTimer(t *timer, at time.Time) {
	if t.isSet() && !at.Before(t.at) {
		return
	}
	s.timersSet++
	t.at, t.order = at, s.timersSet
	if t.isSet() {
		heap.Fix(&s.timers, t.index-1)
	} else {
		heap.Push(&s.timers, t)
	}
	if t.index == 1 {
		s.loop.WakeAt(at)
	}
}

// after calls a function once, after a delay.
func (s *Server) after(wait time.Duration, fire func()) {
	s.setTimer(&timer{fire: fire}, s.loop.Now().Add(wait))
}

// stopTimer cancels a timer, if it is set.
func (s *Server) stopTimer(t *timer) {
	if t.isSet() {
		heap.Remove(&s.timers, t.index-1)
	}
}

// fireTimers calls the functions of the timers that are due.
func (s *Server) fireTimers() {
	for len(s.timers) > 0 && !s.timers[0].at.After(s.loop.Now()) {
		heap.Pop(&s.timers).(*timer).fire()
	}
	if len(s.timers) > 0 {
		s.loop.WakeAt(s.timers[0].at)
	}
}

// timerHeap orders the pending timers by time.
type timerHeap []*timer

// Len implements heap.Interface.
func (h timerHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h timerHeap) Less(i, j int) bool {
	return h[i].at.Before(h[j].at) || h[i].at.Equal(h[j].at) && h[i].order < h[j].order
}

// Swap implements heap.Interface.
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i+1, j+1
}

// Push implements heap.Interface.
func (h *timerHeap) Push(t any) {
	*h = append(*h, t.(*timer))
	t.(*timer).index = len(*h)
}

// Pop implements heap.Interface.
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.index = 0
	return t
}
