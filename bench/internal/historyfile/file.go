// Package historyfile reads and writes the history of one client process of a benchmark, one record at a time.
//
// Numbers in parentheses are sizes in bytes, and integers are little-endian. A file starts with "VLBH" and version 1
// (4). Each record then has a length (4), a CRC-32C (4) of its payload and all earlier ones, and the payload. That
// starts with a type (1), and the types ascend:
//
//  1. The header occurs once. It is JSON with run (a random id), client (from 1) and clients.
//  2. Client 1 has a seed for each key before the run: a write, its version, and its expiry or 0.
//  3. Transactions are ordered by timestamp, an update before the snapshots. Each has its timestamp, flags
//     (1: snapshot), and lists of reads, ranges and writes.
//  4. The footer occurs once. It is JSON with the figures; see historyFooter in package bench.
//
// In types 2 and 3, numbers are unsigned varints, and strings and lists start with their length.
//
//   - A read is a key, a version, a hash and flags (1: present, 2: the version is unknown).
//   - A range is its start and its end.
//   - A write is a key, a hash and flags (1: delete). With flag 2, the txn.WriteKind, the TTL in milliseconds and the
//     value follow. With flag 4, the lower and the upper bound of an add follow them, in two's complement.
//   - A hash has the value's length plus 1 in its upper 32 bits, and its CRC-32 (IEEE) in the lower. 0 means unknown.
package historyfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

const (
	magic   = "VLBH"
	version = 1

	recordBytesMax = 256 << 20
)

// The types of records, in the order of a file.
const (
	headerRecord byte = iota + 1
	seedRecord
	transactionRecord
	footerRecord
)

// The errors for a file that is not a complete history.
var (
	ErrFormat    = errors.New("not a history file of this version")
	ErrTruncated = errors.New("the history is truncated: its client did not finish, or the copy is incomplete")
	ErrDamaged   = errors.New("the history is damaged")
)

// Seed is a key that existed before the run.
type Seed struct {
	Put              check.Write
	Version, Expires txn.Timestamp
}

// Compare is the order of the transactions in a file: by timestamp, and an update before the snapshots.
func Compare(a, b *check.Transaction) int {
	return cmp.Or(cmp.Compare(a.TS, b.TS), cmp.Compare(flags(a.Snapshot), flags(b.Snapshot)))
}

// checksum continues the checksum of all earlier records, so that none can be lost, repeated or moved.
func checksum(previous uint32, record []byte) uint32 {
	return crc32.Update(previous, crc32.MakeTable(crc32.Castagnoli), record)
}

// Writer writes the seeds and then the transactions. Finish returns the first error.
type Writer struct {
	out    *bufio.Writer // it keeps its first error
	sum    uint32
	buffer []byte
	err    error
}

// NewWriter starts a file with a header, which it encodes as JSON.
func NewWriter(out io.Writer, header any) *Writer {
	w := &Writer{out: bufio.NewWriterSize(out, 1<<16)}
	_, _ = w.out.Write(binary.LittleEndian.AppendUint32([]byte(magic), version))
	w.writeJSON(headerRecord, header)
	return w
}

// Seed writes a key of the initial data.
func (w *Writer) Seed(s Seed) { w.write(appendSeed(append(w.buffer[:0], seedRecord), s)) }

// Transaction writes a transaction without its name, its times and the values that it read.
func (w *Writer) Transaction(t check.Transaction) {
	w.write(appendTransaction(append(w.buffer[:0], transactionRecord), &t))
}

// Finish completes the file with a footer, which it encodes as JSON.
func (w *Writer) Finish(footer any) error {
	w.writeJSON(footerRecord, footer)
	return cmp.Or(w.err, w.out.Flush())
}

func (w *Writer) writeJSON(kind byte, value any) {
	text, err := json.Marshal(value)
	w.err = cmp.Or(w.err, err)
	w.write(append([]byte{kind}, text...))
}

