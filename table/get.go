package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// getFunc is GetMulti or GetMultiForUpdate of a reader.
type getFunc func(ctx context.Context, keys ...string) ([]clerk.Value, error)

// Get returns the row with a primary key, given as one value for each field, or clerk.ErrNotFound.
func (t *Table[R]) Get(ctx context.Context, r clerk.Reader, key ...any) (R, error) {
	row, err := t.core.get(ctx, r, r.GetMulti, key)
	return typed[R](row), err
}

// Lookup is Get in a new snapshot. Like clerk.Clerk.Get, it can save the round trip for the snapshot's timestamp.
func (t *Table[R]) Lookup(ctx context.Context, key ...any) (R, error) {
	row, err := t.core.get(ctx, nil, t.core.clerk.GetMulti, key)
	return typed[R](row), err
}

// GetForUpdate is Get for a row that the transaction intends to write. See clerk.Txn.GetForUpdate.
func (t *Table[R]) GetForUpdate(ctx context.Context, tx *clerk.Txn, key ...any) (R, error) {
	row, err := t.core.get(ctx, tx, tx.GetMultiForUpdate, key)
	return typed[R](row), err
}

// GetMulti reads several rows in one round trip. Each key is a row of which only the primary key matters. The results
// are in the same order. If a row is absent, found is false for it, and it has only its primary key.
func (t *Table[R]) GetMulti(ctx context.Context, r clerk.Reader, keys ...R) (rows []R, found []bool, err error) {
	found, err = t.core.getMulti(ctx, r, r.GetMulti, keys, &rows)
	return rows, found, err
}

// GetMultiForUpdate is GetMulti for rows that the transaction intends to write.
func (t *Table[R]) GetMultiForUpdate(
	ctx context.Context, tx *clerk.Txn, keys ...R,
) (rows []R, found []bool, err error) {
	found, err = t.core.getMulti(ctx, tx, tx.GetMultiForUpdate, keys, &rows)
	return rows, found, err
}

func (t *rowStore) get(ctx context.Context, r clerk.Reader, get getFunc, key []any) (none reflect.Value, _ error) {
	rowKey, err := t.key.packAll(t.rowPrefix, key)
	if err != nil {
		return none, err
	}
	values, err := t.readRows(ctx, r, get, []string{rowKey})
	if err != nil {
		return none, err
	}
	if !values[0].Present {
		return none, fmt.Errorf("%w: %s", clerk.ErrNotFound, t.describe(rowKey))
	}
	return t.decode(rowKey, values[0].Bytes)
}

// getMulti reads the rows with the primary keys of a slice of rows. result points to a variable of that slice's type.
func (t *rowStore) getMulti(ctx context.Context, r clerk.Reader, get getFunc, keys, result any) (_ []bool, err error) {
	keyRows := reflect.ValueOf(keys)
	rowKeys := make([]string, keyRows.Len())
	for i := range rowKeys {
		if _, rowKeys[i], err = t.structAndKey(keyRows.Index(i)); err != nil {
			return nil, err
		}
	}
	values, err := t.readRows(ctx, r, get, rowKeys)
	if err != nil {
		return nil, err
	}
	rows := reflect.MakeSlice(keyRows.Type(), len(values), len(values))
	found := make([]bool, len(values))
	for i, value := range values {
		row, err := t.decodeOrKey(rowKeys[i], value.Bytes)
		if err != nil {
			return nil, err
		}
		assign(rows.Index(i).Addr().Interface(), row)
		found[i] = value.Present
	}
	reflect.ValueOf(result).Elem().Set(rows)
	return found, nil
}

// readRows returns the values of rows. A transaction also reads the copies of the schema that a write of these rows
// would need, if they are on the same shards, which saves that write a round trip. It does not while that write
// may raise the version, because the copies would become stale.
func (t *rowStore) readRows(ctx context.Context, r clerk.Reader, get getFunc, rowKeys []string) ([]clerk.Value, error) {
	if _, writable := r.(*clerk.Txn); !writable || !t.raised.Load() {
		return get(ctx, rowKeys...)
	}
	keys := slices.Clone(rowKeys)
	for _, rowKey := range rowKeys {
		near := t.schemaKeyNear(rowKey)
		if !slices.Contains(keys[len(rowKeys):], near) && t.clerk.ShardOf(near) == t.clerk.ShardOf(rowKey) {
			keys = append(keys, near)
		}
	}
	values, err := get(t.sharingSchema(ctx), keys...)
	if err != nil {
		return nil, err
	}
	return values[:len(rowKeys)], nil
}

// GetBy returns the row with these values in a unique index, or clerk.ErrNotFound.
func (t *Table[R]) GetBy(ctx context.Context, r clerk.Reader, index string, values ...any) (R, error) {
	row, err := t.core.getBy(ctx, r, index, values)
	return typed[R](row), err
}

func (t *rowStore) getBy(
	ctx context.Context, r clerk.Reader, index string, values []any,
) (none reflect.Value, _ error) {
	if err := t.checkDeclared(index); err != nil {
		return none, err
	}
	if !t.indexes[index].Unique {
		return none, fmt.Errorf("%w: index %q of %q is not unique; use Scan", ErrInvalid, index, t.name)
	}
	// A row that has the values is the answer whatever the schema is, so the one that was read last may find it.
	known := t.lastRead.Load().schema
	id := known.LastID + 1 // the most likely ID of an index that it lacks
	if x := known.find(index); x != nil {
		id = x.ID
	}
	entryKey, err := t.indexes[index].Fields.packAll(t.subspace("index", id), values)
	if err != nil {
		return none, err
	}
	var failure error
	if x, err := t.bindReady(known, index); err == nil {
		row, err := t.getByEntry(ctx, r, x, values)
		if !errors.Is(err, clerk.ErrNotFound) && !errors.Is(err, ErrMismatch) {
			return row, err
		}
		failure = err
	}
	x, err := t.readyIndex(ctx, r, index, entryKey) // rule: MissReadsSchema
	if err != nil || failure != nil && x.ID == id {
		return none, cmp.Or(err, failure)
	}
	return t.getByEntry(ctx, r, x, values)
}

func (t *rowStore) getByEntry(
	ctx context.Context, r clerk.Reader, x *boundIndex, values []any,
) (none reflect.Value, err error) {
	var entry clerk.Object
	if entry.OID, err = x.entryFields.packAll(x.prefix, values); err != nil {
		return none, err
	}
	var rows []scanned
	if entry.Value, err = r.Get(ctx, entry.OID); err == nil {
		rows, err = handle{rowStore: t}.lookUp(ctx, r, x, []clerk.Object{entry}) // skips no row
	}
	switch {
	case len(rows) > 0:
		return rows[0].row, nil
	case err == nil, errors.Is(err, clerk.ErrNotFound):
		return none, fmt.Errorf("%w: no row of %q has %.200s in index %q",
			clerk.ErrNotFound, t.name, keytext.Format(entry.OID[len(x.prefix):]), x.Name)
	default:
		return none, err
	}
}

// readyIndex reads the copy of the schema near a key, and returns one of its indexes that can be queried.
func (t *rowStore) readyIndex(ctx context.Context, r clerk.Reader, name, near string) (*boundIndex, error) {
	stored, err := r.GetMulti(t.sharingSchema(ctx), t.schemaKeyNear(near))
	if err != nil {
		return nil, err
	}
	b, err := t.bindSchema(stored[0])
	if err != nil {
		return nil, err
	}
	return t.bindReady(b.schema, name)
}
