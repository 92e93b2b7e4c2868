package chaos

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/testkit/faultproxy"
	"github.com/viewline/viewline/txn"
)

// remoteCommitsMin is the number of commits that the remote clerks must complete after their links are healed.
const remoteCommitsMin = 50

// linkMode is a way in which links fail. Its value is the suffix of the fault's kind.
type linkMode string

// The link modes: data is dropped; data is held until the fault is healed; data is delayed; connections are reset as
// soon as they are made.
const (
	modePartition linkMode = "apart"
	modeStall     linkMode = "stall"
	modeSlow      linkMode = "slow"
	modeReset     linkMode = "break"
)

// linkModes returns all modes, in the order in which the rounds use them.
func linkModes() []linkMode { return []linkMode{modePartition, modeStall, modeSlow, modeReset} }

// describe returns the adjective for links in this mode.
func (m linkMode) describe() string {
	return map[linkMode]string{modePartition: "partitioned", modeStall: "stalled", modeSlow: "slow", modeReset: "reset"}[m]
}

// effect returns a function that selects the effect of this mode.
func (m linkMode) effect() func(linkEffects) (uint64, string) {
	switch m {
	case modeStall:
		return func(h linkEffects) (uint64, string) { return h.held, "chunks were held" }
	case modeSlow:
		return func(h linkEffects) (uint64, string) { return h.delayed, "chunks were delayed" }
	case modeReset:
		return func(h linkEffects) (uint64, string) { return h.broken, "connections were broken" }
	default:
		return linkEffects.dropped
	}
}

// crossGroupFaults returns the faults of links between groups and of links to clerks. The first round partitions groups
// and clerks, and stalls the clerks' links to another shard. Each later round advances to the next mode. If specific
// kinds were requested, every round uses all modes.
func (r *run) crossGroupFaults(round int) (all []fault) {
	shards := r.cluster.Shards()
	shard, other := shards[round%len(shards)], shards[(round+1)%len(shards)]
	add := func(forClerks, forGroups linkMode) {
		all = append(all, r.clerksFault(forClerks, shard))
		if r.result.Partitions == PartitionsNamespaces { // otherwise nodes cannot be told to use proxies to other groups
			all = append(all, r.groupsFault(forGroups, shard, cluster.CoordinatorGroup), r.groupsFault(forGroups, other, shard))
		}
	}
	if len(r.options.Kinds) > 0 {
		for _, m := range linkModes() {
			add(m, m)
		}
		return all
	}
	at := func(after int) linkMode { return linkModes()[(round+after)%len(linkModes())] }
	add(at(0), at(0))
	return append(all, r.clerksFault(at(1), other))
}

// clerksFault affects the links between the remote clerks and a group's primary, and no other clerks.
func (r *run) clerksFault(m linkMode, group uint32) fault {
	inject := func(ctx context.Context, group uint32) ([]process.Node, error) {
		primary, err := r.cluster.Primary(ctx, group)
		if err != nil {
			return nil, err
		}
		return []process.Node{primary}, r.failLinks(m, []process.Node{remote()}, []process.Node{primary})
	}
	healLinks := r.healAfterEffect(m.effect())
	heal := func(ctx context.Context, nodes []process.Node, done *Fault) error {
		if err := healLinks(ctx, nodes, done); err != nil {
			return err
		}
		return r.awaitRemoteCommits(ctx)
	}
	return fault{
		kind: "clerks-" + string(m), name: fmt.Sprintf("links of clerks to %s's primary %s", groupName(group), m.describe()),
		group: group, inject: inject, heal: heal,
	}
}

// awaitRemoteCommits waits until the remote clerks commit again.
func (r *run) awaitRemoteCommits(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	before := r.remoteCommits.Load()
	err := operator.Poll(limited, func() error {
		if now := r.remoteCommits.Load(); now < before+remoteCommitsMin {
			return fmt.Errorf("chaos: %d commits of clerks whose links were healed, need %d", now-before, remoteCommitsMin)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		err = errors.Join(ErrStuck, err)
	}
	return err
}

// groupsFault affects all links between a shard and another group. If the other group is the coordinator, it sometimes
// affects only the links of the shard's primary. A shard that cannot reach the coordinator stops serving when it runs
// out of timestamps.
func (r *run) groupsFault(m linkMode, shard, other uint32) fault {
	inject := func(ctx context.Context, shard uint32) ([]process.Node, error) {
		nodes := r.cluster.Nodes(shard)
		if other == cluster.CoordinatorGroup && r.random.IntN(2) == 0 {
			primary, err := r.cluster.Primary(ctx, shard)
			if err != nil {
				return nil, err
			}
			nodes = []process.Node{primary}
		}
		return nodes, r.failLinks(m, nodes, r.cluster.Nodes(other))
	}
	healLinks := r.healAfterEffect(m.effect())
	heal := func(ctx context.Context, nodes []process.Node, done *Fault) error {
		if err := healLinks(ctx, nodes, done); err != nil {
			return err
		}
		return r.awaitCommit(ctx, shard)
	}
	kind := "shards-" + string(m)
	if other == cluster.CoordinatorGroup {
		kind = "coordinator-" + string(m)
	}
	return fault{
		kind: kind, name: fmt.Sprintf("links between %s and %s %s", groupName(shard), groupName(other), m.describe()), group: shard, inject: inject,
		heal: heal, blocking: other == cluster.CoordinatorGroup && m != modeSlow,
	}
}

// awaitCommit waits until a transaction that starts now has committed on a shard.
func (r *run) awaitCommit(ctx context.Context, shard uint32) error {
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := r.ledger.NextCommit(txn.ShardID(shard))(limited)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: links were healed: %w", ErrStuck, err)
	}
	return err
}

// failLinks applies a mode to the links between two sets of nodes, in both directions.
func (r *run) failLinks(m linkMode, some, others []process.Node) error {
	links := between(some, others, true)
	switch m {
	case modePartition:
		return r.network.drop(links...)
	case modeStall:
		still := faultproxy.Condition{Hold: true}
		r.setAll(links, func() faultproxy.Conditions { return faultproxy.Conditions{Forward: still, Backward: still} })
	case modeSlow:
		r.setAll(links, func() faultproxy.Conditions { return faultproxy.Slow(r.random) })
	case modeReset:
		r.setAll(links, func() faultproxy.Conditions { return faultproxy.Conditions{Cut: true} })
	}
	return nil
}
