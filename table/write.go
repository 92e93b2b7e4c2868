package table

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// Put inserts a row, or replaces the one with the same primary key, and updates the indexes. It returns a
// *DuplicateError if the row violates a unique index, and ErrIndexNotReady if one cannot be checked yet. It returns
// ErrMismatch if the table has an index that the definition lacks, or a higher version.
//
// With the default codec, a value that the program has not changed keeps its stored text, even if R lacks its field or
// would round it. Only Definition.DroppedFields are erased. Put returns ErrMismatch if it cannot tell where such a
// value belongs, as in a slice that it changes, or in a value that it removes. To replace a row with all its fields,
// Delete it first. A string that is not valid UTF-8 is ErrInvalid.
//
// A write that fails is never applied in part: either the transaction's writes are unchanged, or it cannot commit.
func (t *Table[R]) Put(ctx context.Context, tx *clerk.Txn, row R) error {
	return t.core.writeRows(ctx, tx, putRow, []R{row})
}

// Insert is Put, but also returns a *DuplicateError if a row with the same primary key exists.
func (t *Table[R]) Insert(ctx context.Context, tx *clerk.Txn, row R) error {
	return t.core.writeRows(ctx, tx, insertRow, []R{row})
}

// Delete removes the row with a primary key, and its index entries. Deleting an absent row has no effect.
func (t *Table[R]) Delete(ctx context.Context, tx *clerk.Txn, key ...any) error {
	return t.core.delete(ctx, tx, key)
}

func (t *rowStore) delete(ctx context.Context, tx *clerk.Txn, key []any) error {
	rowKey, err := t.key.packAll(t.rowPrefix, key)
	if err != nil {
		return err
	}
	return t.write(ctx, tx, []rowWrite{{kind: deleteRow, key: rowKey}})
}

// Rekey replaces the row with the primary key from by a row with another primary key. Unlike Delete and Insert, it
// keeps the stored values as Put does. It returns clerk.ErrNotFound if the old row is absent, and the errors of Insert.
func (t *Table[R]) Rekey(ctx context.Context, tx *clerk.Txn, row R, from ...any) error {
	return t.core.rekey(ctx, tx, reflect.ValueOf(&row).Elem(), from)
}

func (t *rowStore) rekey(ctx context.Context, tx *clerk.Txn, row reflect.Value, from []any) error {
	oldKey, err := t.key.packAll(t.rowPrefix, from)
	if err != nil {
		return err
	}
	w, err := t.encode(insertRow, row)
	if err != nil {
		return err
	}
	w.isRekeyed = true
	if w.key == oldKey {
		w.kind = putRow
		return t.write(ctx, tx, []rowWrite{w})
	}
	return t.write(ctx, tx, []rowWrite{{kind: deleteRow, key: oldKey}, w})
}

// PutMulti is Put for several rows, in as many round trips as one row takes. It writes all of them or none. Only the
// result must satisfy the unique indexes, so rows can exchange values. Of rows with the same primary key, the last
// counts.
func (t *Table[R]) PutMulti(ctx context.Context, tx *clerk.Txn, rows ...R) error {
	return t.core.writeRows(ctx, tx, putRow, rows)
}

// InsertMulti is PutMulti for rows whose primary keys must be new and distinct.
func (t *Table[R]) InsertMulti(ctx context.Context, tx *clerk.Txn, rows ...R) error {
	return t.core.writeRows(ctx, tx, insertRow, rows)
}

// DeleteMulti is Delete for several rows. Only the fields of their primary keys matter.
func (t *Table[R]) DeleteMulti(ctx context.Context, tx *clerk.Txn, keys ...R) error {
	return t.core.writeRows(ctx, tx, deleteRow, keys)
}

type writeKind uint8

const (
	putRow writeKind = iota
	insertRow
	deleteRow
)

