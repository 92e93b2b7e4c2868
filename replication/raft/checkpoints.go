package raft

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

const (
	// checkpointWaitersMax bounds the waiting callers of Checkpoint.
	checkpointWaitersMax = 1024
	// snapshotRetry is the delay before retrying a snapshot that could not be started.
	snapshotRetry = 10 * time.Millisecond
)

// checkpointWaiters are the callers of Checkpoint that wait for the next snapshot.
type checkpointWaiters struct {
	mu      sync.Mutex
	waiting []chan<- error // guarded by mu; each channel has a buffer of one
	closed  error          // guarded by mu
}

func (c *checkpointWaiters) add(done chan<- error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed != nil:
		return c.closed
	case len(c.waiting) >= checkpointWaitersMax:
		return replication.ErrOverloaded
	}
	c.waiting = append(c.waiting, done)
	return nil
}

func (c *checkpointWaiters) take() []chan<- error {
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := c.waiting
	c.waiting = nil
	return waiting
}

func (c *checkpointWaiters) close(cause error) {
	c.mu.Lock()
	waiting := c.waiting
	c.closed, c.waiting = cause, nil
	c.mu.Unlock()
	for _, done := range waiting {
		done <- cause
	}
}

// Checkpoint implements replication.Replicator. It returns at once if nothing was applied since the last checkpoint.
func (r *Replica) Checkpoint(ctx context.Context) error {
	done := make(chan error, 1)
	if err := r.checkpointWaiters.add(done); err != nil {
		return err
	}
	r.requestSnapshot()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// requestSnapshot requests a snapshot; it does not block.
func (r *Replica) requestSnapshot() {
	select {
	case r.snapshotDue <- struct{}{}:
	default: // one is requested already
	}
}

// writeSnapshots writes a snapshot whenever one is requested.
func (r *Replica) writeSnapshots() {
	for {
		select {
		case <-r.snapshotDue:
			waiters := r.checkpointWaiters.take()
			err := r.writeSnapshot()
			for _, done := range waiters {
				done <- err
			}
		case <-r.stopping:
			return
		}
	}
}

// writeSnapshot makes the library write a snapshot and truncate the log (guard.DeleteRange).
func (r *Replica) writeSnapshot() error {
	for {
		if err := r.stopErr(); err != nil {
			return err
		}
		before := r.options.Storage.snapshots.newestIndex()
		if r.machine.applied.Load() <= before {
			return nil
		}
		err := r.raft.Snapshot().Error()
		switch {
		case err == nil:
			r.options.Logger.Info("snapshot written", "group", r.options.Group, "replica", r.options.Self, "op", r.options.Storage.snapshots.newestIndex())
			return nil
		case errors.Is(err, hraft.ErrNothingNewToSnapshot):
			return nil
		case r.options.Storage.snapshots.newestIndex() > before:
			continue // a snapshot from the leader was installed meanwhile
		case isConfigurationPending(err):
		default:
			if stopped := r.stopErr(); stopped != nil {
				return stopped
			}
			r.options.Logger.Warn("snapshot failed", "group", r.options.Group, "replica", r.options.Self, "error", err)
			return err
		}
		select {
		case <-time.After(snapshotRetry):
		case <-r.stopping:
		}
	}
}

// isConfigurationPending reports whether a snapshot failed only because a configuration change is not applied yet.
func isConfigurationPending(err error) bool {
	return strings.HasPrefix(err.Error(), "cannot take snapshot now")
}
