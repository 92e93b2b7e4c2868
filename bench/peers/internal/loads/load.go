package loads

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
)

const (
	// timeout bounds starting and loading a cluster, and the operations in flight at the end of a run.
	timeout = time.Minute
	// Before a run, fillers goroutines write all keys, in transactions of etcd's default maximum size.
	fillers   = 8
	fillBatch = 128
)

// run is the result of one run.
type run struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_ms"`
	P99       float64 `json:"p99_ms"`
	// CPU time of all servers and of the client, in seconds per 1,000 operations.
	ServerCPU float64 `json:"server_cpu_seconds_per_1000"`
	ClientCPU float64 `json:"client_cpu_seconds_per_1000"`
	// Failures counts the operations that returned an error. They are excluded from the other figures.
	Failures     uint64 `json:"failures"`
	FirstFailure string `json:"first_failure,omitempty"`
	// RestCores is the number of cores that the servers used during the other system's turns.
	RestCores float64 `json:"rest_cores,omitempty"`

	Interference hostload.Usage `json:"interference"`
	// BusyRetries counts the discarded attempts at the run's pair.
	BusyRetries int `json:"busy_retries,omitempty"`
}

// load is a running cluster with its clients.
type load struct {
	row     benchload.Row
	clients []store // the first one owns the cluster
	data    *bench.Keyspace
	watcher *benchload.Watcher // nil unless the row times events
	// serverCPU returns the CPU time of the cluster so far, or an error if one of its processes has exited.
	serverCPU func() (time.Duration, error)

	counting atomic.Bool // from the start of a whole run's measured part
	done     atomic.Uint64
	failures atomic.Uint64
	inodes   atomic.Int64 // that the commits of benchload.Metadata have added

	mu      sync.Mutex
	latency *hdrhistogram.Histogram // in microseconds, of operations in flight during the measured part; guarded by mu
	failure error                   // the first; guarded by mu
}

// reading is the counters at one moment.
type reading struct {
	at             time.Time
	done           uint64
	server, client time.Duration
	host           hostload.Sample
}

// fill writes every key once.
func fill(parent context.Context, s store, oids []string) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	var next atomic.Int64
	var group sync.WaitGroup
	for id := range fillers {
		group.Go(func() {
			random := rand.New(rand.NewPCG(0, uint64(id)))
			for ctx.Err() == nil {
				first := int(next.Add(fillBatch)) - fillBatch
				if first >= len(oids) {
					return
				}
				batch := oids[first:min(first+fillBatch, len(oids))]
				if err := s.update(ctx, nil, batch, benchload.Value(random, benchload.ValueBytes)); err != nil {
					cancel(fmt.Errorf("writing the keys before the run: %w", err))
				}
			}
		})
	}
	group.Wait()
	return ctxerr.OwnCause(ctx, parent)
}

// measure runs a closed-loop load without interruption.
func measure(ctx context.Context, l *load, seed uint64, warmUp, duration time.Duration) (run, error) {
	limited, cancel := context.WithTimeout(ctx, warmUp+duration+timeout)
	defer cancel()
	drawers, err := l.drawers(seed)
	if err != nil {
		return run{}, err
	}
	l.latency = newHistogram()
	over := make(chan struct{})
	var callers sync.WaitGroup
	for _, draw := range drawers {
		callers.Go(func() { l.call(limited, draw, over) })
	}
	var before, after reading
	err = env.Sleep(limited, env.Machine(), warmUp)
	if err == nil {
		before, err = l.read()
	}
	if err == nil {
		l.counting.Store(true)
		err = env.Sleep(limited, env.Machine(), duration)
	}
	if err == nil {
		after, err = l.read()
	}
	close(over)
	callers.Wait()
	if ctx.Err() != nil {
		return run{}, ctxerr.Cause(ctx)
	}
	if err != nil {
		return run{}, err
	}
	return l.result(before, after)
}

func (l *load) call(ctx context.Context, draw drawer, over <-chan struct{}) {
	latency := newHistogram()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.latency.Merge(latency)
	}()
	for {
		select {
		case <-over:
			return
		case <-ctx.Done():
			return
		default:
		}
		operation := draw()
		start := time.Now()
		err := operation(ctx)
		took := time.Since(start)
		if err != nil {
			l.fail(err)
			continue
		}
		l.done.Add(1)
		if l.counting.Load() { // also if it began in the warm-up, as the slowest operations do
			_ = latency.RecordValue(max(1, took.Microseconds()))
		}
	}
}

// drawer returns the next operation of one caller.
type drawer func() func(context.Context) error

// drawers returns a drawer for each caller. Equal seeds choose equal keys.
func (l *load) drawers(seed uint64) (drawers []drawer, err error) {
	for id := range l.row.Callers {
		random := rand.New(rand.NewPCG(seed, uint64(id)))
		zipf, err := bench.NewZipf(random, uint64(l.row.Keys), l.row.Theta)
		if err != nil {
			return nil, err
		}
		client := l.clients[id%len(l.clients)]
		drawers = append(drawers, func() func(context.Context) error { return l.draw(client, random, zipf) })
	}
	return drawers, nil
}

// draw returns a caller's next operation.
func (l *load) draw(client store, random *rand.Rand, zipf *bench.Zipf) func(context.Context) error {
	if l.row.Kind == benchload.Metadata {
		return l.drawMetadata(client, random, zipf)
	}
	oids := l.data.Draw(zipf, random, keysPerOperation(l.row.Kind), l.row.Spread())
	value := benchload.Value(random, benchload.ValueBytes)
	return func(ctx context.Context) error { return runOperation(ctx, client, l.row.Kind, oids, value) }
}

func (l *load) fail(err error) {
	l.failures.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		l.failure = err
	}
}

func (l *load) read() (r reading, err error) {
	r.server, err = l.serverCPU()
	r.client = clientCPU()
	r.host = hostload.Read()
	r.at, r.done = time.Now(), l.done.Load()
	return r, err
}

// result computes the figures, or fails if the run is void.
func (l *load) result(before, after reading) (run, error) {
	done := float64(after.done - before.done)
	if done == 0 || l.latency.TotalCount() == 0 {
		return run{}, errors.Join(fmt.Errorf("no operation completed, and %d failed", l.failures.Load()), l.failure)
	}
	return l.withCosts(run{
		PerSecond: done / after.at.Sub(before.at).Seconds(),
		P50:       float64(l.latency.ValueAtQuantile(50)) / 1000, P99: float64(l.latency.ValueAtQuantile(99)) / 1000,
		Interference: after.host.Since(before.host),
	}, done, after.server-before.server, after.client-before.client)
}

// withCosts adds the failures, and the CPU time that this many operations took.
func (l *load) withCosts(result run, operations float64, server, client time.Duration) (run, error) {
	if server <= 0 || client <= 0 {
		return run{}, errors.New("the run was too short to measure CPU time")
	}
	result.ServerCPU = server.Seconds() / operations * 1000
	result.ClientCPU = client.Seconds() / operations * 1000
	result.Failures = l.failures.Load()
	if l.failure != nil {
		result.FirstFailure = l.failure.Error()
	}
	return result, nil
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(2*timeout/time.Microsecond), 3)
}
