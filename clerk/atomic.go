package clerk

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/internal/text/keytext"
	"github.com/viewline/viewline/txn"
)

// Add adds n to a key's value, which is a decimal number as text: adding 1 to "42" gives "43". An absent key counts as
// 0.
//
// Add, Max, Min, Append and SetIfAbsent are atomic operations: they do not read the key. Concurrent atomic operations
// on one key all commit and all take effect; they conflict only with transactions that read it. A later Get in the same
// transaction reads the key and returns the result of the operations.
//
// If an operation cannot be applied, such as an Add to a non-number or one that overflows 64 bits, the transaction has
// no effect, and Commit and Update return an *UnfitError. Concurrent operations that succeed only in some orders
// conflict like reads. An invalid operation can go unnoticed if a later Put or Delete replaces it, or if it is one of
// several Adds whose sum fits.
func (t *Txn) Add(oid string, n int64) error { return t.number(oid, txn.Add, n) }

// AddWithin adds n to a key's value and returns the sum, if that is between lower and upper inclusive. Otherwise it
// returns ErrBounds and adds nothing. It reads the key, so it conflicts with concurrent writers. If you do not need the
// sum, use AddBounded.
func (t *Txn) AddWithin(ctx context.Context, oid string, n, lower, upper int64) (sum int64, err error) {
	values, err := t.GetMulti(ctx, oid)
	if err != nil {
		return 0, err
	}
	change := txn.WriteEntry{OID: oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}
	result, _, fits := change.Apply(values[0].Bytes, values[0].Present)
	if !fits {
		return 0, &UnfitError{OID: oid, Change: change, Found: values[0].Bytes}
	}
	if sum, _ = txn.Number(result); sum < lower || sum > upper {
		return 0, outOfBounds(oid, sum, txn.Bounds{Lower: lower, Upper: upper}) // the transaction may still commit
	}
	return sum, t.Add(oid, n)
}

// Max sets a key's value to n if it is smaller. See Add.
func (t *Txn) Max(oid string, n int64) error { return t.number(oid, txn.Max, n) }

// Min sets a key's value to n if it is larger. See Add.
func (t *Txn) Min(oid string, n int64) error { return t.number(oid, txn.Min, n) }

func (t *Txn) number(oid string, kind txn.WriteKind, n int64) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: kind, Value: strconv.AppendInt(nil, n, 10)})
}

// Append appends bytes to a key's value. An absent key counts as empty. See Add.
func (t *Txn) Append(oid string, value []byte) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.Append, Value: value})
}

// SetIfAbsent writes a key only if it is absent. See Add. To abort the transaction if the key exists, use Expect.
func (t *Txn) SetIfAbsent(oid string, value []byte) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.SetIfAbsent, Value: value})
}

// PutFor is Put with a time to live, which counts from the transaction's timestamp and is rounded up to a millisecond.
// The key expires at the same timestamp for every reader. A later Put clears the expiry; atomic operations keep it.
func (t *Txn) PutFor(oid string, value []byte, ttl time.Duration) error {
	return t.writeFor(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value}, ttl)
}

// SetIfAbsentFor is SetIfAbsent with a time to live, as in PutFor. An existing key keeps its own expiry.
func (t *Txn) SetIfAbsentFor(oid string, value []byte, ttl time.Duration) error {
	return t.writeFor(txn.WriteEntry{OID: oid, Kind: txn.SetIfAbsent, Value: value}, ttl)
}

// PutUntil is PutFor with an absolute expiry of millisecond precision, such as Object.Expires. If that has passed when
// the transaction commits, the key is deleted.
func (t *Txn) PutUntil(oid string, value []byte, expires txn.Timestamp) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if expires == 0 {
		return t.poison(fmt.Errorf("%w: %s would expire at timestamp 0", ErrExpiry, keytext.Quote(oid)))
	}
	return t.add(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value, Until: expires})
}

func (t *Txn) writeFor(entry txn.WriteEntry, ttl time.Duration) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if ttl <= 0 {
		return t.poison(fmt.Errorf("%w: %s has a time to live of %v; it must be positive",
			ErrExpiry, keytext.Quote(entry.OID), ttl))
	}
	entry.Lasts = uint64((ttl-1)/time.Millisecond) + 1
	return t.add(entry)
}

// Add is Txn.Add in its own transaction.
func (c *Clerk) Add(ctx context.Context, oid string, n int64) error {
	return c.Update(ctx, func(t *Txn) error { return t.Add(oid, n) })
}

// AddWithin is Txn.AddWithin in its own transaction.
func (c *Clerk) AddWithin(ctx context.Context, oid string, n, lower, upper int64) (sum int64, err error) {
	return Do(ctx, c, func(t *Txn) (int64, error) { return t.AddWithin(ctx, oid, n, lower, upper) })
}

// Append is Txn.Append in its own transaction.
func (c *Clerk) Append(ctx context.Context, oid string, value []byte) error {
	return c.Update(ctx, func(t *Txn) error { return t.Append(oid, value) })
}

// PutFor is Txn.PutFor in its own transaction.
func (c *Clerk) PutFor(ctx context.Context, oid string, value []byte, ttl time.Duration) error {
	return c.Update(ctx, func(t *Txn) error { return t.PutFor(oid, value, ttl) })
}

