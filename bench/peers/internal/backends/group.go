package backends

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

const (
	// callTimeout bounds a simple request to a process, on a machine that may be very busy.
	callTimeout = 30 * time.Second
	// groupTimeout bounds waits that depend on a group's timeouts and elections.
	groupTimeout = 2 * time.Minute
	pollInterval = 5 * time.Millisecond
	// commitsMax bounds the queue of reported commits.
	commitsMax = 1024
	// proposersMax is how many proposer numbers each load reserves.
	proposersMax = 4096
)

// ErrVoid means that a run's figures are invalid, because nothing was committed or the primary changed.
var ErrVoid = errors.New("backends: void run")

// ErrDiffers means that replicas ended in different states, or in a state that does not match the acknowledged operations.
var ErrDiffers = errors.New("backends: the replicas' states do not match the acknowledged operations")

// groupOptions describe a replica group.
type groupOptions struct {
	command      []string // starts a program that calls Rig.Serve
	terms        Terms
	backend      string
	replicas     int
	audit        bool          // trace the fsyncs
	roundTrip    time.Duration // added between any two replicas
	pollInterval time.Duration
}

// group is the processes and the directory of one replica group.
type group struct {
	groupOptions
	directory string
	commits   chan commit
	members   map[replication.ReplicaID]string
	children  []*child // indexed by id - 1, including killed ones
	loads     uint32   // the number of loads started
	links     []link
}

// startGroup starts the replicas in a temporary directory, and waits until the group is healthy.
func startGroup(ctx context.Context, o groupOptions) (*group, error) {
	directory, err := os.MkdirTemp("", "viewline-bench-")
	if err != nil {
		return nil, fmt.Errorf("backends: %w", err)
	}
	g := &group{
		groupOptions: o, directory: directory, commits: make(chan commit, commitsMax),
		members: map[replication.ReplicaID]string{}, children: make([]*child, o.replicas),
	}
	for id := replication.ReplicaID(1); id <= replication.ReplicaID(o.replicas) && err == nil; id++ {
		if err = os.Mkdir(g.directoryOf(id), 0o700); err == nil {
			err = g.start(ctx, id)
		}
	}
	if err == nil {
		err = g.startLinks()
	}
	if err == nil {
		err = g.each(func(c *child) error { return g.open(ctx, c) })
	}
	if err == nil {
		err = g.delayLinks(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, g.abort())
	}
	return g, nil
}

func (g *group) directoryOf(id replication.ReplicaID) string {
	return filepath.Join(g.directory, fmt.Sprint(id))
}

// start starts a replica's process.
func (g *group) start(ctx context.Context, id replication.ReplicaID) error {
	c, err := startChild(g.command, id, filepath.Join(g.directory, fmt.Sprintf("%d.log", id)), g.commits)
	if err != nil {
		return err
	}
	g.children[id-1] = c
	var address string
	if err := g.call(ctx, c, verbListen, listenRequest{Audit: g.audit}, &address); err != nil {
		return err
	}
	g.members[id] = address
	return nil
}

func (g *group) open(ctx context.Context, c *child) error {
	return g.call(ctx, c, verbOpen, openRequest{
		Backend: g.backend, Self: c.id, Members: g.members, Directory: g.directoryOf(c.id), Terms: g.terms,
		Detours: g.detoursOf(c.id),
	}, nil)
}

func (g *group) call(ctx context.Context, c *child, verb string, body, result any) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.call(limited, verb, body, result)
}

// alive returns the replicas whose processes run.
func (g *group) alive() (running []*child) {
	for _, c := range g.children {
		if c == nil {
			continue
		}
		select {
		case <-c.exited:
		default:
			running = append(running, c)
		}
	}
	return running
}

// each calls do for all running replicas concurrently.
func (g *group) each(do func(c *child) error) error {
	return concurrently(g.alive(), func(_ int, c *child) error { return do(c) })
}

func concurrently(children []*child, do func(i int, c *child) error) error {
	failures := make([]error, len(children))
	var all sync.WaitGroup
	for i, c := range children {
		all.Go(func() { failures[i] = do(i, c) })
	}
	all.Wait()
	return errors.Join(failures...)
}

