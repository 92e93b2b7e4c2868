package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/proc"
)

// Node identifies a replica of a group, and so the process that runs it.
type Node struct{ Group, Replica uint32 }

// String returns the name of the node's directory.
func (n Node) String() string { return cluster.NodeName(n.Group, n.Replica) }

// ErrNotRunning means that a node has no running process.
var ErrNotRunning = errors.New("process: node is not running")

// child is a node and its process, if it has one.
type child struct {
	nodes   []Node // the replicas that it runs
	address string
	command func() *exec.Cmd // creates a new command for each start
	launch  func(Node, *exec.Cmd) error
	logFile string

	mu      sync.Mutex
	running *exec.Cmd
	exited  chan struct{} // closed when the last started process has ended; set by start
	failure error         // how the process ended
	// expected: the process was told to end.
	expected bool
}

// start runs the process. Starting a running one is an error.
func (c *child) start() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		return fmt.Errorf("process: %v is running already", c.nodes[0])
	}
	log, err := os.OpenFile(c.logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("process: %w", err)
	}
	command := c.command()
	command.Stdout, command.Stderr, command.SysProcAttr = log, log, proc.Attributes()
	err = c.launch(c.nodes[0], command)
	// The child process has the file open now.
	if err = errors.Join(err, log.Close()); err != nil {
		return fmt.Errorf("process: start %v: %w", c.nodes[0], err)
	}
	exited := make(chan struct{})
	c.running, c.exited, c.expected = command, exited, false
	go func() {
		failure := command.Wait()
		c.mu.Lock()
		c.running, c.failure = nil, failure
		c.mu.Unlock()
		close(exited)
	}()
	return nil
}

// signal sends a signal to the child's whole process group.
func (c *child) signal(s syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		return fmt.Errorf("%w: %v", ErrNotRunning, c.nodes[0])
	}
	if err := proc.Send(c.running.Process.Pid, s); err != nil {
		return fmt.Errorf("process: %v to %v: %w", s, c.nodes[0], err)
	}
	return nil
}

// stopped reports whether the process is stopped.
func (c *child) stopped() (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		return false, fmt.Errorf("%w: %v", ErrNotRunning, c.nodes[0])
	}
	return proc.Stopped(c.running.Process.Pid)
}

// kill kills the process and waits until it has ended.
func (c *child) kill() error {
	c.expect()
	if err := c.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-c.gone()
	return nil
}

// expect records that the process will end because it was told to.
func (c *child) expect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected = true
}

// gone returns a channel that is closed when no process is running.
func (c *child) gone() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exited
}

// died returns an ErrNotRunning if the process has ended unexpectedly.
func (c *child) died() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil || c.expected {
		return nil
	}
	return fmt.Errorf("%w: %v ended by itself: %w", ErrNotRunning, c.nodes[0], c.failure)
}
