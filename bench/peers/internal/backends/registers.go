package backends

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
)

// headerBytes is the size of an operation without its value: the register, the proposer, and the proposer's own
// number.
const headerBytes = 16

var errState = errors.New("backends: malformed state")

// encodeOperation encodes an operation in new memory, because replicas keep it.
func encodeOperation(register, proposer uint32, number uint64, value []byte) []byte {
	operation := make([]byte, headerBytes+len(value))
	binary.LittleEndian.PutUint32(operation, register)
	binary.LittleEndian.PutUint32(operation[4:], proposer)
	binary.LittleEndian.PutUint64(operation[8:], number)
	copy(operation[headerBytes:], value)
	return operation
}

// State is a summary of a replica's state.
type State struct {
	// Operations is the number of applied operations; Hash is over all of them in order.
	Operations uint64 `json:"operations"`
	Hash       uint32 `json:"hash"`
	// Repeated counts operations that were applied again, or out of order for their proposer; Malformed counts
	// invalid ones.
	Repeated  uint64 `json:"repeated"`
	Malformed uint64 `json:"malformed"`
}

// registers is the state machine: each operation writes a value to a register.
type registers struct {
	table *crc32.Table

	mu     sync.Mutex // guards what follows, which the measuring code reads
	state  State
	last   map[uint32]uint64 // the highest number of each proposer
	values map[uint32][]byte // values are replaced, never changed
}

func newRegisters() *registers {
	return &registers{table: crc32.MakeTable(crc32.Castagnoli), last: map[uint32]uint64{}, values: map[uint32][]byte{}}
}

// Apply writes values to registers, and returns the number of operations so far for each.
func (r *registers) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	results, answers := make([][]byte, len(operations)), make([]byte, 8*len(operations))
	for i, operation := range operations {
		r.apply(operation)
		results[i] = answers[8*i : 8*i+8 : 8*i+8]
		binary.LittleEndian.PutUint64(results[i], r.state.Operations)
	}
	return results
}

// apply applies one operation. The caller holds mu.
func (r *registers) apply(operation []byte) {
	r.state.Operations++
	r.state.Hash = crc32.Update(r.state.Hash, r.table, operation)
	if len(operation) < headerBytes {
		r.state.Malformed++
		return
	}
	proposer, number := binary.LittleEndian.Uint32(operation[4:]), binary.LittleEndian.Uint64(operation[8:])
	if number <= r.last[proposer] {
		r.state.Repeated++
	}
	r.last[proposer] = number
	// Copy the value, because the operation is a part of a message, which would otherwise stay in memory.
	r.values[binary.LittleEndian.Uint32(operation)] = bytes.Clone(operation[headerBytes:])
}

func (r *registers) now() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// registersSnapshot is a copy of the registers.
type registersSnapshot struct {
	state  State
	last   map[uint32]uint64
	values map[uint32][]byte
}

// Snapshot captures the state.
func (r *registers) Snapshot() (replication.Snapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &registersSnapshot{state: r.state, last: maps.Clone(r.last), values: maps.Clone(r.values)}, nil
}

// WriteTo writes the state; equal states give equal bytes.
func (s *registersSnapshot) WriteTo(w io.Writer) (int64, error) {
	total := int64(0)
	write := func(data []byte) error {
		n, err := w.Write(data)
		total += int64(n)
		return err
	}
	head := []uint64{
		s.state.Operations, uint64(s.state.Hash), s.state.Repeated, s.state.Malformed, uint64(len(s.last)), uint64(len(s.values)),
	}
	for _, proposer := range slices.Sorted(maps.Keys(s.last)) {
		head = append(head, uint64(proposer), s.last[proposer])
	}
	var data []byte
	for _, number := range head {
		data = binary.AppendUvarint(data, number)
	}
	if err := write(data); err != nil {
		return total, err
	}
	for _, register := range slices.Sorted(maps.Keys(s.values)) {
		data = binary.AppendUvarint(binary.AppendUvarint(data[:0], uint64(register)), uint64(len(s.values[register])))
		if err := write(append(data, s.values[register]...)); err != nil {
			return total, err
		}
	}
	return total, nil
}

// Release does nothing.
func (*registersSnapshot) Release() {}

// Restore replaces the state.
func (r *registers) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	read := decoder{data: data}
	state := State{Operations: read.number(), Hash: uint32(read.number()), Repeated: read.number(), Malformed: read.number()}
	proposers, count := read.number(), read.number()
	last, values := map[uint32]uint64{}, map[uint32][]byte{}
	for n := uint64(0); n < proposers && !read.failed; n++ {
		proposer := uint32(read.number())
		last[proposer] = read.number()
	}
	for n := uint64(0); n < count && !read.failed; n++ {
		register := uint32(read.number())
		values[register] = bytes.Clone(read.bytes(read.number()))
	}
	if read.failed || len(read.data) > 0 {
		return errState
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.last, r.values = state, last, values
	return nil
}

// decoder reads numbers and bytes until the data ends.
type decoder struct {
	data   []byte
	failed bool
}

func (d *decoder) number() uint64 {
	value, width := binary.Uvarint(d.data)
	if width <= 0 {
		d.failed = true
		return 0
	}
	d.data = d.data[width:]
	return value
}

func (d *decoder) bytes(count uint64) []byte {
	if count > uint64(len(d.data)) {
		d.failed = true
		return nil
	}
	taken := d.data[:count]
	d.data = d.data[count:]
	return taken
}
