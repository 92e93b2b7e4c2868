package txn

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
)

// Apply returns the result of applying the write to a value, which is nil and not present for an absent key. Numbers
// are decimal text.
//
// An atomic operation does not fit if it does arithmetic on a value that is not a number, overflows 64 bits, leaves
// its Bounds, or makes the value too long. The result is then the unchanged value. The result may share memory with the
// write, or with a value that has no spare capacity.
func (w *WriteEntry) Apply(value []byte, present bool) (result []byte, exists, fits bool) {
	switch w.Kind {
	case Put:
		return w.Value, true, true
	case Delete:
		return nil, false, true
	case SetIfAbsent:
		if present {
			return value, true, true
		}
		return w.Value, true, true
	case Append:
		if len(value)+len(w.Value) > ValueBytesMax {
			return value, present, false
		}
		return slices.Concat(value, w.Value), true, true
	case Add, Max, Min:
		return w.number(value, present)
	default:
		return value, present, false
	}
}

func (w *WriteEntry) number(value []byte, present bool) (result []byte, exists, fits bool) {
	argument, ok := Number(w.Value)
	if !present {
		if !ok || !w.allows(argument) {
			return nil, false, false
		}
		return w.Value, true, true
	}
	current, isNumber := Number(value)
	if !ok || !isNumber {
		return value, true, false
	}
	switch {
	case w.Kind == Max:
		current = max(current, argument)
	case w.Kind == Min:
		current = min(current, argument)
	case argument > 0 && current > math.MaxInt64-argument, argument < 0 && current < math.MinInt64-argument:
		return value, true, false
	default:
		current += argument
	}
	if !w.allows(current) {
		return value, true, false
	}
	return strconv.AppendInt(nil, current, 10), true, true
}

func (w *WriteEntry) allows(result int64) bool {
	return w.Bounds == nil || w.Bounds.Lower <= result && result <= w.Bounds.Upper
}

// Number parses a value that is the decimal text of a 64-bit number.
func Number(value []byte) (number int64, ok bool) {
	number, err := strconv.ParseInt(string(value), 10, 64)
	return number, err == nil
}

// ErrWrite matches the error for a malformed write.
var ErrWrite = errors.New("txn: malformed write")

// Check returns an ErrWrite if the write's kind is unknown, or does not allow its value, expiry or bounds.
func (w *WriteEntry) Check() error {
	if w.Until != 0 && (w.Kind != Put || w.Lasts != 0) {
		return fmt.Errorf("%w: an absolute expiry requires a put without a TTL", ErrWrite)
	}
	if w.Bounds != nil && w.Kind != Add {
		return fmt.Errorf("%w: only an add can have bounds", ErrWrite)
	}
	switch w.Kind {
	case Put, SetIfAbsent:
		return nil
	case Append:
	case Delete:
		if len(w.Value) > 0 {
			return fmt.Errorf("%w: a delete has a value", ErrWrite)
		}
	case Add, Max, Min:
		if _, ok := Number(w.Value); !ok {
			return fmt.Errorf("%w: %.100q is not a number from -2^63 to 2^63-1", ErrWrite, w.Value)
		}
	default:
		return fmt.Errorf("%w: unknown kind %d", ErrWrite, uint8(w.Kind))
	}
	if w.Lasts != 0 {
		return fmt.Errorf("%w: only a put or set if absent can have a TTL", ErrWrite)
	}
	return nil
}

// Expires returns when the key expires if the write commits at ts, or 0 for never.
func (w *WriteEntry) Expires(ts Timestamp) Timestamp {
	if w.Lasts == 0 || w.Lasts > math.MaxUint64>>CounterBits-ts.Millis() { // beyond the largest timestamp
		return 0
	}
	return ts + TimestampAt(w.Lasts)
}

// WritesAt returns the writes of a transaction with timestamp ts. A write with Until gets the remaining milliseconds as
// Lasts, at least one, or becomes a Delete if it has expired at ts. If there is no such write, the result is the argument
// itself.
func WritesAt(writes []WriteEntry, ts Timestamp) []WriteEntry {
	if !HasUntil(writes) {
		return writes
	}
	writes = slices.Clone(writes)
	for i := range writes {
		switch w := &writes[i]; {
		case w.Until == 0:
		case w.Until > ts:
			w.Lasts, w.Until = max(w.Until.Millis()-ts.Millis(), 1), 0
		default:
			*w = WriteEntry{OID: w.OID, Kind: Delete}
		}
	}
	return writes
}

// HasUntil reports whether one of the writes has an Until.
func HasUntil(writes []WriteEntry) bool {
	for i := range writes {
		if writes[i].Until != 0 {
			return true
		}
	}
	return false
}

// HasBounds reports whether one of the writes has Bounds.
func HasBounds(writes []WriteEntry) bool {
	for i := range writes {
		if writes[i].Bounds != nil {
			return true
		}
	}
	return false
}
