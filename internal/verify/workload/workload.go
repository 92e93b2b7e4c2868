// Package workload defines the interface of a test workload and the driver that runs its clients.
//
// The chaos test, the demo, the benchmark and the cluster tests all use the same sequence: call Setup, start clients with a
// Driver, inject faults, stop the clients, and call Check. The workloads are in the packages bank, model, registers, tree and bench.
package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
)

// Workload generates load on a cluster and verifies the results.
type Workload interface {
	// Setup prepares the cluster. It is called once, before the first Step.
	Setup(ctx context.Context, c *clerk.Clerk) error
	// Step runs one operation of a client. Different clients call it concurrently. An error stops the client, so Step records
	// the errors that a fault can explain and returns nil for them.
	Step(ctx context.Context, client *Client) error
	// Check verifies the recorded results. No Step may be running.
	Check(ctx context.Context, c *clerk.Clerk) error
}

// ErrDone is returned by a Step to stop its client without reporting a failure.
var ErrDone = errors.New("workload: the client is done")

// Client is the state of one sequential client.
type Client struct {
	// ID is between 0 and Clients-1.
	ID, Clients int
	// Steps is the number of steps that the client has completed.
	Steps  int
	Clerk  *clerk.Clerk
	Random *rand.Rand
}

// SeesOneState reports whether a clerk with these options promises that every run sees one state, even if it aborts.
func SeesOneState(options clerk.Options) bool {
	return options.Concurrency == 0 || options.ConsistentReads
}

// shortTimeoutEvery is the interval, in steps, at which a client uses Options.ShortTimeout.
const shortTimeoutEvery = 5

// Options configure a set of clients.
type Options struct {
	// Clerks are assigned to the clients round-robin.
	Clerks []*clerk.Clerk
	// Clients is the number of clients. The default is one per clerk.
	Clients int
	// Seed and a client's ID determine the client's random numbers.
	Seed uint64
	// Timeout limits each step; 0 means no limit.
	Timeout time.Duration
	// ShortTimeout, if set, replaces Timeout for every fifth step. If it expires during a commit, the outcome is unknown, which
	// exercises the lookup of outcomes.
	ShortTimeout time.Duration
	// Pause is the delay after each step.
	Pause time.Duration
	// CancelOnStop makes Stop cancel the steps in flight, and discards their errors. By default they run to completion.
	CancelOnStop bool
}

// Driver runs clients in the background. It is safe for concurrent use.
type Driver struct {
	ctx     context.Context
	running context.Context // canceled by Stop
	stop    context.CancelFunc
	clients sync.WaitGroup

	mu  sync.Mutex
	err error
}

// NewDriver returns a driver without clients. Canceling ctx stops all clients and cancels their steps in flight.
func NewDriver(ctx context.Context) *Driver {
	d := &Driver{ctx: ctx}
	d.running, d.stop = context.WithCancel(ctx)
	return d
}

// Start starts clients that each call step, usually a Workload's Step method, until it fails or the driver stops.
func (d *Driver) Start(step func(context.Context, *Client) error, options Options) {
	options.Clients = cmp.Or(options.Clients, len(options.Clerks))
	for id := range options.Clients {
		client := &Client{
			ID: id, Clients: options.Clients, Clerk: options.Clerks[id%len(options.Clerks)], Random: rand.New(rand.NewPCG(options.Seed, uint64(id))),
		}
		d.clients.Go(func() {
			err := d.runClient(step, client, &options)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.err = errors.Join(d.err, err)
		})
	}
}

func (d *Driver) runClient(step func(context.Context, *Client) error, client *Client, options *Options) error {
	parent := d.ctx
	if options.CancelOnStop {
		parent = d.running
	}
	for ; d.running.Err() == nil; client.Steps++ {
		timeout := options.Timeout
		if options.ShortTimeout > 0 && client.Steps%shortTimeoutEvery == 0 {
			timeout = options.ShortTimeout
		}
		ctx, cancel := parent, func() {}
		if timeout > 0 {
			ctx, cancel = context.WithTimeout(parent, timeout)
		}
		err := step(ctx, client)
		cancel()
		if errors.Is(err, ErrDone) {
			break
		}
		if err != nil && parent.Err() == nil {
			return err
		}
		if options.Pause > 0 {
			_ = env.Sleep(d.running, env.Machine(), options.Pause) // fails only if the driver has stopped
		}
	}
	return nil
}

// Stop tells the clients to start no more steps. It does not wait for them.
func (d *Driver) Stop() { d.stop() }

// Finish stops the clients, waits for their steps in flight, and returns Err.
func (d *Driver) Finish() error {
	d.stop()
	d.clients.Wait()
	return d.Err()
}

// Err returns the errors of all clients that have failed so far.
func (d *Driver) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}
