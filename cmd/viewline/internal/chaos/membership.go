package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/verify/process"
)

// replaceFault replaces the member that pick returns, and injects a fault into the new replica or a remaining member.
func (r *run) replaceFault(kind, name string, group uint32, pick func(context.Context, uint32) (process.Node, error)) fault {
	var c *memberChange
	var removed, added process.Node
	inject := func(ctx context.Context, group uint32) (_ []process.Node, err error) {
		if removed, err = pick(ctx, group); err != nil {
			return nil, err
		}
		victims := without(r.cluster.Nodes(group), removed)
		if added, err = r.startNewReplica(ctx, group, false); err != nil {
			return nil, err
		}
		c, err = r.startChange(ctx, append(victims, added), true, func(ctx context.Context) (int, error) {
			return r.changeMembers(ctx, group, func(members []member) bool {
				return has(members, added.Replica) && !has(members, removed.Replica)
			}, "replace", strconv.FormatUint(uint64(removed.Replica), 10), r.network.addressOf(added))
		})
		return []process.Node{removed}, err
	}
	heal := func(ctx context.Context, _ []process.Node, done *Fault) error {
		if err := r.finishChange(ctx, c, done); err != nil {
			return err
		}
		done.Nodes = append(done.Nodes, added.String()+" added")
		return errors.Join(r.decommission(ctx, removed), r.verify(ctx))
	}
	return fault{kind: kind, name: fmt.Sprintf(name, groupname.Phrase(group)), group: group, inject: inject, heal: heal}
}

// growFault adds members to a group and then removes as many random members. A fault is injected during each change.
func (r *run) growFault(group uint32, most int) fault {
	var c *memberChange
	var added []process.Node
	inject := func(ctx context.Context, group uint32) (_ []process.Node, err error) {
		added = nil
		addresses := []string{"add"}
		victims := r.cluster.Nodes(group)
		for range most - r.options.Replicas {
			node, err := r.startNewReplica(ctx, group, true)
			if err != nil {
				return nil, err
			}
			added, addresses = append(added, node), append(addresses, r.network.addressOf(node))
		}
		c, err = r.startChange(ctx, append(victims, added...), true, func(ctx context.Context) (int, error) {
			return r.changeMembers(ctx, group, func(members []member) bool {
				return !slices.ContainsFunc(added, func(node process.Node) bool { return !has(members, node.Replica) })
			}, addresses...)
		})
		return added, err
	}
	heal := func(ctx context.Context, _ []process.Node, done *Fault) error {
		if err := errors.Join(r.finishChange(ctx, c, done), r.verify(ctx)); err != nil {
			return err
		}
		return r.shrink(ctx, group, len(added), done)
	}
	return fault{
		kind: "grow", name: fmt.Sprintf("%s grown from %d to %d, and back", groupname.Phrase(group), r.options.Replicas, most), group: group, inject: inject, heal: heal,
	}
}

// shrink removes random members in one change, and injects a fault into a remaining member.
func (r *run) shrink(ctx context.Context, group uint32, fewer int, done *Fault) error {
	states := r.fullMembers(group)
	r.random.Shuffle(len(states), func(i, j int) { states[i], states[j] = states[j], states[i] })
	leave, command := states[:fewer], []string{"remove"}
	for _, node := range leave {
		command = append(command, strconv.FormatUint(uint64(node.Replica), 10))
	}
	c, err := r.startChange(ctx, without(r.cluster.Nodes(group), leave...), true, func(ctx context.Context) (int, error) {
		return r.changeMembers(ctx, group, func(members []member) bool {
			return !slices.ContainsFunc(leave, func(node process.Node) bool { return has(members, node.Replica) })
		}, command...)
	})
	if err == nil {
		err = r.finishChange(ctx, c, done)
	}
	for _, node := range leave {
		if err == nil {
			done.Nodes = append(done.Nodes, node.String()+" removed")
			err = r.decommission(ctx, node)
		}
	}
	if err != nil {
		return err
	}
	return r.verify(ctx)
}

