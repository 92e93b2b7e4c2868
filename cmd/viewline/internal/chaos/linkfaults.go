package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/txn"
)

// The minimum duration of a link fault is chosen from this range.
const (
	linkFaultMin = time.Second
	linkFaultMax = 3 * time.Second
)

// linkFaults returns the link faults of a round. The rounds rotate each fault through the groups.
func (r *run) linkFaults(round int) []fault {
	groups := append([]uint32{cluster.CoordinatorGroup}, r.cluster.Shards()...)
	var all []fault
	add := func(kind, name string, inject func(context.Context, uint32) ([]process.Node, error), heal healFunc) {
		group := groups[(round+len(all))%len(groups)]
		all = append(all, fault{kind: kind, name: fmt.Sprintf(name, groupname.Phrase(group)), group: group, inject: inject, heal: heal})
	}
	dropped := r.healAfterEffect(linkEffects.dropped)
	add("alone", "%s's primary isolated", r.isolatePrimary, r.probeAndHeal)
	add("alone", "%s's primary isolated", r.isolatePrimary, r.probeAndHeal)
	add("one-way", "messages from %s's primary dropped", r.dropFromPrimary, dropped)
	add("one-way", "messages to %s's primary dropped", r.dropToPrimary, dropped)
	add("split", "%s split into two partitions", r.split, dropped)
	add("pair", "%s's primary partitioned from a backup", r.partitionPair, dropped)
	add("slow", "slow links of %s", r.slowLinks, r.healAfterEffect(modeSlow.effect()))
	add("corrupting", "corrupting links of %s", r.corruptLinks, r.healAfterEffect(func(h linkEffects) (uint64, string) { return h.corrupted, "bytes were corrupted" }))
	add("stall", "links of %s's primary stalled", r.stallPrimary, r.healAfterEffect(modeStall.effect()))
	add("broken", "all connections within %s broken", r.breakAll, r.healAfterEffect(modeReset.effect()))
	return append(all, r.crossGroupFaults(round)...)
}

// between returns the links from the first nodes to the second, and with both also those in the other direction. It
// leaves out links from a node to itself.
func between(from, to []process.Node, both bool) []link {
	var links []link
	for _, a := range from {
		for _, b := range to {
			if a == b {
				continue
			}
			links = append(links, link{a, b})
			if both {
				links = append(links, link{b, a})
			}
		}
	}
	return links
}

// isolatePrimary partitions a primary from its group in both directions, and opens a probe to it. Clerks can still
// reach it.
func (r *run) isolatePrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	primary, err := r.primaryWithProbe(ctx, group)
	if err != nil {
		return nil, err
	}
	return []process.Node{primary}, r.network.drop(between([]process.Node{primary}, r.others(primary), true)...)
}

// dropFromPrimary drops the messages that a primary sends to its group.
func (r *run) dropFromPrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	return r.onPrimary(ctx, group, func(primary process.Node) error {
		return r.network.drop(between([]process.Node{primary}, r.others(primary), false)...)
	})
}

// dropToPrimary drops the messages that a primary receives from its group.
func (r *run) dropToPrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	return r.onPrimary(ctx, group, func(primary process.Node) error {
		return r.network.drop(between(r.others(primary), []process.Node{primary}, false)...)
	})
}

// split divides the group randomly into a majority and the largest possible minority.
func (r *run) split(_ context.Context, group uint32) ([]process.Node, error) {
	nodes := r.cluster.Nodes(group)
	r.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	few := (len(nodes) - 1) / 2
	return nodes[:few], r.network.drop(between(nodes[:few], nodes[few:], true)...)
}

// partitionPair partitions a primary from one backup; both can still reach the other members.
func (r *run) partitionPair(ctx context.Context, group uint32) ([]process.Node, error) {
	both, err := r.primaryAndBackup(ctx, group)
	if err != nil {
		return nil, err
	}
	return both, r.network.drop(between(both[:1], both[1:], true)...)
}

func (r *run) primaryAndBackup(ctx context.Context, group uint32) ([]process.Node, error) {
	primary, err := r.cluster.Primary(ctx, group)
	if err != nil {
		return nil, err
	}
	others := r.others(primary)
	return []process.Node{primary, others[r.random.IntN(len(others))]}, nil
}

