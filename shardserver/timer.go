package shardserver

import (
	"container/heap"
	"time"
)

// alarm calls a function in a turn at some time. All of a server's alarms share one timer.
type alarm struct {
	ring  func()
	at    time.Time
	order uint64 // alarms for the same time ring in the order in which they were set
	place int    // in the heap, from 1; 0 while the alarm is not set
}

func (a *alarm) isSet() bool { return a.place > 0 }

// ringAt sets an alarm. If it is set already, the earlier time counts.
func (s *Server) ringAt(a *alarm, at time.Time) {
	if a.isSet() && !at.Before(a.at) {
		return
	}
	s.alarmsSet++
	a.at, a.order = at, s.alarmsSet
	if a.isSet() {
		heap.Fix(&s.alarms, a.place-1)
	} else {
		heap.Push(&s.alarms, a)
	}
	if a.place == 1 {
		s.turns.WakeAt(at)
	}
}

// after calls a function once.
func (s *Server) after(wait time.Duration, ring func()) {
	s.ringAt(&alarm{ring: ring}, s.turns.Now().Add(wait))
}

// silence unsets an alarm.
func (s *Server) silence(a *alarm) {
	if a.isSet() {
		heap.Remove(&s.alarms, a.place-1)
	}
}

// wake rings the alarms that are due.
func (s *Server) wake() {
	for len(s.alarms) > 0 && !s.alarms[0].at.After(s.turns.Now()) {
		heap.Pop(&s.alarms).(*alarm).ring()
	}
	if len(s.alarms) > 0 {
		s.turns.WakeAt(s.alarms[0].at)
	}
}

// alarms is the heap of those that are set.
type alarms []*alarm

// Len implements heap.Interface.
func (h alarms) Len() int { return len(h) }

// Less implements heap.Interface.
func (h alarms) Less(i, j int) bool {
	return h[i].at.Before(h[j].at) || h[i].at.Equal(h[j].at) && h[i].order < h[j].order
}

// Swap implements heap.Interface.
func (h alarms) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i+1, j+1
}

// Push implements heap.Interface.
func (h *alarms) Push(a any) {
	*h = append(*h, a.(*alarm))
	a.(*alarm).place = len(*h)
}

// Pop implements heap.Interface.
func (h *alarms) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	a.place = 0
	return a
}
