package group

import (
	"errors"

	"github.com/viewline/viewline/replication/vr/core"
)

// diskRollback is the fault of Options.OldCopies: once in a run, a replica's disk is replaced with an old copy. Unlike
// after wipe, the replica keeps its incarnation. The protocol cannot mask this fault; the run shows whether a replica
// detects it before data is lost.
type diskRollback struct {
	random stream
	copies [hostsMax]*image
	// victim is the replica whose disk was rolled back, if any. stopped is the error with which a replica detected
	// that.
	victim  *host
	stopped error
}

// copyDiskForRollback sometimes copies the disk of a replica, once for each.
func (s *simulation) copyDiskForRollback() {
	o := &s.rollback
	if !s.options.OldCopies || !o.random.chance(50) {
		return
	}
	if h := s.hosts[o.random.below(len(s.hosts))]; o.copies[h.number] == nil && h.disk.used {
		kept := h.disk.durable().clone(nil)
		o.copies[h.number] = &kept
	}
}

// maybeRollBack replaces the disk of a restarting replica with its old copy, if the group is large enough for other
// replicas to detect it.
func (s *simulation) maybeRollBack(h *host) {
	o := &s.rollback
	if !s.options.OldCopies || len(s.hosts) < 3 || o.victim != nil || o.copies[h.number] == nil || !o.random.chance(500) {
		return
	}
	o.victim = h
	old := o.copies[h.number]
	s.trace(h, "has its disk rolled back to op-number %d from %d", old.durableTo(), h.disk.durableTo())
	h.disk.image, h.disk.unsynced = old.clone(nil), nil
}

// detectsRollback reports whether a replica's failure is a detection of the rollback, and if so ends the run. Only the
// victim may report that it has forgotten something.
func (s *simulation) detectsRollback(h *host, failure error) bool {
	o := &s.rollback
	forgotten, replaced := errors.Is(failure, core.ErrForgotten), errors.Is(failure, core.ErrReplaced)
	if o.victim == nil || !forgotten && !replaced || forgotten && h != o.victim {
		return false
	}
	o.stopped, s.liveness.done = failure, true
	return true
}

// rollbackDetected reports whether a replica has detected the rollback, possibly in the current step.
func (s *simulation) rollbackDetected() bool {
	for _, h := range s.hosts {
		if s.options.OldCopies && h.running() && h.replica.Failure() != nil {
			s.detectsRollback(h, h.replica.Failure())
		}
	}
	return s.rollback.stopped != nil
}
