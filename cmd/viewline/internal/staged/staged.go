// Package staged holds back the records of an import that belong to tables and trees, and writes them only if each
// table and tree is consistent afterwards.
//
// A check merges the records with the stored keys (check.go), and judges the result by the rules of its format
// (table.go, tree.go). It works on sorted streams, so its memory does not grow with the data. write.go has the steps
// that use the cluster.
package staged

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/sorter"
	"github.com/viewline/viewline/txn"
)

const (
	sortBytesMax = 32 << 20
	// headerBytes precede a record's value in the sorter: its expiry, and the length of its structure's prefix.
	headerBytes = 8 + 2
)

var (
	// ErrInconsistent means that the keys of a table or tree do not agree with each other.
	ErrInconsistent = errors.New("the result of the import is inconsistent")
	// ErrNotAtomic means that an interruption or another writer could damage the content of a table or tree.
	ErrNotAtomic = errors.New("it has other content, and is too large to be changed in one transaction")
)

// Set is the held records.
type Set struct {
	records *sorter.Sorter
	count   int64
	wrote   bool
	keysMax int // of a structure that one transaction imports
}

// New returns an empty Set, which the caller must close.
func New() *Set { return &Set{records: sorter.New(sortBytesMax), keysMax: txn.KeysMax} }

// Close discards the records.
func (s *Set) Close() { s.records.Close() }

// Len returns the number of records.
func (s *Set) Len() int64 { return s.count }

// Wrote reports whether Import may have changed a key.
func (s *Set) Wrote() bool { return s.wrote }

// Add holds a record of a structure. Of the records with one key, the last counts.
//
// The key in the sorter has the number of the record's section after the structure's prefix.
func (s *Set) Add(of linked.Structure, record clerk.Object) error {
	s.count++
	prefix := of.Range().From
	section := byte(0)
	if !sectionsOf(of)[0].Contains(record.OID) {
		section = 1
	}
	value := make([]byte, 0, headerBytes+len(record.Value))
	value = binary.BigEndian.AppendUint64(value, uint64(record.Expires))
	value = binary.BigEndian.AppendUint16(value, uint16(len(prefix)))
	return s.records.Add(prefix+string(section)+record.OID[len(prefix):], append(value, record.Value...))
}

// decode is the inverse of Add.
func decode(held sorter.Record) (prefix string, record clerk.Object) {
	prefix = held.Key[:binary.BigEndian.Uint16(held.Value[8:])]
	return prefix, clerk.Object{
		OID:     prefix + held.Key[len(prefix)+1:],
		Value:   held.Value[headerBytes:],
		Expires: txn.Timestamp(binary.BigEndian.Uint64(held.Value)),
	}
}

// sectionsOf returns the ranges of a structure in the order of a check, which needs a table's definition first.
func sectionsOf(of linked.Structure) []clerk.Range {
	all := of.Range()
	if of.Kind == linked.Tree {
		return []clerk.Range{all}
	}
	definition := all.From + schemaElement
	return []clerk.Range{{From: definition, To: all.To}, {From: all.From, To: definition}}
}

// each calls do for every structure, with the last record of each key, in the order of the sections. do can iterate
// over the records once.
func (s *Set) each(do func(linked.Structure, iter.Seq[clerk.Object]) error) error {
	reader := s.records.Read()
	for first, ok := reader.Peek(); ok; first, ok = reader.Peek() {
		prefix, record := decode(first)
		of, _ := linked.Of(record.OID)
		records := recordsUnder(reader, strings.Clone(prefix))
		err := do(of, records)
		if err = cmp.Or(reader.Err(), err); err != nil {
			return fmt.Errorf("%v: %w", of, err)
		}
		for range records { // skips those that do has not read
		}
	}
	return reader.Err()
}

func recordsUnder(reader *sorter.Reader, prefix string) iter.Seq[clerk.Object] {
	return func(yield func(clerk.Object) bool) {
		for held, ok := reader.Peek(); ok; held, ok = reader.Peek() {
			own, record := decode(held)
			if own != prefix {
				return
			}
			reader.Skip()
			next, hasNext := reader.Peek()
			if isLast := !hasNext || next.Key != held.Key; isLast && !yield(record) {
				return
			}
		}
	}
}
