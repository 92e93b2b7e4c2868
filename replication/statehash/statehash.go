// Package statehash detects replicas whose states have diverged: because a state machine is not deterministic, because
// two versions of a program execute an operation differently, or because of memory corruption.
//
// Wrap your state machine in a Machine, and compare the results of Newest across the replicas of a group. Equal
// op-numbers must have equal hashes.
//
//	machine := statehash.New(own, 0)
//	defer machine.Close() // after the replica's Close
//	options.StateMachine = machine
//
// Equal states must produce byte-identical snapshots, so write maps in key order. Replicas whose programs use different
// snapshot formats cannot be compared.
//
// A hash reads the whole state. To keep its cost per operation constant as the state grows, give your snapshot a method
//
//	Records() int
//
// that returns the number of items in the state, equal on all replicas. The interval then doubles at 2^19 records, and
// again whenever their number doubles.
package statehash

import (
	"cmp"
	"errors"
	"hash"
	"hash/crc64"
	"io"
	"math/bits"
	"sync"

	"github.com/viewline/viewline/replication"
)

// EveryDefault is the number of operations between two hashes.
const EveryDefault = 1 << 20

// recordsPerInterval limits the records that are hashed per interval, on average.
const recordsPerInterval = 1 << 19

var (
	errClosed  = errors.New("statehash: closed")
	errNoFiles = errors.New("statehash: the state machine cannot restore a checkpoint of files")
)

// Machine wraps a state machine and hashes its state at a fixed interval of op-numbers, which is the same on every
// replica. The hash is computed in the background, from a snapshot.
type Machine struct {
	replication.StateMachine
	every         uint64
	interval      uint64 // op-number / every at the last Apply; used only by Apply and Restore
	intervalKnown bool   // Apply was called since New or the last Restore

	mu      sync.Mutex
	closed  chan struct{}
	hashing bool
	running sync.WaitGroup
	newest  replication.OpNumber
	hash    uint64
}

// New wraps a state machine. every is the number of operations between two hashes, and must be the same on all
// replicas; 0 means EveryDefault.
func New(machine replication.StateMachine, every uint64) *Machine {
	every = cmp.Or(every, EveryDefault)
	return &Machine{StateMachine: machine, every: every, closed: make(chan struct{})}
}

// Newest returns the latest hash, and the op-number of the last operation that it covers. Both are 0 before the first
// hash.
func (m *Machine) Newest() (at replication.OpNumber, hash uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest, m.hash
}

// Close cancels a hash in progress. Call it after the replica's Close.
func (m *Machine) Close() error {
	m.mu.Lock()
	select {
	case <-m.closed:
	default:
		close(m.closed)
	}
	m.mu.Unlock()
	m.running.Wait()
	return nil
}

// Apply executes the operations. It splits the batch at interval boundaries to start a hash there.
func (m *Machine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	var results [][]byte
	for {
		m.maybeHash(uint64(first) - 1)
		left := m.every - (uint64(first)-1)%m.every
		if uint64(len(operations)) <= left {
			rest := m.StateMachine.Apply(first, operations)
			if results == nil {
				return rest
			}
			return append(results, rest...)
		}
		results = append(results, m.StateMachine.Apply(first, operations[:left])...)
		first, operations = first+replication.OpNumber(left), operations[left:]
	}
}

// Restore replaces the state. The op-number of the restored state is unknown, so hashing resumes at the next interval
// boundary after an Apply.
func (m *Machine) Restore(r io.Reader) error {
	m.intervalKnown = false
	return m.StateMachine.Restore(r)
}

// RestoreFiles is like Restore. It fails unless the wrapped machine is a replication.FileRestorer.
func (m *Machine) RestoreFiles(head io.Reader, files replication.FileReader) error {
	restorer, ok := m.StateMachine.(replication.FileRestorer)
	if !ok {
		return errNoFiles
	}
	m.intervalKnown = false
	return restorer.RestoreFiles(head, files)
}

// maybeHash starts a hash if the log has passed a multiple of every since the last Apply. The state is still as of that
// multiple, because the backend's internal entries, which Apply does not see, do not change it.
func (m *Machine) maybeHash(applied uint64) {
	interval := applied / m.every
	if m.intervalKnown && interval > m.interval {
		m.startHash(replication.OpNumber(interval * m.every))
	}
	m.interval, m.intervalKnown = interval, true
}

// startHash computes a hash in the background, unless the previous one is still in progress.
func (m *Machine) startHash(at replication.OpNumber) {
	if !m.tryStart() {
		return
	}
	snapshot, err := m.Snapshot()
	if err != nil || snapshot == nil { // the backend reports this error at its next checkpoint
		m.finish(0, 0)
		return
	}
	if uint64(at)/m.every%stride(snapshot) != 0 {
		snapshot.Release()
		m.finish(0, 0)
		return
	}
	go func() {
		defer snapshot.Release()
		sum := hashWriter{hash: crc64.New(crc64.MakeTable(crc64.ECMA)), closed: m.closed}
		if _, err := snapshot.WriteTo(&sum); err != nil {
			at = 0
		}
		m.finish(at, sum.hash.Sum64())
	}()
}

// recordCounter is a Snapshot that knows its size.
type recordCounter interface{ Records() int }

// stride returns the number of intervals between two hashes of a state of this size. It is a power of two, so a state
// whose size varies is still hashed.
func stride(snapshot replication.Snapshot) uint64 {
	sized, ok := snapshot.(recordCounter)
	if !ok {
		return 1
	}
	return 1 << bits.Len(uint(max(sized.Records(), 0)/recordsPerInterval))
}

// tryStart reports whether a hash may start now. If so, the caller must call finish.
func (m *Machine) tryStart() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.closed:
		return false
	default:
	}
	if m.hashing {
		return false
	}
	m.hashing = true
	m.running.Add(1)
	return true
}

// finish records a hash, unless at is 0.
func (m *Machine) finish(at replication.OpNumber, hash uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.running.Done()
	m.hashing = false
	if at != 0 {
		m.newest, m.hash = at, hash
	}
}

// hashWriter hashes what is written, and fails once the machine is closed.
type hashWriter struct {
	hash   hash.Hash64
	closed <-chan struct{}
}

func (w *hashWriter) Write(data []byte) (int, error) {
	select {
	case <-w.closed:
		return 0, errClosed
	default:
		return w.hash.Write(data)
	}
}
