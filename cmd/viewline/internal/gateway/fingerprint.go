package gateway

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/viewline/viewline/clerk"
)

// fingerprint hashes a sequence of items. Its encoding is unambiguous: different sequences hash different bytes.
type fingerprint struct{ hash hash.Hash }

func newFingerprint() fingerprint { return fingerprint{sha256.New()} }

func (f fingerprint) addItem(key string, value []byte, hasValue bool) {
	if !hasValue {
		f.hash.Write(appendString([]byte{0}, key))
		return
	}
	f.hash.Write(binary.AppendUvarint(appendString([]byte{1}, key), uint64(len(value))))
	f.hash.Write(value)
}

func (f fingerprint) addVersion(object clerk.Object) {
	f.hash.Write(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(object.Version)), uint64(object.Expires)))
}

func (f fingerprint) endRange() { f.hash.Write([]byte{2}) }

func (f fingerprint) sum() [sha256.Size]byte { return [sha256.Size]byte(f.hash.Sum(nil)) }

// findingsTag replaces the first bytes of a fingerprint that covers versions and expiries. To a gateway up to 1.4.0,
// that fingerprint is a conflict, whereas a new readSetVersion would be an invalid request, which no client retries.
const findingsTag = "versions"

// findings is the fingerprint of all that a read returns.
type findings struct {
	items   fingerprint
	isEmpty bool
	// For 1.4.0: isOld selects the fingerprint of its gateways. It covers only keys and values, and its ranges include
	// the idempotency records.
	isOld bool
}

func newFindings() findings { return findings{items: newFingerprint(), isEmpty: true} }

func (f *findings) add(object clerk.Object, hasValue bool) {
	f.isEmpty = false
	f.items.addItem(object.OID, object.Value, hasValue)
	if hasValue && !f.isOld {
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
	if !f.isOld && !f.isEmpty {
		copy(sum[:], findingsTag)
	}
	return sum
}
