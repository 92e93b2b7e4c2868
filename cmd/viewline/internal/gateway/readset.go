package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// readSet is the keys and ranges that a read covered, and a fingerprint of what it found. The API calls it "seen". It
// needs no signature, because a commit repeats the reads with the caller's own grants.
type readSet struct {
	keys   []string
	ranges []readRange
	sum    [sha256.Size]byte
}

type readRange struct {
	clerk.Range
	reverse, keysOnly bool
}

// objectReader is a transaction or a snapshot.
type objectReader interface {
	clerk.Reader
	Objects(ctx context.Context, keys ...string) (map[string]clerk.Object, error)
}

// validate repeats the reads, and returns a conflict if their result has changed. In a transaction, the shards validate
// them at commit, which also excludes phantoms. scanned is the memory that it then needs for the ranges.
func (s *readSet) validate(ctx context.Context, from objectReader) (scanned int, err error) {
	found := newFindings()
	objects, err := from.Objects(callopt.WithSplitReads(ctx, false), s.keys...)
	if err != nil {
		return 0, err
	}
	for _, key := range s.keys {
		object, present := objects[key]
		object.OID = key
		found.add(object, present)
	}
	for _, r := range s.ranges {
		scanned += len(r.From) + len(r.To) + keyOverheadBytes
		for object, err := range from.Scan(ctx, r.Range, clerk.ScanOptions{Reverse: r.reverse, KeysOnly: r.keysOnly}) {
			if err != nil {
				return 0, err
			}
			scanned += len(object.OID) + keyOverheadBytes
			found.add(object, !r.keysOnly)
		}
		found.endRange()
	}
	if found.sum() != s.sum {
		return scanned, errorf(codeConflict, "a key or range has changed since it was read; "+
			"retry the transaction from its first read (the read covered %s)", s.summary())
	}
	return scanned, nil
}

// summary names the first keys and ranges. The fingerprint does not tell which of them have changed.
func (s *readSet) summary() string {
	const namesMax = 3
	var names []string
	for _, key := range s.keys[:min(len(s.keys), namesMax)] {
		names = append(names, keytext.Quote(key))
	}
	for _, r := range s.ranges[:min(len(s.ranges), namesMax-len(names))] {
		names = append(names, "the range from "+keytext.Quote(r.From))
	}
	if more := len(s.keys) + len(s.ranges) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// The text form of a readSet is the unpadded base64url of: the version, the fingerprint, and an entry for each key and
// range. An entry is a byte of flags, and one or two strings that are prefixed with their length.
const readSetVersion = 1

const (
	flagRange = 1 << iota
	flagReverse
	flagKeysOnly
)

var errReadSet = errors.New("seen must be a list of unchanged strings from responses of /v1/read")

func appendString(data []byte, s string) []byte {
	return append(binary.AppendUvarint(data, uint64(len(s))), s...)
}

// MarshalText implements encoding.TextMarshaler.
func (s *readSet) MarshalText() ([]byte, error) {
	data := append([]byte{readSetVersion}, s.sum[:]...)
	for _, key := range s.keys {
		data = appendString(append(data, 0), key)
	}
	for _, r := range s.ranges {
		flags := byte(flagRange)
		if r.reverse {
			flags |= flagReverse
		}
		if r.keysOnly {
			flags |= flagKeysOnly
		}
		data = appendString(appendString(append(data, flags), r.From), r.To)
	}
	return base64.RawURLEncoding.AppendEncode(nil, data), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *readSet) UnmarshalText(text []byte) error {
	data, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil || len(data) < 1+sha256.Size || data[0] != readSetVersion {
		return errReadSet
	}
	*s, data = readSet{sum: [sha256.Size]byte(data[1:])}, data[1+sha256.Size:]
	valid := true
	next := func() (field string) {
		length, n := binary.Uvarint(data)
		if valid = valid && n > 0 && length <= uint64(len(data)-n); valid {
			field, data = string(data[n:n+int(length)]), data[n+int(length):]
		}
		return field
	}
	for len(data) > 0 {
		flags := data[0]
		data = data[1:]
		if flags == 0 {
			key := next()
			s.keys, valid = append(s.keys, key), valid && txn.CheckOID(key) == nil
		} else {
			r := readRange{clerk.Range{From: next(), To: next()}, flags&flagReverse != 0, flags&flagKeysOnly != 0}
			s.ranges, valid = append(s.ranges, r), valid && flags&^(flagReverse|flagKeysOnly) == flagRange && r.Check() == nil
		}
		if !valid || len(s.keys) > txn.KeysMax || len(s.ranges) > txn.RangesMax {
			return errReadSet
		}
	}
	return nil
}
