package table

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// A transaction of BuildIndex or Rewrite ends at either limit. They are low because writers of its rows may have to
// wait for it.
const (
	batchRowsMax  = 256
	batchBytesMax = 2 << 20
)

// BuildIndex adds an index of the definition to the stored table, and returns when it is ready for queries. It does
// nothing if the index is ready already.
//
// Other programs may keep writing, but from now on get ErrMismatch unless they declare the index. The existing rows are
// indexed in many small transactions. After any error, call BuildIndex again to resume, from any process, or DropIndex
// to give up. Concurrent calls are safe.
//
// If a row cannot be indexed, the error names it: a *DuplicateError for a unique index, ErrMismatch if it does not
// decode, or a *txn.LimitError if its entry is too long. Change or delete that row before you resume; changing a unique
// value needs Definition.PendingIndexes. ErrIndexNotReady means that the index was dropped meanwhile.
func (t *Table[R]) BuildIndex(ctx context.Context, name string) error {
	return t.core.buildIndex(ctx, name)
}

func (t *rowStore) buildIndex(ctx context.Context, name string) error {
	b, err := t.beginBuild(ctx, name)
	for ready := false; err == nil && !ready; {
		ready, err = clerk.Do(ctx, t.clerk, func(tx *clerk.Txn) (bool, error) { return t.continueBuild(ctx, tx, b) })
		if err == nil && !ready {
			t.buildAhead(ctx, b)
		}
	}
	return err
}

// build is a call of BuildIndex.
type build struct {
	index *boundIndex
	// end is above all rows that are older than the index. Stopping there lets a build finish while the table grows.
	end string
}

// beginBuild adds an index to the schema, unless it is there.
func (t *rowStore) beginBuild(ctx context.Context, name string) (b build, err error) {
	if err := t.checkDeclared(name); err != nil {
		return b, err
	}
	b.index, err = clerk.Do(ctx, t.clerk, func(tx *clerk.Txn) (*boundIndex, error) {
		s, err := t.readSchemaToChange(ctx, tx)
		if err != nil {
			return nil, err
		}
		if s.find(name) == nil {
			if err := t.checkTypes(s, t.indexes[name]); err != nil {
				return nil, err
			}
			s.add(t.indexes[name]) // rule: FreshID
			if err := t.writeSchema(tx, s); err != nil {
				return nil, err
			}
		}
		return t.bind(s.find(name))
	})
	if err == nil {
		b.end, err = t.endOfScan(ctx, tuplesUnder(t.rowPrefix), clerk.ScanOptions{Reverse: true, Limit: 1})
	}
	return b, err
}

// checkTypes fails if a new index gives a field another type than a stored index does. No program could declare both,
// so none could write.
func (t *rowStore) checkTypes(s *schema, added index) error {
	for _, x := range s.Indexes {
		for _, stored := range x.Fields {
			i := slices.IndexFunc(added.Fields, stored.identifies)
			if i >= 0 && added.Fields[i].Type != stored.Type {
				return fmt.Errorf("%w: index %q of %q has the field %v, so index %q cannot have %v; add a field with a new name",
					ErrMismatch, x.Name, t.name, stored, added.Name, added.Fields[i])
			}
		}
	}
	return nil
}

// endOfScan returns the successor of the last key that a scan of a new snapshot finds, or "" if it finds none.
func (t *rowStore) endOfScan(ctx context.Context, within clerk.Range, options clerk.ScanOptions) (string, error) {
	options.KeysOnly = true
	return clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (end string, _ error) {
		for object, err := range s.Scan(ctx, within, options) {
			if err != nil {
				return "", err
			}
			end = txn.Successor(object.OID)
		}
		return end, nil
	})
}

// firstRows shortens a range to its first rows. A retry reserves the range that it scans, so a batch must not scan the
// rest of the table.
func (t *rowStore) firstRows(ctx context.Context, within clerk.Range, limit int) (clerk.Range, error) {
	end, err := t.endOfScan(ctx, within, clerk.ScanOptions{Limit: limit})
	within.To = cmp.Or(end, within.To)
	return within, err
}