// broadcast sends a request to all running replicas concurrently, and returns the responses in the order of alive.
func broadcast[T any](ctx context.Context, g *group, verb string, body any) ([]T, error) {
	running := g.alive()
	responses := make([]T, len(running))
	err := concurrently(running, func(i int, c *child) error { return g.call(ctx, c, verb, body, &responses[i]) })
	return responses, err
}

// poll reads all meters until the condition holds, for at most groupTimeout.
func (g *group) poll(ctx context.Context, what string, done func(meters []Meter) bool) ([]Meter, error) {
	limited, cancel := context.WithTimeoutCause(ctx, groupTimeout, fmt.Errorf("not within %v", groupTimeout))
	defer cancel()
	for {
		meters, err := broadcast[Meter](ctx, g, verbMeter, nil)
		if err != nil {
			return nil, err
		}
		if done(meters) {
			return meters, nil
		}
		if !env.Pause(limited, g.pollInterval) {
			return nil, fmt.Errorf("backends: waiting for %s with %s: %w; last status: %+v", what, g.backend, ctxerr.Cause(limited), meters)
		}
	}
}

// healthy reports whether there is one primary and all replicas are in its view.
func healthy(meters []Meter) bool {
	leading := 0
	for _, m := range meters {
		if m.Leading {
			leading++
		}
		if m.Protocol != "normal" || m.View != meters[0].View {
			return false
		}
	}
	return leading == 1
}

// load starts proposers in every process. Only the primary's propose.
func (g *group) load(ctx context.Context, l loadRequest) error {
	l.Registers = g.terms.Registers
	first := g.loads * proposersMax
	g.loads++
	return g.each(func(c *child) error {
		mine := l
		mine.First = uint32(c.id)<<24 + first
		return g.call(ctx, c, verbLoad, mine, nil)
	})
}

// stopLoad stops the load, and sums the outcomes of all operations.
func (g *group) stopLoad(ctx context.Context) (total Outcomes, err error) {
	all, err := broadcast[Outcomes](ctx, g, verbStopLoad, nil)
	for _, o := range all {
		total = total.plus(o)
	}
	return total, err
}

func (o Outcomes) plus(other Outcomes) Outcomes {
	o.Acknowledged += other.Acknowledged
	o.Unknown += other.Unknown
	o.Refused += other.Refused
	o.Failure = cmp.Or(o.Failure, other.Failure)
	return o
}

func outcomesOf(meters []Meter) (total Outcomes) {
	for _, m := range meters {
		total = total.plus(m.Outcomes)
	}
	return total
}

// awaitOperations waits until all running replicas have applied the same number of operations. It checks that their
// states are equal, and that the number is between least and most.
func (g *group) awaitOperations(ctx context.Context, least, most uint64) error {
	meters, err := g.poll(ctx, "replicas with the same operations", func(meters []Meter) bool {
		for _, m := range meters {
			if m.State.Operations != meters[0].State.Operations || m.Applied < m.Commit {
				return false
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	return checkStates(meters, least, most)
}

// checkStates checks the states of replicas that have applied everything.
func checkStates(meters []Meter, least, most uint64) error {
	for _, m := range meters {
		switch s := m.State; {
		case s != meters[0].State:
			return fmt.Errorf("%w: replicas ended with %+v and %+v", ErrDiffers, meters[0].State, s)
		case s.Operations < least || s.Operations > most:
			return fmt.Errorf("%w: %d operations were applied, expected %d to %d", ErrDiffers, s.Operations, least, most)
		case s.Repeated > 0 || s.Malformed > 0:
			return fmt.Errorf("%w: %d operations repeated, %d malformed", ErrDiffers, s.Repeated, s.Malformed)
		}
	}
	return nil
}

// close shuts all processes down and removes the directory.
func (g *group) close(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := g.each(func(c *child) error { return c.shutDown(limited) })
	return errors.Join(err, g.abort())
}

// abort kills the remaining processes, stops the links and removes the directory.
func (g *group) abort() error {
	for _, c := range g.children {
		if c != nil {
			c.kill()
		}
	}
	err := os.RemoveAll(g.directory)
	for _, l := range g.links {
		err = errors.Join(err, l.proxy.Close())
	}
	if err != nil {
		return fmt.Errorf("backends: %w", err)
	}
	return nil
}
