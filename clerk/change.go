package clerk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/txn"
)

// Add adds a number to the one that an object holds as decimal text: 1 makes "42" of "41". An object that is not there counts as
// 0.
//
// Add, Max, Min, Append and SetIfAbsent do not read the object. So transactions that change it at the same time do not conflict:
// all of them commit, and each change counts. They conflict only with transactions that read it. A Get after them reads the
// object, and returns what they make of it.
//
// If a change does not fit the object, such as an Add to a word or beyond 64 bits, nothing of the transaction takes effect: Commit
// and Update return an *UnfitError. Concurrent changes that fit only in some orders conflict like reads.
func (t *Txn) Add(oid string, n int64) error { return t.number(oid, txn.Add, n) }

// ErrBounds means that a sum would be out of its bounds. Nothing was added.
var ErrBounds = errors.New("clerk: out of bounds")

// AddWithin adds a number to the one that an object holds, if the sum is at least least and at most most, and returns the sum.
// Otherwise the error is an ErrBounds, and nothing is added. It reads the object, so it conflicts with others that change it.
func (t *Txn) AddWithin(ctx context.Context, oid string, n, least, most int64) (sum int64, err error) {
	values, err := t.GetMulti(ctx, oid)
	if err != nil {
		return 0, err
	}
	change := txn.WriteEntry{OID: oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}
	result, _, fits := change.Apply(values[0].Bytes, values[0].Present)
	if !fits {
		return 0, &UnfitError{OID: oid, Change: change, Found: values[0].Bytes}
	}
	if sum, _ = txn.Number(result); sum < least || sum > most {
		return 0, fmt.Errorf("%w: %.100q would become %d, and it must be %d to %d", ErrBounds, oid, sum, least, most)
	}
	return sum, t.Add(oid, n)
}

// Max raises the number that an object holds to n, if it is smaller. See Add.
func (t *Txn) Max(oid string, n int64) error { return t.number(oid, txn.Max, n) }

// Min lowers the number that an object holds to n, if it is larger. See Add.
func (t *Txn) Min(oid string, n int64) error { return t.number(oid, txn.Min, n) }

func (t *Txn) number(oid string, kind txn.WriteKind, n int64) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: kind, Value: strconv.AppendInt(nil, n, 10)})
}

// Append adds bytes to the end of an object's value. An object that is not there counts as empty. See Add.
func (t *Txn) Append(oid string, value []byte) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.Append, Value: value})
}

// SetIfAbsent writes an object if it is not there, and otherwise leaves it as it is. See Add. To commit only if the object is not
// there, use Expect.
func (t *Txn) SetIfAbsent(oid string, value []byte) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.SetIfAbsent, Value: value})
}

// PutFor is Put for an object that expires: so long after the transaction's timestamp it is gone, for every reader at the same
// moment. Another Put ends that, and changes such as Add keep it. A part of a millisecond counts as a whole one.
func (t *Txn) PutFor(oid string, value []byte, lasts time.Duration) error {
	return t.writeFor(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value}, lasts)
}

// SetIfAbsentFor is SetIfAbsent for an object that expires, as one of PutFor does. If the object is there, it keeps its own time.
func (t *Txn) SetIfAbsentFor(oid string, value []byte, lasts time.Duration) error {
	return t.writeFor(txn.WriteEntry{OID: oid, Kind: txn.SetIfAbsent, Value: value}, lasts)
}

// PutUntil is PutFor for an object that expires at a timestamp, such as the Expires of an Object, to the millisecond. If that has passed
// when the transaction commits, the object is deleted.
func (t *Txn) PutUntil(oid string, value []byte, expires txn.Timestamp) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if expires == 0 {
		return t.refuse(fmt.Errorf("%w: %.100q would last until timestamp 0", ErrExpiry, oid))
	}
	return t.add(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value, Until: expires})
}

func (t *Txn) writeFor(entry txn.WriteEntry, lasts time.Duration) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if lasts <= 0 {
		return t.refuse(fmt.Errorf("%w: %.100q would last for %v, and it must be more than 0", ErrExpiry, entry.OID, lasts))
	}
	entry.Lasts = uint64((lasts-1)/time.Millisecond) + 1
	return t.add(entry)
}

