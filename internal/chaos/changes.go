package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/viewline/viewline/cluster/process"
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
	return fault{kind: kind, name: fmt.Sprintf(name, groupName(group)), group: group, inject: inject, heal: heal}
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
		kind: "grow", name: fmt.Sprintf("%s grown from %d to %d, and back", groupName(group), r.options.Replicas, most), group: group, inject: inject, heal: heal,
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
	return fault{kind: "wipe", name: fmt.Sprintf("the disk of a replica of %s wiped", groupName(group)), group: group, inject: inject, heal: heal, blocking: true}
}