// rowWrite is a change of one row. A delete has neither row nor encoded.
type rowWrite struct {
	kind     writeKind
	key      string
	row      reflect.Value
	encoded  []byte
	expires  txn.Timestamp // 0 unless Rewrite keeps an expiry
	replaced clerk.Value   // the stored row
	merged   []byte        // encoded, with the stored text of what the program has not changed
	// isRekeyed is set if the row continues the one that the first write replaces.
	isRekeyed bool
}

// writeRows writes a slice of rows.
func (t *rowStore) writeRows(ctx context.Context, tx *clerk.Txn, kind writeKind, slice any) error {
	rows := reflect.ValueOf(slice)
	writes, positions := make([]rowWrite, 0, rows.Len()), map[string]int{}
	for number := range rows.Len() {
		w, err := t.encode(kind, rows.Index(number))
		i, repeated := positions[w.key]
		switch {
		case err != nil:
			return err
		case repeated && kind == insertRow:
			return &DuplicateError{Table: t.name, detail: t.describe(w.key) + " is in the batch twice"}
		case repeated: // rule: OneWritePerRow
			writes[i] = w
		default:
			positions[w.key], writes = len(writes), append(writes, w)
		}
	}
	return t.write(ctx, tx, writes)
}

func (t *rowStore) encode(kind writeKind, row reflect.Value) (rowWrite, error) {
	value, key, err := t.structAndKey(row)
	if err != nil || kind == deleteRow {
		return rowWrite{kind: kind, key: key}, err
	}
	encoded, err := t.codec.Marshal(value.Addr().Interface())
	if err == nil && t.isJSON() {
		err = checkText(value, encoded)
	}
	if err != nil {
		return rowWrite{}, fmt.Errorf("table: encode %s: %w", t.describe(key), err)
	}
	return rowWrite{kind: kind, key: key, row: value, encoded: encoded}, nil
}

// write changes rows with distinct keys. The writes of several goroutines overlap only their reads.
func (t *rowStore) write(ctx context.Context, tx *clerk.Txn, writes []rowWrite) error {
	if len(writes) == 0 {
		return nil
	}
	if !t.raised.Load() && callopt.IsRetried(tx) {
		t.raiseBeforeRead(ctx, writes)
	}
	change := func() error { return t.checkAndWrite(ctx, tx, writes) }
	prefetch := func() { _, _ = t.planWrites(ctx, tx, writes) } // the change meets any error again
	return callopt.WritesOf(tx).Exclusively(ctx, change, prefetch)
}

// checkAndWrite finishes all reads and checks before it changes the transaction. The only errors after that are those
// that prevent the commit.
func (t *rowStore) checkAndWrite(ctx context.Context, tx *clerk.Txn, writes []rowWrite) error {
	plan, err := t.planWrites(ctx, tx, writes)
	if err != nil {
		return err
	}
	if plan.schema.RowVersion < t.versionMin { // rule: RaisedFirst
		if err := t.raiseAfterRead(ctx, tx, *plan.schema); err != nil {
			return err
		}
	} else if !t.raised.Load() && !callopt.IsRetried(tx) {
		t.raised.Store(true)
	}
	return t.applyWrites(tx, plan)
}

// writePlan is a write that has passed all checks against a schema.
type writePlan struct {
	schema  *schema
	rows    []rowWrite
	entries []entryWrite
}

// planWrites makes the reads and checks of a write.
func (t *rowStore) planWrites(ctx context.Context, tx *clerk.Txn, writes []rowWrite) (writePlan, error) {
	b, err := t.readReplaced(ctx, tx, writes)
	if err != nil {
		return writePlan{}, err
	}
	for i, w := range writes {
		if err := t.checkWrite(b, w); err != nil {
			return writePlan{}, err
		}
		writes[i].merged = w.encoded
		origin := w
		if w.isRekeyed {
			origin = writes[0]
		}
		if w.isRekeyed && !origin.replaced.Present {
			return writePlan{}, fmt.Errorf("%w: %s", clerk.ErrNotFound, t.describe(origin.key))
		}
		if w.kind != deleteRow && origin.replaced.Present { // rule: FieldsKept
			if writes[i].merged, err = t.keepUnchanged(origin.key, origin.replaced.Bytes, w.encoded); err != nil {
				return writePlan{}, err
			}
		}
	}
	entries, err := t.planEntries(ctx, tx, b.indexes, writes)
	return writePlan{schema: b.schema, rows: writes, entries: entries}, err
}

