package backends

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/replication"
)

// logTail is how much of a process's log is shown in an error.
const logTail = 2 << 10

// ErrProcess matches every error of a replica's process.
var ErrProcess = errors.New("backends: a replica's process failed")

// commit is a replica's report of its first acknowledged operation in a view, with the time the report arrived.
type commit struct {
	by   *child
	view replication.ViewNumber
	at   time.Time
}

// child is a replica's process.
type child struct {
	id      replication.ReplicaID
	process *proc.Process
	commits chan<- commit
	exited  chan struct{} // closed when the process has exited and its output has been read

	calling   sync.Mutex // held during a request
	number    uint64
	responses chan response
}

// startChild starts a process. It sends the process's commits to the channel, and drops them if that is full.
func startChild(arguments []string, id replication.ReplicaID, log string, commits chan<- commit) (*child, error) {
	command := exec.Command(arguments[0], arguments[1:]...)
	command.Env = proc.EnvironWithout("VIEWLINE_")
	process, err := proc.Start(command, proc.Options{Log: log, Pipes: true})
	if err != nil {
		return nil, fmt.Errorf("backends: start replica %d: %w", id, err)
	}
	c := &child{id: id, process: process, commits: commits, exited: make(chan struct{}), responses: make(chan response)}
	go c.read()
	return c, nil
}

// read dispatches the process's output until it exits.
func (c *child) read() {
	defer close(c.exited)
	for decoder := json.NewDecoder(c.process.Stdout); ; {
		var message response
		if err := decoder.Decode(&message); err != nil {
			_ = c.process.Wait()  // reported by call and shutDown
			_ = c.process.Close() // releases the pipe
			return
		}
		if message.Number == 0 {
			select {
			case c.commits <- commit{by: c, view: message.Committed, at: time.Now()}:
			default: // no caller is waiting for a commit
			}
			continue
		}
		c.responses <- message
	}
}

// call sends a request and decodes the response into result, unless that is nil. If ctx is done first, it kills the
// process, whose stream is then out of step.
func (c *child) call(ctx context.Context, verb string, body, result any) error {
	c.calling.Lock()
	defer c.calling.Unlock()
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("backends: %s: %w", verb, err)
	}
	c.number++
	line, err := json.Marshal(request{Number: c.number, Verb: verb, Body: text})
	if err != nil {
		return fmt.Errorf("backends: %s: %w", verb, err)
	}
	if _, err := c.process.Stdin.Write(append(line, '\n')); err != nil {
		return c.failed(verb, err)
	}
	select {
	case message := <-c.responses:
		if message.Error != "" {
			return fmt.Errorf("%w: replica %d: %s: %s", ErrProcess, c.id, verb, message.Error)
		}
		if result == nil {
			return nil
		}
		if err := json.Unmarshal(message.Body, result); err != nil {
			return fmt.Errorf("%w: replica %d: %s: %w", ErrProcess, c.id, verb, err)
		}
		return nil
	case <-c.exited:
		return c.failed(verb, c.process.Wait())
	case <-ctx.Done():
		c.kill()
		return fmt.Errorf("%w: replica %d did not respond to %s: %w", ErrProcess, c.id, verb, ctxerr.Cause(ctx))
	}
}

func (c *child) failed(verb string, err error) error {
	return fmt.Errorf("%w: replica %d: %s: %w; its log ends with:\n%s", ErrProcess, c.id, verb, err, c.process.LogTail(logTail))
}

// kill kills the process and waits until it has exited.
func (c *child) kill() {
	_ = c.process.Close() // a child can always be killed
	for {
		select {
		case <-c.responses: // its caller has given up
		case <-c.exited:
			return
		}
	}
}

// shutDown asks the process to exit, and waits for it.
func (c *child) shutDown(ctx context.Context) error {
	if err := c.call(ctx, verbEnd, nil, nil); err != nil {
		return err
	}
	select {
	case <-c.exited:
	case <-ctx.Done():
		c.kill()
		return fmt.Errorf("%w: replica %d did not exit: %w", ErrProcess, c.id, ctxerr.Cause(ctx))
	}
	if err := c.process.Wait(); err != nil {
		return fmt.Errorf("%w: replica %d: %w", ErrProcess, c.id, err)
	}
	return nil
}
