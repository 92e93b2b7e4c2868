package history

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/viewline/viewline/txn"
)

// The encoding of base and delta files; see docs/internals/FORMATS.md. A file is a version byte and a sequence of
// entries, each of which starts with a tag. The tag of a write is its txn.WriteKind.
const (
	versionFileFormat = 1

	tagEnd        = 0x00
	tagExtended   = 0x40 // added to the tag of a write that has an expiry or a fingerprint
	tagCompaction = 0x80
	tagBase       = 0x81 // the first entry of a base file
	tagDrop       = 0x82
	tagStore      = 0x83 // the only other entry of a spilled state's base file
)

// fileBufferBytes is the size of the read and write buffers.
const fileBufferBytes = 64 << 10

var errNumber = errors.New("a number is truncated or too large")

// fileEncoder writes a base or delta file.
type fileEncoder struct {
	to      io.Writer
	buffer  []byte
	written int64
	// Timestamps and op-numbers are encoded as differences from those of the previous write.
	ts        txn.Timestamp
	installed txn.OpNumber
}

func newFileEncoder(to io.Writer) *fileEncoder {
	return &fileEncoder{to: to, buffer: []byte{versionFileFormat}}
}

func (e *fileEncoder) base(at basePoint) {
	e.buffer = binary.AppendUvarint(append(e.buffer, tagBase), uint64(at.horizon))
	e.buffer = binary.AppendUvarint(e.buffer, uint64(at.applied))
}

func (e *fileEncoder) store(index [32]byte) {
	e.buffer = append(append(e.buffer, tagStore), index[:]...)
}

func (e *fileEncoder) change(c *change) error {
	switch {
	case c.isCompaction():
		e.buffer = binary.AppendUvarint(append(e.buffer, tagCompaction), uint64(c.TS))
	case c.isDrop():
		e.write(tagDrop, c)
	case c.Expires != 0 || c.Print != 0:
		e.write(byte(c.Kind)|tagExtended, c)
	default:
		e.write(byte(c.Kind), c)
	}
	if len(e.buffer) < fileBufferBytes {
		return nil
	}
	return e.flush()
}

func (e *fileEncoder) write(tag byte, c *change) {
	b := binary.AppendVarint(append(e.buffer, tag), int64(c.TS-e.ts))
	b = binary.AppendVarint(b, int64(c.Installed-e.installed))
	b = append(binary.AppendUvarint(b, uint64(len(c.oid))), c.oid...)
	b = append(binary.AppendUvarint(b, uint64(len(c.Value))), c.Value...)
	if tag&tagExtended != 0 {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Expires)), c.Print)
	}
	e.buffer, e.ts, e.installed = b, c.TS, c.Installed
}

func (e *fileEncoder) flush() error {
	n, err := e.to.Write(e.buffer)
	e.buffer, e.written = e.buffer[:0], e.written+int64(n)
	return err
}

func (e *fileEncoder) end() error {
	e.buffer = append(e.buffer, tagEnd)
	return e.flush()
}

// fileDecoder reads a base or delta file. After the first error, which stays in err, its methods return zero values.
type fileDecoder struct {
	from      io.Reader
	buffer    []byte
	pos       int // of the first unread byte in buffer
	err       error
	ts        txn.Timestamp
	installed txn.OpNumber
}

// newFileBuffer returns a buffer for a fileDecoder. It has room for the longest key.
func newFileBuffer() []byte { return make([]byte, 0, max(fileBufferBytes, txn.OIDBytesMax)) }

// newFileDecoder reads the version byte. Nothing that the decoder returns refers to the buffer.
func newFileDecoder(from io.Reader, buffer []byte) *fileDecoder {
	d := &fileDecoder{from: from, buffer: buffer}
	if format := d.byte(); format != versionFileFormat {
		d.fail(checkpointError("unsupported file version %d (supported: %d)", format, versionFileFormat))
	}
	return d
}

func (d *fileDecoder) fail(err error) {
	if d.err == nil && err != nil {
		d.err = checkpointError("a base or delta file is malformed: %v", err)
		if errors.Is(err, ErrCheckpoint) {
			d.err = err
		}
		d.pos = len(d.buffer)
	}
}