// continueBuild indexes the next batch of rows, or marks the index as ready. The cursor has its own key, so that
// advancing it does not conflict with the readers of the schema.
//
// Invariant: every row below the cursor has its entry.
func (t *rowStore) continueBuild(ctx context.Context, tx *clerk.Txn, b build) (ready bool, err error) {
	cursorKey := b.index.prefix
	cursor, err := tx.GetMultiForUpdate(ctx, cursorKey)
	if err != nil {
		return false, err
	}
	s, err := t.readSchema(ctx, tx)
	if err != nil {
		return false, err
	}
	stored, err := t.findBuild(s, b)
	if err != nil {
		return false, err
	}
	if stored.Ready {
		return true, nil
	}
	rest := clerk.Range{From: cmp.Or(string(cursor[0].Bytes), t.rowPrefix), To: b.end}
	if rest.From >= rest.To {
		stored.Ready = true
		return true, cmp.Or(tx.Delete(cursorKey), t.writeSchema(tx, s))
	}
	rest, err = t.firstRows(ctx, rest, batchRowsMax)
	if err != nil {
		return false, err
	}
	rows, next, err := t.readBatch(ctx, tx, rest)
	if err != nil {
		return false, err
	}
	return false, t.backfill(ctx, tx, b.index, rows, next)
}

// findBuild returns the stored index of a build, or why the program may not continue it.
func (t *rowStore) findBuild(s *schema, b build) (*index, error) {
	if err := t.checkVersion(s); err != nil {
		return nil, err
	}
	stored := s.find(b.index.Name)
	if stored == nil || stored.ID != b.index.ID { // rule: SameBuild
		return nil, fmt.Errorf("%w: %q of %q was dropped during its build", ErrIndexNotReady, b.index.Name, t.name)
	}
	return stored, nil
}

// readBatch returns the first rows of a range, and where to continue.
func (t *rowStore) readBatch(
	ctx context.Context, tx *clerk.Txn, within clerk.Range,
) (rows []clerk.Object, next string, _ error) {
	rows = make([]clerk.Object, 0, batchRowsMax)
	size := 0
	scan := tx.Scan(ctx, within, clerk.ScanOptions{Limit: batchRowsMax}) // rule: BackfillReads
	for object, err := range scan {
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, object)
		size += len(object.Value)
		if size >= batchBytesMax {
			break
		}
	}
	if len(rows) == 0 {
		return nil, within.To, nil
	}
	return rows, txn.Successor(rows[len(rows)-1].OID), nil
}

// backfill writes the entries of some rows, and advances the cursor to next.
func (t *rowStore) backfill(ctx context.Context, tx *clerk.Txn, x *boundIndex, rows []clerk.Object, next string) error {
	writes := make([]rowWrite, len(rows))
	for i, object := range rows {
		row, err := t.decode(object.OID, object.Value)
		if err != nil {
			return err
		}
		writes[i] = rowWrite{key: object.OID, row: row}
	}
	plan, err := t.planEntries(ctx, tx, []*boundIndex{x}, writes)
	if err != nil {
		return err
	}
	return cmp.Or(t.writeEntries(tx, plan), tx.Put(x.prefix, []byte(next)))
}

// DropIndex removes an index from the stored table, whether or not the definition has it. Programs that still declare
// the index get ErrIndexNotReady from its queries. They keep writing, unless the index is unique and not in their
// Definition.PendingIndexes. Dropping an absent index is not an error.
//
// The entries are deleted in many small transactions. After an error, call DropIndex again to delete the rest.
func (t *Table[R]) DropIndex(ctx context.Context, name string) error {
	return t.core.dropIndex(ctx, name)
}

func (t *rowStore) dropIndex(ctx context.Context, name string) error {
	s, err := t.unregister(ctx, name)
	if err != nil {
		return err
	}
	ctx = callopt.WithDeletion(ctx, callopt.Deletion{InBatches: true}) // no query reads the entries anymore
	for id := 1; id <= s.LastID && err == nil; id++ {                  // includes the remains of interrupted calls
		if !slices.ContainsFunc(s.Indexes, func(x *index) bool { return x.ID == id }) {
			_, err = t.clerk.DeleteRange(ctx, tuplesUnder(t.subspace("index", id)))
		}
	}
	return err
}

// unregister removes an index from the schema, and returns the result.
func (t *rowStore) unregister(ctx context.Context, name string) (*schema, error) {
	return clerk.Do(ctx, t.clerk, func(tx *clerk.Txn) (*schema, error) {
		s, err := t.readSchemaToChange(ctx, tx)
		if err != nil || s.find(name) == nil {
			return s, err
		}
		s.Indexes = slices.DeleteFunc(s.Indexes, func(x *index) bool { return x.Name == name })
		return s, t.writeSchema(tx, s)
	})
}
