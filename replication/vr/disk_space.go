package vr

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// ErrDiskFull accompanies replication.ErrOverloaded when the primary's disk has no space for an operation, or when so
// many backups are full that nothing can be committed. The operation did not happen. The storage reserves space for
// view changes and log maintenance, so the replica keeps running and serving reads, and accepts operations again when
// space is freed.
var ErrDiskFull = errors.New("vr: the disk is full")

// errOthersFull is the ErrDiskFull for full disks of other replicas.
var errOthersFull = fmt.Errorf("%w: so many backups are out of space that nothing can be committed", ErrDiskFull)

// SpaceChecker is a Storage that can report whether it has free space. It is optional: without it, the disk fills up
// until a Write fails, which stops the replica.
type SpaceChecker interface {
	// Room returns an ErrDiskFull that names the limit if there is no space for this many bytes of operations.
	Room(bytes int) error
}

// fullHandoverTicks is the interval between a full primary's attempts to hand over.
const fullHandoverTicks = 1000

// diskSpace is the event loop's view of its free disk space.
type diskSpace struct {
	full          error // the result of checkSpace at the last tick
	handoverTicks int   // ticks until the next attempt to hand over
}

// checkSpace returns an error if there is no space for this many bytes of operations.
func (l *eventLoop) checkSpace(bytes int) error {
	if checker, ok := l.options.Storage.(SpaceChecker); ok {
		return checker.Room(bytes + l.core.DeferredBytes())
	}
	return nil
}

// refuseIfFull refuses proposals that do not fit on the disk, and reports whether it did. A replica that does not lead
// redirects them instead.
func (l *eventLoop) refuseIfFull(batch []proposal) bool {
	size := 0
	for i := range batch {
		size += len(batch[i].operation)
	}
	if !l.core.Leads() {
		return false
	}
	full := l.checkSpace(size)
	if full == nil && l.core.OthersFull() {
		full = errOthersFull
	}
	if full == nil {
		return false
	}
	l.mailbox.release(len(batch), size, 0)
	refusal := fmt.Errorf("%w: %w", replication.ErrOverloaded, full)
	for i := range batch {
		l.countRefusal(refusal)
		batch[i].done(replication.Result{Err: refusal})
	}
	return true
}

// lacksSpaceFor reports whether the entries of a message do not fit on the disk. The message is then dropped, and its
// sender resends it. View-change messages and a RECONFIGURATION are always accepted, from the reserved space: the new
// epoch may have a member with a larger disk.
func (l *eventLoop) lacksSpaceFor(m *core.Message) bool {
	switch m.Kind {
	case core.KindPrepare, core.KindNewState, core.KindNewCommitted:
	default:
		return false
	}
	size := 0
	for i := range m.Entries {
		if m.Entries[i].Kind == core.EntryReconfiguration {
			return false
		}
		size += len(m.Entries[i].Payload)
	}
	return len(m.Entries) > 0 && l.checkSpace(size) != nil
}

// tickSpace checks the free space, and makes a full primary hand over to a replica that has space.
func (l *eventLoop) tickSpace() {
	full, was := l.checkSpace(0), l.space.full
	l.space.full = full
	l.core.SetFull(full != nil)
	if full == nil {
		if was != nil {
			l.options.Logger.Info("the disk has free space again", "group", l.options.Group, "replica", l.options.Self)
		}
		l.diskFull.Store(nil)
		return
	}
	text := full.Error()
	l.diskFull.Store(&text)
	if was == nil {
		// Disks tend to fill together, so the backups get time to report theirs.
		l.space.handoverTicks = int(l.options.ViewChangeTimeoutMin / l.options.TickInterval)
		l.options.Logger.Error("the disk is full: operations are refused", "group", l.options.Group, "replica", l.options.Self, "error", full)
	}
	l.space.handoverTicks--
	if l.space.handoverTicks > 0 || !l.core.Leads() || l.pendingHandover != nil {
		return
	}
	if target := l.core.HandoverTarget(); target != 0 {
		l.space.handoverTicks = fullHandoverTicks
		l.beginHandover(&handover{to: target, done: make(chan error, 1)})
	}
}
