package packed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/viewline/viewline/txn"
)

// ErrMalformed matches every error of Decode.
var ErrMalformed = errors.New("malformed decision run")

func malformed(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, arguments...))
}

// Decode validates an encoded run and returns it. The run keeps data, which must not be modified.
func Decode(data []byte) (*Run, error) {
	h, err := decodeHeader(data)
	if err != nil {
		return nil, err
	}
	start, end := headerBytes+h.clerks*clerkBytes, len(data)-h.tailBytes()
	if end < start {
		return nil, malformed("%d bytes are too few for %d rows of %d clerks", len(data), h.rows, h.clerks)
	}
	r := &Run{header: h}
	if r.shapes, err = decodeShapes(data[start:end], h.shapeCount); err != nil {
		return nil, err
	}
	r.setData(data)
	if err := r.checkRows(); err != nil {
		return nil, err
	}
	if err := r.checkRanks(); err != nil {
		return nil, err
	}
	r.sum = sha256.Sum256(data)
	return r, nil
}

func decodeHeader(data []byte) (header, error) {
	if len(data) < headerBytes || string(data[:len(magic)]) != magic {
		return header{}, malformed("no header")
	}
	if data[4] != version {
		return header{}, malformed("unsupported version %d (supported: %d)", data[4], version)
	}
	rows, clerks, shapes := binary.LittleEndian.Uint32(data[8:]), binary.LittleEndian.Uint32(data[12:]), binary.LittleEndian.Uint32(data[16:])
	h := header{
		sequenceBits: data[5], tsBits: data[6], opBits: data[7], rows: int(rows), clerks: int(clerks), shapeCount: int(shapes),
		minTS: txn.Timestamp(binary.LittleEndian.Uint64(data[20:])), minOp: txn.OpNumber(binary.LittleEndian.Uint64(data[28:])),
	}
	switch {
	case rows > RowsMax || min(clerks, shapes) == 0 || max(clerks, shapes) > rows:
		return header{}, malformed("%d rows, %d clerks and %d shapes", rows, clerks, shapes)
	case max(h.sequenceBits, h.tsBits, h.opBits) > 64:
		return header{}, malformed("a column is wider than 64 bits")
	case h.minTS == 0:
		return header{}, malformed("timestamp 0")
	}
	return h, nil
}

func decodeShapes(data []byte, count int) ([]Decision, error) {
	var shapes []Decision
	for i := range count {
		if len(data) < shapeBytes {
			return nil, malformed("shape %d is truncated", i)
		}
		flags, participants := data[10], int(binary.LittleEndian.Uint16(data[11:]))
		d := Decision{
			Attempt: txn.Attempt{ID: txn.TxnID{Home: txn.ShardID(binary.LittleEndian.Uint32(data))}, Number: binary.LittleEndian.Uint32(data[4:])},
			Status:  txn.Status(data[8]), Reason: txn.Reason(data[9]), Ended: flags&flagEnded != 0, Closed: flags&flagClosed != 0,
		}
		data = data[shapeBytes:]
		switch {
		case len(data) < 4*participants:
			return nil, malformed("shape %d is truncated", i)
		case d.Attempt.ID.Home == 0, d.Attempt.Number == 0, d.Status != txn.StatusCommitted && d.Status != txn.StatusAborted,
			d.Reason > txn.ReasonMax, flags&^(flagEnded|flagClosed) != 0, participants == 1, participants > txn.ParticipantsMax:
			return nil, malformed("shape %d is invalid", i)
		}
		for range participants {
			d.Participants, data = append(d.Participants, txn.ShardID(binary.LittleEndian.Uint32(data))), data[4:]
		}
		shapes = append(shapes, d)
	}
	if len(data) > 0 {
		return nil, malformed("%d bytes after the last shape", len(data))
	}
	return shapes, nil
}

// checkRows checks that the clerks partition the rows, that ids ascend and that no field overflows.
func (r *Run) checkRows() error {
	var last txn.TxnID
	for i := range r.clerks {
		if first, end := r.firstRow(i), r.firstRow(i+1); first >= end || end > r.rows || i == 0 && first > 0 {
			return malformed("clerk %d has rows %d to %d", i, first, end)
		}
		c := r.Clerk(i)
		if i > 0 && bytes.Compare(last.Clerk[:], c.ID[:]) >= 0 || r.sequence.at(c.First) != 0 {
			return malformed("clerk %d is out of order, or lacks its first sequence number", i)
		}
		for row := c.First; row < c.End; row++ {
			if r.shape.at(row) >= uint64(r.shapeCount) {
				return malformed("row %d has an unknown shape", row)
			}
			d := r.Row(c, row)
			if row > c.First && last.Compare(d.Attempt.ID) >= 0 || d.Attempt.TS < r.minTS || d.Op < r.minOp {
				return malformed("row %d is out of order or out of range", row)
			}
			last = d.Attempt.ID
		}
	}
	return nil
}

// checkRanks checks that byTime is a permutation that sorts the rows by timestamp.
func (r *Run) checkRanks() error {
	seen, last := make([]bool, r.rows), txn.Timestamp(0)
	for rank := range r.rows {
		row := r.RowAt(rank)
		if row >= r.rows || seen[row] || r.Timestamp(row) < last {
			return malformed("rank %d is out of order", rank)
		}
		seen[row], last = true, r.Timestamp(row)
	}
	return nil
}
