//go:build e2e

package programs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/memnet"
)

const (
	nodeLatency = 50 * time.Microsecond
	// The search for the capacity always reaches callersTried, because a few callers can be slower than one, and yet
	// many be faster.
	callersTried, callersMax = 32, 256
	// gatewayTimeout shortens no deadline, not even that of half the load.
	gatewayTimeout = 20 * deadlineMax / slackMin
	// sampleCalls is the least number of calls from which a rate or a share is computed.
	sampleCalls = 200
	// Such a rate varies by a tenth or more between runs. If one of somePrograms misses a target, it and its capacity
	// are therefore measured again, for this many windows.
	confirmationWindows = 5
)

// testbed runs a program on one cluster. Each run has new clients, but the same keys: others would be spread
// differently over the shards.
type testbed struct {
	program
	t       *testing.T
	cluster *cluster.Cluster
	network *memnet.Network
	options clerk.Options // of the clients
	runs    int
	// prepare returns the context of a call in a closed loop. slowest is the longest of those calls.
	prepare func(context.Context, *call) context.Context
	slowest time.Duration
}

func newTestbed(t *testing.T, p program) *testbed {
	network := memnet.New()
	network.SetLatency(nodeLatency)
	network.Delay("client", p.RoundTrip-2*nodeLatency)
	options := cluster.Options{
		Coordinators: 1, Shards: p.Shards, Replicas: p.Replicas, Backend: p.Backend, Network: network,
	}
	started := clustertest.Start(t, options)
	return &testbed{
		program: p, t: t, network: network, cluster: started, options: started.ClerkOptions(),
		prepare: func(ctx context.Context, _ *call) context.Context { return ctx },
	}
}

// run is one measurement in progress.
type run struct {
	clients []client
	calls   sync.WaitGroup

	mu   sync.Mutex
	next func() job
}

// begin connects the clients. Each has committed a call on other keys, so no measured call waits for a connection.
func (b *testbed) begin(wrapped bool) *run {
	shared, options := &link{perByte: b.PerByte}, b.options
	options.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
		conn, err := b.network.Dial(ctx, "client", to)
		return linkConn{conn, shared}, err
	})}
	b.runs++
	r := &run{next: b.jobs()}
	for i := range b.Clerks {
		if i < b.Gateways {
			server := gateway.New(gateway.Options{Clerk: options, Timeout: gatewayTimeout})
			r.clients = append(r.clients, httpClient{server, b.Keys < manyKeys})
		} else {
			connected, err := clerk.Dial(b.t.Context(), options)
			require.NoError(b.t, err)
			r.clients = append(r.clients, clerkClient{connected, wrapped})
		}
		all := job{function: function{Reads: 8, Writes: 8, Rounds: 1}}
		for key := range all.Reads {
			all.keys = append(all.keys, fmt.Sprint("connect", b.runs, "/", i, "/", key))
		}
		ctx := callopt.Declare(b.t.Context(), callopt.Keys{Reads: all.keys, Writes: all.keys}) // for a mode with locks
		require.NoError(b.t, r.clients[i].run(ctx, &call{job: all}))
	}
	return r
}

func (r *run) newCall() *call {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &call{job: r.next()}
}

func (r *run) end() {
	r.calls.Wait()
	for _, c := range r.clients {
		c.close()
	}
}

// latency returns that of the slowest function and client, without load.
func (b *testbed) latency() (slowest time.Duration) {
	r := b.begin(false)
	defer r.end()
	for _, c := range []client{r.clients[0], r.clients[b.Clerks-1]} {
		for measured := map[int]bool{}; len(measured) < len(b.Functions); {
			if next := r.newCall(); !measured[next.index] && !next.isReader && !next.skipsWrites {
				next.StaleAfter = 0 // a run that writes takes longest
				began := time.Now()
				require.NoError(b.t, c.run(b.t.Context(), next))
				measured[next.index], slowest = true, max(slowest, time.Since(began))
			}
		}
	}
	return slowest
}

// capacity returns the best rate of a closed loop without deadlines. Beyond callersTried, it doubles the callers only
// while that gains something.
func (b *testbed) capacity() (best float64, bestCallers int) {
	for callers := 1; callers <= min(callersMax, max(callersTried, 2*bestCallers)); callers *= 2 {
		rate := b.closedLoop(callers, 1)
		if rate > 1.02*best {
			bestCallers = callers
		}
		best = max(best, rate)
	}
	return best, bestCallers
}

func (b *testbed) closedLoop(callers, windows int) float64 {
	r := b.begin(false)
	defer r.end()
	ctx, cancel := context.WithCancel(b.t.Context())
	defer cancel()
	commits, started := make(chan struct{}), 0
	for range callers {
		r.calls.Go(func() {
			for ctx.Err() == nil {
				r.mu.Lock()
				c := r.clients[started%b.Clerks]
				started++
				r.mu.Unlock()
				next, began := r.newCall(), time.Now()
				err := c.run(b.prepare(ctx, next), next)
				r.mu.Lock()
				b.slowest = max(b.slowest, time.Since(began))
				r.mu.Unlock()
				if err == nil {
					select {
					case commits <- struct{}{}:
					case <-ctx.Done():
					}
				}
			}
		})
	}
	await := func(count int) float64 {
		began := time.Now()
		for range count {
			<-commits
		}
		return float64(count) / time.Since(began).Seconds()
	}
	await(2*callers + 10)
	return await(windows * max(min(40*callers, sampleCalls), 4*callers))
}

