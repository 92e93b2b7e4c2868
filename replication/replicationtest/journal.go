package replicationtest

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
)

// journal is a state machine that records its operations in order.
type journal struct {
	// errorf is called if op-numbers do not increase.
	errorf func(format string, arguments ...any)

	mu         sync.Mutex // guards the fields below, which tests read
	operations []string
	counts     map[string]int
	hash       uint64               // of the operations in order
	padding    int                  // extra bytes in a checkpoint
	last       replication.OpNumber // the last one applied; 0: not known
	restores   int
}

func newJournal(errorf func(format string, arguments ...any)) *journal {
	return &journal{errorf: errorf, counts: map[string]int{}}
}

// Apply records operations, and returns each one as its result.
func (j *journal) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	if first <= j.last || len(operations) == 0 {
		j.errorf("the state machine got %d operations starting at %d, after %d", len(operations), first, j.last)
	}
	j.last = first + replication.OpNumber(len(operations)) - 1
	results := make([][]byte, len(operations))
	for i, operation := range operations {
		j.record(string(operation))
		results[i] = operation
	}
	return results
}

func (j *journal) record(operation string) {
	j.operations = append(j.operations, operation)
	j.counts[operation]++
	sum := fnv.New64a()
	_, _ = sum.Write(binary.BigEndian.AppendUint64(nil, j.hash))
	_, _ = io.WriteString(sum, operation)
	j.hash = sum.Sum64()
}

// state returns how many operations were applied, and a hash over them in order.
func (j *journal) state() (applied, hash uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return uint64(len(j.operations)), j.hash
}

// times returns how often an operation was applied.
func (j *journal) times(operation []byte) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.counts[string(operation)]
}

// all returns the operations in order.
func (j *journal) all() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.operations)
}

// restored returns how often the state was replaced by a checkpoint.
func (j *journal) restored() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.restores
}

// pad makes later checkpoints longer.
func (j *journal) pad(bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.padding = bytes
}

// journalSnapshot is the padding, followed by the length-prefixed operations.
type journalSnapshot []byte

// Snapshot captures the operations.
func (j *journal) Snapshot() (replication.Snapshot, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	data := append(binary.AppendUvarint(nil, uint64(j.padding)), make([]byte, j.padding)...)
	for _, operation := range j.operations {
		data = append(binary.AppendUvarint(data, uint64(len(operation))), operation...)
	}
	return journalSnapshot(data), nil
}

// WriteTo writes the snapshot.
func (s journalSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s)
	return int64(n), err
}

// Release does nothing.
func (journalSnapshot) Release() {}

// Restore replaces the operations.
func (j *journal) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	var parts []string
	for len(data) > 0 {
		n, width := binary.Uvarint(data)
		if width <= 0 || n > uint64(len(data)-width) {
			return io.ErrUnexpectedEOF
		}
		parts, data = append(parts, string(data[width:width+int(n)])), data[width+int(n):]
	}
	if len(parts) == 0 {
		return io.ErrUnexpectedEOF
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.padding, j.operations, j.counts, j.hash, j.last = len(parts[0]), nil, map[string]int{}, 0, 0
	for _, operation := range parts[1:] {
		j.record(operation)
	}
	j.restores++
	return nil
}
