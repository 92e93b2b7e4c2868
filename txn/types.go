package txn

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/base/enum"
)

// Timestamp is a point in the order of all transactions: physical milliseconds above an 18-bit counter. The
// coordinator issues strictly increasing timestamps, also across restarts. Zero is before everything.
type Timestamp uint64

// CounterBits is the number of low bits of a Timestamp that count within one millisecond.
const CounterBits = 18

// TimestampAt returns the first timestamp of a millisecond since the Unix epoch.
func TimestampAt(millis uint64) Timestamp { return Timestamp(millis << CounterBits) }

// Millis returns the physical part, in milliseconds since the Unix epoch.
func (t Timestamp) Millis() uint64 { return uint64(t) >> CounterBits }

// Before returns the timestamp that lies the given number of milliseconds earlier, or zero.
func (t Timestamp) Before(millis uint64) Timestamp {
	if millis > t.Millis() {
		return 0
	}
	return t - TimestampAt(millis)
}

// OpNumber is a position in the log of one shard's group.
type OpNumber uint64

// ShardID is the number of the replica group that serves a shard. Zero is the coordinator's group, which is not a
// shard.
type ShardID uint32

// ClerkID is drawn at random by each clerk when it starts.
type ClerkID [16]byte

// TxnID identifies a transaction across its attempts. The home shard takes part in every attempt, so its record
// determines the transaction's outcome.
type TxnID struct {
	Clerk    ClerkID
	Sequence uint64
	Home     ShardID
}

// Compare orders ids by clerk, sequence and home. The order has no meaning, but is the same everywhere.
func (id TxnID) Compare(other TxnID) int {
	if id.Clerk != other.Clerk {
		return slices.Compare(id.Clerk[:], other.Clerk[:])
	}
	switch {
	case id.Sequence != other.Sequence && id.Sequence < other.Sequence:
		return -1
	case id.Sequence != other.Sequence:
		return 1
	case id.Home < other.Home:
		return -1
	case id.Home > other.Home:
		return 1
	default:
		return 0
	}
}

// Attempt is one try of a transaction. Number starts at 1; every attempt has its own timestamp.
type Attempt struct {
	ID     TxnID
	Number uint32
	TS     Timestamp
}

// String returns the form that ParseAttempt reads: clerk-sequence-home.number@timestamp.
func (a Attempt) String() string {
	return fmt.Sprintf("%s-%d-%d.%d@%d", hex.EncodeToString(a.ID.Clerk[:]), a.ID.Sequence, a.ID.Home, a.Number, a.TS)
}

// ErrMalformedID means that a text is not an attempt's id.
var ErrMalformedID = errors.New("txn: malformed transaction id")

// ParseAttempt parses the result of Attempt.String. Every error is an ErrMalformedID.
func ParseAttempt(text string) (Attempt, error) {
	malformed := func() (Attempt, error) { return Attempt{}, fmt.Errorf("%w: %.80q", ErrMalformedID, text) }
	id, timestamp, ok := strings.Cut(text, "@")
	if !ok {
		return malformed()
	}
	id, number, ok := strings.Cut(id, ".")
	if !ok {
		return malformed()
	}
	parts := strings.Split(id, "-")
	if len(parts) != 3 || len(parts[0]) != 2*len(ClerkID{}) {
		return malformed()
	}
	var attempt Attempt
	clerk, err := hex.DecodeString(parts[0])
	if err != nil {
		return malformed()
	}
	copy(attempt.ID.Clerk[:], clerk)
	var numbers [4]uint64
	for i, field := range []struct {
		text string
		bits int
	}{{parts[1], 64}, {parts[2], 32}, {number, 32}, {timestamp, 64}} {
		if numbers[i], err = strconv.ParseUint(field.text, 10, field.bits); err != nil {
			return malformed()
		}
	}
	attempt.ID.Sequence, attempt.ID.Home = numbers[0], ShardID(numbers[1])
	attempt.Number, attempt.TS = uint32(numbers[2]), Timestamp(numbers[3])
	if attempt.ID.Home == 0 || attempt.Number == 0 || attempt.String() != text {
		return malformed()
	}
	return attempt, nil
}

