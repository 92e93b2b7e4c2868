package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

type entryKind uint8

const (
	entryUnread entryKind = iota // stands for a record until the merge reaches its first key
	// A record deletes the keys between these two that it does not name.
	entryRangeStart
	entryRangeEnd
	entryPresent
	entryAbsent
	entryUnchanged
)

// entry is an object of a record, or a bound of its range.
type entry struct {
	kind    entryKind
	key     string
	hash    uint64 // of the value; in ReadSorted, its offset
	expires txn.Timestamp
	// record and object are its position in the chain, and are not encoded.
	record, object int
}

// entryBytes is the size of an encoded entry without its key.
const entryBytes = 21

func (e *entry) appendTo(data []byte) []byte {
	data = binary.LittleEndian.AppendUint64(append(data, byte(e.kind)), e.hash)
	data = binary.LittleEndian.AppendUint64(data, uint64(e.expires))
	return append(binary.LittleEndian.AppendUint32(data, uint32(len(e.key))), e.key...)
}

// cursorBytes limits the buffer of a cursor. Many small records can span the same key, so those get a smaller one.
const cursorBytes = 4096

// cursor is the current entry of a record.
type cursor struct {
	entry
	reader *bufio.Reader
	buffer []byte
}

// advance reads the next entry, or returns io.EOF.
func (c *cursor) advance() error {
	if c.kind >= entryPresent {
		c.object++
	}
	if err := c.fill(entryBytes); err != nil {
		return err
	}
	c.kind, c.hash = entryKind(c.buffer[0]), binary.LittleEndian.Uint64(c.buffer[1:])
	c.expires = txn.Timestamp(binary.LittleEndian.Uint64(c.buffer[9:]))
	err := c.fill(int(binary.LittleEndian.Uint32(c.buffer[17:])))
	c.key = string(c.buffer)
	return err
}

func (c *cursor) fill(size int) error {
	c.buffer = slices.Grow(c.buffer[:0], size)[:size]
	_, err := io.ReadFull(c.reader, c.buffer)
	return err
}

// precedes orders cursors by key, and then as the chain does.
func (c *cursor) precedes(other *cursor) bool {
	return cmp.Or(strings.Compare(c.key, other.key), c.record-other.record) < 0
}

// merger iterates over the final state of an index in key order. It reads each record once, and has a buffer only for
// those that span the current key.
type merger struct {
	index    *index
	cursors  *btree.BTreeG[*cursor]
	covering []int // the records whose ranges contain the current key
	naming   []int // the records that name it as unchanged, ascending
	entry    entry // its last value
	err      error
}

func (idx *index) merge() *merger {
	m := &merger{index: idx, cursors: btree.NewBTreeGOptions((*cursor).precedes, btree.Options{NoLocks: true})}
	for n := range idx.records {
		m.cursors.Set(&cursor{entry: entry{key: idx.records[n].firstKey, record: n}})
	}
	return m
}

// next moves to the next key that exists. It returns false at the end, and after an error.
func (m *merger) next(ctx context.Context) bool {
	for m.cursors.Len() > 0 && m.err == nil {
		m.entry, m.naming = entry{}, m.naming[:0]
		c, ok := m.cursors.Min()
		for key := c.key; ok && c.key == key && m.err == nil; c, ok = m.cursors.Min() {
			m.err = m.consume(ctx)
		}
		if m.entry.kind == entryPresent && !slices.ContainsFunc(m.covering, m.deletesEntry) {
			return m.err == nil
		}
	}
	return false
}

// deletesEntry reports whether a covering record follows the current value, and omits its key.
func (m *merger) deletesEntry(record int) bool {
	_, named := slices.BinarySearch(m.naming, record)
	return record > m.entry.record && !named
}

// consume applies the entry of the first cursor, and advances that.
func (m *merger) consume(ctx context.Context) error {
	c, _ := m.cursors.PopMin()
	switch c.kind {
	case entryUnread:
		record := &m.index.records[c.record]
		section := m.index.spool.Section(record.offset, record.size)
		c.reader = bufio.NewReaderSize(section, int(min(record.size, cursorBytes)))
	case entryRangeStart:
		m.covering = append(m.covering, c.record)
	case entryRangeEnd:
		m.covering = slices.DeleteFunc(m.covering, func(record int) bool { return record == c.record })
	case entryPresent, entryAbsent:
		m.entry = c.entry
	case entryUnchanged:
		m.naming = append(m.naming, c.record)
	}
	switch err := c.advance(); {
	case errors.Is(err, io.EOF):
		return ctxerr.Cause(ctx)
	case err != nil:
		return indexError(err)
	}
	m.cursors.Set(c)
	return nil
}
