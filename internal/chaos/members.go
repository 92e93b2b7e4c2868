package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/operator"
)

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
		if err := r.cluster.AwaitWhole(limited); err != nil {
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
		var status struct {
			Replicas   []operator.Replica  `json:"replicas"`
			Assessment operator.Assessment `json:"assessment"`
		}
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
		if !slices.Equal(seen, present) || status.Assessment.Health != operator.Whole {
			return fmt.Errorf("%w: the status lists %v, want %v: %s", ErrMembers, seen, present, status.Assessment.Sentence)
		}
		return nil
	})
}
