// Package spec is the reference semantics of each kind of write, as docs/guide/TRANSACTIONS.md specifies them, for
// checkers and models. It shares no logic with the store, so that a bug there is not repeated in the expected result.
package spec

import (
	"math"
	"math/big"
	"slices"

	"github.com/viewline/viewline/txn"
)

// valueBytesMax is the documented limit of a value.
const valueBytesMax = 1 << 20

// Apply returns the value after a write. A nil value, before or after, is an absent key. It reports false if the write
// cannot be applied to the value, in which case its transaction must not commit.
func Apply(before []byte, e *txn.WriteEntry) (after []byte, fits bool) {
	after, fits = applyUnbounded(before, e)
	if !fits || e.Bounds == nil {
		return after, fits
	}
	sum, _ := new(big.Int).SetString(string(after), 10)
	return after, sum.Cmp(big.NewInt(e.Bounds.Lower)) >= 0 && sum.Cmp(big.NewInt(e.Bounds.Upper)) <= 0
}

func applyUnbounded(before []byte, e *txn.WriteEntry) (after []byte, fits bool) {
	operand := e.Value
	if operand == nil {
		operand = []byte{}
	}
	switch {
	case e.Kind == txn.Delete:
		return nil, true
	case e.Kind == txn.Put, before == nil:
		return operand, true
	case e.Kind == txn.SetIfAbsent:
		return before, true
	case e.Kind == txn.Append:
		return append(slices.Clip(before), operand...), len(before)+len(operand) <= valueBytesMax
	default:
		return arithmetic(e.Kind, before, operand)
	}
}

func arithmetic(kind txn.WriteKind, before, operand []byte) (after []byte, fits bool) {
	value, isNumber := new(big.Int).SetString(string(before), 10)
	n, isOperand := new(big.Int).SetString(string(operand), 10)
	switch {
	case !isNumber || !isOperand || !value.IsInt64():
		return before, false
	case kind == txn.Add:
		value.Add(value, n)
	case kind == txn.Max && n.Cmp(value) > 0, kind == txn.Min && n.Cmp(value) < 0:
		value = n
	}
	return value.Append(nil, 10), value.IsInt64()
}

// Expiry returns when a value written at ts expires, or 0 if it does not.
func Expiry(ts txn.Timestamp, ttlMillis uint64) txn.Timestamp {
	if ttlMillis == 0 || ttlMillis > uint64(math.MaxUint64-ts)>>txn.CounterBits {
		return 0
	}
	return ts + txn.Timestamp(ttlMillis<<txn.CounterBits)
}