// mergeWrites returns one write that is equivalent to two consecutive writes of a key, or the second if there is none.
// A write always merges with a preceding put or delete, unless it cannot be applied; then the error is from unfitError.
// The result takes over the spare capacity of the first value, so that a series of appends takes linear time.
func mergeWrites(first, second txn.WriteEntry) (both txn.WriteEntry, joined bool, err error) {
	second.Value = slices.Clip(second.Value)
	extends := second.Kind == txn.Append && (first.Kind == txn.Put || first.Kind == txn.Append)
	switch {
	case extends && len(first.Value)+len(second.Value) <= txn.ValueBytesMax:
		first.Value = append(first.Value, second.Value...)
		return first, true, nil
	case second.Kind == txn.Put || second.Kind == txn.Delete:
		return second, true, nil
	case first.Kind == txn.Put || first.Kind == txn.Delete:
		value, _, fits := second.Apply(first.Value, first.Kind == txn.Put)
		if !fits {
			return second, false, unfitError(second, valueOf(first.Kind == txn.Put, first.Value))
		}
		if first.Kind == txn.Delete {
			first.Lasts = second.Lasts
		}
		first.Kind, first.Value = txn.Put, value
		return first, true, nil
	case second.Kind == txn.SetIfAbsent: // the first write leaves a value in any case
		return first, true, nil
	case first.Kind != second.Kind || first.Bounds != nil || second.Bounds != nil:
		return second, false, nil
	default:
		value, _, fits := second.Apply(first.Value, true) // for example, two additions become one
		if !fits {
			return second, false, nil
		}
		first.Value = value
		return first, true, nil
	}
}

// unfitError returns a *BoundsError if only its bounds keep a write from fitting a value, and otherwise an *UnfitError.
func unfitError(write txn.WriteEntry, below Value) error {
	unbounded := write
	unbounded.Bounds = nil
	result, _, fits := unbounded.Apply(below.Bytes, below.Present)
	if !fits {
		write.Value = slices.Clip(write.Value)
		return &UnfitError{OID: write.OID, Change: write, Found: below.Bytes}
	}
	sum, _ := txn.Number(result)
	return &BoundsError{OID: write.OID, Sum: sum, Bounds: *write.Bounds}
}

// applyWrites returns the put or delete that results from applying a key's writes to its stored value.
func applyWrites(below Value, first txn.WriteEntry, more []txn.WriteEntry) (txn.WriteEntry, error) {
	start := txn.WriteEntry{OID: first.OID, Kind: txn.Delete}
	if below.Present {
		start.Kind, start.Value = txn.Put, below.Bytes
	}
	return mergeAll(start, first, more)
}

// mergeAll returns the put or delete that is equivalent to a put or delete and the writes that follow it.
func mergeAll(start, first txn.WriteEntry, more []txn.WriteEntry) (txn.WriteEntry, error) {
	start.Value = slices.Clip(start.Value)
	result, _, err := mergeWrites(start, first)
	for i := 0; i < len(more) && err == nil; i++ {
		result, _, err = mergeWrites(result, more[i])
	}
	return result, err
}

// resolveLaterWrites reads the keys whose writes can be neither merged nor folded, and replaces the writes by their
// result.
func (t *Txn) resolveLaterWrites(ctx context.Context) error {
	if len(t.laterWrites) == 0 {
		return nil
	}
	oids := slices.DeleteFunc(slices.Sorted(maps.Keys(t.laterWrites)), t.canFold)
	if err := t.fetchMissing(ctx, oids); err != nil {
		return err
	}
	for _, oid := range oids {
		read, _ := t.reads.get(oid)
		first, _ := t.writes.get(oid)
		write, err := applyWrites(Value{Present: read.present, Bytes: read.value}, first, t.laterWrites[oid])
		if err != nil {
			return t.validatedError(ctx, err, t.allChecks(), oid)
		}
		t.writes.set(oid, keepingExpiry(write, read)) // rule: ResolvedWriteKeepsExpiry
		delete(t.laterWrites, oid)
	}
	return nil
}

// keepingExpiry returns a write that has the value of a put, and keeps the expiry that was read. It prefers an add,
// because a put rounds the expiry to a millisecond.
func keepingExpiry(put txn.WriteEntry, read readValue) txn.WriteEntry {
	if read.expires == 0 {
		return put
	}
	before, _ := txn.Number(read.value)
	after, _ := txn.Number(put.Value)
	add := txn.WriteEntry{OID: put.OID, Kind: txn.Add, Value: strconv.AppendInt(nil, after-before, 10)}
	if value, _, fits := add.Apply(read.value, true); fits && bytes.Equal(value, put.Value) {
		return add
	}
	put.Until = read.expires
	return put
}

// fetchMissing reads those of the keys that the transaction has not read yet.
func (t *Txn) fetchMissing(ctx context.Context, oids []string) error {
	missing := slices.DeleteFunc(slices.Clone(oids), t.reads.has)
	return t.fetch(ctx, t.readLocally(missing, plainRead), plainRead)
}
