package txn

import (
	"errors"
	"fmt"
)

// The limits of a transaction. TxnBytesMax applies too.
const (
	TxnKeysMax        = 50_000  // distinct keys that it gets, writes or has conditions on
	TxnScansMax       = 10_000  // scans, including those of DeleteRange
	TxnScannedKeysMax = 250_000 // distinct stored keys that its scans find
)

// The other limits. Sizes are in bytes. KeysMax limits one read request. KeysMax and RangesMax were also the limits of a
// transaction before log format 10.
const (
	OIDBytesMin      = 1
	OIDBytesMax      = 4096
	ValueBytesMax    = 1 << 20
	KeysMax          = 10_000
	RangesMax        = 1000
	WatchRangesMax   = 64
	WatchesMax       = 4096 // of one clerk on one shard
	TxnBytesMax      = 16 << 20
	MessageBytesMax  = 20 << 20
	ParticipantsMax  = 1024
	SlotCount        = 1024
	TimestampsMax    = 65_536
	WhoServesOIDsMax = 10_000
)

// AttemptSpan is the largest distance between the timestamps of one transaction's attempts: five seconds. A slower
// clerk starts a new transaction. Shards keep each decision until it is this far below their threshold, so they still
// know the earlier attempts when a later one arrives.
const AttemptSpan = Timestamp(5_000 << CounterBits)

// ErrLimit matches every LimitError.
var ErrLimit = errors.New("txn: limit exceeded")

// ShardMemory is the LimitError.Name of a shard's memory limit, which operators configure.
const ShardMemory = "memory of the shard in bytes"

// ErrMemory matches a LimitError for ShardMemory. The transaction had no effect. The shard still accepts deletes, and
// transactions that do not increase its live data.
var ErrMemory = errors.New("txn: the shard's memory is full")

// ShardDisk is the LimitError.Name for growth on a nearly full disk.
const ShardDisk = "growth in bytes of a shard whose disk is nearly full"

// ErrDiskFull matches a LimitError for ShardDisk. The transaction had no effect. The shard still accepts deletes and,
// until the disk gets fuller, transactions that do not increase its live data.
var ErrDiskFull = errors.New("txn: the shard's disk is nearly full")

// LimitError reports the limit that a request exceeds.
type LimitError struct {
	Name   string // of the limit, as the documentation calls it
	Limit  uint64
	Actual uint64
}

// The names of the limits on keys and values. Programs may compare them, so they must not change.
const keySize, valueSize = "oid in bytes", "value in bytes"

// Error says what was measured, its actual value and the limit.
func (e *LimitError) Error() string {
	bound := "limit"
	if e.Actual < e.Limit {
		bound = "minimum"
	}
	switch e.Name {
	case keySize:
		return fmt.Sprintf("txn: key has %d bytes, the %s is %d", e.Actual, bound, e.Limit)
	case valueSize:
		return fmt.Sprintf("txn: value has %d bytes, the %s is %d", e.Actual, bound, e.Limit)
	case ShardDisk:
		return fmt.Sprintf("%v, and the transaction would add about %d bytes", ErrDiskFull, e.Actual)
	default:
		return fmt.Sprintf("txn: %s is %d, the %s is %d", e.Name, e.Actual, bound, e.Limit)
	}
}

// Is matches ErrLimit, and also ErrMemory or ErrDiskFull if it is their limit.
func (e *LimitError) Is(target error) bool {
	return target == ErrLimit || target == ErrMemory && e.Name == ShardMemory ||
		target == ErrDiskFull && e.Name == ShardDisk
}

// CheckOID returns a *LimitError unless the key has 1 to 4096 bytes.
func CheckOID(oid string) error {
	if len(oid) < OIDBytesMin {
		return &LimitError{Name: keySize, Limit: OIDBytesMin, Actual: uint64(len(oid))}
	}
	if len(oid) > OIDBytesMax {
		return &LimitError{Name: keySize, Limit: OIDBytesMax, Actual: uint64(len(oid))}
	}
	return nil
}

// CheckWatch returns a *LimitError unless a watch has 1 to 64 ranges.
func CheckWatch(ranges int) error {
	if ranges < 1 || ranges > WatchRangesMax {
		return &LimitError{Name: "ranges of a watch", Limit: min(uint64(ranges)+1, WatchRangesMax), Actual: uint64(ranges)}
	}
	return nil
}

// CheckValue returns a *LimitError if the value is longer than 1 MiB.
func CheckValue(value []byte) error {
	if len(value) > ValueBytesMax {
		return &LimitError{Name: valueSize, Limit: ValueBytesMax, Actual: uint64(len(value))}
	}
	return nil
}