// slowLinks gives every link of a group a random delay and bandwidth limit.
func (r *run) slowLinks(_ context.Context, group uint32) ([]process.Node, error) {
	nodes := r.cluster.Nodes(group)
	r.setAll(between(nodes, nodes, false), func() faultproxy.Conditions { return faultproxy.Slow(r.random) })
	return nodes, nil
}

// corruptLinks makes the links between a primary and a backup corrupt data.
func (r *run) corruptLinks(ctx context.Context, group uint32) ([]process.Node, error) {
	both, err := r.primaryAndBackup(ctx, group)
	if err != nil {
		return nil, err
	}
	r.setAll(between(both[:1], both[1:], true), func() faultproxy.Conditions { return faultproxy.Corrupting(r.random) })
	return both, nil
}

// stallPrimary holds all data to and from a primary until the fault is healed.
func (r *run) stallPrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	return r.onPrimary(ctx, group, func(primary process.Node) error {
		return r.failLinks(modeStall, []process.Node{primary}, r.others(primary))
	})
}

// setAll sets the conditions of each link to a new result of draw.
func (r *run) setAll(links []link, draw func() faultproxy.Conditions) {
	for _, l := range links {
		r.network.set(l, draw())
	}
}

// breakAll randomly half-closes or resets each connection within a group.
func (r *run) breakAll(_ context.Context, group uint32) ([]process.Node, error) {
	nodes := r.cluster.Nodes(group)
	for _, l := range between(nodes, nodes, false) {
		if r.random.IntN(2) == 0 {
			r.network.halfClose(l)
			continue
		}
		r.network.set(l, faultproxy.Conditions{Cut: true})
		r.network.set(l, faultproxy.Conditions{})
	}
	return nodes, nil
}

// healAfterEffect returns a healFunc that waits for the fault's minimum duration and for an observable effect.
func (r *run) healAfterEffect(effect func(linkEffects) (uint64, string)) healFunc {
	return func(ctx context.Context, _ []process.Node, done *Fault) error {
		limited, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		if err := r.waitFaultDuration(limited); err != nil {
			return err
		}
		err := operator.Poll(limited, func() error {
			h, err := r.network.effects()
			if err != nil {
				return operator.Final{Err: err}
			}
			if done.Effects, done.EffectsUnit = effect(h); done.Effects == 0 {
				return fmt.Errorf("%w: %s had no effect", ErrVoid, done.Name)
			}
			return nil
		})
		return errors.Join(err, r.network.heal())
	}
}

// waitFaultDuration waits for the minimum duration of a link fault.
func (r *run) waitFaultDuration(ctx context.Context) error {
	return env.Sleep(ctx, env.Machine(), linkFaultMin+time.Duration(r.random.Int64N(int64(linkFaultMax-linkFaultMin))))
}

// probeAndHeal probes an isolated primary after another replica has taken over, and then heals the partition.
func (r *run) probeAndHeal(ctx context.Context, nodes []process.Node, done *Fault) error {
	err := r.probeDeposed(ctx, nodes[0], done, func() error { return nil })
	return errors.Join(err, r.healAfterEffect(linkEffects.dropped)(ctx, nodes, done))
}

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
		return r.onPrimary(ctx, group, func(primary process.Node) error {
			return r.failLinks(m, []process.Node{remote()}, []process.Node{primary})
		})
	}
	healLinks := r.healAfterEffect(m.effect())
	heal := func(ctx context.Context, nodes []process.Node, done *Fault) error {
		if err := healLinks(ctx, nodes, done); err != nil {
			return err
		}
		return r.awaitRemoteCommits(ctx)
	}
	return fault{
		kind: "clerks-" + string(m), name: fmt.Sprintf("links of clerks to %s's primary %s", groupname.Phrase(group), m.describe()),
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
		kind: kind, name: fmt.Sprintf("links between %s and %s %s", groupname.Phrase(shard), groupname.Phrase(other), m.describe()), group: shard, inject: inject,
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
