package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/health/counters"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/sys/platform"
)

// The kinds of load.
const (
	loadTransfer   = "transfer"
	loadRead       = "read"
	loadTimestamps = "timestamps"
)

// timestampBatch is the number of timestamps per request in loadTimestamps.
const timestampBatch = 16

// load describes a run on real processes.
type load struct {
	Kind    string `json:"kind"`
	Clients int    `json:"clients"`
	Callers int    `json:"callers_per_client"`
	// Size is the bytes of a value, or the timestamps of a request.
	Size int `json:"size,omitempty"`
	// Validation excludes the run from the fit.
	Validation bool `json:"validation,omitempty"`
}

// loads vary the batch sizes and the mix of work, so that the fit can separate the costs. Many clients with few callers
// each cause the small batches of a large cluster.
func loads() []load {
	return []load{
		{loadTransfer, 3, 4, valueBytes, false},
		{loadTransfer, 3, 16, valueBytes, false},
		{loadTransfer, 3, 256, valueBytes, false},
		{loadTransfer, 3, 128, valueBytes, true},
		{loadTransfer, 192, 1, valueBytes, false},
		{loadTransfer, 48, 4, valueBytes, true},
		{loadRead, 3, 64, 0, false},
		{loadRead, 192, 1, 0, false},
		{loadTransfer, 3, 64, 2048, false},
		{loadTimestamps, 48, 1, timestampBatch, false},
		{loadTimestamps, 192, 1, timestampBatch, false},
	}
}

// measured is the result of a load. The usages are per operation.
type measured struct {
	load
	Rate   float64 `json:"operations_per_second"`
	Nodes  usage   `json:"nodes"` // for timestamps, only the node of the coordinator's primary
	Client usage   `json:"client_process"`
}

// calibrate runs the loads on three real nodes, and fits the model. All processes have one processor, like a host.
func calibrate(ctx context.Context, binary string, duration time.Duration) (model costs, runs []measured, err error) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	directory, err := os.MkdirTemp("", "viewline-scale-")
	if err != nil {
		return model, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	if model.Fsync, model.PerKiB, err = measureDisk(directory); err != nil {
		return model, nil, err
	}
	layout, err := cluster.LocalLayout(directory, groupSize, groupSize, groupSize)
	if err != nil {
		return model, nil, err
	}
	layout.ShareNodes()
	c, err := process.Start(ctx, process.Options{Binary: binary, Layout: layout, Environment: []string{"GOMAXPROCS=1"}})
	if err != nil {
		return model, nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	accounts := newLedger(groupSize)
	var nodes, clients []usage
	for _, l := range loads() {
		m, err := l.run(ctx, c, accounts, duration)
		if err != nil {
			return model, nil, fmt.Errorf("%+v: %w", l, err)
		}
		fmt.Printf("measured %s, %d clients with %d callers: %.0f/s, %.1f µs of node CPU each\n", l.Kind, l.Clients, l.Callers, m.Rate, m.Nodes.Micros)
		runs = append(runs, m)
		if l.Validation {
			continue
		}
		nodes = append(nodes, m.Nodes)
		if l.Kind == loadTransfer && l.Size == valueBytes {
			clients = append(clients, m.Client)
		}
	}
	model.Node, model.Client = fit(nodes), fit(clients)
	auditor, err := clerk.Dial(ctx, clerk.Options{Coordinators: c.Coordinators()})
	if err != nil {
		return model, nil, err
	}
	return model, runs, errors.Join(accounts.audit(ctx, auditor), auditor.Close())
}

func (l load) run(ctx context.Context, c *process.Cluster, accounts *ledger, duration time.Duration) (m measured, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var (
		operations atomic.Int64
		stopped    atomic.Bool
		callers    sync.WaitGroup
		clerks     []*clerk.Clerk
	)
	defer func() {
		stopped.Store(true)
		callers.Wait()
		for _, k := range clerks {
			err = errors.Join(err, k.Close())
		}
		err = errors.Join(err, context.Cause(ctx))
	}()
	for range l.Clients {
		router, err := route.Open(ctx, route.Options{Coordinators: c.Coordinators()})
		if err != nil {
			return m, err
		}
		var none omit.Set
		k := clerk.Over(router, clerk.Options{Coordinators: c.Coordinators()}, none, none)
		clerks = append(clerks, k)
		for range l.Callers {
			callers.Go(func() {
				for !stopped.Load() {
					if err := l.operation(ctx, router, k, accounts); err != nil {
						fail(err)
						return
					}
					operations.Add(1)
				}
			})
		}
	}
	_ = env.Sleep(ctx, env.Machine(), duration/4)
	nodes, client, firstErr := l.meter(ctx, c)
	began, before := time.Now(), operations.Load()
	_ = env.Sleep(ctx, env.Machine(), duration)
	m.Nodes, m.Client, err = l.meter(ctx, c)
	count := float64(operations.Load() - before)
	if count == 0 {
		return m, errors.New("no operation completed")
	}
	return measured{
		load: l, Rate: count / time.Since(began).Seconds(),
		Nodes: usage{}.plus(1/count, m.Nodes.plus(-1, nodes)), Client: usage{}.plus(1/count, m.Client.plus(-1, client)),
	}, errors.Join(firstErr, err)
}

func (l load) operation(ctx context.Context, router *route.Router, k *clerk.Clerk, accounts *ledger) (err error) {
	switch l.Kind {
	case loadTransfer:
		err = accounts.transfer(ctx, env.Machine(), k, l.Size)
	case loadRead:
		if _, err = k.GetLatest(ctx, accounts.draw(env.Machine())); errors.Is(err, clerk.ErrNotFound) {
			return nil
		}
	default:
		_, err = router.Timestamps(ctx, l.Size)
	}
	return err
}

// meter returns the usage of the nodes and of this process since their start.
func (l load) meter(ctx context.Context, c *process.Cluster) (nodes, client usage, err error) {
	replicas, primary := c.Survey(ctx), ""
	for _, r := range replicas {
		if r.Error != "" {
			return nodes, client, fmt.Errorf("%s: %s", r.Address, r.Error)
		}
		if r.Group == cluster.CoordinatorGroup && r.Role == "primary" {
			primary = r.Address
		}
	}
	included := func(r operator.Replica) bool { return l.Kind != loadTimestamps || r.Address == primary }
	for _, r := range replicas {
		if included(r) {
			var timestamps float64
			if r.Group == cluster.CoordinatorGroup {
				timestamps = float64(counters.OfCoordinator(r.Counters).Requests)
			}
			backend := counters.OfReplication(r.Counters)
			nodes = nodes.plus(1, usage{Work: vector{
				workRequest: -timestamps, workTimestamp: timestamps, workEntry: float64(backend.EntriesPersisted),
				workFsync: float64(backend.Fsyncs), workKiB: float64(backend.BytesSent+backend.BytesReceived) / 1024,
			}})
		}
	}
	for _, r := range operator.OnePerProcess(replicas) {
		if included(r) {
			n := counters.OfNode(r.NodeCounters)
			sessions := usage{Work: vector{workMessage: float64(n.SessionFrames), workRequest: float64(n.Requests)}}
			peers := vector{workMessage: float64(n.PeerMessages)}
			nodes, client = nodes.plus(1, sessions).plus(1, usage{peers, r.CPUSeconds * 1e6}), client.plus(1, sessions)
		}
	}
	own, err := platform.CPUTime()
	client.Micros = float64(own.Microseconds())
	return nodes, client, err
}
