package shardserver

import (
	"strings"

	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
)

// This file measures the time that transactions spend in the wait queues. A clerk polls during a long wait, so a
// request that responds while it is blocked leaves its measurement with the reservation, and the next one continues it.
// A wait is recorded once: when the transaction has had its turn, or its reservation ends.

// requestWait is the measurement that a request holds until it responds.
type requestWait struct {
	*waitqueue.WaitTime // nil if there is none
	// blocked is the request while it is blocked, and otherwise nil.
	blocked *contender
}

// beginWait notes that a key blocks the request, and starts a measurement unless one is running.
func (c *contender) beginWait(key string) {
	if c.wait.WaitTime == nil {
		now := c.server.loop.Now()
		c.wait.WaitTime = &waitqueue.WaitTime{Began: now, Ended: now, Key: key}
		c.server.hot.waits(now, []string{key})
	}
	c.wait.blocked = c
}

// continueWait takes over the measurement that an earlier request has left with the reservation, if any.
func (c *contender) continueWait(own *waitqueue.Reservation) {
	if c.wait.WaitTime == nil {
		c.wait.WaitTime, own.Unfinished = own.Unfinished, nil
	}
}

// endWait records the measurement of a request that responds, or leaves it for the transaction's next request.
func (c *call) endWait() {
	wait := c.wait
	if wait.WaitTime == nil {
		return
	}
	c.wait = requestWait{}
	if wait.blocked != nil {
		wait.Ended = c.server.loop.Now()
	}
	c.respond = c.server.options.Trace.WithWait(c.respond, wait.Key, wait.Ended.Sub(wait.Began))
	if wait.blocked != nil {
		if own := wait.blocked.reservation(); own != nil && own.Unfinished == nil {
			wait.Key = strings.Clone(wait.Key) // it may point into a large request
			own.Unfinished = wait.WaitTime
			return
		}
	}
	c.server.recordWait(wait.WaitTime)
}

// recordWait adds a wait that has ended to the counters of the shard and of its key.
func (s *Server) recordWait(wait *waitqueue.WaitTime) {
	waited := max(wait.Ended.Sub(wait.Began), 0)
	s.counters.queueWaits++
	s.counters.queueWaitMicros += uint64(waited.Microseconds())
	s.hot.waited(s.loop.Now(), wait.Key, waited)
	if observe := s.options.ObserveQueueWait; observe != nil {
		observe(waited)
	}
}