func (w *Writer) write(record []byte) {
	if len(record) > recordBytesMax {
		w.err = fmt.Errorf("a record has %d bytes, the limit is %d", len(record), recordBytesMax)
	}
	if w.err != nil {
		return
	}
	w.buffer, w.sum = record, checksum(w.sum, record)
	prefix := binary.LittleEndian.AppendUint32(w.out.AvailableBuffer(), uint32(len(record)))
	_, _ = w.out.Write(binary.LittleEndian.AppendUint32(prefix, w.sum))
	_, _ = w.out.Write(record)
}

// Reader reads all seeds, then all transactions, and then the footer. After an error it returns no more records, and
// Finish returns the error.
type Reader struct {
	in     *bufio.Reader
	sum    uint32
	number int          // of the current record, from 1
	record bytes.Buffer // the current one, which has not been returned yet
	last   check.Transaction
	err    error
}

// NewReader decodes the header of a file.
func NewReader(in io.Reader, header any) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, 1<<16)}
	var start [8]byte
	n, err := io.ReadFull(r.in, start[:])
	switch found := binary.LittleEndian.Uint32(start[4:]); {
	case n >= len(magic) && string(start[:4]) != magic:
		return nil, ErrFormat
	case err != nil:
		return nil, readError(err)
	case found != version:
		return nil, fmt.Errorf("%w: it has format %d, not %d", ErrFormat, found, version)
	}
	r.advance()
	r.readJSON(headerRecord, header)
	r.advance()
	return r, r.err
}

// Seed returns the next seed, or nil.
func (r *Reader) Seed() *Seed {
	if !r.isAt(seedRecord) {
		return nil
	}
	d := decoder{rest: r.record.Bytes()[1:]}
	seed := d.seed()
	if !r.expect(d.isComplete(), "is not a valid seed") {
		return nil
	}
	r.advance()
	return &seed
}

// Transaction returns the next transaction, or nil.
func (r *Reader) Transaction() *check.Transaction {
	if !r.isAt(transactionRecord) {
		return nil
	}
	d := decoder{rest: r.record.Bytes()[1:]}
	t := d.transaction()
	if !r.expect(d.isComplete() && Compare(&r.last, &t) <= 0, "is not a valid next transaction") {
		return nil
	}
	r.last = t
	r.advance()
	return &t
}

// Finish decodes the footer, which must end the file.
func (r *Reader) Finish(footer any) error {
	r.readJSON(footerRecord, footer)
	_, err := r.in.ReadByte()
	r.expect(errors.Is(err, io.EOF), "is the footer, but more data follows")
	return r.err
}

func (r *Reader) isAt(kind byte) bool { return r.err == nil && r.record.Bytes()[0] == kind }

func (r *Reader) readJSON(kind byte, value any) {
	if r.expect(r.isAt(kind), "has an unexpected type") {
		r.expect(json.Unmarshal(r.record.Bytes()[1:], value) == nil, "has invalid JSON")
	}
}

// expect records a problem of the current record unless ok is set, and reports whether reading can continue.
func (r *Reader) expect(ok bool, problem string) bool {
	if !ok && r.err == nil {
		r.err = fmt.Errorf("%w: record %d %s", ErrDamaged, r.number, problem)
	}
	return r.err == nil
}

// advance reads the next record. The buffer grows with the data that is there, not with the length that it claims.
func (r *Reader) advance() {
	if r.err != nil {
		return
	}
	r.number++
	var prefix [8]byte
	_, err := io.ReadFull(r.in, prefix[:])
	r.err = readError(err)
	size := binary.LittleEndian.Uint32(prefix[:])
	if !r.expect(size > 0 && size <= recordBytesMax, "has an invalid length") {
		return
	}
	r.record.Reset()
	_, err = io.CopyN(&r.record, r.in, int64(size))
	r.sum, r.err = checksum(r.sum, r.record.Bytes()), readError(err)
	r.expect(r.sum == binary.LittleEndian.Uint32(prefix[4:]), "has a wrong checksum")
}

func readError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrTruncated
	}
	return err
}