func (d *fileDecoder) base() basePoint {
	if d.byte() != tagBase {
		d.fail(checkpointError("the first file is not a base file"))
	}
	return basePoint{horizon: txn.Timestamp(d.number()), applied: txn.OpNumber(d.number())}
}

// store decodes the rest of a base file, if that names a store.
func (d *fileDecoder) store() (index [32]byte, found bool) {
	if tag := d.peek(1); len(tag) == 0 || tag[0] != tagStore {
		return index, false
	}
	d.byte()
	copy(index[:], d.take(len(index)))
	if d.next(&change{}) {
		d.fail(checkpointError("a base file has both a store and keys"))
	}
	return index, d.err == nil
}

// next decodes the next change into c. It returns false at the end of the file, or after an error.
func (d *fileDecoder) next(c *change) bool {
	tag := d.byte()
	switch kind := txn.WriteKind(tag &^ tagExtended); {
	case tag == tagEnd:
		if len(d.peek(1)) > 0 {
			d.fail(checkpointError("data after the end of a base or delta file"))
		}
		return false
	case tag == tagCompaction:
		*c = change{Version: Version{TS: txn.Timestamp(d.number())}}
	case (kind < txn.Put || kind > txn.SetIfAbsent) && tag != tagDrop:
		d.fail(checkpointError("unknown tag %#x in a base or delta file", tag))
	default:
		d.ts += txn.Timestamp(d.difference())
		d.installed += txn.OpNumber(d.difference())
		*c = change{oid: d.key(), Version: Version{TS: d.ts, Installed: d.installed, Kind: kind, Value: d.value()}}
		if tag == tagDrop {
			c.Kind = 0
		} else if tag&tagExtended != 0 {
			c.Expires, c.Print = txn.Timestamp(d.number()), d.number()
		}
	}
	return d.err == nil
}

// peek returns the unread part of the buffer. That has at least n bytes, unless the file ends or there is an error.
func (d *fileDecoder) peek(n int) []byte {
	if len(d.buffer)-d.pos < n {
		d.refill(n)
	}
	return d.buffer[d.pos:]
}

func (d *fileDecoder) refill(n int) {
	if d.err != nil {
		return
	}
	buffer := d.buffer[:cap(d.buffer)]
	kept := copy(buffer, d.buffer[d.pos:])
	read, err := io.ReadAtLeast(d.from, buffer[kept:], n-kept)
	d.buffer, d.pos = buffer[:kept+read], 0
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		d.fail(err)
	}
}

// take returns the next n bytes, which must fit into the buffer. They are valid until the next read.
func (d *fileDecoder) take(n int) []byte {
	data := d.peek(n)
	if len(data) < n {
		d.fail(io.ErrUnexpectedEOF)
		return nil
	}
	d.pos += n
	return data[:n]
}

func (d *fileDecoder) byte() byte {
	if data := d.take(1); len(data) > 0 {
		return data[0]
	}
	return 0
}

func (d *fileDecoder) number() uint64 {
	n, size := binary.Uvarint(d.peek(binary.MaxVarintLen64))
	if size <= 0 {
		d.fail(errNumber)
		return 0
	}
	d.pos += size
	return n
}

// difference reads what binary.AppendVarint wrote, modulo 2^64.
func (d *fileDecoder) difference() uint64 {
	n := d.number()
	return n>>1 ^ -(n & 1)
}

func (d *fileDecoder) length(limit int) int {
	n := d.number()
	if n > uint64(limit) {
		d.fail(checkpointError("a key or value of %d bytes exceeds the limit of %d", n, limit))
	}
	if d.err != nil {
		return 0
	}
	return int(n)
}

func (d *fileDecoder) key() string {
	oid := string(d.take(d.length(txn.OIDBytesMax)))
	d.fail(txn.CheckOID(oid))
	return oid
}

// value returns a value in memory of its own, so that it keeps no other value alive.
func (d *fileDecoder) value() []byte {
	n := d.length(txn.ValueBytesMax)
	if n == 0 {
		return nil
	}
	unread := d.buffer[d.pos:]
	value := make([]byte, n)
	copy(value, unread) // directly after make, which then does not clear the memory
	buffered := min(n, len(unread))
	d.pos += buffered
	if buffered < n {
		_, err := io.ReadFull(d.from, value[buffered:])
		d.fail(err)
	}
	return value
}
