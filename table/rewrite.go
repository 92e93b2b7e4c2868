package table

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// rewriteTimeMax ends a batch whose function is slow. Writers of its rows may have to wait for the batch, and a batch
// that outlasted its reservation could starve.
const rewriteTimeMax = 50 * time.Millisecond

// Rewrite passes each row of a query to change, and stores the result. With a nil change, it only adds new fields
// and erases Definition.DroppedFields. The zero Query selects the whole table; Index and Reverse are
// ErrInvalid.
//
// Rewrite is not atomic. It goes through the rows in the order of the primary key, in small transactions that fit the
// limits, while other programs keep writing. It changes each row once, and loses no concurrent write, but may miss rows
// that are inserted meanwhile. A row keeps its expiry, and is not written if its encoding stays the same.
//
// change is called again after a conflict, so it must have no side effects. If it returns an error, or a row with
// another primary key (ErrInvalid), Rewrite stops. It also stops at the errors of Put, and at a row that does not
// decode, unless the handle is from SkipUndecodable. Rows cannot exchange unique values.
//
// Also with an error, count is the number of rows that are done, whether or not they have changed, and rest is the
// query with After set to the last of them. Pass it to Rewrite to resume, or to continue after Query.Limit rows. No row
// of rest has been changed, unless the error is clerk.ErrOutcomeUnknown, as it can be when ctx ends. To resume in that
// case, change must leave a row that it has already changed as it is.
func (t *Table[R]) Rewrite(
	ctx context.Context, query Query, change func(row R) (R, error),
) (count int, rest Query, err error) {
	count, last, err := t.core.rewrite(ctx, query, func(row reflect.Value) (reflect.Value, error) {
		if change == nil {
			return row, nil
		}
		changed, err := change(typed[R](row))
		return reflect.ValueOf(&changed).Elem(), err
	})
	if last.IsValid() {
		query.After = typed[R](last)
	}
	return count, query, err
}

// changeFunc is the function of a Rewrite.
type changeFunc func(row reflect.Value) (reflect.Value, error)

// rewrite returns the number of rows that are done, and the primary key of the last row that it has passed.
func (t handle) rewrite(ctx context.Context, query Query, change changeFunc) (count int, last reflect.Value, _ error) {
	if query.Index != "" || query.Reverse {
		return 0, last, fmt.Errorf("%w: Rewrite follows the primary key, so its query cannot have Index or Reverse",
			ErrInvalid)
	}
	within, err := t.existingRows(ctx, &query)
	for err == nil && within.From < within.To && (query.Limit == 0 || count < query.Limit) {
		limit := rewriteRowsMax(len(t.indexes))
		if query.Limit > 0 {
			limit = min(limit, query.Limit-count)
		}
		var batch rewriteBatch
		batch, err = clerk.Do(ctx, t.clerk, func(tx *clerk.Txn) (rewriteBatch, error) {
			return t.rewriteFirst(ctx, tx, within, limit, change)
		})
		if batch.last.IsValid() {
			last = batch.last
		}
		count, within.From = count+batch.count, batch.next
		for _, report := range batch.reports {
			report()
		}
	}
	return count, last, err
}

// rewriteRowsMax returns the number of rows that fit in a transaction even if all their entries change, and all keys
// have the greatest length. The limit of bytes is then lower than that of keys.
func rewriteRowsMax(indexes int) int {
	const (
		// The values: a full batch, the row that exceeds it, and room for the schema.
		keyBytesMax = txn.TxnBytesMax - batchBytesMax - 2*txn.ValueBytesMax
		// A row is read and written, and so are the old and the new entry, whose value is the row's key.
		keysPerRow, keysPerIndex = 2, 5
	)
	return max(1, min(batchRowsMax, keyBytesMax/txn.OIDBytesMax/(keysPerRow+keysPerIndex*indexes)))
}

// existingRows returns the keys of a query, up to its last row. Stopping there lets a call end while the table grows.
func (t *rowStore) existingRows(ctx context.Context, query *Query) (clerk.Range, error) {
	within, err := query.keyRange(t.rowPrefix, t.key, t.rowType)
	if err == nil && within.From < within.To {
		within.To, err = t.endOfScan(ctx, within, clerk.ScanOptions{Reverse: true, Limit: 1})
	}
	return within, err
}

// rewriteBatch is the result of one transaction of Rewrite.
type rewriteBatch struct {
	count   int           // excludes skipped rows
	last    reflect.Value // the primary key of the last row, if there is one
	next    string        // where to continue
	reports []func()      // of the skipped rows, for after the commit
}

// rewriteFirst rewrites up to limit rows at the start of a range.
func (t handle) rewriteFirst(
	ctx context.Context, tx *clerk.Txn, within clerk.Range, limit int, change changeFunc,
) (batch rewriteBatch, err error) {
	within, err = t.firstRows(ctx, within, limit)
	if err != nil {
		return batch, err
	}
	batch.next = within.To
	var writes []rowWrite
	size, spent := 0, time.Duration(0)
	scan := tx.Scan(ctx, within, clerk.ScanOptions{Limit: limit}) // rule: RewriteReads
	for object, err := range scan {
		if err != nil {
			return batch, err
		}
		began := time.Now()
		w, err := t.rewriteRow(&batch, object, change)
		if err != nil {
			return batch, err
		}
		if w.row.IsValid() && !bytes.Equal(w.merged, object.Value) {
			writes = append(writes, w)
		}
		size, spent = size+max(len(object.Value), len(w.merged)), spent+time.Since(began)
		if size >= batchBytesMax || spent >= rewriteTimeMax {
			break
		}
	}
	return batch, t.write(ctx, tx, writes)
}

// rewriteRow adds a stored row to a batch, and returns its replacement, which has no row if it is skipped.
func (t handle) rewriteRow(batch *rewriteBatch, stored clerk.Object, change changeFunc) (w rowWrite, err error) {
	key, keyErr := t.decodeOrKey(stored.OID, nil)
	decoded, err := t.decode(stored.OID, stored.Value)
	if keyErr != nil || err != nil && t.skipped == nil {
		return w, cmp.Or(err, keyErr)
	}
	batch.last, batch.next = key, txn.Successor(stored.OID)
	if reason := err; reason != nil {
		batch.reports = append(batch.reports, func() { t.skip(stored.OID, reason) })
		return w, nil //nolint:nilerr // the row is skipped
	}
	row, err := change(decoded)
	if err == nil {
		w, err = t.encode(putRow, row)
	}
	if err == nil && w.key != stored.OID {
		err = fmt.Errorf("%w: the function changes its primary key, to that of %s", ErrInvalid, t.describe(w.key))
	}
	if err == nil {
		w.merged, err = t.keepUnchanged(w.key, stored.Value, w.encoded)
	}
	if err != nil {
		return w, fmt.Errorf("table: rewrite %s: %w", t.describe(stored.OID), err)
	}
	batch.count++
	w.expires = stored.Expires
	return w, nil
}
