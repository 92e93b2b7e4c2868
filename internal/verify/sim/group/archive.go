package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// archiveProfile describes the entries that disks keep below their logs. It has its own random stream, so that it does
// not change the runs without an archive.
type archiveProfile struct {
	entriesMax  int // 0: there is no archive
	bufferBytes int // core.Config.BufferBytesMax
	failure     int // of reads
	late        int // reads that wait for the host's next tick
}

func (p *faultProfile) drawArchive(seed uint64) {
	if s := newStream(seed, streamArchive); s.chance(400) {
		p.archive = archiveProfile{
			entriesMax: s.between(4, 200), bufferBytes: s.between(1, 1<<s.below(8)),
			failure: sometimes(&s, 1, 50), late: sometimes(&s, 50, 500),
		}
	}
}

// archives reports whether a host's disk keeps an archive.
func (s *simulation) archives(h *host) bool {
	return s.profile.archive.entriesMax > 0 && !h.witness && !h.inMemory()
}

// sendOutgoing sends a message of a Ready, which may need a read of the archive first.
func (s *simulation) sendOutgoing(h *host, out *core.Outgoing) {
	if out.Archive == nil {
		s.send(h, &out.Message)
		return
	}
	h.archiveReads = append(h.archiveReads, *out)
	if !s.archiveRandom.chance(s.profile.archive.late) {
		s.finishArchiveReads(h)
	}
}

// finishArchiveReads completes the waiting responses from the disk as it is now, and sends them.
func (s *simulation) finishArchiveReads(h *host) {
	for i := range h.archiveReads {
		out, stored := &h.archiveReads[i], h.disk.withArchive(s.profile.archive.entriesMax)
		response := out.Archive.Complete(out.Message, func(first core.OpNumber) []core.Entry {
			at := slices.IndexFunc(stored, func(e core.Entry) bool { return e.Op == first })
			if at < 0 || s.archiveRandom.chance(s.profile.archive.failure) {
				return nil
			}
			return stored[at:min(len(stored), at+s.archiveRandom.between(1, 8))]
		})
		s.send(h, &response)
	}
	h.archiveReads = nil
}

// withArchive returns the log, preceded by those of the newest truncated entries that lead up to it.
func (img *image) withArchive(entriesMax int) []core.Entry {
	all := slices.Concat(img.truncated[max(len(img.truncated)-entriesMax, 0):], img.entries)
	for i := len(all) - 1; i > 0; i-- {
		if !all[i].Follows(all[i-1].Hash) {
			return all[i:]
		}
	}
	return all
}