// wipeFault kills a replica, deletes its data, and replaces it with a new incarnation. A fault is injected into another
// replica meanwhile, so the group may be unavailable until that fault is healed. The other replica is not killed if the
// durability mode loses recent writes in a crash.
func (r *run) wipeFault(group uint32) fault {
	var c *memberChange
	var wiped process.Node
	inject := func(ctx context.Context, group uint32) (_ []process.Node, err error) {
		wiped = r.randomNode(r.cluster.Nodes(group)) // may also be a witness
		lost := r.directoryOf(wiped)
		if r.random.IntN(2) == 0 {
			lost = filepath.Join(lost, "data") // but keep the configuration file next to it
		}
		if err := errors.Join(r.cluster.Kill(wiped), os.RemoveAll(lost)); err != nil {
			return nil, err
		}
		before, err := r.listMembers(ctx, group)
		if err != nil {
			return nil, err
		}
		if _, err := r.setUp(ctx, wiped, r.network.addressOf(wiped), "--replica", strconv.FormatUint(uint64(wiped.Replica), 10)); err != nil {
			return nil, err
		}
		if err := r.cluster.Restart(wiped); err != nil {
			return nil, err
		}
		c, err = r.startChange(ctx, without(r.cluster.Nodes(group), wiped), r.options.Durability == "sync", func(ctx context.Context) (int, error) {
			return r.changeMembers(ctx, group, func(members []member) bool {
				return incarnationOf(members, wiped.Replica) > incarnationOf(before, wiped.Replica)
			},
				"replace", strconv.FormatUint(uint64(wiped.Replica), 10), r.network.addressOf(wiped))
		})
		return []process.Node{wiped}, err
	}
	heal := func(ctx context.Context, _ []process.Node, done *Fault) error {
		if err := r.finishChange(ctx, c, done); err != nil {
			return err
		}
		return r.verify(ctx)
	}
	return fault{kind: "wipe", name: fmt.Sprintf("the disk of a replica of %s wiped", groupname.Phrase(group)), group: group, inject: inject, heal: heal, blocking: true}
}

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
	err := env.Sleep(ctx, env.Machine(), time.Duration(r.random.Int64N(int64(replicaFaultDelayMax))))
	if err != nil {
		return c, err
	}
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
		return errors.Join(ctxerr.Cause(ctx), <-c.done)
	}
}

// memberFaults returns the membership changes of a round. The rounds rotate through the shards.
func (r *run) memberFaults(round int) []fault {
	shards := r.cluster.Shards()
	shard, other := shards[round%len(shards)], shards[(round+1)%len(shards)]
	all := []fault{
		r.replaceFault("replace", "a replica of %s replaced", shard, r.randomBackup),
		r.replaceFault("replace-primary", "%s's primary replaced", other, r.cluster.Primary),
		r.replaceFault("replace-coordinator", "a replica of %s replaced", cluster.CoordinatorGroup, r.randomMember),
		r.wipeFault(other),
	}
	if most := r.options.largestGroup(); most > r.options.Replicas {
		all = append(all, r.growFault(shard, most))
	}
	return all
}

// randomBackup returns a random member that is neither a witness nor the primary.
func (r *run) randomBackup(ctx context.Context, group uint32) (process.Node, error) {
	primary, err := r.cluster.Primary(ctx, group)
	if err != nil {
		return primary, err
	}
	return r.randomNode(r.fullMembers(group, primary)), nil
}

// randomMember returns a random member that is not a witness.
func (r *run) randomMember(_ context.Context, group uint32) (process.Node, error) {
	return r.randomNode(r.fullMembers(group)), nil
}

func (r *run) randomNode(nodes []process.Node) process.Node { return nodes[r.random.IntN(len(nodes))] }

// fullMembers returns the members of a group that are not witnesses, except the given ones.
func (r *run) fullMembers(group uint32, but ...process.Node) (nodes []process.Node) {
	for _, g := range r.cluster.Groups() {
		for _, m := range g.Members {
			if node := (process.Node{Group: g.ID, Replica: m.Replica}); g.ID == group && !m.Witness && !slices.Contains(but, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

func incarnationOf(members []member, replica uint32) uint64 {
	for _, m := range members {
		if m.Replica == replica {
			return m.Incarnation
		}
	}
	return 0
}

func without(nodes []process.Node, some ...process.Node) []process.Node {
	return slices.DeleteFunc(nodes, func(node process.Node) bool { return slices.Contains(some, node) })
}

// decommission checks that a removed replica serves no requests, stops its node, and deletes its directory.
func (r *run) decommission(ctx context.Context, node process.Node) error {
	if err := r.checkRejectsAll(ctx, node); err != nil {
		return err
	}
	if err := r.terminate(ctx, node); err != nil {
		return err
	}
	return errors.Join(r.cluster.Forget(node), r.network.leave(node), os.RemoveAll(r.directoryOf(node)))
}

// verify stops the load and checks that all replicas are healthy, also according to `viewline status`, that the
// balances add up, and that the members of each group have equal states.
func (r *run) verify(ctx context.Context) error {
	return r.withoutLoad(ctx, func() error {
		limited, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		if err := r.cluster.AwaitHealthy(limited); err != nil {
			return err
		}
		if err := r.awaitStatus(limited); err != nil {
			return err
		}
		if _, err := r.ledger.CheckTotal(limited, r.clerks[0]); err != nil {
			return err
		}
		return r.compareStates(limited)
	})
}

// awaitStatus waits until the status command shows the current members, all healthy.
func (r *run) awaitStatus(ctx context.Context) error {
	return operator.Poll(ctx, func() error {
		var status clusterStatus
		if err := r.runCommand(ctx, &status, "status"); err != nil {
			return err
		}
		var seen, present []process.Node
		for _, replica := range status.Replicas {
			seen = append(seen, process.Node{Group: replica.Group, Replica: replica.Replica})
		}
		for _, group := range r.cluster.Groups() {
			present = append(present, r.cluster.Nodes(group.ID)...)
		}
		if !slices.Equal(seen, present) || status.Assessment.Health != operator.Healthy {
			return fmt.Errorf("%w: the status lists %v, want %v: %s", ErrMembers, seen, present, status.Assessment.Sentence)
		}
		return nil
	})
}
