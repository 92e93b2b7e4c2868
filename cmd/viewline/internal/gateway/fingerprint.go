package gateway

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/viewline/viewline/clerk"
)

// fingerprint hashes a sequence of items. Its encoding is unambiguous: different sequences hash different bytes.
type fingerprint struct {
	hash   hash.Hash
	header []byte // reused for the bytes between the values
}

func newFingerprint() *fingerprint { return &fingerprint{hash: sha256.New()} }

func (f *fingerprint) addItem(key string, value []byte, hasValue bool) {
	if !hasValue {
		f.addHeader(appendString(append(f.header, 0), key))
		return
	}
	f.addHeader(binary.AppendUvarint(appendString(append(f.header, 1), key), uint64(len(value))))
	f.hash.Write(value)
}

func (f *fingerprint) addVersion(object clerk.Object) {
	f.addHeader(binary.AppendUvarint(binary.AppendUvarint(f.header, uint64(object.Version)), uint64(object.Expires)))
}

func (f *fingerprint) endRange() { f.addHeader(append(f.header, 2)) }

func (f *fingerprint) addHeader(header []byte) {
	f.hash.Write(header)
	f.header = header[:0]
}

func (f *fingerprint) sum() [sha256.Size]byte { return [sha256.Size]byte(f.hash.Sum(nil)) }

// findingsTag replaces the first bytes of a fingerprint.
//
// For 1.5.0: its gateways compute another fingerprint for a string without the tag.
const findingsTag = "versions"

// findings is the fingerprint of all that a read returns.
type findings struct {
	items   *fingerprint
	isEmpty bool
}

func newFindings() findings { return findings{items: newFingerprint(), isEmpty: true} }

func (f *findings) add(object clerk.Object, hasValue bool) {
	f.isEmpty = false
	f.items.addItem(object.OID, object.Value, hasValue)
	if hasValue {
		f.items.addVersion(object)
	}
}

func (f *findings) endRange() {
	f.isEmpty = false
	f.items.endRange()
}

// sum has no tag for a read of nothing, which would then look like the token of a turn.
func (f *findings) sum() [sha256.Size]byte {
	sum := f.items.sum()
	if !f.isEmpty {
		copy(sum[:], findingsTag)
	}
	return sum
}
