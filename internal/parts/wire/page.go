package wire

import (
	"encoding/binary"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/txn"
)

// A packed page is the result of a scan as one byte string, which both sides handle without an allocation per key. The
// keys are stored apart from the values, so that a key that a caller keeps does not keep values alive.
// docs/internals/FORMATS.md has the layout.

// PageEntry is a key of a packed page. A page without values has only OID.
type PageEntry struct {
	OID              string
	Value            []byte
	Version, Expires txn.Timestamp
	Fingerprint      uint64
}

// stampsBytes is the size of an entry's version and fingerprint.
const stampsBytes = 16

// PackPage encodes count entries. It calls entry several times for each index.
func PackPage(count int, keysOnly bool, entry func(index int) PageEntry) []byte {
	var keyBytes, entryBytes int
	for i := range count {
		e := entry(i)
		keyBytes += len(e.OID)
		entryBytes += protowire.SizeVarint(uint64(len(e.OID)))
		if !keysOnly {
			entryBytes += stampsBytes + protowire.SizeVarint(uint64(e.Expires)) + protowire.SizeBytes(len(e.Value))
		}
	}
	page := make([]byte, 0, protowire.SizeVarint(uint64(count))+protowire.SizeBytes(keyBytes)+entryBytes)
	page = binary.AppendUvarint(page, uint64(count))
	page = binary.AppendUvarint(page, uint64(keyBytes))
	keys := page[len(page):] // filled in place, beside the entries
	page = page[:len(page)+keyBytes]
	for i := range count {
		e := entry(i)
		keys = append(keys, e.OID...)
		page = binary.AppendUvarint(page, uint64(len(e.OID)))
		if !keysOnly {
			page = binary.LittleEndian.AppendUint64(page, uint64(e.Version))
			page = binary.LittleEndian.AppendUint64(page, e.Fingerprint)
			page = binary.AppendUvarint(page, uint64(e.Expires))
			page = protowire.AppendBytes(page, e.Value)
		}
	}
	return page
}

// UnpackPage decodes the result of PackPage, and converts each entry. Its error is an ErrMalformed.
//
// The keys share one new string. The values share the memory of page: they are never nil, and have no spare capacity.
func UnpackPage[T any](page []byte, keysOnly bool, convert func(PageEntry) T) ([]T, error) {
	r := pageReader{rest: page}
	count := r.number()
	keys := string(r.take(r.number()))
	if r.isShort || count > uint64(min(len(keys), len(r.rest))) { // an entry has at least one byte in each
		return nil, fmt.Errorf("%w: a page of %d bytes is too short for its keys", ErrMalformed, len(page))
	}
	entries := make([]T, count)
	for i := range entries {
		size := r.number()
		var e PageEntry
		if !keysOnly {
			e = r.value()
		}
		if r.isShort || size == 0 || size > uint64(len(keys)) {
			return nil, fmt.Errorf("%w: entry %d of a page has an invalid length", ErrMalformed, i)
		}
		e.OID = keys[:size]
		keys = keys[size:]
		entries[i] = convert(e)
	}
	if extra := len(keys) + len(r.rest); extra > 0 {
		return nil, fmt.Errorf("%w: a page has %d bytes beyond its %d entries", ErrMalformed, extra, count)
	}
	return entries, nil
}

// PackCount encodes a page that ends after its number of keys.
func PackCount(count int) []byte { return binary.AppendUvarint(nil, uint64(count)) }

// UnpackCount returns the number of keys in the result of PackCount or PackPage. Its error is an ErrMalformed.
func UnpackCount(page []byte) (int, error) {
	r := pageReader{rest: page}
	count := r.number()
	if r.isShort || count > math.MaxInt32 {
		return 0, fmt.Errorf("%w: a page does not begin with its number of keys", ErrMalformed)
	}
	return int(count), nil
}

// pageReader consumes a packed page. Once isShort is set, its results are arbitrary.
type pageReader struct {
	rest    []byte
	isShort bool
}

func (r *pageReader) number() uint64 {
	number, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.isShort = true
		return 0
	}
	r.rest = r.rest[size:]
	return number
}

func (r *pageReader) take(size uint64) []byte {
	if size > uint64(len(r.rest)) {
		r.isShort = true
		return nil
	}
	taken := r.rest[:size:size]
	r.rest = r.rest[size:]
	return taken
}

// value consumes the part of an entry that follows the length of its key.
func (r *pageReader) value() (e PageEntry) {
	if stamps := r.take(stampsBytes); stamps != nil {
		e.Version = txn.Timestamp(binary.LittleEndian.Uint64(stamps))
		e.Fingerprint = binary.LittleEndian.Uint64(stamps[8:])
	}
	e.Expires = txn.Timestamp(r.number())
	e.Value = r.take(r.number())
	return e
}
