package shardserver

import (
	"container/heap"
	"time"
)

// timer calls a function in a turn at some time. All of a server's alarms share one timer.
type timer struct {
	fire  func()
	at    time.Time
	order uint64 // alarms for the same time ring in the order in which they were set
	index int    // in the heap, from 1; 0 while the alarm is not set
}

func (a *timer) isSet() bool { return a.index > 0 }

// setTimer sets an alarm. If it is set already, the earlier time counts.
func (s *Server) setTimer(a *timer, at time.Time) {
	if a.isSet() && !at.Before(a.at) {
		return
	}
	s.timersSet++
	a.at, a.order = at, s.timersSet
	if a.isSet() {
		heap.Fix(&s.timers, a.index-1)
	} else {
		heap.Push(&s.timers, a)
	}
	if a.index == 1 {
		s.loop.WakeAt(at)
	}
}

// after calls a function once.
func (s *Server) after(wait time.Duration, ring func()) {
	s.setTimer(&timer{fire: ring}, s.loop.Now().Add(wait))
}

// stopTimer unsets an alarm.
func (s *Server) stopTimer(a *timer) {
	if a.isSet() {
		heap.Remove(&s.timers, a.index-1)
	}
}

// fireTimers rings the alarms that are due.
func (s *Server) fireTimers() {
	for len(s.timers) > 0 && !s.timers[0].at.After(s.loop.Now()) {
		heap.Pop(&s.timers).(*timer).fire()
	}
	if len(s.timers) > 0 {
		s.loop.WakeAt(s.timers[0].at)
	}
}

// timerHeap is the heap of those that are set.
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
func (h *timerHeap) Push(a any) {
	*h = append(*h, a.(*timer))
	a.(*timer).index = len(*h)
}

// Pop implements heap.Interface.
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	a.index = 0
	return a
}
