package vr

import (
	"slices"
	"sync"

	"github.com/viewline/viewline/replication/vr/core"
)

// archiveStorage is a Storage that keeps entries below Batch.TruncateBelow; see storage.Disk.
type archiveStorage interface {
	Archives() bool
	HoldArchive(op core.OpNumber)
	ReadArchived(first core.OpNumber) ([]core.Entry, error)
}

// archivedExecutorBytesMax replaces executorBytesMax if the state is large enough for an archive. The entries can then
// wait on the disks of the other replicas.
const archivedExecutorBytesMax = 32 << 20

// archive is the event loop's state for catching up from archives, as sender and as receiver.
type archive struct {
	storage  archiveStorage // nil while the storage keeps no archive
	reading  sync.Map       // has the core.ReplicaID of each replica for which a read is running
	declined declinedOffers
}

// updateArchive finds out whether the storage keeps an archive, which depends on the size of its checkpoint.
func (l *eventLoop) updateArchive() {
	l.archive.storage = nil
	if storage, ok := l.options.Storage.(archiveStorage); ok && storage.Archives() {
		l.archive.storage = storage
	}
	l.core.SetArchive(l.archive.storage != nil)
}

// retainAbove keeps the log above a checkpoint that another replica is fetching: on disk if possible, and otherwise in
// memory.
func (l *eventLoop) retainAbove(op core.OpNumber) {
	if storage := l.archive.storage; storage != nil {
		storage.HoldArchive(op)
		op = 0
	}
	l.core.RetainAbove(op)
}

// sendFromArchive completes and sends a response in the background. It drops the response if an earlier one for the
// same replica is still being read; that replica retries.
func (l *eventLoop) sendFromArchive(out core.Outgoing) {
	storage, to := l.archive.storage, out.Message.To
	if _, busy := l.archive.reading.LoadOrStore(to, true); busy {
		return
	}
	l.jobs.Go(l.env, func() {
		response := out.Archive.Complete(out.Message, func(first core.OpNumber) []core.Entry {
			entries, err := storage.ReadArchived(first)
			if err != nil {
				l.notices.Warn("archived log not readable", "", "group", l.options.Group, "error", err)
			}
			return entries
		})
		l.archive.reading.Delete(to)
		l.mailbox.post(func(w *work) { w.responses = append(w.responses, core.Outgoing{Message: response}) })
	})
}

// declinedOffers lists the members whose checkpoints this replica has declined since it last made progress. Archives
// differ in length, and retries go to the members in turn. Declining each one's first offer therefore finds any member
// that still has the entries.
type declinedOffers []core.ReplicaID

// observe records a received message, and reports whether to drop it.
func (d *declinedOffers) observe(m *core.Message) (drop bool) {
	switch {
	case m.Kind != core.KindNewState && m.Kind != core.KindNewCommitted:
	case len(m.Entries) > 0:
		*d = nil
	case m.Checkpoint.Op > 0 && !slices.Contains(*d, m.From) && len(*d) < core.MembersMax:
		*d = append(*d, m.From)
		return true
	}
	return false
}