func (t *rowStore) applyWrites(tx *clerk.Txn, plan writePlan) (err error) {
	for _, w := range plan.rows {
		switch {
		case w.expires != 0:
			err = tx.PutUntil(w.key, w.merged, w.expires)
		case w.kind != deleteRow:
			err = tx.Put(w.key, w.merged)
		case w.replaced.Present:
			err = tx.Delete(w.key)
		}
		if err != nil {
			return fmt.Errorf("table: write %s: %w", t.describe(w.key), err)
		}
	}
	return t.writeEntries(tx, plan.entries)
}

// readReplaced reads the stored rows of writes, and a schema that lets the program write.
func (t *rowStore) readReplaced(ctx context.Context, tx *clerk.Txn, writes []rowWrite) (*binding, error) {
	keys := append(make([]string, 0, 1+len(writes)), t.schemaKeyNear(writes[0].key))
	for _, w := range writes {
		keys = append(keys, w.key)
	}
	stored, err := tx.GetMulti(t.sharingSchema(ctx), keys...) // rule: ReadSchema
	if err != nil {
		return nil, err
	}
	for i := range writes {
		writes[i].replaced = stored[1+i]
	}
	b, err := t.bindSchema(stored[0])
	if err != nil {
		return nil, err
	}
	return b, b.refusal
}

// checkWrite makes the checks that concern only one row.
func (t *rowStore) checkWrite(b *binding, w rowWrite) error {
	if w.kind == deleteRow {
		return nil
	}
	if w.replaced.Present && w.kind == insertRow {
		return &DuplicateError{Table: t.name, detail: t.describe(w.key) + " exists"}
	}
	for _, x := range b.unenforced {
		if t.changesEntry(x, w) { // rule: UniqueReady
			return fmt.Errorf("%w: cannot check %s against the unique index %q; call BuildIndex, or list the index in "+
				"Definition.PendingIndexes to write without that check", ErrIndexNotReady, t.describe(w.key), x.Name)
		}
	}
	decoded, err := t.unmarshal(w.key, w.encoded)
	if err != nil {
		return err
	}
	err = t.checkRoundTrip(t.key, w, decoded)
	for _, x := range b.indexes {
		err = cmp.Or(err, t.checkRoundTrip(x.entryFields, w, decoded))
	}
	return err
}

// changesEntry reports whether a write gives a row values in an index that it did not have. No other write can cause a
// duplicate.
func (t *rowStore) changesEntry(x index, w rowWrite) bool {
	next, err := x.Fields.packRow("", w.row)
	if err != nil || next == "" || !w.replaced.Present {
		return err != nil || next != ""
	}
	replaced, err := t.unmarshal(w.key, w.replaced.Bytes)
	if err != nil {
		return true
	}
	current, _ := x.Fields.packRow("", replaced)
	return current != next
}

// checkRoundTrip fails if the codec changes a field of a key. The next write finds the row's entries by decoding it,
// and would leave them behind.
func (t *rowStore) checkRoundTrip(fs fields, w rowWrite, decoded reflect.Value) error {
	want, err := fs.packRow("", w.row)
	got, _ := fs.packRow("", decoded)
	if err == nil && got != want { // rule: RoundTrip
		return fmt.Errorf("%w: the codec changes %s in %s", ErrInvalid, fs.difference(w.row, decoded), t.describe(w.key))
	}
	return nil // planEntries reports a value that cannot be packed
}
