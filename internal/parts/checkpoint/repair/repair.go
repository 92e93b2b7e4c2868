// Package repair replaces the damaged checkpoint of a replica whose log is intact, for both backends.
//
// The replica stays closed while its node fetches the checkpoint of any other member, so it never votes or acknowledges
// without its state. Its log and its promises are not touched. A checkpoint has only committed operations, so its
// sender need not be the primary, and no majority is needed. Afterwards the replica opens as after a crash.
package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"sort"

	"github.com/viewline/viewline/replication"
)

// ErrDisabled accompanies the damage that a VR replica with RefuseDamage has found, before it has changed anything.
var ErrDisabled = errors.New("automatic repair is disabled")

// Position identifies a log entry. Term is 0 with VR.
type Position struct{ Op, Term uint64 }

// Error is the damage of a checkpoint, in a storage whose log is intact.
type Error struct {
	Err error
	// Checkpoint is the op-number of the damaged checkpoint, and Term its term with Raft.
	Checkpoint, Term uint64
	// The log has the operations above LogBase, up to LogEnd.
	LogBase, LogEnd uint64
	// TermEnds has the last entry of each term in a Raft log, oldest first.
	TermEnds []Position
	// Store makes a fetched checkpoint the newest one, if Accepts allows it. It must be called before the storage is
	// closed. It is nil if the replica cannot be repaired in this way.
	Store func(header []byte, chunks replication.ChunkReader) error
}

// Error implements error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the damage.
func (e *Error) Unwrap() error { return e.Err }

// Of returns the Error in err if it has a Store, and otherwise nil.
func Of(err error) *Error {
	if found, ok := errors.AsType[*Error](err); ok && found.Store != nil {
		return found
	}
	return nil
}

// oldest returns the oldest checkpoint with which the replica has every operation that it had before.
func (e *Error) oldest() uint64 {
	if e.LogEnd < e.Checkpoint { // rule: CoversCheckpoint
		return e.Checkpoint
	}
	return max(e.LogBase, 1)
}

// Accepts reports whether a checkpoint can replace the damaged one.
func (e *Error) Accepts(op uint64) bool {
	return op >= e.oldest() // rule: ReachesLog (true)
}

// requestPrefix begins CheckpointRequest.Resume in a request for a repair.
const requestPrefix = "repair"

// committed returns entries that the damaged replica knows to be committed: the last one of its checkpoint, and the
// last one of each earlier term in its log. A crash can leave a log that contradicts a received checkpoint.
func (e *Error) committed() []Position {
	known := []Position{{Op: e.Checkpoint, Term: e.Term}}
	n := slices.IndexFunc(e.TermEnds, func(end Position) bool { return end.Op >= e.Checkpoint })
	if n < 0 {
		return known
	}
	if e.TermEnds[n].Term == e.Term { // rule: LogMatches (true)
		known = append(known, e.TermEnds[:n]...)
	}
	return known
}

// Request returns the request for a replacement. A member whose checkpoint is too old refuses it, and writes a new one.
//
// A Raft member forgets in a restart which of its entries are committed, so each request names a committed entry. The
// attempts, which count from 0, go through the terms, because the member's log may end in any of them.
func (e *Error) Request(attempt int) replication.CheckpointRequest {
	known := e.committed()
	named := known[attempt%len(known)]
	resume := binary.LittleEndian.AppendUint64([]byte(requestPrefix), named.Op)
	resume = binary.LittleEndian.AppendUint64(resume, named.Term)
	return replication.CheckpointRequest{AtLeast: replication.OpNumber(e.oldest()), Resume: resume}
}

// ParseRequest returns the committed entry that a request names, if Request has made it.
func ParseRequest(request replication.CheckpointRequest) (op, term uint64, ok bool) {
	rest, found := bytes.CutPrefix(request.Resume, []byte(requestPrefix))
	if !found || len(rest) != 16 {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(rest), binary.LittleEndian.Uint64(rest[8:]), true
}

// LastUpTo returns the last operation in (base, end] whose op-number and term do not exceed those of p, or base.
//
// If p is committed and that operation has the same term, it is committed too: one leader has appended both.
func (p Position) LastUpTo(base, end uint64, termOf func(op uint64) uint64) uint64 {
	count := max(min(end, p.Op), base) - base
	return base + uint64(sort.Search(int(count), func(n int) bool { return termOf(base+1+uint64(n)) > p.Term }))
}
