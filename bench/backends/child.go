package backends

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/proc"
	"github.com/viewline/viewline/replication"
)

// logTail is how much of a process's log is shown in an error.
const logTail = 2 << 10

// ErrProcess matches every error of a replica's process.
var ErrProcess = errors.New("backends: a replica's process failed")

// commit reports the first acknowledged operation of a view at one replica, and when the report arrived.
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

	calling sync.Mutex // held during a request
	number  uint64
	replies chan reply
}

// startChild starts a process. It sends the process's commits to the channel, and drops them if that is full.
func startChild(arguments []string, id replication.ReplicaID, log string, commits chan<- commit) (*child, error) {
	command := exec.Command(arguments[0], arguments[1:]...)
	command.Env = proc.EnvironWithout("VIEWLINE_")
	process, err := proc.Start(command, proc.Options{Log: log, Pipes: true})
	if err != nil {
		return nil, fmt.Errorf("backends: start replica %d: %w", id, err)
	}
	c := &child{id: id, process: process, commits: commits, exited: make(chan struct{}), replies: make(chan reply)}
	go c.read()
	return c, nil
}

// read handles all output of the process until it ends.
func (c *child) read() {
	defer close(c.exited)
	for decoder := json.NewDecoder(c.process.Stdout); ; {
		var said reply
		if err := decoder.Decode(&said); err != nil {
			_ = c.process.Wait() // reported by call and end
			return
		}
		if said.Number == 0 {
			select {
			case c.commits <- commit{by: c, view: said.Committed, at: time.Now()}:
			default: // no goroutine reads them
			}
			continue
		}
		c.replies <- said
	}
}

// call sends a request to the process, and decodes the answer into result, unless that is nil. If ctx ends first, the
// process is killed, because it cannot be used for further requests.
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
	case said := <-c.replies:
		if said.Error != "" {
			return fmt.Errorf("%w: replica %d: %s: %s", ErrProcess, c.id, verb, said.Error)
		}
		if result == nil {
			return nil
		}
		if err := json.Unmarshal(said.Body, result); err != nil {
			return fmt.Errorf("%w: replica %d: %s: %w", ErrProcess, c.id, verb, err)
		}
		return nil
	case <-c.exited:
		return c.failed(verb, c.process.Wait())
	case <-ctx.Done():
		c.kill()
		return fmt.Errorf("%w: replica %d does not answer %s: %w", ErrProcess, c.id, verb, context.Cause(ctx))
	}
}

func (c *child) failed(verb string, err error) error {
	return fmt.Errorf("%w: replica %d: %s: %w; its log ends with:\n%s", ErrProcess, c.id, verb, err, c.process.LogTail(logTail))
}

// kill kills the process and waits until it has ended.
func (c *child) kill() {
	_ = c.process.Close() // a child can always be killed
	for {
		select {
		case <-c.replies: // no caller waits for it any more
		case <-c.exited:
			return
		}
	}
}

// end ends the process cleanly.
func (c *child) end(ctx context.Context) error {
	if err := c.call(ctx, verbEnd, nil, nil); err != nil {
		return err
	}
	select {
	case <-c.exited:
	case <-ctx.Done():
		c.kill()
		return fmt.Errorf("%w: replica %d does not end: %w", ErrProcess, c.id, context.Cause(ctx))
	}
	if err := c.process.Wait(); err != nil {
		return fmt.Errorf("%w: replica %d: %w", ErrProcess, c.id, err)
	}
	return nil
}
