package raft

import (
	"sync"

	hraft "github.com/hashicorp/raft"
)

// retention keeps the log above the snapshots that followers are restoring. The leader retains those entries until the
// followers have them, however many snapshots it writes meanwhile. Otherwise a follower with a slow restore would need
// another snapshot every time. The zero value retains nothing.
type retention struct {
	// needed reports whether a follower still lacks entries at or below an index; set before the library runs.
	needed func(id hraft.ServerID, term, index uint64) bool
	// bytesMax is how much may be written before the log is no longer retained for a follower.
	bytesMax uint64

	mu      sync.Mutex // guards the fields below
	written uint64     // bytes of all entries so far
	sent    map[hraft.ServerID]sentSnapshot
}

// sentSnapshot is a snapshot that the leader of a term has sent to a follower.
type sentSnapshot struct{ term, index, written uint64 }

// recordWrite counts entries that were added to the log.
func (r *retention) recordWrite(logs []*hraft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, log := range logs {
		r.written += uint64(len(log.Data)) + entryOverhead
	}
}

// recordSnapshot records that a follower is sent a snapshot.
func (r *retention) recordSnapshot(id hraft.ServerID, term, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent == nil {
		r.sent = map[hraft.ServerID]sentSnapshot{}
	}
	r.sent[id] = sentSnapshot{term: term, index: index, written: r.written}
}

// truncationLimit returns the last index that may be removed, at most index. A snapshot's last entry is retained too,
// because the next AppendEntries needs it for the consistency check.
func (r *retention) truncationLimit(index uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	may := index
	for id, snapshot := range r.sent {
		if r.written-snapshot.written > r.bytesMax || !r.needed(id, snapshot.term, index) {
			delete(r.sent, id)
			continue
		}
		may = min(may, snapshot.index-1)
	}
	return may
}

// bytes returns how much was written since the oldest sent snapshot whose follower lacks entries up to an index.
func (r *retention) bytes(index uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	most := uint64(0)
	for id, snapshot := range r.sent {
		if r.needed(id, snapshot.term, index) {
			most = max(most, r.written-snapshot.written)
		}
	}
	return most
}
