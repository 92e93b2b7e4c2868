package process

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
)

// logTail is how much of a node's log is shown in an error.
const logTail = 2 << 10

// Options describe a cluster of processes.
type Options struct {
	// Binary is the program that every node runs; see the package comment.
	Binary string
	// Layout is the cluster's layout. Every address must be on loopback, unless Arguments allow others. Start sets
	// the cluster up if necessary.
	Layout *cluster.Layout
	// Arguments are added to every command line.
	Arguments []string
	// Launch starts a node's command, for example in another network namespace or with extra arguments. It is called
	// for every start and restart with the process's first replica, and must start the command from the calling
	// goroutine. nil means command.Start.
	Launch func(node Node, command *exec.Cmd) error
	// Dial is added to the gRPC options of status requests.
	Dial []grpc.DialOption
	// Environment is added to the environment that the nodes inherit. VIEWLINE_ variables are not inherited, because
	// they are meant for one node or for a client. VIEWLINE_PORTABLE_IO is the exception.
	Environment []string
}

// Cluster is a running cluster of processes.
type Cluster struct {
	options  Options
	identity string

	mu       sync.Mutex
	children []*child        // coordinators first; guarded by mu
	groups   []cluster.Group // guarded by mu
}

// Start starts every node, and waits until all groups are healthy or ctx is done. Replicas with the same address run in
// one process. If Start fails, no process is left running.
func Start(ctx context.Context, options Options) (*Cluster, error) {
	set, err := cluster.Initialise(options.Layout)
	if err != nil {
		return nil, err
	}
	if filepath.Base(options.Binary) != options.Binary { // otherwise it is in $PATH
		options.Binary = dirpin.Abs(options.Binary)
	}
	c := &Cluster{options: options, groups: options.Layout.Groups()}
	if set.TLS != nil {
		c.identity = dirpin.Abs(set.TLS.User)
		dial, err := provision.DialWith(c.identity)
		if err != nil {
			return nil, err
		}
		c.options.Dial = append(dial, options.Dial...)
	}
	processes, err := config.Processes(set.Nodes...)
	if err != nil {
		return nil, err
	}
	for _, p := range processes {
		c.children = append(c.children, newChild(options, p))
	}
	for _, child := range c.children {
		if err := child.start(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.AwaitHealthy(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func newChild(options Options, p *config.Process) *child {
	for i, file := range p.Files { // a restart must not depend on the working directory
		p.Files[i] = dirpin.Abs(file)
	}
	arguments := []string{"shardserver"}
	switch {
	case len(p.Files) > 1:
		arguments[0] = "node"
	case p.Configs[0].Group == cluster.CoordinatorGroup:
		arguments[0] = "coordinator"
	}
	c := &child{
		address: p.Configs[0].Address(), options: proc.Options{Log: filepath.Join(filepath.Dir(p.Files[0]), "log")},
		command: func() *exec.Cmd {
			command := exec.Command(options.Binary, arguments...)
			command.Env = append(proc.EnvironWithout("VIEWLINE_"), options.Environment...)
			return command
		},
	}
	if options.Launch != nil {
		c.options.Launch = func(command *exec.Cmd) error { return options.Launch(c.nodes[0], command) }
	}
	for i, file := range p.Files {
		c.nodes = append(c.nodes, Node{p.Configs[i].Group, p.Configs[i].Replica})
		arguments = append(arguments, "--config", file)
	}
	arguments = append(arguments, options.Arguments...)
	return c
}

// Coordinators returns the addresses of the coordinator's replicas, for a clerk.
func (c *Cluster) Coordinators() []string {
	var addresses []string
	for _, group := range c.Groups() {
		for _, member := range group.Members {
			if group.ID == cluster.CoordinatorGroup {
				addresses = append(addresses, member.Address)
			}
		}
	}
	return addresses
}

// Identity returns the identity directory of a user with all permissions, for clerk.Options. It is "" unless Layout.TLS
// is set.
func (c *Cluster) Identity() string { return c.identity }

// Dial returns the options for connections to the nodes.
func (c *Cluster) Dial() []grpc.DialOption { return c.options.Dial }

// Shards returns the ids of all shards.
func (c *Cluster) Shards() []uint32 {
	var shards []uint32
	for _, group := range c.Groups()[1:] {
		shards = append(shards, group.ID)
	}
	return shards
}

// Address returns the address of a node, or "".
func (c *Cluster) Address(node Node) string {
	if child, err := c.find(node); err == nil {
		return child.address
	}
	return ""
}

// Nodes returns the nodes of one group's members.
func (c *Cluster) Nodes(group uint32) []Node {
	var nodes []Node
	for _, g := range c.Groups() {
		if g.ID != group {
			continue
		}
		for _, member := range g.Members {
			nodes = append(nodes, Node{group, member.Replica})
		}
	}
	return nodes
}

// Survey returns the status of every replica.
func (c *Cluster) Survey(ctx context.Context) []cluster.Replica {
	return operator.Survey(ctx, c.Groups(), c.options.Dial...)
}

// SurveyStates is Survey with the hash of every replica's state.
func (c *Cluster) SurveyStates(ctx context.Context) []cluster.Replica {
	return operator.SurveyStates(ctx, c.Groups(), c.options.Dial...)
}

// AwaitHealthy waits until all replicas of every group are serving and have caught up. If a process has exited
// unexpectedly, it returns an error with the end of that process's log.
func (c *Cluster) AwaitHealthy(ctx context.Context) error {
	return operator.Poll(ctx, func() error {
		for _, child := range c.all() {
			if err := child.crashed(); err != nil {
				return operator.Final{Err: err}
			}
		}
		if assessment := operator.Assess(c.Survey(ctx)); assessment.Health != operator.Healthy {
			return errors.New(assessment.Sentence)
		}
		return nil
	})
}

// Primary waits until the group has a primary, and returns it. It does not wait for unresponsive replicas.
func (c *Cluster) Primary(ctx context.Context, group uint32) (Node, error) {
	groups := c.Groups()
	at := slices.IndexFunc(groups, func(g cluster.Group) bool { return g.ID == group })
	if at < 0 {
		return Node{}, fmt.Errorf("%w: no group %d in this cluster", ErrNotRunning, group)
	}
	replica, err := operator.AwaitPrimary(ctx, groups[at], c.options.Dial...)
	return Node{group, replica}, err
}

// Kill kills a node's process and waits until it has exited. Like the methods below, it affects all replicas in that process.
func (c *Cluster) Kill(node Node) error { return c.control(node, true, (*proc.Process).Close) }

// Stop suspends a node's process and waits until it is suspended. The process keeps its connections open but does not respond.
func (c *Cluster) Stop(ctx context.Context, node Node) error {
	return c.control(node, false, func(p *proc.Process) error { return p.Suspend(ctx) })
}

// Continue resumes a suspended process.
func (c *Cluster) Continue(node Node) error { return c.control(node, false, (*proc.Process).Resume) }

// Terminate asks a node's process to shut down gracefully, and waits until it has exited.
func (c *Cluster) Terminate(ctx context.Context, node Node) error {
	return c.control(node, true, func(p *proc.Process) error {
		if err := p.Signal(syscall.SIGTERM); err != nil {
			return err
		}
		select {
		case <-p.Exited():
			return nil
		case <-ctx.Done():
			return fmt.Errorf("did not exit: %w", ctxerr.Cause(ctx))
		}
	})
}

// Restart starts a node that has no running process.
func (c *Cluster) Restart(node Node) error {
	child, err := c.find(node)
	if err != nil {
		return err
	}
	return child.start()
}

func (c *Cluster) control(node Node, stopping bool, action func(*proc.Process) error) error {
	child, err := c.find(node)
	if err != nil {
		return err
	}
	return child.control(stopping, action)
}

func (c *Cluster) find(node Node) (*child, error) {
	for _, child := range c.all() {
		if slices.Contains(child.nodes, node) {
			return child, nil
		}
	}
	return nil, fmt.Errorf("%w: no %v in this cluster", ErrNotRunning, node)
}

// Close kills all processes and waits until they have exited. The directories remain. It can be called more than once.
func (c *Cluster) Close() error {
	var err error
	for _, child := range c.all() {
		if failed := child.kill(); failed != nil && !errors.Is(failed, ErrNotRunning) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
