// Package keys makes keys from tuples. The keys are in the order of their tuples: by the first element, then by the
// second, and so on.
//
//	key, err := keys.Pack("seat", 12, true)
//	...
//	err = tx.Put(key, value)
//
// Prefix is for scans and watches. So an index by city is an object for each person, with the city before the name in its key, which is written
// and deleted in the same transaction as the person:
//
//	key, err := keys.Pack("by city", city, name)
//	...
//	rome, err := keys.Prefix("by city", "Rome")
//	...
//	for object, err := range s.Scan(ctx, rome, clerk.ScanOptions{KeysOnly: true}) {
//		tuple, err := keys.Unpack(object.OID) // "by city", "Rome", and the name
//		...
//	}
//
// The format is that of FoundationDB's tuples, so that programs in other languages can read the keys, and write the
// same ones. Elements of different types are in this order:
//
//   - nil
//   - []byte
//   - string, which has to be UTF-8
//   - Tuple, a tuple within the tuple
//   - integers: Go's own types and *big.Int, up to 255 bytes. The same number makes the same key, whatever its type.
//   - float32, then float64. Negative zero is before zero, and a NaN at one of the ends.
//   - false, then true
//   - UUID
//
// Pack converts some other types, and Unpack returns what they were converted to:
//
//   - A named type, such as `type ID int64` or time.Duration, has the key of its underlying type.
//   - A byte array is a UUID if it has 16 bytes, and otherwise a []byte.
//   - A time.Time is the integer number of nanoseconds since the Unix epoch, whatever its location: time.Unix(0, n) converts it back.
//
// `viewline --key-format text` prints and accepts these keys as tuples, such as ("seat",12,true).
package keys

import (
	"errors"

	"github.com/viewline/viewline/txn"
)

// Tuple is a list of elements. Package keys says which types they may have.
type Tuple []any

// UUID is an element of 16 bytes.
type UUID [16]byte

// DepthMax is how deep tuples may be nested in a key.
const DepthMax = 32

// Errors of Pack, Append, Prefix, Range and Unpack. For a key that is longer than an object's may be, the error is a
// *txn.LimitError.
var (
	// ErrType: a tuple has an element of a type that keys cannot have, or a key has one that is not known here.
	ErrType = errors.New("keys: unknown type")
	// ErrText: a string is not UTF-8. Use a []byte for other bytes.
	ErrText = errors.New("keys: text is not UTF-8")
	// ErrDepth: tuples are nested deeper than DepthMax.
	ErrDepth = errors.New("keys: tuples are nested too deep")
	// ErrTruncated: a key ends within an element.
	ErrTruncated = errors.New("keys: truncated")
	// ErrOverlong: a key has an integer in more bytes than it needs. This package writes no such keys, and a tuple has only one
	// key.
	ErrOverlong = errors.New("keys: integer in too many bytes")
)

// The first byte of each element. The escape follows a zero byte that does not end its element; no type has it.
const (
	codeNil     = 0x00
	codeBytes   = 0x01
	codeText    = 0x02
	codeTuple   = 0x05
	codeLeast   = 0x0b // negative integers of more than 8 bytes
	codeZero    = 0x14 // 0; other integers have their length in bytes added, or subtracted if they are negative
	codeMost    = 0x1d // positive integers of more than 8 bytes
	codeFloat32 = 0x20
	codeFloat64 = 0x21
	codeFalse   = 0x26
	codeTrue    = 0x27
	codeUUID    = 0x30
	end         = 0x00
	escape      = 0xff
)

// shortBytes is the size of the integers whose length is in their first byte.
const shortBytes = 8

// checkLength returns a *txn.LimitError if no key may have this many bytes.
func checkLength(bytes int) error {
	if bytes > txn.OIDBytesMax {
		return &txn.LimitError{Name: "oid in bytes", Limit: txn.OIDBytesMax, Actual: uint64(bytes)}
	}
	return nil
}
