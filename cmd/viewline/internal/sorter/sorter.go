// Package sorter sorts more records than fit in memory.
package sorter

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// recordOverhead is the memory that a record takes besides its bytes.
const recordOverhead = 64

// Record is a key with a value.
type Record struct {
	Key   string
	Value []byte
}

// Sorter holds records in memory, and moves them to a temporary file in sorted runs.
type Sorter struct {
	memoryMax int
	memory    []Record
	bytes     int
	file      *os.File
	ends      []int64 // of the runs in the file
}

// New returns an empty Sorter, which the caller must close.
func New(memoryMax int) *Sorter { return &Sorter{memoryMax: memoryMax} }

// Close discards the records.
func (s *Sorter) Close() {
	if s.file != nil {
		_ = s.file.Close()
		_ = os.Remove(s.file.Name()) // some systems cannot remove an open file
	}
}

// Add adds a record, and retains its value. It must not be called after Read.
func (s *Sorter) Add(key string, value []byte) error {
	s.memory = append(s.memory, Record{key, value})
	s.bytes += len(key) + len(value) + recordOverhead
	if s.bytes <= s.memoryMax {
		return nil
	}
	return explain(s.spill())
}

func explain(err error) error {
	if err != nil {
		return fmt.Errorf("temporary file in %s (set TMPDIR to use another directory): %w", os.TempDir(), err)
	}
	return nil
}

func (s *Sorter) sort() {
	slices.SortStableFunc(s.memory, func(a, b Record) int { return strings.Compare(a.Key, b.Key) })
}

func (s *Sorter) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "viewline-sort-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // so that a killed process leaves nothing behind
	}
	s.sort()
	out := bufio.NewWriter(s.file)
	var encoded []byte
	for _, record := range s.memory {
		encoded = binary.AppendUvarint(encoded[:0], uint64(len(record.Key)))
		encoded = binary.AppendUvarint(encoded, uint64(len(record.Value)))
		encoded = append(encoded, record.Key...)
		encoded = append(encoded, record.Value...)
		_, _ = out.Write(encoded) // Flush returns the error
	}
	if err := out.Flush(); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	s.ends = append(s.ends, end)
	s.memory, s.bytes = nil, 0
	return err
}

// Reader returns records in the order of their keys, and those with the same key in the order of Add.
type Reader struct {
	runs *btree.BTreeG[*run] // those that have a record
	err  error
}

// Read returns a new Reader of all records.
func (s *Sorter) Read() *Reader {
	s.sort()
	r := &Reader{runs: btree.NewBTreeGOptions((*run).precedes, btree.Options{NoLocks: true})}
	start := int64(0)
	for i, end := range s.ends {
		r.advance(&run{number: i, file: bufio.NewReader(io.NewSectionReader(s.file, start, end-start))})
		start = end
	}
	r.advance(&run{number: len(s.ends), memory: s.memory})
	return r
}

// advance moves a run to its next record, and queues it unless it has none.
func (r *Reader) advance(next *run) {
	if err := next.advance(); err == nil {
		r.runs.Set(next)
	} else if !errors.Is(err, io.EOF) {
		r.err = explain(err)
	}
}

// Peek returns the next record, or false at the end and after an error.
func (r *Reader) Peek() (Record, bool) {
	first, ok := r.runs.Min()
	if !ok || r.err != nil {
		return Record{}, false
	}
	return first.Record, true
}

// Skip moves past the record that Peek has returned.
func (r *Reader) Skip() {
	first, _ := r.runs.PopMin()
	r.advance(first)
}

// Err returns the error that has ended the records early, or nil.
func (r *Reader) Err() error { return r.err }

// run is the current record of a sorted sequence, and the rest of it.
type run struct {
	Record
	number int
	file   *bufio.Reader // nil for the run in memory
	memory []Record
}

func (r *run) advance() error {
	if r.file == nil && len(r.memory) == 0 {
		return io.EOF
	}
	if r.file == nil {
		r.Record, r.memory = r.memory[0], r.memory[1:]
		return nil
	}
	keyBytes, err := binary.ReadUvarint(r.file)
	if err != nil {
		return err
	}
	valueBytes, err := binary.ReadUvarint(r.file)
	if err != nil {
		return err
	}
	data := make([]byte, keyBytes+valueBytes)
	_, err = io.ReadFull(r.file, data)
	r.Record = Record{string(data[:keyBytes]), data[keyBytes:]}
	return err
}

func (r *run) precedes(other *run) bool {
	return cmp.Or(strings.Compare(r.Key, other.Key), r.number-other.number) < 0
}
