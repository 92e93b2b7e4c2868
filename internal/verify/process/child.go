package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/base/sys/proc"
)

// Node identifies a replica of a group, and so the process that runs it.
type Node struct{ Group, Replica uint32 }

// String returns the name of the node's directory.
func (n Node) String() string { return cluster.NodeName(n.Group, n.Replica) }

// ErrNotRunning means that a node has no running process.
var ErrNotRunning = errors.New("process: node is not running")

// child is a node that can be started repeatedly.
type child struct {
	nodes   []Node // the replicas that run in its process
	address string
	command func() *exec.Cmd // creates a new command for each start
	options proc.Options

	mu       sync.Mutex
	process  *proc.Process // the latest process; nil before the first start
	stopping bool          // the process was asked to exit
}

// start starts a process, unless one is running.
func (c *child) start() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil && c.process.Running() {
		return fmt.Errorf("process: %v is already running", c.nodes[0])
	}
	process, err := proc.Start(c.command(), c.options)
	if err != nil {
		return fmt.Errorf("process: start %v: %w", c.nodes[0], err)
	}
	c.process, c.stopping = process, false
	return nil
}

// control applies an action to the running process. If stopping is set, the exit that follows is not reported as a crash.
func (c *child) control(stopping bool, action func(*proc.Process) error) error {
	c.mu.Lock()
	process := c.process
	c.stopping = c.stopping || stopping
	c.mu.Unlock()
	err := os.ErrProcessDone
	if process != nil && process.Running() {
		err = action(process)
	}
	switch {
	case errors.Is(err, os.ErrProcessDone):
		return fmt.Errorf("%w: %v", ErrNotRunning, c.nodes[0])
	case err != nil:
		return fmt.Errorf("process: %v: %w", c.nodes[0], err)
	}
	return nil
}

// kill kills the process and waits until it has exited.
func (c *child) kill() error { return c.control(true, (*proc.Process).Close) }

// crashed returns an ErrNotRunning with the end of the log if the process has exited unexpectedly.
func (c *child) crashed() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process.Running() || c.stopping {
		return nil
	}
	return fmt.Errorf("%w: %v exited unexpectedly: %w; its log ends with:\n%s", ErrNotRunning, c.nodes[0], c.process.Wait(), c.process.LogTail(logTail))
}
