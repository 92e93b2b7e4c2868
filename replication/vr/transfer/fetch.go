package transfer

import (
	"fmt"

	"github.com/viewline/viewline/replication/vr/core"
)

// attemptsMax is the number of consecutive attempts without progress after which a fetch gives up. The received part is
// kept, so that the next fetch can resume it from another member.
const attemptsMax = 3

// Fetch decides which replica to ask for a checkpoint, and for which part.
type Fetch struct {
	want   core.FetchCheckpoint
	others []core.ReplicaID // members that may have the same one

	from     core.ReplicaID // the member that is asked now
	tried    int            // how many of the others have been considered for continuing the partly received checkpoint
	failures int            // consecutive attempts without progress
	// If partial is set, identity identifies the partly received checkpoint.
	identity Identity
	partial  bool
	// bytes is the size of the checkpoint's state, according to the sender.
	bytes uint64
}

// NewFetch starts a fetch. If the member in want loses the checkpoint after sending part of it, the others are tried in
// order.
func NewFetch(want core.FetchCheckpoint, others []core.ReplicaID) *Fetch {
	return &Fetch{want: want, others: others, from: want.From}
}

// Request is a request for a checkpoint.
type Request struct {
	To core.ReplicaID
	// Resume requests exactly the checkpoint Identity. Otherwise the newest is requested, which must be at or above
	// AtLeast.
	Resume   bool
	Identity Identity
	AtLeast  core.OpNumber
}

// Request returns the next request.
func (f *Fetch) Request() Request {
	return Request{To: f.from, Resume: f.partial, Identity: f.identity, AtLeast: f.want.Meta.Op}
}

// From returns the member to ask.
func (f *Fetch) From() core.ReplicaID { return f.from }

// Identity returns the identity of the checkpoint; false: not known yet.
func (f *Fetch) Identity() (Identity, bool) { return f.identity, f.partial }

// Resume continues a partial checkpoint from an earlier fetch, possibly from before a restart. It returns false if that
// checkpoint is useless because it is not above the applied op-number.
func (f *Fetch) Resume(partial Identity, applied core.OpNumber) bool {
	if partial.Meta.Op <= applied {
		return false
	}
	f.identity, f.partial = partial, true
	return true
}

// CheckHeader checks the checkpoint that the member offers, and records its size. It must be the partly received
// checkpoint or, if there is none, one that satisfies the request. isNew means that nothing of it has been received
// yet. An error is the member's fault.
func (f *Fetch) CheckHeader(found Identity, bytes uint64) (isNew bool, err error) {
	f.bytes = bytes
	switch meta, want := found.Meta, f.want.Meta; {
	case f.partial && found != f.identity: // rule: SameCheckpoint
		return false, fmt.Errorf("vr: received checkpoint %+v, but expected to resume %+v", found, f.identity)
	case f.partial:
		return false, nil
	case meta.Op < want.Op || meta.Op == want.Op && meta != want:
		return false, fmt.Errorf("vr: received checkpoint %+v, but requested %+v", meta, want)
	}
	f.identity, f.partial = found, true
	return true, nil
}

// CheckMore returns an error if another chunk arrives after all bytes of the checkpoint.
func (f *Fetch) CheckMore(received uint64) error {
	if received >= f.bytes {
		return fmt.Errorf("%w: data continues after the checkpoint's %d bytes", ErrChunk, f.bytes)
	}
	return nil
}

// CheckEnd returns an error if the chunks end before all bytes of the checkpoint have arrived.
func (f *Fetch) CheckEnd(received uint64) error {
	if received != f.bytes {
		return fmt.Errorf("%w: received %d bytes of %d", ErrChunk, received, f.bytes)
	}
	return nil
}

// Next is the next step after a failed attempt.
type Next uint8

const (
	// NextGiveUp ends the fetch. The received part is kept for the next fetch.
	NextGiveUp Next = iota
	// NextRetry retries with the same member, after a delay.
	NextRetry
	// NextOtherMember retries at once with another member, which may have the same checkpoint.
	NextOtherMember
	// NextRestart discards the received part, because no member has that checkpoint, and at once requests the first
	// member's newest checkpoint.
	NextRestart
)

// Failed returns the next step after a failed attempt. before and chunks are the numbers of chunks received before and
// after it. gone means that the member does not have the partly received checkpoint.
func (f *Fetch) Failed(gone bool, before, chunks uint64) Next {
	progressed := chunks > before
	switch {
	case f.partial && (gone || f.from != f.want.From && !progressed):
		return f.nextMember()
	case progressed:
		f.failures = 0
	default:
		f.failures++
	}
	if chunks == 0 || f.failures == attemptsMax {
		return NextGiveUp
	}
	return NextRetry
}

// nextMember switches to the next member that may have the partly received checkpoint.
func (f *Fetch) nextMember() Next {
	for f.tried < len(f.others) {
		other := f.others[f.tried]
		f.tried++
		if other != f.want.From {
			f.from = other
			return NextOtherMember
		}
	}
	f.from, f.partial, f.identity = f.want.From, false, Identity{}
	return NextRestart
}
