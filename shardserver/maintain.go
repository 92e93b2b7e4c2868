package shardserver

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// maintenanceRounds limits the checkpoints of one call of Maintain, because other clients may keep writing. It takes
	// two to truncate the log, and two more if the first one spills.
	maintenanceRounds = 2 * reclaimCheckpoints
	// A log is worth truncating at replayBytesMin plus 1/replayShare of the data in memory. Below that, it adds little to
	// the time of a start.
	replayBytesMin, replayShare = 64 << 10, 64
	// storePollInterval is how often Maintain checks whether a new store is ready.
	storePollInterval = time.Millisecond
)

// Maintain does at once what a long-running primary does in the background: it drops expired history, moves data to
// disk and truncates the log. It is for processes that may exit before that happens. It costs little if nothing is due.
// An error or an interruption loses nothing.
func (s *Server) Maintain(ctx context.Context) error {
	for range maintenanceRounds {
		if err := s.advanceIfDue(ctx); err != nil {
			return err
		}
		if err := s.awaitStore(ctx); err != nil {
			return err
		}
		var checkpoint func(context.Context) error
		s.loop.Step(func() {
			if replicator := s.loop.Replicator(); replicator != nil && s.disk.slowsNextStart() {
				s.disk.freezePending()
				checkpoint = replicator.Checkpoint
			}
		})
		if checkpoint == nil {
			return nil
		}
		if err := checkpoint(ctx); err != nil {
			return err
		}
	}
	return nil
}

// advanceIfDue raises the limits once in a term, and before each checkpoint, which needs a new operation.
func (s *Server) advanceIfDue(ctx context.Context) error {
	for unfinished := true; unfinished; {
		if err := s.advanceOneStep(ctx); err != nil {
			return err
		}
		s.loop.Step(func() { unfinished = s.term != nil && s.term.extraUnfinished })
	}
	return nil
}

func (s *Server) advanceOneStep(ctx context.Context) error {
	result := make(chan error, 1)
	s.loop.Step(func() {
		switch term := s.servingTerm(); {
		case term == nil:
			result <- ErrNotServing
		case term.advancedAt.IsZero() || term.extraUnfinished || s.disk.slowsNextStart():
			target, shortens := s.nextLimits(term)
			s.proposeLimits(term, target, shortens, func(err error) { result <- err })
			s.flushProposals()
		default:
			result <- nil
		}
	})
	if err, ok := env.Receive(ctx, s.options.Env, result); ok {
		return err
	}
	return ctxerr.Cause(ctx)
}

// awaitStore waits while the replica creates the store to which it spills.
func (s *Server) awaitStore(ctx context.Context) error {
	for {
		var creating bool
		s.loop.Step(func() { creating = s.disk.busy && s.primary.SpillStatus().SpillDue })
		if !creating {
			return nil
		}
		if err := env.Sleep(ctx, s.options.Env, storePollInterval); err != nil {
			return err
		}
	}
}

// slowsNextStart reports whether the next start would load much that a checkpoint can remove now.
func (d *diskDriver) slowsNextStart() bool {
	status := d.server.primary.SpillStatus()
	long := d.log.end-d.log.previous >= replayBytesMin+status.FileBytes/replayShare
	shrunk := hasShrunk(d.log.stateBytes, d.server.state.Bytes())
	return (long || shrunk || status.Frozen) && d.mayFitCheckpoint(status.FileBytes)
}

// freezePending lets the next checkpoint fold whatever can leave memory or free space.
func (d *diskDriver) freezePending() {
	if status := d.server.primary.SpillStatus(); status.PendingRows > 0 || status.Reclaimable {
		d.freeze()
	}
}
