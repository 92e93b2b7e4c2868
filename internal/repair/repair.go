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

	"github.com/viewline/viewline/internal/sentinel"
	"github.com/viewline/viewline/replication"
)

// ErrDisabled accompanies the damage that a VR replica with RefuseDamage has found, before it has changed anything.
var ErrDisabled = sentinel.New("automatic repair is disabled")

// Error is the damage of a checkpoint, in a storage whose log is intact.
type Error struct {
	Err error
	// Checkpoint is the op-number of the damaged checkpoint, and Term its term with Raft.
	Checkpoint, Term uint64
	// The log has the operations above LogBase, up to LogEnd.
	LogBase, LogEnd uint64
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

// requestPrefix begins CheckpointRequest.Resume in a request for a repair. Earlier releases refuse such a request.
const requestPrefix = "repair"

// Request returns the request for a replacement. A member whose checkpoint is too old refuses it, and writes a new one.
func (e *Error) Request() replication.CheckpointRequest {
	resume := binary.LittleEndian.AppendUint64([]byte(requestPrefix), e.Checkpoint)
	resume = binary.LittleEndian.AppendUint64(resume, e.Term)
	return replication.CheckpointRequest{AtLeast: replication.OpNumber(e.oldest()), Resume: resume}
}

// ParseRequest returns the position of the damaged checkpoint, which is committed, if Request has made a request.
func ParseRequest(request replication.CheckpointRequest) (checkpoint, term uint64, ok bool) {
	rest, found := bytes.CutPrefix(request.Resume, []byte(requestPrefix))
	if !found || len(rest) != 16 {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(rest), binary.LittleEndian.Uint64(rest[8:]), true
}
