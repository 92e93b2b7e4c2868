package packed

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// hashBytesPerUnit is the number of bytes whose hash counts as one unit of work.
const hashBytesPerUnit = 1024

// Builder makes a run incrementally, so that no call takes long. Call Add for each decision, then Step until it returns
// the run.
type Builder struct {
	run    Run
	sorted opaque.Tree[sortEntry]
	hint   btree.PathHint // ids of one clerk arrive almost in order
	rows   []builderRow   // by rank
	maxOp  txn.OpNumber

	shapeIndex map[string]uint16 // by encoding
	shapeTable []byte
	clerkTable []byte

	// Step makes three passes: it sorts the rows, packs them and hashes the result.
	order        []sortEntry // the rows sorted so far
	low          uint64      // the first sequence number of the current clerk
	packed       int         // rows
	hashed       int         // bytes
	sequenceSpan uint64      // the largest distance between two sequence numbers of a clerk
	hash         hash.Hash
}

type sortEntry struct {
	id   txn.TxnID
	rank uint16
}

type builderRow struct {
	ts    txn.Timestamp
	op    txn.OpNumber
	shape uint16
}

// NewBuilder returns a builder with space for the given number of decisions.
func NewBuilder(rows int) *Builder {
	return &Builder{
		sorted: opaque.NewTree(func(a, b sortEntry) bool { return a.id.Compare(b.id) < 0 }),
		rows:   make([]builderRow, 0, rows), order: make([]sortEntry, 0, rows), shapeIndex: map[string]uint16{}, hash: sha256.New(),
	}
}

// Len returns the number of decisions added.
func (b *Builder) Len() int { return len(b.rows) }

// Add adds a decision, unless the builder has one with the same id. Timestamps must not descend, and Len must be below
// RowsMax.
func (b *Builder) Add(d Decision) {
	entry := sortEntry{id: d.Attempt.ID, rank: uint16(len(b.rows))}
	if earlier, replaced := opaque.Unwrap(b.sorted).SetHint(entry, &b.hint); replaced {
		opaque.Unwrap(b.sorted).Set(earlier)
		return
	}
	if len(b.rows) == 0 {
		b.run.minTS, b.run.minOp = d.Attempt.TS, d.Op
	}
	b.run.minOp, b.maxOp = min(b.run.minOp, d.Op), max(b.maxOp, d.Op)
	b.rows = append(b.rows, builderRow{ts: d.Attempt.TS, op: d.Op, shape: b.internShape(d)})
}

// internShape returns the index of a decision's shape, and adds the shape if it is new.
func (b *Builder) internShape(d Decision) uint16 {
	known := len(b.shapeTable)
	b.shapeTable = appendShape(b.shapeTable, &d)
	if index, ok := b.shapeIndex[string(b.shapeTable[known:])]; ok {
		b.shapeTable = b.shapeTable[:known]
		return index
	}
	index := uint16(len(b.run.shapes))
	b.shapeIndex[string(b.shapeTable[known:])] = index
	d.Participants = slices.Clone(d.Participants) // it may be part of a larger allocation
	b.run.shapes = append(b.run.shapes, d)
	return index
}

func appendShape(data []byte, d *Decision) []byte {
	var flags byte
	if d.Ended {
		flags |= flagEnded
	}
	if d.Closed {
		flags |= flagClosed
	}
	data = binary.LittleEndian.AppendUint32(data, uint32(d.Attempt.ID.Home))
	data = binary.LittleEndian.AppendUint32(data, d.Attempt.Number)
	data = append(data, byte(d.Status), byte(d.Reason), flags)
	data = binary.LittleEndian.AppendUint16(data, uint16(len(d.Participants)))
	for _, shard := range d.Participants {
		data = binary.LittleEndian.AppendUint32(data, uint32(shard))
	}
	return data
}

// Step does about as much work as the given number of calls of Add. It returns the run when that is complete, and nil
// before. Len must be at least 1.
func (b *Builder) Step(units int) *Run {
	switch {
	case len(b.order) < len(b.rows):
		b.sortRows(units)
	case b.packed < len(b.rows):
		b.packRows(units)
	default:
		rest := b.run.data[b.hashed:]
		rest = rest[:min(len(rest), units*hashBytesPerUnit)]
		b.hash.Write(rest)
		b.hashed += len(rest)
		if b.hashed == len(b.run.data) {
			run := b.run // a copy does not keep the builder alive
			b.hash.Sum(run.sum[:0])
			return &run
		}
	}
	return nil
}

// startsClerk reports whether a sorted row is the first of its clerk.
func (b *Builder) startsClerk(row int) bool {
	return row == 0 || b.order[row].id.Clerk != b.order[row-1].id.Clerk
}

// sortRows moves rows from the tree to order, and builds the clerk table.
func (b *Builder) sortRows(count int) {
	for range min(count, opaque.Unwrap(b.sorted).Len()) {
		entry, _ := opaque.Unwrap(b.sorted).PopMin()
		row := len(b.order)
		b.order = append(b.order, entry)
		if b.startsClerk(row) {
			b.low = entry.id.Sequence
			b.clerkTable = append(b.clerkTable, entry.id.Clerk[:]...)
			b.clerkTable = binary.LittleEndian.AppendUint64(b.clerkTable, b.low)
			b.clerkTable = binary.LittleEndian.AppendUint16(b.clerkTable, uint16(row))
		}
		b.sequenceSpan = max(b.sequenceSpan, entry.id.Sequence-b.low)
	}
}

// allocate writes everything that precedes the columns.
func (b *Builder) allocate() {
	r := &b.run
	r.rows, r.clerks, r.shapeCount = len(b.rows), len(b.clerkTable)/clerkBytes, len(r.shapes)
	r.sequenceBits, r.opBits = widthOf(b.sequenceSpan), widthOf(uint64(b.maxOp-r.minOp))
	r.tsBits = widthOf(uint64(b.rows[r.rows-1].ts - r.minTS))
	data := make([]byte, 0, headerBytes+len(b.clerkTable)+len(b.shapeTable)+r.tailBytes())
	data = append(append(data, magic...), version, r.sequenceBits, r.tsBits, r.opBits)
	for _, count := range []int{r.rows, r.clerks, r.shapeCount} {
		data = binary.LittleEndian.AppendUint32(data, uint32(count))
	}
	data = binary.LittleEndian.AppendUint64(data, uint64(r.minTS))
	data = binary.LittleEndian.AppendUint64(data, uint64(r.minOp))
	data = append(append(data, b.clerkTable...), b.shapeTable...)
	r.setData(data[:cap(data)])
}

func (b *Builder) packRows(count int) {
	if b.packed == 0 {
		b.allocate()
	}
	r := &b.run
	for end := min(b.packed+count, r.rows); b.packed < end; b.packed++ {
		row, entry := b.packed, b.order[b.packed]
		if b.startsClerk(row) {
			b.low = entry.id.Sequence
		}
		fields := b.rows[entry.rank]
		r.sequence.put(row, entry.id.Sequence-b.low)
		r.ts.put(row, uint64(fields.ts-r.minTS))
		r.op.put(row, uint64(fields.op-r.minOp))
		r.shape.put(row, uint64(fields.shape))
		r.byTime.put(int(entry.rank), uint64(row))
	}
}