// tally describes the calls of an open loop that have ended within its window.
type tally struct {
	// Goodput is the rate of the calls that have committed in time; see usefulCommits.
	Goodput                            float64
	Committed, Refused, Unknown, Other int
	Runs                               int
	// Work is the sum of program.workOf over the calls, and WorkDone over those that have committed.
	Work, WorkDone time.Duration
	// Overrun is the longest time that any call has waited beyond its deadline.
	Overrun time.Duration
	// Failure is one of the errors. A refusal is the last choice.
	Failure string
}

func (t *tally) calls() int { return t.Committed + t.Refused + t.Unknown + t.Other }

// usefulCommits converts the commits to the mix of calls for which the capacity was measured. An overload favors quick
// calls and those that write nothing, so their number alone could far exceed the capacity while the others starve.
func (t *tally) usefulCommits() float64 {
	if t.Work == 0 {
		return float64(t.Committed)
	}
	return min(float64(t.Committed), float64(t.calls())*float64(t.WorkDone)/float64(t.Work))
}

func (t *tally) add(c *call, work time.Duration, err error, late bool) {
	t.Runs += c.runs
	t.Work += work
	refused := errors.Is(err, clerk.ErrOverloaded) && !late
	if err != nil && (!refused || t.Failure == "") {
		t.Failure = err.Error()
	}
	switch {
	case err == nil && !late:
		t.Committed++
		t.WorkDone += work
	case errors.Is(err, clerk.ErrOutcomeUnknown):
		t.Unknown++
	case refused:
		t.Refused++
	default:
		t.Other++
	}
}

// openLoop describes calls that arrive at a rate, whatever happens to the earlier ones.
type openLoop struct {
	rate                     float64
	deadline, warmUp, window time.Duration
	wrapped                  bool
}

func (b *testbed) offer(load openLoop) (result tally) {
	r, arrivals := b.begin(load.wrapped), rand.New(rand.NewPCG(b.Seed, 2))
	from := time.Now().Add(load.warmUp)
	until := from.Add(load.window)
	all, stop := context.WithCancel(b.t.Context())
	for time.Now().Before(until) {
		c, next := r.clients[arrivals.IntN(b.Clerks)], r.newCall()
		r.calls.Go(func() {
			deadline := time.Now().Add(load.deadline)
			ctx, cancel := context.WithDeadline(all, deadline)
			defer cancel()
			err, now := c.run(ctx, next), time.Now()
			r.mu.Lock()
			defer r.mu.Unlock()
			result.Overrun = max(result.Overrun, min(now.Sub(deadline), now.Sub(next.thoughtUntil)))
			if now.After(from) && now.Before(until) {
				result.add(next, b.workOf(next.job), err, now.After(deadline))
			}
		})
		gap := 1.0
		if !b.Regular {
			gap = arrivals.ExpFloat64()
		}
		time.Sleep(seconds(gap / load.rate))
	}
	stop()
	r.end()
	result.Goodput = result.usefulCommits() / load.window.Seconds()
	return result
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

// result is what the search measures for one program.
type result struct {
	calibration
	// Direct and Wrapped are the overload, without and with a wrapper. Half has half of the capacity.
	Direct, Wrapped, Half tally
}

// calibrate also returns the number of callers that reach the capacity. It measures only the latency of a program whose
// deadline is too short for the targets.
func (b *testbed) calibrate() (c calibration, callers int) {
	c.Latency = b.latency()
	if c.qualifies(b.program) {
		c.Capacity, callers = b.capacity()
		c.Capacity = math.Round(c.Capacity*1000) / 1000 // as it is stored
	}
	return c, callers
}

// measure offers half of the capacity, and then an overload that lasts for some windows.
func (b *testbed) measure(c calibration, windows int) result {
	r, sample := result{calibration: c}, seconds(sampleCalls/c.Capacity)
	r.Half = b.offer(openLoop{
		rate: c.Capacity / 2, deadline: 20 * c.Latency, window: max(2*sample, 40*c.Latency), wrapped: b.Wrapped,
	})
	r.Direct, r.Wrapped = b.overload(c, windows)
	return r
}

// overload runs a program only once if a wrapper cannot change it: with one function, or only HTTP clients.
func (b *testbed) overload(c calibration, windows int) (direct, wrapped tally) {
	window := max(2*b.Deadline, seconds(sampleCalls/c.Capacity))
	load := openLoop{
		rate: b.Load * c.Capacity, deadline: b.Deadline, window: time.Duration(windows) * window,
		warmUp: seconds(b.Deadline.Seconds() * (1 + 1/(b.Load-1))), // until the queues are full
	}
	direct = b.offer(load)
	if len(b.Functions) == 1 || b.Gateways == b.Clerks {
		return direct, direct
	}
	load.wrapped = true
	return direct, b.offer(load)
}

func (c calibration) qualifies(p program) bool { return p.Deadline >= slackMin*c.Latency }
