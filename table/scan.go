package table

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// lookupRowsMax is the number of rows that a scan of an index fetches at once.
const lookupRowsMax = 128

// SkipUndecodable returns a handle of the same table whose Scan, List, Watch and Rewrite skip the rows that do not
// decode, instead of failing. They call report for each, with a row that has only the primary key, and the reason.
// Skipped rows do not count towards Query.Limit. Put and Delete can replace or remove such a row. report may be nil.
//
// Replacing or removing such a row can require a scan of an index. PutMulti and DeleteMulti scan once for all their
// rows.
func (t *Table[R]) SkipUndecodable(report func(key R, err error)) *Table[R] {
	skipping := *t
	skipping.core.skipped = func(key reflect.Value, err error) {
		if report != nil {
			report(typed[R](key), err)
		}
	}
	return &skipping
}

// List returns the rows of a Scan as a slice.
func (t *Table[R]) List(ctx context.Context, r clerk.Reader, query Query) ([]R, error) {
	var rows []R
	err := t.core.scan(ctx, r, &query, func(row reflect.Value) bool {
		rows = append(rows, typed[R](row))
		return true
	})
	if err != nil {
		return nil, err
	}
	return rows, nil
}

// Scan iterates over the rows that a query selects. An error ends the iteration. Rows are fetched ahead, so set
// Query.Limit if the loop may stop early.
//
// In a transaction, Scan sees the writes that were made before the loop. The loop may write to the table, and gets no
// row twice. It gets each row as the transaction has last written it. It does not get the rows that it has inserted,
// deleted, or moved within the scanned index before it reaches them.
func (t *Table[R]) Scan(ctx context.Context, r clerk.Reader, query Query) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		err := t.core.scan(ctx, r, &query, func(row reflect.Value) bool { return yield(typed[R](row), nil) })
		if err != nil {
			var none R
			yield(none, err)
		}
	}
}

func (t handle) scan(ctx context.Context, r clerk.Reader, query *Query, yield func(reflect.Value) bool) (err error) {
	x, scanRange := &boundIndex{prefix: t.rowPrefix, entryFields: t.key}, t.scanRows
	if query.Index != "" {
		if err := t.checkDeclared(query.Index); err != nil {
			return err
		}
		near := strconv.Itoa(int(t.indexScans.Add(1))) // spreads the reads of the schema over its copies
		if x, err = t.readyIndex(ctx, r, query.Index, near); err != nil {
			return err
		}
		scanRange = func(ctx context.Context, r clerk.Reader, s rangeScan, yield func(scanned) bool) (string, error) {
			return t.scanIndex(ctx, r, x, s, yield)
		}
	}
	s := rangeScan{options: clerk.ScanOptions{Limit: query.Limit, Reverse: query.Reverse}}
	if s.within, err = query.keyRange(x.prefix, x.entryFields, t.rowType); err != nil {
		return err
	}
	var failure error
	deliver := func(found scanned) bool {
		row, err := t.refresh(r, x, found)
		if err != nil && !t.skip(found.key, err) {
			failure = err
			return false
		}
		return !row.IsValid() || yield(row)
	}
	if t.skipped == nil || query.Limit == 0 {
		_, err := scanRange(ctx, r, s, deliver)
		return cmp.Or(err, failure)
	}
	// Further scans make up for the skipped rows. They all precede the caller's loop, so they do not see its writes.
	var rows []scanned
	for s.options.Limit > 0 {
		last, err := scanRange(ctx, r, s, func(row scanned) bool {
			rows = append(rows, row)
			return true
		})
		if err != nil {
			return err
		}
		if last == "" {
			break
		}
		s.within, s.options.Limit = query.after(s.within, last), query.Limit-len(rows)
	}
	slices.Values(rows)(deliver)
	return failure
}

// scanned is a row that was fetched, possibly before the caller's loop has changed it.
type scanned struct {
	key, entry string // entry is the key by which it was found
	data       []byte
	row        reflect.Value
}

// refresh returns a row as the reader's transaction has last written it. Otherwise a loop that writes the row back
// would undo its own change. It returns the zero Value if the row is deleted, or no longer has its entry.
func (t *rowStore) refresh(r clerk.Reader, x *boundIndex, found scanned) (reflect.Value, error) {
	tx, isWritable := r.(*clerk.Txn)
	if !isWritable {
		return found.row, nil
	}
	write, isWritten := callopt.WritesOf(tx).Replacement(found.key)
	switch {
	case !isWritten, write.Kind == txn.Put && bytes.Equal(write.Value, found.data):
		return found.row, nil
	case write.Kind == txn.Delete:
		return reflect.Value{}, nil
	}
	row, err := t.decode(found.key, write.Value)
	if entry, _ := x.entryKey(row); entry != found.entry {
		return reflect.Value{}, err
	}
	return row, nil
}

