package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// clockPollInterval is the interval between two polls, and clockRetryInterval the interval after a poll that failed.
	clockPollInterval  = 5 * time.Second
	clockRetryInterval = time.Second
	// clockReadingTTL is how long a reading is used.
	clockReadingTTL = 30 * time.Second
	// clockWait limits a new primary's wait for readings, which nodes of older releases never give.
	clockWait = 500 * time.Millisecond
)

// peerClocks polls the clocks of the coordinator's other members, against which the coordinator checks its own. Nodes of older
// releases report no clock.
type peerClocks struct {
	polls  tasks
	others func() []string
	dial   []grpc.DialOption

	mu       sync.Mutex
	readings map[string]clockReading // by the node's address
}

// clockReading is a remote clock's time, and the estimated local time at the same moment.
type clockReading struct{ remote, local time.Time }

// startPeerClocks polls the nodes that others returns, until close. It calls others for each poll.
func startPeerClocks(others func() []string, dial ...grpc.DialOption) *peerClocks {
	c := &peerClocks{others: others, dial: dial, readings: map[string]clockReading{}}
	c.polls.start(func(ctx context.Context) {
		for ctx.Err() == nil {
			delay := clockPollInterval
			if !c.pollAll(ctx, others()) {
				delay = clockRetryInterval
			}
			env.Pause(ctx, delay)
		}
	})
	return c
}

// pollNow starts an extra poll, for a new primary: the periodic one may have run before the other members started.
func (c *peerClocks) pollNow() {
	c.polls.start(func(ctx context.Context) { c.pollAll(ctx, c.others()) })
}

// pollAll polls all nodes once, and reports whether all responded.
func (c *peerClocks) pollAll(ctx context.Context, addresses []string) bool {
	var wg sync.WaitGroup
	missing := make(chan string, len(addresses))
	for _, address := range addresses {
		wg.Go(func() {
			poll := func(dial []grpc.DialOption) error { return c.poll(ctx, address, dial) }
			if operator.RetryTimeouts(ctx, c.dial, poll) != nil {
				missing <- address
			}
		})
	}
	wg.Wait()
	return len(missing) == 0
}

// poll reads one clock. dial must have a pool: the first request only connects, which would skew the reading.
func (c *peerClocks) poll(ctx context.Context, address string, dial []grpc.DialOption) error {
	if _, err := operator.CoordinatorStatus(ctx, address, dial...); err != nil {
		return err
	}
	asked := time.Now()
	status, err := operator.CoordinatorStatus(ctx, address, dial...)
	if err != nil {
		return err
	}
	if status.GetClock() != 0 {
		c.mu.Lock()
		c.readings[address] = clockReading{remote: time.UnixMicro(status.GetClock()), local: asked.Add(time.Since(asked) / 2)}
		c.mu.Unlock()
	}
	return nil
}

// now extrapolates the current time of each clock with a recent reading.
func (c *peerClocks) now() []time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	var shown []time.Time
	for address, clock := range c.readings {
		age := time.Since(clock.local)
		if age > clockReadingTTL {
			delete(c.readings, address)
			continue
		}
		shown = append(shown, clock.remote.Add(age))
	}
	return shown
}

func (c *peerClocks) close() error {
	c.polls.stop()
	return nil
}
