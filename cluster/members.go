package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
)

// Groups returns all groups with their current members, the coordinator's first.
func (c *Cluster) Groups() []Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.groups)
}

func (c *Cluster) group(id uint32) (Group, error) {
	groups := c.Groups()
	at := slices.IndexFunc(groups, func(g Group) bool { return g.ID == id })
	if at < 0 {
		return Group{}, fmt.Errorf("%w: no group %d", ErrOptions, id)
	}
	return groups[at], nil
}

// AddNode creates and starts a node with a new replica of a group, on a free loopback port, and returns the replica's id. The
// replica catches up as a learner until ChangeMembers makes it a member. A group may have several learners at a time.
func (c *Cluster) AddNode(ctx context.Context, group uint32) (replica uint32, err error) {
	return c.addNode(ctx, JoinOptions{Group: group, Replica: c.nextReplica(group)})
}

// nextReplica returns an id that is higher than that of every replica ever set up for a group.
func (c *Cluster) nextReplica(group uint32) uint32 {
	for next := uint32(1); ; next++ {
		if _, err := os.Stat(c.NodeDirectory(group, next)); err != nil {
			return next
		}
	}
}

// RenewNode deletes the data of a stopped node, as if its disk were lost, and sets it up and starts it again with a
// new incarnation. The replica takes part in the group again after ChangeMembers.
func (c *Cluster) RenewNode(ctx context.Context, group, replica uint32) error {
	name := NodeName(group, replica)
	c.mu.Lock()
	runs := c.nodes[name] != nil
	c.mu.Unlock()
	if runs {
		return fmt.Errorf("cluster: %s is still running", name)
	}
	config, err := ReadNodeConfig(c.nodeFile(group, replica))
	if err != nil {
		return err
	}
	if err := os.RemoveAll(config.Data); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	_, err = c.addNode(ctx, JoinOptions{Group: group, Replica: replica, Address: config.Address()})
	return err
}

func (c *Cluster) addNode(ctx context.Context, options JoinOptions) (replica uint32, err error) {
	if options.Address == "" {
		if options.Address, err = config.FreeAddressOn(c.options.Network); err != nil {
			return 0, err
		}
	}
	options.Groups, options.Parent, options.Dial = c.Groups(), c.pin.Current(), c.dial
	if c.identity != "" {
		options.Authority = filepath.Join(c.pin.Current(), "authority")
	}
	joined, err := Join(ctx, options)
	if err != nil {
		return 0, err
	}
	return joined.Replica, c.Restart(joined.Group, joined.Replica)
}

// ChangeMembers adds replicas to a group and removes others, in one change. The nodes of added replicas must have
// been started by AddNode or RenewNode. ChangeMembers waits until a primary serves with the new members and the
// removed replicas are no longer needed; the nodes of these continue to run until they are stopped. A replica that
// is both added and removed gets a new incarnation. An error may mean that the outcome is unknown; use AwaitMembers
// to find out.
func (c *Cluster) ChangeMembers(ctx context.Context, group uint32, add, remove []uint32) error {
	found, err := c.group(group)
	if err != nil {
		return err
	}
	change := operator.Change{Remove: remove, AllowSameID: true}
	for _, replica := range add {
		config, err := ReadNodeConfig(c.nodeFile(group, replica))
		if err != nil {
			return err
		}
		change.Add = append(change.Add, config.Address())
	}
	if _, err := operator.ChangeMembers(ctx, found, change, operator.ChangeOptions{Dial: c.dial}); err != nil {
		return err
	}
	return c.AwaitMembers(ctx, group)
}

// AwaitMembers waits until a primary of a group serves, and updates the group's members to those that the primary
// reports.
func (c *Cluster) AwaitMembers(ctx context.Context, group uint32) error {
	before, err := c.group(group)
	if err != nil {
		return err
	}
	found, err := operator.AwaitMembers(ctx, before, c.dial...)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = slices.Clone(c.groups)
	for i := range c.groups {
		if c.groups[i].ID == group {
			c.groups[i] = found.AsGroup()
		}
	}
	return nil
}
