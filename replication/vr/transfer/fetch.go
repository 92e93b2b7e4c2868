package transfer

import (
	"fmt"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// AttemptsMax is the number of consecutive failed requests to continue a partly received checkpoint, before another
// member is asked for the same one.
const AttemptsMax = 3

// Fetch decides which replica to ask for a checkpoint, and for which part.
type Fetch struct {
	want   core.FetchCheckpoint
	others []core.ReplicaID // members that may have the same one

	from   core.ReplicaID // the member that is asked now
	asked  int            // how many of the others have been considered for continuing the partly received checkpoint
	failed int            // consecutive attempts without progress
	// identity is that of the partly received checkpoint; part: there is one.
	identity Identity
	part     bool
	// bytes is the length of its state, according to the sender.
	bytes uint64
}

// NewFetch begins a fetch. If the member in want loses the checkpoint after sending a part of it, the others are
// asked, in their order.
func NewFetch(want core.FetchCheckpoint, others []core.ReplicaID, _ omit.Set) *Fetch {
	return &Fetch{want: want, others: others, from: want.From}
}

// Request is a request for a checkpoint.
type Request struct {
	To core.ReplicaID
	// Resume: only the checkpoint Identity is wanted. Otherwise the newest is wanted, of at least AtLeast.
	Resume   bool
	Identity Identity
	AtLeast  core.OpNumber
}

// Request returns the next request.
func (f *Fetch) Request() Request {
	return Request{To: f.from, Resume: f.part, Identity: f.identity, AtLeast: f.want.Meta.Op}
}

// From returns the member to ask.
func (f *Fetch) From() core.ReplicaID { return f.from }

// Identity returns the identity of the checkpoint; false: not known yet.
func (f *Fetch) Identity() (Identity, bool) { return f.identity, f.part }

// GoOn continues with the part that an earlier fetch has left, perhaps before a restart. It reports whether that part
// is useful: the checkpoint must be above what is applied.
func (f *Fetch) GoOn(left Identity, applied core.OpNumber) bool {
	if left.Meta.Op <= applied {
		return false
	}
	f.identity, f.part = left, true
	return true
}

// Agree checks which checkpoint the member offers, and its size: it must be the partly received one, or one that this
// replica can use. begins: nothing of it has been received yet. An error is the fault of the member.
func (f *Fetch) Agree(found Identity, bytes uint64) (begins bool, err error) {
	f.bytes = bytes
	switch meta, want := found.Meta, f.want.Meta; {
	case f.part && found != f.identity: // rule: SameCheckpoint
		return false, fmt.Errorf("vr: checkpoint %+v came, %+v was to be gone on with", found, f.identity)
	case f.part:
		return false, nil
	case meta.Op < want.Op || meta.Op == want.Op && meta != want:
		return false, fmt.Errorf("vr: checkpoint %+v came, %+v was wanted", meta, want)
	}
	f.identity, f.part = found, true
	return true, nil
}

// More returns an error if another chunk arrives although all bytes of the checkpoint are here.
func (f *Fetch) More(here uint64) error {
	if here >= f.bytes {
		return fmt.Errorf("%w: it goes on after its %d bytes", ErrChunk, f.bytes)
	}
	return nil
}

// End returns an error if the chunks end before all bytes of the checkpoint are here.
func (f *Fetch) End(here uint64) error {
	if here != f.bytes {
		return fmt.Errorf("%w: %d bytes came, it has %d", ErrChunk, here, f.bytes)
	}
	return nil
}

// Next is the next step after a failed attempt.
type Next uint8

const (
	// NextGiveUp ends the fetch; the received part stays for the next one.
	NextGiveUp Next = iota
	// NextAgain asks the same member again, after a pause.
	NextAgain
	// NextElsewhere asks another member at once; it may have the same checkpoint.
	NextElsewhere
	// NextAnew drops the received part, because no member has the checkpoint, and asks the first member at once for its newest checkpoint.
	NextAnew
)

// Missed returns the next step after a failed attempt; before and chunks are the numbers of chunks before and after
// it. gone: the member does not have the partly received checkpoint, or no longer.
func (f *Fetch) Missed(gone bool, before, chunks uint64) Next {
	got := chunks > before
	switch {
	case f.part && (gone || f.from != f.want.From && !got):
		return f.elsewhere()
	case got:
		f.failed = 0
	default:
		f.failed++
	}
	if chunks == 0 || f.failed == AttemptsMax {
		return NextGiveUp
	}
	return NextAgain
}

// elsewhere turns to the next member that may have the partly received checkpoint.
func (f *Fetch) elsewhere() Next {
	for f.asked < len(f.others) {
		other := f.others[f.asked]
		if f.asked++; other != f.want.From {
			f.from = other
			return NextElsewhere
		}
	}
	f.from, f.part, f.identity = f.want.From, false, Identity{}
	return NextAnew
}
