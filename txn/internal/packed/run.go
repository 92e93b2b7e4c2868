// Package packed stores transaction decisions in immutable, bit-packed runs of about 12 bytes per decision. A run has
// the same bytes in memory and in a checkpoint file; docs/internals/FORMATS.md describes them.
package packed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"sort"

	"github.com/viewline/viewline/txn"
)

// RowsMax is the largest number of decisions in a run.
const RowsMax = 1 << 16

const (
	magic   = "VLDR"
	version = 1

	headerBytes = 36
	clerkBytes  = 26 // id, first sequence number, first row
	shapeBytes  = 13 // without the participants
	// paddingBytes follow the last column, so that a value can be read with one 8-byte load.
	paddingBytes = 8

	flagEnded, flagClosed = 1, 2
)

// Decision is one row of a run.
type Decision struct {
	Attempt       txn.Attempt
	Op            txn.OpNumber
	Status        txn.Status
	Reason        txn.Reason
	Ended, Closed bool
	// Participants is nil or has at least two shards. It must not be modified.
	Participants []txn.ShardID
}

// Run is an immutable set of decisions. Its rows ascend by id. The rank of a row is its position in timestamp order.
type Run struct {
	header
	data       []byte
	sum        [sha256.Size]byte
	clerkTable []byte
	// shapes holds the distinct combinations of the fields that have no column. There are usually few.
	shapes []Decision

	sequence, ts, op, shape column // by row
	byTime                  column // the row of each rank
}

// header is the fixed-size start of a run.
type header struct {
	sequenceBits, tsBits, opBits uint8
	rows, clerks, shapeCount     int
	minTS                        txn.Timestamp
	minOp                        txn.OpNumber
}

// column is an array of unsigned integers of a fixed bit width. Its data extends to the end of the run.
type column struct {
	data  []byte
	width uint
}

func (c column) at(i int) uint64 {
	bit := uint(i) * c.width
	offset, shift := bit/8, bit%8
	value := binary.LittleEndian.Uint64(c.data[offset:]) >> shift
	if shift+c.width > 64 {
		value |= uint64(c.data[offset+8]) << (64 - shift)
	}
	return value & (1<<c.width - 1)
}

// put stores a value that fits the width in a position that is still zero.
func (c column) put(i int, value uint64) {
	bit := uint(i) * c.width
	offset, shift := bit/8, bit%8
	binary.LittleEndian.PutUint64(c.data[offset:], binary.LittleEndian.Uint64(c.data[offset:])|value<<shift)
	if shift+c.width > 64 {
		c.data[offset+8] |= byte(value >> (64 - shift))
	}
}

func widthOf(largest uint64) uint8 { return uint8(bits.Len64(largest)) }

func (h *header) widths() [5]uint8 {
	return [...]uint8{h.sequenceBits, h.tsBits, h.opBits, widthOf(uint64(h.shapeCount - 1)), widthOf(uint64(h.rows - 1))}
}

func (h *header) columnBytes(width uint8) int { return (h.rows*int(width) + 7) / 8 }

// tailBytes returns the size of the columns and their padding.
func (h *header) tailBytes() int {
	size := paddingBytes
	for _, width := range h.widths() {
		size += h.columnBytes(width)
	}
	return size
}

// setData locates the clerk table and the columns.
func (r *Run) setData(data []byte) {
	r.data, r.clerkTable = data, data[headerBytes:][:r.clerks*clerkBytes]
	tail, widths := data[len(data)-r.tailBytes():], r.widths()
	for i, c := range []*column{&r.sequence, &r.ts, &r.op, &r.shape, &r.byTime} {
		*c = column{data: tail, width: uint(widths[i])}
		tail = tail[r.columnBytes(widths[i]):]
	}
}

// Data returns the encoded run, which must not be modified.
func (r *Run) Data() []byte { return r.data }

// Sum returns the SHA-256 of Data.
func (r *Run) Sum() [sha256.Size]byte { return r.sum }

// Bytes returns the approximate memory of the run.
func (r *Run) Bytes() int {
	const runBytes, decisionBytes = 400, 88
	decodedShapes := len(r.data) - headerBytes - len(r.clerkTable) - r.tailBytes() + decisionBytes*len(r.shapes)
	return runBytes + len(r.data) + decodedShapes
}

// Len returns the number of rows, which is at least 1.
func (r *Run) Len() int { return r.rows }

// Clerk describes the rows of one clerk.
type Clerk struct {
	ID         txn.ClerkID
	Low, High  uint64 // its smallest and largest sequence number
	First, End int    // its first row, and the row after its last
}

// Clerks returns the number of distinct clerks.
func (r *Run) Clerks() int { return r.clerks }

// Clerk returns the clerk with index i. Clerks ascend by id.
func (r *Run) Clerk(i int) Clerk {
	entry := r.clerkTable[i*clerkBytes:]
	c := Clerk{ID: txn.ClerkID(entry), Low: binary.LittleEndian.Uint64(entry[16:]), First: r.firstRow(i), End: r.firstRow(i + 1)}
	c.High = c.Low + r.sequence.at(c.End-1)
	return c
}

func (r *Run) firstRow(clerk int) int {
	if clerk == r.clerks {
		return r.rows
	}
	return int(binary.LittleEndian.Uint16(r.clerkTable[clerk*clerkBytes+24:]))
}

// ClerkOf returns the clerk of a row.
func (r *Run) ClerkOf(row int) Clerk {
	return r.Clerk(sort.Search(r.clerks, func(i int) bool { return r.firstRow(i+1) > row }))
}

// Row returns the decision in a row of clerk c.
func (r *Run) Row(c Clerk, row int) Decision {
	d := r.shapes[r.shape.at(row)]
	d.Attempt.ID.Clerk, d.Attempt.ID.Sequence = c.ID, c.Low+r.sequence.at(row)
	d.Attempt.TS, d.Op = r.Timestamp(row), r.minOp+txn.OpNumber(r.op.at(row))
	return d
}

// Timestamp returns the timestamp of a row.
func (r *Run) Timestamp(row int) txn.Timestamp { return r.minTS + txn.Timestamp(r.ts.at(row)) }

// RowAt returns the row that has a rank.
func (r *Run) RowAt(rank int) int { return int(r.byTime.at(rank)) }

// Rank returns the number of rows with a timestamp below ts.
func (r *Run) Rank(ts txn.Timestamp) int {
	return sort.Search(r.rows, func(rank int) bool { return r.Timestamp(r.RowAt(rank)) >= ts })
}

// Find returns the row of a transaction and its clerk.
func (r *Run) Find(id txn.TxnID) (c Clerk, row int, found bool) {
	i, found := sort.Find(r.clerks, func(i int) int { return bytes.Compare(id.Clerk[:], r.clerkTable[i*clerkBytes:][:len(id.Clerk)]) })
	if !found {
		return Clerk{}, 0, false
	}
	c = r.Clerk(i)
	i, found = sort.Find(c.End-c.First, func(i int) int {
		row := c.First + i
		return id.Compare(txn.TxnID{Clerk: c.ID, Sequence: c.Low + r.sequence.at(row), Home: r.shapes[r.shape.at(row)].Attempt.ID.Home})
	})
	return c, c.First + i, found
}
