package history

import (
	"bufio"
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
	from      *bufio.Reader
	err       error
	ts        txn.Timestamp
	installed txn.OpNumber
}

// newFileDecoder reads the version byte.
func newFileDecoder(from *bufio.Reader) *fileDecoder {
	d := &fileDecoder{from: from}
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
	if tag, err := d.from.Peek(1); err != nil || tag[0] != tagStore {
		return index, false
	}
	d.byte()
	_, err := io.ReadFull(d.from, index[:])
	d.fail(err)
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
		if _, err := d.from.ReadByte(); !errors.Is(err, io.EOF) {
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

func (d *fileDecoder) byte() byte {
	if d.err != nil {
		return 0
	}
	b, err := d.from.ReadByte()
	d.fail(err)
	return b
}

func (d *fileDecoder) number() uint64 {
	if d.err != nil {
		return 0
	}
	n, err := binary.ReadUvarint(d.from)
	d.fail(err)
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
	data, err := d.from.Peek(d.length(txn.OIDBytesMax))
	d.fail(err)
	oid := string(data)
	_, _ = d.from.Discard(len(data)) // they are buffered
	d.fail(txn.CheckOID(oid))
	return oid
}

func (d *fileDecoder) value() []byte {
	n := d.length(txn.ValueBytesMax)
	if n == 0 {
		return nil
	}
	value := make([]byte, n)
	_, err := io.ReadFull(d.from, value)
	d.fail(err)
	return value
}
