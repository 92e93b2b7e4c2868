package table

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// lookupRowsMax is the number of rows that a scan of an index fetches at once.
const lookupRowsMax = 128

// Get returns the row with a primary key, given as one value for each field, or clerk.ErrNotFound.
func (t *Table[R]) Get(ctx context.Context, r clerk.Reader, key ...any) (R, error) {
	var none R
	rowKey, err := t.key.packAll(t.rowPrefix, key)
	if err != nil {
		return none, err
	}
	data, err := r.Get(ctx, rowKey)
	if err != nil {
		return none, err
	}
	row, err := t.decode(rowKey, data)
	return t.typed(row), err
}

// GetBy returns the row with these values in a unique index, or clerk.ErrNotFound.
func (t *Table[R]) GetBy(ctx context.Context, r clerk.Reader, index string, values ...any) (R, error) {
	var none R
	x, err := t.readyIndex(ctx, r, index)
	if err != nil {
		return none, err
	}
	if !x.Unique {
		return none, fmt.Errorf("%w: index %q of %q is not unique; use Scan", ErrInvalid, index, t.name)
	}
	var entry clerk.Object
	if entry.OID, err = x.entryFields.packAll(x.prefix, values); err != nil {
		return none, err
	}
	if entry.Value, err = r.Get(ctx, entry.OID); err != nil {
		return none, err
	}
	rows, err := t.lookUp(ctx, r, x, []clerk.Object{entry})
	if len(rows) == 0 {
		return none, cmp.Or(err, clerk.ErrNotFound)
	}
	return rows[0], nil
}

// List returns the rows of a Scan as a slice.
func (t *Table[R]) List(ctx context.Context, r clerk.Reader, query Query) ([]R, error) {
	var rows []R
	for row, err := range t.Scan(ctx, r, query) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// Scan iterates over the rows that a query selects. An error ends the iteration. Rows are fetched ahead, so set
// Query.Limit if the loop may stop early.
//
// In a transaction, Scan sees the writes that were made before the loop. The loop may write to the table, and gets no
// row twice. If it changes a row that it has not reached yet, it may still get the old one.
func (t *Table[R]) Scan(ctx context.Context, r clerk.Reader, query Query) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		scan := t.scanRows
		if query.Index != "" {
			scan = t.scanIndex
		}
		if err := scan(ctx, r, &query, func(row R) bool { return yield(row, nil) }); err != nil {
			var none R
			yield(none, err)
		}
	}
}

func (t *Table[R]) scanRows(ctx context.Context, r clerk.Reader, query *Query, yield func(R) bool) error {
	within, err := query.keyRange(t.rowPrefix, t.key, t.rowType)
	if err != nil || within.From >= within.To {
		return err
	}
	for object, err := range r.Scan(ctx, within, query.scanOptions()) {
		if err != nil {
			return err
		}
		if row, err := t.decode(object.OID, object.Value); err != nil || !yield(t.typed(row)) {
			return err
		}
	}
	return nil
}

func (t *Table[R]) scanIndex(ctx context.Context, r clerk.Reader, query *Query, yield func(R) bool) error {
	x, err := t.readyIndex(ctx, r, query.Index)
	if err != nil {
		return err
	}
	within, err := query.keyRange(x.prefix, x.entryFields, t.rowType)
	if err != nil || within.From >= within.To {
		return err
	}
	for entries, err := range inBatches(r.Scan(ctx, within, query.scanOptions())) {
		if err != nil {
			return err
		}
		rows, err := t.lookUp(ctx, r, x, entries)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if !yield(row) {
				return nil
			}
		}
	}
	return nil
}

// inBatches groups the results of a scan. A batch is valid until the next one.
func inBatches(scan iter.Seq2[clerk.Object, error]) iter.Seq2[[]clerk.Object, error] {
	return func(yield func([]clerk.Object, error) bool) {
		var batch []clerk.Object
		for object, err := range scan {
			if err != nil {
				yield(nil, err)
				return
			}
			if batch = append(batch, object); len(batch) == lookupRowsMax {
				if !yield(batch, nil) {
					return
				}
				batch = batch[:0]
			}
		}
		if len(batch) > 0 {
			yield(batch, nil)
		}
	}
}

func (t *Table[R]) readyIndex(ctx context.Context, r clerk.Reader, name string) (*boundIndex, error) {
	if err := t.checkDeclared(name); err != nil {
		return nil, err
	}
	s, err := t.readSchema(ctx, r)
	if err != nil {
		return nil, err
	}
	x := s.find(name)
	if x == nil || !x.Ready { // rule: Ready
		return nil, fmt.Errorf("%w: %q of %q needs a call of BuildIndex to finish", ErrIndexNotReady, name, t.name)
	}
	return t.bind(x)
}

// lookUp returns the rows of index entries. It omits those whose entry the transaction has removed since its scan
// began.
func (t *Table[R]) lookUp(ctx context.Context, r clerk.Reader, x *boundIndex, entries []clerk.Object) ([]R, error) {
	rowKeys := make([]string, len(entries))
	for i, entry := range entries {
		rowKeys[i] = t.rowKeyOf(entry.Value)
	}
	values, err := getLarge(ctx, r, rowKeys)
	if err != nil {
		return nil, err
	}
	rows := make([]R, 0, len(entries))
	for i, value := range values {
		var row reflect.Value
		if value.Present {
			if row, err = t.decode(rowKeys[i], value.Bytes); err != nil {
				return nil, err
			}
		}
		if key, _ := x.entryKey(row); key == entries[i].OID {
			rows = append(rows, t.typed(row))
		} else if err := t.checkRemoved(ctx, r, x, entries[i]); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// checkRemoved fails if an entry that does not match its row still exists. If a concurrent write is the cause, Update
// retries instead of returning the error.
func (t *Table[R]) checkRemoved(ctx context.Context, r clerk.Reader, x *boundIndex, entry clerk.Object) error {
	current, err := r.GetMulti(ctx, entry.OID)
	if err != nil || !bytes.Equal(current[0].Bytes, entry.Value) {
		return err
	}
	return fmt.Errorf("%w: %s differs from its entry in index %q; drop the index and build it again",
		ErrMismatch, t.describe(t.rowKeyOf(entry.Value)), x.Name)
}

// getLarge is GetMulti for values that may not fit in one response.
func getLarge(ctx context.Context, r clerk.Reader, keys []string) ([]clerk.Value, error) {
	values, err := r.GetMulti(ctx, keys...)
	if !errors.Is(err, txn.ErrLimit) || len(keys) == 1 {
		return values, err
	}
	if values, err = getLarge(ctx, r, keys[:len(keys)/2]); err != nil {
		return nil, err
	}
	rest, err := getLarge(ctx, r, keys[len(keys)/2:])
	return append(values, rest...), err
}
