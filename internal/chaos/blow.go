package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/cluster/process"
)

// replicaFaultDelayMax is the longest delay between the start of a membership change and the fault injected during it.
const replicaFaultDelayMax = 800 * time.Millisecond

// replicaFault is a fault of one replica during a membership change.
type replicaFault struct {
	description string
	heal        func() error
}

// memberChange is a membership change in progress.
type memberChange struct {
	cancel context.CancelFunc
	done   chan error // receives one value
	fault  replicaFault
	// attempts is the number of times that the command ran. Read attempts and took only after receiving from done.
	attempts int
	took     time.Duration
}

// startChange starts a membership change in the background, and injects a fault into one of the victims. The victim is
// stopped, partitioned from its group, or killed if kill is set.
func (r *run) startChange(ctx context.Context, victims []process.Node, kill bool, change func(context.Context) (int, error)) (*memberChange, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	c := &memberChange{cancel: cancel, done: make(chan error, 1)}
	go func() {
		began := time.Now()
		times, err := change(ctx)
		c.attempts, c.took = times, time.Since(began)
		c.done <- err
	}()
	r.pending = c
	after := time.NewTimer(time.Duration(r.random.Int64N(int64(replicaFaultDelayMax))))
	defer after.Stop()
	select {
	case <-after.C:
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	var err error
	c.fault, err = r.injectReplicaFault(ctx, r.randomNode(victims), kill)
	return c, err
}

// injectReplicaFault injects a random fault into one replica.
func (r *run) injectReplicaFault(ctx context.Context, victim process.Node, kill bool) (replicaFault, error) {
	stop := replicaFault{fmt.Sprintf("%v stopped", victim), func() error { return r.cluster.Continue(victim) }}
	choices := []func() (replicaFault, error){func() (replicaFault, error) { return stop, r.cluster.Stop(ctx, victim) }}
	if kill {
		dead := replicaFault{fmt.Sprintf("%v killed", victim), func() error { return r.cluster.Restart(victim) }}
		choices = append(choices, func() (replicaFault, error) { return dead, r.cluster.Kill(victim) })
	}
	if r.network.namespaces != nil {
		cut := replicaFault{fmt.Sprintf("%v partitioned", victim), r.network.heal}
		choices = append(choices, func() (replicaFault, error) {
			return cut, r.network.drop(between([]process.Node{victim}, r.network.peersOf(victim), true)...)
		})
	}
	return choices[r.random.IntN(len(choices))]()
}

// finishChange heals the replica after a random delay and waits for the change to complete.
func (r *run) finishChange(ctx context.Context, c *memberChange, done *Fault) error {
	if err := errors.Join(r.waitFaultDuration(ctx), c.fault.heal()); err != nil {
		return err
	}
	err := r.awaitPending(ctx)
	done.Repeated, done.Changed = done.Repeated+max(c.attempts-1, 0), max(done.Changed, c.took)
	done.Nodes = append(done.Nodes, c.fault.description)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %s: %w", ErrMembers, done.Name, err)
	}
	return err
}

// awaitPending waits for the pending membership change, if there is one.
func (r *run) awaitPending(ctx context.Context) error {
	c := r.pending
	if c == nil {
		return nil
	}
	r.pending = nil
	defer c.cancel()
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		c.cancel()
		return errors.Join(context.Cause(ctx), <-c.done)
	}
}
