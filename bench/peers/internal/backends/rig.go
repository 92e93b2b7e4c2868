package backends

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// Rig measures backends with sync durability. Each call starts new groups, and checks their replicas' final states.
type Rig interface {
	// Serve runs a replica's process. It returns ErrParent at the end of the input.
	Serve(in io.Reader, out io.Writer) error
	// Probe traces a backend's fsyncs, and describes them. It fails unless a majority syncs each operation.
	Probe(ctx context.Context, backend string) (string, error)
	// Throughput measures three replicas under a load of 128-byte values.
	Throughput(ctx context.Context, backend string, load Load) (Figures, error)
	// Failover kills the primaries of several lightly loaded groups at about the same time.
	Failover(ctx context.Context, backend string, failure Failure, groups int) ([]Figures, error)
}

// Replica has the arguments for creating a replica.
type Replica struct {
	Self      replication.ReplicaID
	Members   []replication.ReplicaID
	Transport *transport.Group
	Directory string // empty
	Terms     Terms
	Machine   replication.StateMachine
}

// Subject is the part of a replication.Replicator that the harness uses. Submit may block until it has called done.
type Subject interface {
	Submit(view replication.ViewNumber, operation []byte, done func(replication.Result))
	Events() <-chan replication.Event
	Status() replication.Status
	Close() error
}

// Load describes a throughput run.
type Load struct {
	Proposers        int
	Warmup, Duration time.Duration
}

// Failure describes the group whose primary is killed. The successor is the replica with the next id, which VR makes
// the next primary. For Raft it is a follower like any other.
type Failure struct {
	Replicas      int
	RoundTrip     time.Duration // added between any two replicas
	KillSuccessor bool
	LagBytes      int // of values that the successor has missed
}

// Figures are the results of a run, by name.
type Figures map[string]float64

// The figures of Rig.Failover. Those of Rig.Throughput are named in throughputOf.
const (
	// FailoverTime runs from the kill to the next acknowledged operation.
	FailoverTime = "failover ms"
	// ElectionTime is the part of it after the first timeout. It is absent with a lagging successor, which has timed
	// out before the kill.
	ElectionTime = "election ms"
	// Elections is by how much the view or term has grown.
	Elections = "elections"
	// Fetched is what the new primary has received since the kill.
	Fetched = "MiB fetched"
)

// NewRig returns a Rig with an added backend. command starts a program that calls Rig.Serve, and open creates a replica
// of that backend.
func NewRig(command []string, terms Terms, name string, open func(Replica) (Subject, error)) Rig {
	added := backend{
		name: name, wire: "peer",
		create: func(openOptions) error { return nil },
		open: func(o openOptions) (Subject, error) {
			return open(Replica{
				Self: o.self, Members: o.members, Transport: o.group, Directory: o.directory,
				Terms: o.terms, Machine: o.machine,
			})
		},
	}
	return harness{command: command, terms: terms.WithDefaults(), known: append(registry(), added)}
}

// harness implements Rig.
type harness struct {
	command []string
	terms   Terms
	known   []backend
}

// groupOf returns the options of a group of three replicas.
func (h harness) groupOf(backend string) groupOptions {
	return groupOptions{command: h.command, terms: h.terms, backend: backend, replicas: 3, pollInterval: pollInterval}
}

func (h harness) Serve(in io.Reader, out io.Writer) error { return serve(in, out, h.known) }

func (h harness) Probe(ctx context.Context, backend string) (string, error) {
	policy, err := probe(ctx, h.groupOf(backend))
	return policy.String(), err
}

func (h harness) Throughput(ctx context.Context, backend string, load Load) (Figures, error) {
	g, err := startGroup(ctx, h.groupOf(backend))
	if err != nil {
		return nil, err
	}
	figures, err := g.measureThroughput(ctx, load)
	if err != nil {
		return nil, errors.Join(err, g.abort())
	}
	return figures, nil
}

// Failover takes the groups through each phase together, so that creating and removing files disturbs no election.
func (h harness) Failover(ctx context.Context, backend string, failure Failure, n int) ([]Figures, error) {
	o := h.groupOf(backend)
	o.replicas = failure.Replicas
	o.roundTrip = failure.RoundTrip
	o.pollInterval = electionPollInterval
	groups, figures := make([]*group, n), make([]Figures, n)
	err := inParallel(n, func(i int) (err error) {
		groups[i], err = startGroup(ctx, o)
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
