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
	// slowChance: one link in slowChance is slow during a fault of processes.
	slowChance = 4
)

// inWeather injects a fault of processes while some links of any group are slow.
func (r *run) inWeather(f fault) fault {
	hurt, mend := f.hurt, f.mend
	f.name += ", some links slow"
	f.hurt = func(ctx context.Context, group uint32) ([]process.Node, error) {
		for _, l := range r.network.all() {
			if r.random.IntN(slowChance) == 0 {
				r.network.set(l, faultproxy.Slow(r.random))
			}
		}
		return hurt(ctx, group)
	}
	f.mend = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		return errors.Join(mend(ctx, nodes, done), r.network.heal())
	}
	return f
}

// withVictim keeps a backup dead during a fault of the group's links. A partitioned group cannot survive more.
func (r *run) withVictim(f fault) fault {
	if f.kind == "split" {
		return f
	}
	hurt, mend := f.hurt, f.mend
	f.name += ", a backup dead"
	f.hurt = func(ctx context.Context, group uint32) ([]process.Node, error) {
		primary, err := r.cluster.Primary(ctx, group)
		if err != nil {
			return nil, err
		}
		others := r.others(primary)
		r.victim = others[r.random.IntN(len(others))]
		if err := r.cluster.Kill(r.victim); err != nil {
			return nil, err
		}
		return hurt(ctx, group)
	}
	f.mend = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		done.Nodes = append(done.Nodes, r.victim.String()+" dead")
		err := errors.Join(mend(ctx, nodes, done), r.cluster.Restart(r.victim))
		r.victim = process.Node{}
		return err
	}
	return f
}

// others returns the other replicas of a node's group, without the one that was killed as an additional fault.
func (r *run) others(node process.Node) []process.Node {
	return slices.DeleteFunc(r.cluster.Nodes(node.Group), func(other process.Node) bool { return other == node || other == r.victim })
}
