// Package keys encodes tuples as keys that preserve order: keys sort by the first element of their tuples, then by the
// second, and so on.
//
//	key, err := keys.Pack("seat", 12, true)
//	...
//	err = tx.Put(key, value)
//
// Prefix returns a range for scans and watches. For example, a secondary index by city has one key per person, with the
// city before the name, and is updated in the same transaction as the person's record:
//
//	key, err := keys.Pack("by city", city, name)
//	...
//	rome, err := keys.Prefix("by city", "Rome")
//	...
//	for entry, err := range s.Scan(ctx, rome, clerk.ScanOptions{KeysOnly: true}) {
//		tuple, err := keys.Unpack(entry.OID) // "by city", "Rome", and the name
//		...
//	}
//
// The encoding is that of FoundationDB's tuple layer, so programs in other languages can read and write the same keys.
// Elements of different types sort in this order:
//
//   - nil
//   - []byte
//   - string, which must be valid UTF-8
//   - Tuple, a nested tuple
//   - integers: built-in types and *big.Int, up to 255 bytes. Equal numbers have equal keys, regardless of type.
//   - float32, then float64. Negative zero sorts before zero, and a NaN first or last.
//   - false, then true
//   - UUID
//
// Pack converts some other types, and Unpack returns what they were converted to:
//
//   - A named type, such as `type ID int64` or time.Duration, is encoded as its underlying type.
//   - A byte array is a UUID if it has 16 bytes, and otherwise a []byte.
//   - A time.Time is the integer number of nanoseconds since the Unix epoch, whatever its location: time.Unix(0, n) converts it back.
//
// `viewline --key-format text` prints and accepts these keys as tuples, such as ("seat",12,true).
package keys

import (
	"errors"

	"github.com/viewline/viewline/txn"
)

// Tuple is a list of elements. The package comment lists their allowed types.
type Tuple []any

// UUID is an element of 16 bytes.
type UUID [16]byte

// DepthMax is the maximum nesting depth of tuples in a key.
const DepthMax = 32

// Errors of Pack, Append, Prefix, Range and Unpack. For a key longer than txn.OIDBytesMax, they return a
// *txn.LimitError.
var (
	// ErrType means that an element has an unsupported type, or that a key contains an unknown type code.
	ErrType = errors.New("keys: unknown type")
	// ErrText means that a string is not valid UTF-8. Use a []byte for arbitrary bytes.
	ErrText = errors.New("keys: text is not UTF-8")
	// ErrDepth means that tuples are nested deeper than DepthMax.
	ErrDepth = errors.New("keys: tuples are nested too deeply")
	// ErrTruncated means that a key ends in the middle of an element.
	ErrTruncated = errors.New("keys: truncated")
	// ErrOverlong means that an integer is not encoded in its shortest form. Rejecting such keys gives each tuple
	// exactly one key.
	ErrOverlong = errors.New("keys: overlong integer encoding")
)

// The type codes, which are the first byte of each element. A zero byte that does not end its element is followed by
// escape, which is not a type code.
const (
	codeNil         = 0x00
	codeBytes       = 0x01
	codeText        = 0x02
	codeTuple       = 0x05
	codeBigNegative = 0x0b // negative integers of more than 8 bytes
	codeZero        = 0x14 // 0; for other integers, the length in bytes is added, or subtracted if they are negative
	codeBigPositive = 0x1d // positive integers of more than 8 bytes
	codeFloat32     = 0x20
	codeFloat64     = 0x21
	codeFalse       = 0x26
	codeTrue        = 0x27
	codeUUID        = 0x30
	end             = 0x00
	escape          = 0xff
)

// shortBytes is the maximum size of an integer whose length is encoded in its type code.
const shortBytes = 8

// checkLength returns a *txn.LimitError if a key of this length is too long.
func checkLength(bytes int) error {
	if bytes > txn.OIDBytesMax {
		return &txn.LimitError{Name: "oid in bytes", Limit: txn.OIDBytesMax, Actual: uint64(bytes)}
	}
	return nil
}