// rangeScan is a scan of rows or of index entries.
type rangeScan struct {
	within  clerk.Range
	options clerk.ScanOptions
}

func (s rangeScan) objects(ctx context.Context, r clerk.Reader) iter.Seq2[clerk.Object, error] {
	if s.within.From >= s.within.To {
		return func(func(clerk.Object, error) bool) {}
	}
	return r.Scan(ctx, s.within, s.options)
}

// scanRows yields rows, and returns the last key that it has scanned, or "".
func (t handle) scanRows(
	ctx context.Context, r clerk.Reader, s rangeScan, yield func(scanned) bool,
) (last string, _ error) {
	for object, err := range s.objects(ctx, r) {
		if err != nil {
			return "", err
		}
		last = object.OID
		row, err := t.decode(object.OID, object.Value)
		if err != nil && t.skip(object.OID, err) {
			continue
		}
		if err != nil || !yield(scanned{key: object.OID, entry: object.OID, data: object.Value, row: row}) {
			return last, err
		}
	}
	return last, nil
}

// scanIndex is scanRows for the entries of an index.
func (t handle) scanIndex(
	ctx context.Context, r clerk.Reader, x *boundIndex, s rangeScan, yield func(scanned) bool,
) (last string, _ error) {
	for entries, err := range inBatches(s.objects(ctx, r)) {
		if err != nil {
			return "", err
		}
		last = entries[len(entries)-1].OID
		rows, err := t.lookUp(ctx, r, x, entries)
		if err != nil {
			return "", err
		}
		for _, row := range rows {
			if !yield(row) {
				return last, nil
			}
		}
	}
	return last, nil
}

// skip reports a row that does not decode. It returns false if the handle skips no rows, or the row type cannot hold
// the row's key.
func (t handle) skip(rowKey string, reason error) bool {
	key, err := t.decodeOrKey(rowKey, nil)
	if t.skipped == nil || err != nil {
		return false
	}
	t.skipped(key, reason)
	return true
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

// lookUp returns the rows of index entries. It omits those whose entry the transaction has removed since its scan
// began, and those that it skips.
func (t handle) lookUp(ctx context.Context, r clerk.Reader, x *boundIndex, entries []clerk.Object) ([]scanned, error) {
	rowKeys := make([]string, len(entries))
	for i, entry := range entries {
		rowKeys[i] = t.rowKeyOf(entry.Value)
	}
	values, err := t.readRows(ctx, r, r.GetMulti, rowKeys)
	if err != nil {
		return nil, err
	}
	rows := make([]scanned, 0, len(entries))
	for i, value := range values {
		row, matches, err := t.decodeForEntry(x, entries[i], value)
		switch {
		case err != nil && t.skip(rowKeys[i], err):
		case err != nil:
			return nil, err
		case matches:
			rows = append(rows, scanned{key: rowKeys[i], entry: entries[i].OID, data: value.Bytes, row: row})
		default:
			if err := t.checkRemoved(ctx, r, x, entries[i]); err != nil {
				return nil, err
			}
		}
	}
	return rows, nil
}

// decodeForEntry decodes the row of an entry, and reports whether it exists and has the entry's values.
func (t *rowStore) decodeForEntry(x *boundIndex, entry clerk.Object, stored clerk.Value) (reflect.Value, bool, error) {
	if !stored.Present {
		return reflect.Value{}, false, nil
	}
	row, err := t.decode(t.rowKeyOf(entry.Value), stored.Bytes)
	key, _ := x.entryKey(row)
	return row, key == entry.OID, err
}

// checkRemoved fails if an entry that does not match its row still exists. A speculative or optimistic transaction may
// have read the two at different times, so the index is damaged only if a snapshot shows the same.
func (t *rowStore) checkRemoved(ctx context.Context, r clerk.Reader, x *boundIndex, entry clerk.Object) error {
	current, err := r.GetMulti(ctx, entry.OID)
	if err != nil || !bytes.Equal(current[0].Bytes, entry.Value) {
		return err
	}
	keys := []string{entry.OID, t.rowKeyOf(entry.Value)}
	if _, isSnapshot := r.(*clerk.Snapshot); !isSnapshot {
		latest, err := clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) ([]clerk.Value, error) {
			return s.GetMulti(ctx, keys...)
		})
		if err != nil {
			return err
		}
		_, matches, err := t.decodeForEntry(x, entry, latest[1])
		if err != nil || matches || !bytes.Equal(latest[0].Bytes, entry.Value) {
			return &clerk.AbortedError{Verdict: txn.Verdict{Reason: txn.StaleRead, OIDs: keys}}
		}
	}
	return fmt.Errorf("%w: %s differs from its entry in index %q; drop the index and build it again",
		ErrMismatch, t.describe(keys[1]), x.Name)
}