// Add adds a number to that of one object, in a transaction of its own. See Txn.Add.
func (c *Clerk) Add(ctx context.Context, oid string, n int64) error {
	return c.Update(ctx, func(t *Txn) error { return t.Add(oid, n) })
}

// AddWithin is Txn.AddWithin in a transaction of its own.
func (c *Clerk) AddWithin(ctx context.Context, oid string, n, least, most int64) (sum int64, err error) {
	return Do(ctx, c, func(t *Txn) (int64, error) { return t.AddWithin(ctx, oid, n, least, most) })
}

// Append adds bytes to the end of one object's value, in a transaction of its own. See Txn.Append.
func (c *Clerk) Append(ctx context.Context, oid string, value []byte) error {
	return c.Update(ctx, func(t *Txn) error { return t.Append(oid, value) })
}

// PutFor writes one object that expires, in a transaction of its own. See Txn.PutFor.
func (c *Clerk) PutFor(ctx context.Context, oid string, value []byte, lasts time.Duration) error {
	return c.Update(ctx, func(t *Txn) error { return t.PutFor(oid, value, lasts) })
}

// join returns one write that does the same as two of an object, one after the other; or the second, if there is none. After a
// put or a delete there always is one, unless the second does not fit: then join returns an *UnfitError.
func join(first, second txn.WriteEntry) (both txn.WriteEntry, joined bool, err error) {
	switch {
	case second.Kind == txn.Put || second.Kind == txn.Delete:
		return second, true, nil
	case first.Kind == txn.Put || first.Kind == txn.Delete:
		value, _, fits := second.Apply(first.Value, first.Kind == txn.Put)
		if !fits {
			return second, false, &UnfitError{OID: second.OID, Change: second, Found: valueOf(true, first.Value).Bytes}
		}
		if first.Kind == txn.Delete {
			first.Lasts = second.Lasts
		}
		first.Kind, first.Value = txn.Put, value
		return first, true, nil
	case second.Kind == txn.SetIfAbsent: // the first leaves a value in any case
		return first, true, nil
	case first.Kind != second.Kind:
		return second, false, nil
	default:
		value, _, fits := second.Apply(first.Value, true) // the sum of two numbers to add, and so on
		if !fits {
			return second, false, nil
		}
		first.Value = value
		return first, true, nil
	}
}

// made returns the put or delete to which the writes of an object come, given the value below them.
func made(below Value, first txn.WriteEntry, more []txn.WriteEntry) (txn.WriteEntry, error) {
	start := txn.WriteEntry{OID: first.OID, Kind: txn.Delete}
	if below.Present {
		start.Kind, start.Value = txn.Put, below.Bytes
	}
	result, _, err := join(start, first)
	for i := 0; i < len(more) && err == nil; i++ {
		result, _, err = join(result, more[i])
	}
	return result, err
}

// settle reads the objects whose writes join could not make one of, and puts one write in their place.
func (t *Txn) settle(ctx context.Context) error {
	if len(t.more) == 0 {
		return nil
	}
	oids := slices.Sorted(maps.Keys(t.more))
	missing := slices.DeleteFunc(slices.Clone(oids), func(oid string) bool { _, read := t.reads[oid]; return read })
	if err := t.fetch(ctx, t.takeKnown(missing)); err != nil {
		return err
	}
	for _, oid := range oids {
		read := t.reads[oid]
		write, err := made(Value{Present: read.present, Bytes: read.value}, t.writes[oid], t.more[oid])
		if err != nil {
			return t.sure(ctx, err)
		}
		write.Until = read.expires // changes keep the expiry
		t.writes[oid] = write
	}
	t.more = nil
	return nil
}

// sure returns an error that is based on what the transaction has read; or the conflict, if that was not true.
func (t *Txn) sure(ctx context.Context, failure error) error {
	if _, err := t.recheck(ctx); err != nil {
		if conflict, other := conflictIn(err); conflict == nil {
			return unconfirmed(failure, other)
		}
		return err
	}
	return failure
}
