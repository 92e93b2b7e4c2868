package backends

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/measure/rig"
	"github.com/viewline/viewline/replication"
)

// NewRig gives the programs in bench/peers access to the harness. Its types are internal, and may change.
func NewRig(config rig.Config) rig.Rig {
	added := backend{
		name: config.Backend, wire: "peer", durabilities: []string{Sync},
		create: func(openOptions) error { return nil },
		open: func(o openOptions) (subject, error) {
			return config.Open(rig.Replica{
				Self: o.self, Members: o.members, Transport: o.group, Directory: o.directory,
				Terms: rig.Terms(o.terms), Machine: o.machine,
			})
		},
	}
	o := Options{Command: config.Command, Terms: Terms(config.Terms), known: append(registry(), added)}
	return harness{o.WithDefaults()}
}

// harness implements rig.Rig.
type harness struct{ options Options }

func (h harness) Serve(in io.Reader, out io.Writer) error { return serve(in, out, h.options.known) }

func (h harness) Probe(ctx context.Context, backend string) (string, error) {
	policy, err := probe(ctx, h.options, backend, Sync, 3)
	return policy.String(), err
}

func (h harness) Throughput(ctx context.Context, backend string, load rig.Load) (rig.Figures, error) {
	c := comparison{options: h.options}
	c.options.Warmup, c.options.Duration = load.Warmup, load.Duration
	record := &Record{Cell: Cell{Throughput, Sync, 3, 128, load.Proposers}, Backend: backend}
	if err := c.measure(ctx, record); err != nil {
		return nil, err
	}
	figures := rig.Figures{}
	for _, m := range metricsOf(Throughput) {
		figures[m.name] = m.of(record)
	}
	return figures, nil
}

// Failover takes the groups through each phase together, so that creating and removing files disturbs no election.
func (h harness) Failover(ctx context.Context, backend string, failure rig.Failure, n int) ([]rig.Figures, error) {
	o := h.options
	o.pollInterval = electionPollInterval
	if failure.RoundTrip > 0 {
		o.topology.roundTrip = func(_, _ replication.ReplicaID) time.Duration { return failure.RoundTrip }
	}
	groups, figures := make([]*group, n), make([]rig.Figures, n)
	err := inParallel(n, func(i int) (err error) {
		groups[i], err = startGroup(ctx, o, backend, Sync, failure.Replicas, false)
		return err
	})
	if err == nil {
		err = inParallel(n, func(i int) (err error) {
			figures[i], err = groups[i].measureElection(ctx, failure)
			return err
		})
	}
	return figures, errors.Join(err, inParallel(n, func(i int) error {
		if groups[i] == nil {
			return nil
		}
		return groups[i].abort()
	}))
}

// inParallel calls do for 0 to n-1. Its error matches ErrVoid only if all errors do, because a void run is retried.
func inParallel(n int, do func(i int) error) error {
	failures := make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { failures[i] = do(i) })
	}
	calls.Wait()
	for _, err := range failures {
		if err != nil && !errors.Is(err, ErrVoid) {
			return err
		}
	}
	return errors.Join(failures...)
}
