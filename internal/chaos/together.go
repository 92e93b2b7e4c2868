package chaos

import (
	"context"
	"errors"
	"slices"

	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/testkit/faultproxy"
)

const (
	// twoFaultsMin is the number of replicas with which a group survives two faults.
	twoFaultsMin = 5
	// slowChance: during a process fault, one link in slowChance is slow.
	slowChance = 4
)

// withSlowLinks extends a process fault so that random links of all groups are slow while it lasts.
func (r *run) withSlowLinks(f fault) fault {
	inject, heal := f.inject, f.heal
	f.name += ", some links slow"
	f.inject = func(ctx context.Context, group uint32) ([]process.Node, error) {
		for _, l := range r.network.all() {
			if r.random.IntN(slowChance) == 0 {
				r.network.set(l, faultproxy.Slow(r.random))
			}
		}
		return inject(ctx, group)
	}
	f.heal = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		return errors.Join(heal(ctx, nodes, done), r.network.heal())
	}
	return f
}

// withBackupDown extends a link fault so that a backup of the group is down while it lasts. A split is left unchanged,
// because the group could not survive both.
func (r *run) withBackupDown(f fault) fault {
	if f.kind == "split" {
		return f
	}
	inject, heal := f.inject, f.heal
	f.name += ", a backup down"
	f.inject = func(ctx context.Context, group uint32) ([]process.Node, error) {
		primary, err := r.cluster.Primary(ctx, group)
		if err != nil {
			return nil, err
		}
		others := r.others(primary)
		r.victim = others[r.random.IntN(len(others))]
		if err := r.cluster.Kill(r.victim); err != nil {
			return nil, err
		}
		return inject(ctx, group)
	}
	f.heal = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		done.Nodes = append(done.Nodes, r.victim.String()+" down")
		err := errors.Join(heal(ctx, nodes, done), r.cluster.Restart(r.victim))
		r.victim = process.Node{}
		return err
	}
	return f
}

// others returns the other replicas of a node's group, without the one that was killed as an additional fault.
func (r *run) others(node process.Node) []process.Node {
	return slices.DeleteFunc(r.cluster.Nodes(node.Group), func(other process.Node) bool { return other == node || other == r.victim })
}
