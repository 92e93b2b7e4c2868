package process

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/node/config"
)

// Groups returns all groups, the coordinator's first, with their initial members or those set by SetMembers.
func (c *Cluster) Groups() []cluster.Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.groups)
}

func (c *Cluster) all() []*child {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.children)
}

// Adopt starts a node from a configuration file that was created separately, such as that of a new replica that is
// not a member yet.
func (c *Cluster) Adopt(file string) (Node, error) {
	processes, err := config.Processes(file)
	if err != nil {
		return Node{}, err
	}
	child := newChild(c.options, processes[0])
	node := child.nodes[0]
	if _, err := c.find(node); err == nil {
		return node, fmt.Errorf("process: %v already exists", node)
	}
	if err := child.start(); err != nil {
		return node, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.children = append(c.children, child)
	return node, nil
}

// Forget kills a node's process, if it is running, and removes all its replicas from the cluster. The directories
// remain.
func (c *Cluster) Forget(node Node) error {
	found, err := c.find(node)
	if err != nil {
		return err
	}
	if err := found.kill(); err != nil && !errors.Is(err, ErrNotRunning) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.children = slices.DeleteFunc(c.children, func(other *child) bool { return other == found })
	return nil
}

// SetMembers sets the members of a group, in ascending order. Survey queries these members, and health checks wait for
// them.
func (c *Cluster) SetMembers(group uint32, members []cluster.GroupMember) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = slices.Clone(c.groups)
	for i := range c.groups {
		if c.groups[i].ID == group {
			c.groups[i].Members = members
		}
	}
}
