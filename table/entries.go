package table

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// entryWrite adds or removes an index entry of a row.
type entryWrite struct {
	index  *boundIndex
	key    string
	rowKey string
	remove bool
}

// planEntries returns the entries that differ between the stored rows and the new ones. The removals come first, so
// that a row can take a unique value from another. An unchanged entry that is still missing is left to the backfill.
func (t *rowStore) planEntries(
	ctx context.Context, tx *clerk.Txn, indexes []*boundIndex, writes []rowWrite,
) ([]entryWrite, error) {
	if len(indexes) == 0 {
		return nil, nil
	}
	replaced := make([]reflect.Value, len(writes)) // zero if the row is absent or does not decode
	for i, w := range writes {
		if w.replaced.Present {
			replaced[i], _ = t.unmarshal(w.key, w.replaced.Bytes)
		}
	}
	var removals, additions []entryWrite
	for _, x := range indexes {
		current, err := t.currentEntries(ctx, tx, x, writes, replaced)
		if err != nil {
			return nil, err
		}
		for i, w := range writes {
			next, err := x.entryKey(w.row)
			if err != nil {
				return nil, fmt.Errorf("table: entry of %s in index %q: %w", t.describe(w.key), x.Name, err)
			}
			if current[i] != next && current[i] != "" {
				removals = append(removals, entryWrite{index: x, key: current[i], rowKey: w.key, remove: true})
			}
			if current[i] != next && next != "" {
				additions = append(additions, entryWrite{index: x, key: next, rowKey: w.key})
			}
		}
	}
	return t.resolveUnique(ctx, tx, append(removals, additions...))
}

// currentEntries returns the key of each replaced row's entry in an index, or "". It computes the key from the row if
// the indexed fields decode, and otherwise searches the index.
func (t *rowStore) currentEntries(
	ctx context.Context, tx *clerk.Txn, x *boundIndex, writes []rowWrite, replaced []reflect.Value,
) ([]string, error) {
	entryKeys, unknown := make([]string, len(writes)), map[string]int{}
	for i, w := range writes {
		if !w.replaced.Present {
			continue
		}
		row := replaced[i]
		if !row.IsValid() {
			row = t.decodeOnly(x.entryFields, w.replaced.Bytes)
		}
		if row.IsValid() && t.keyOf(row) != w.key && t.setKey(row, w.key) != nil { // entries have the stored key
			row = reflect.Value{}
		}
		if !row.IsValid() { // rule: SearchEntry
			unknown[w.key] = i
		}
		entryKeys[i], _ = x.entryKey(row) // a row that cannot be indexed has no entry, and this write may be its repair
	}
	if len(unknown) == 0 {
		return entryKeys, nil
	}
	found, err := t.searchEntries(ctx, tx, x, unknown)
	for rowKey, entryKey := range found {
		entryKeys[unknown[rowKey]] = entryKey
	}
	return entryKeys, err
}

// searchEntries maps rows to the keys of their entries. It scans a new snapshot, because an index may be too large for
// a transaction. That is safe if the transaction has read the rows: their entries change only with them, or with the
// cursor of a build.
func (t *rowStore) searchEntries(
	ctx context.Context, tx *clerk.Txn, x *boundIndex, rows map[string]int,
) (map[string]string, error) {
	if !x.Ready { // rule: SearchReadsCursor
		if _, err := tx.GetMulti(ctx, x.prefix); err != nil {
			return nil, err
		}
	}
	return clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (map[string]string, error) {
		found := map[string]string{}
		for entry, err := range s.Scan(ctx, x.entries(), clerk.ScanOptions{}) {
			if err != nil {
				return nil, err
			}
			rowKey := t.rowKeyOf(entry.Value)
			if _, wanted := rows[rowKey]; wanted {
				found[rowKey] = strings.Clone(entry.OID) // or it would keep its page alive
			}
			if len(found) == len(rows) {
				break
			}
		}
		return found, nil
	})
}

// resolveUnique reads the affected entries of unique indexes, and returns the writes that may proceed. Adding an entry
// that another row owns is an error. Removing one is skipped: that happens when a duplicate is repaired during a build.
func (t *rowStore) resolveUnique(ctx context.Context, tx *clerk.Txn, plan []entryWrite) ([]entryWrite, error) {
	if !slices.ContainsFunc(plan, func(entry entryWrite) bool { return entry.index.Unique }) {
		return plan, nil
	}
	owners, err := t.readOwners(ctx, tx, plan)
	if err != nil {
		return nil, err
	}
	allowed := make([]entryWrite, 0, len(plan))
	for _, entry := range plan {
		owner := cmp.Or(owners[entry.key], entry.rowKey)
		if owner != entry.rowKey && entry.remove { // rule: OwnEntry
			continue
		}
		if owner != entry.rowKey && !entry.remove { // rule: Unique
			detail := fmt.Sprintf("%s and %s have the same values in the unique index %q",
				t.describe(owner), t.describe(entry.rowKey), entry.index.Name)
			return nil, &DuplicateError{Table: t.name, Index: entry.index.Name, detail: detail}
		}
		if entry.remove {
			delete(owners, entry.key)
		} else {
			owners[entry.key] = entry.rowKey // rule: UniqueInBatch
		}
		allowed = append(allowed, entry)
	}
	return allowed, nil
}

// readOwners maps the existing unique entries of a plan to the keys of their rows.
func (t *rowStore) readOwners(ctx context.Context, tx *clerk.Txn, plan []entryWrite) (map[string]string, error) {
	var unique []string
	for _, entry := range plan {
		if entry.index.Unique {
			unique = append(unique, entry.key)
		}
	}
	values, err := tx.GetMulti(ctx, unique...)
	owners := map[string]string{}
	for i, value := range values {
		if value.Present {
			owners[unique[i]] = t.rowKeyOf(value.Bytes)
		}
	}
	return owners, err
}

func (t *rowStore) writeEntries(tx *clerk.Txn, entries []entryWrite) (err error) {
	for _, entry := range entries {
		if entry.remove {
			err = tx.Delete(entry.key)
		} else {
			err = tx.Put(entry.key, t.entryValue(entry.rowKey))
		}
		if err != nil {
			return fmt.Errorf("table: write %s: %w", t.describe(entry.rowKey), err)
		}
	}
	return nil
}
