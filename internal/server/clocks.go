package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/operator"
)

const (
	// clockPollInterval is the pause between two requests, and clocksRetry the pause after a request without an answer.
	clockPollInterval  = 5 * time.Second
	clockRetryInterval = time.Second
	// clockReadingTTL is how long an answer is valid.
	clockReadingTTL = 30 * time.Second
)

// peerClocks holds the clock readings of the machines of the coordinator's other members. Their nodes are asked
// regularly; nodes of older versions do not report a clock.
type peerClocks struct {
	poller sync.WaitGroup
	cancel context.CancelFunc
	dial   []grpc.DialOption

	mu       sync.Mutex
	readings map[string]clockReading // by the node's address
}

// clockReading is the reading of a clock, with the local time at which it was received.
type clockReading struct{ remote, local time.Time }

// startPeerClocks asks the nodes at these addresses until close. The addresses are looked up again for each request.
func startPeerClocks(others func() []string, dial ...grpc.DialOption) *peerClocks {
	c := &peerClocks{dial: dial, readings: map[string]clockReading{}}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.poller.Go(func() {
		for ctx.Err() == nil {
			pause := clockPollInterval
			if !c.pollAll(ctx, others()) {
				pause = clockRetryInterval
			}
			sleep(ctx, pause)
		}
	})
	return c
}

// pollAll asks all nodes once and returns whether all have answered.
func (c *peerClocks) pollAll(ctx context.Context, addresses []string) bool {
	var asks sync.WaitGroup
	missing := make(chan string, len(addresses))
	for _, address := range addresses {
		asks.Go(func() {
			if !c.poll(ctx, address) {
				missing <- address
			}
		})
	}
	asks.Wait()
	return len(missing) == 0
}

func (c *peerClocks) poll(ctx context.Context, address string) bool {
	asked := time.Now()
	status, err := operator.NodeStatus(ctx, address, c.dial...)
	if err != nil {
		return false
	}
	if status.GetClock() != 0 {
		c.mu.Lock()
		c.readings[address] = clockReading{remote: time.UnixMicro(status.GetClock()), local: asked.Add(time.Since(asked) / 2)}
		c.mu.Unlock()
	}
	return true
}

// now returns the current time of each clock that has answered recently.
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
	c.cancel()
	c.poller.Wait()
	return nil
}