// ReadEntry is one element of a read set: the version that was read, the shard that served it, and that shard's log
// position at the time. Version is 0 if the key was never written or its tombstone was compacted away.
type ReadEntry struct {
	OID     string
	Version Timestamp
	At      OpNumber
	Shard   ShardID
	// Print is the fingerprint of the value (see WriteFingerprint), or 0 for an absent key. If Printed is set,
	// validation uses it instead of the other fields.
	Print   uint64
	Printed bool
}

// Condition is the value that a key must have when the primary validates the transaction.
type Condition struct {
	OID     string
	Present bool
	Value   []byte
}

// WriteKind says what a write does.
type WriteKind uint8

// The kinds of write.
const (
	Put WriteKind = iota + 1
	Delete
	// The remaining kinds are atomic operations, which compute a new value from the previous one in timestamp order.
	// See WriteEntry.Apply.
	Add
	Max
	Min
	Append
	SetIfAbsent
)

// String returns the kind's name.
func (k WriteKind) String() string {
	names := [...]string{Put: "put", Delete: "delete", Add: "add", Max: "max", Min: "min", Append: "append", SetIfAbsent: "set if absent"}
	return enum.Name(k, names[:], "write kind %d")
}

// WriteEntry is one element of a write set. Value is nil for a Delete, and must not be modified later.
type WriteEntry struct {
	OID   string
	Kind  WriteKind
	Value []byte
	// Lasts is the TTL of a Put or SetIfAbsent, in milliseconds after the transaction's timestamp; 0 means none.
	Lasts uint64
	// Until is an absolute expiry, for a Put whose own timestamp is not known yet; 0 means that Lasts applies. WritesAt
	// converts it, so a committed write never has one.
	Until Timestamp
	// Bounds limits the result of an Add; nil means no limit. Only the validating primary sees it; it is not logged.
	Bounds *Bounds
}

// Bounds is the range of numbers from Lower to Upper inclusive.
type Bounds struct{ Lower, Upper int64 }

// Transaction is one participant's part of an attempt: that shard's reads and writes, and the list of all participants.
// Participants ascend and include the home shard. Reads and Writes ascend strictly by key. A Transaction must not be
// modified once it has been passed on.
type Transaction struct {
	Attempt
	Participants []ShardID
	Reads        []ReadEntry
	Writes       []WriteEntry
	MapVersion   uint64
	// Ranges are the scanned ranges. Only the validating primary sees them; they are not logged.
	Ranges []RangeEntry
	// Conditions ascend by key. The primary treats them as reads.
	Conditions []Condition
	// Dependencies are the undecided attempts whose writes this one has read, in timestamp order. The primary adds them
	// to the log entry; a request has none.
	Dependencies []Attempt
}

// DependenciesMax limits Transaction.Dependencies.
const DependenciesMax = 64

// OnePhase reports whether there is only one participant, which can validate and install in one operation.
func (t *Transaction) OnePhase() bool { return len(t.Participants) == 1 }

// ChangePosition is the position of a change in the order in which watches deliver changes.
type ChangePosition struct {
	TS      Timestamp
	Expired bool
	OID     string
}

// Compare orders by timestamp, then expiries before writes, then by key. A key can expire at the timestamp of an
// unrelated transaction, whose writes must stay together.
func (p ChangePosition) Compare(other ChangePosition) int {
	switch {
	case p.TS != other.TS:
		return cmp.Compare(p.TS, other.TS)
	case p.Expired == other.Expired:
		return cmp.Compare(p.OID, other.OID)
	case p.Expired:
		return -1
	default:
		return 1
	}
}
