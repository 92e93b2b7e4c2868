package sequential

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// Each step calls the transaction and its model, compares the values, and returns both errors.

const (
	// No key expires during a test.
	longTTL         = 1000 * time.Hour
	distantMillis   = 1 << 42
	plainKeysPrefix = "{"
)

func (r *run) tag() string   { return pick(r, "{a}", "{b}", "{c}", "{d}") }
func (r *run) key() string   { return r.tag() + pick(r, "0", "1") }
func (r *run) value() string { return pick(r, "0", "1", "2", "3", "-1", "x", "") }

func (r *run) keyRange() clerk.Range {
	return pick(r, clerk.Prefix(plainKeysPrefix), clerk.Prefix(r.tag()), clerk.Key(r.key()), clerk.Range{From: r.key()})
}

func (r *run) get(ctx context.Context) (got, want error) {
	keys := []string{r.key(), r.key(), r.key()}[r.random.IntN(3):]
	r.logf("GetMulti %v", keys)
	values, got := pick(r, r.tx.GetMulti, r.tx.GetMultiForUpdate)(ctx, keys...)
	for i, key := range keys {
		c, err := r.model.read(key)
		want = cmp.Or(want, err)
		if got == nil {
			r.compare(values[i], c.asValue())
		}
	}
	return got, want
}

func (r *run) scan(ctx context.Context) (got, want error) {
	within := r.keyRange()
	options := clerk.ScanOptions{Limit: r.random.IntN(4), Reverse: pick(r, false, true), KeysOnly: pick(r, false, true)}
	r.logf("Scan %q %+v", within, options)
	found, got := scanStore(ctx, r.tx, within, options)
	expected, want := scanModel(r.model, within, options)
	r.compare(found, expected)
	return got, want
}

func scanStore(ctx context.Context, from clerk.Reader, within clerk.Range, o clerk.ScanOptions) ([]string, error) {
	var found []string
	for object, err := range from.Scan(ctx, within, o) {
		if err != nil {
			return found, err
		}
		found = append(found, fmt.Sprintf("%s=%q,%t", object.OID, object.Value, object.Expires != 0))
	}
	return found, nil
}

func scanModel(from *transaction, within clerk.Range, o clerk.ScanOptions) (found []string, err error) {
	for _, key := range from.keysIn(within, o) {
		var c cell
		if !o.KeysOnly {
			if c, err = from.read(key); err != nil {
				return found, err
			}
		}
		found = append(found, fmt.Sprintf("%s=%q,%t", key, c.value, c.expires))
	}
	return found, nil
}

func (c *caller) checkSnapshot(ctx context.Context, s *clerk.Snapshot) error {
	all := clerk.Prefix(plainKeysPrefix)
	got, err := scanStore(ctx, s, all, clerk.ScanOptions{})
	want, _ := scanModel(newTransaction(c.stored), all, clerk.ScanOptions{})
	if err == nil && !slices.Equal(got, want) {
		return fmt.Errorf("a snapshot has %v, want %v", got, want)
	}
	return err
}

func (r *run) readSnapshot(ctx context.Context) (got, want error) {
	r.logf("Snapshot")
	s, err := r.tx.Snapshot(ctx)
	if err != nil {
		return err, nil
	}
	return r.checkSnapshot(ctx, s), nil
}

func (r *run) deleteRange(ctx context.Context) (got, want error) {
	within := r.keyRange()
	r.logf("DeleteRange %q", within)
	deleted, got := r.tx.DeleteRange(ctx, within)
	keys := r.model.keysIn(within, clerk.ScanOptions{})
	r.compare(deleted, len(keys))
	for _, key := range keys {
		want = cmp.Or(want, r.model.replace(key, cell{}))
	}
	return got, want
}

func (r *run) expect(context.Context) (got, want error) {
	key := r.key()
	c := pick(r, r.stored.cells[key], cell{}, cell{present: true, value: r.value()})
	r.logf("Expect %s %+v", key, c)
	var value []byte
	if c.present {
		value = []byte(c.value)
	}
	return r.tx.Expect(key, value), r.model.expect(key, c)
}

func (r *run) addWithin(ctx context.Context) (got, want error) {
	key := r.key()
	n := pick[int64](r, -1, 1, 2)
	r.logf("AddWithin %s %d", key, n)
	result, got := r.tx.AddWithin(ctx, key, n, 0, 3)
	_, fault := r.model.read(key)
	expected, unfit := r.model.compute(key, n, sum)
	if want = cmp.Or(fault, unfit); want != nil {
		return got, want
	}
	if expected < 0 || expected > 3 {
		return got, clerk.ErrBounds
	}
	r.compare(result, expected)
	return got, r.model.arithmetic(key, n, sum, nil)
}

// write often writes a key several times, which the clerk must merge, fold or resolve.
func (r *run) write(context.Context) (got, want error) {
	if r.random.IntN(100) == 0 {
		r.logf("Put of an empty key")
		return r.tx.Put("", nil), txn.ErrLimit
	}
	key := r.key()
	for left := pick(r, 1, 1, 2, 3); left > 0 && got == nil && want == nil; left-- {
		got, want = pick(r, r.writeValue, r.writeNumber)(key)
	}
	return got, want
}

func (r *run) writeValue(key string) (got, want error) {
	method := pick(r, "Put", "PutFor", "PutUntil", "SetIfAbsent", "SetIfAbsentFor", "Append", "Delete")
	lasting := cell{present: true, value: r.value()}
	expiring := cell{present: true, value: lasting.value, expires: true}
	value := []byte(lasting.value)
	r.logf("%s %s %q", method, key, value)
	switch method {
	case "Put":
		return r.tx.Put(key, value), r.model.replace(key, lasting)
	case "PutFor":
		return r.tx.PutFor(key, value, longTTL), r.model.replace(key, expiring)
	case "PutUntil":
		return r.tx.PutUntil(key, value, txn.TimestampAt(distantMillis)), r.model.replace(key, expiring)
	case "SetIfAbsent":
		return r.tx.SetIfAbsent(key, value), r.model.setIfAbsent(key, lasting)
	case "SetIfAbsentFor":
		return r.tx.SetIfAbsentFor(key, value, longTTL), r.model.setIfAbsent(key, expiring)
	case "Append":
		return r.tx.Append(key, value), r.model.setValue(key, r.model.cells[key].value+lasting.value)
	default:
		return r.tx.Delete(key), r.model.replace(key, cell{})
	}
}

func (r *run) writeNumber(key string) (got, want error) {
	method := pick(r, "Add", "Max", "Min", "AddBounded", "AddBounded")
	n := pick[int64](r, -1, 0, 1, 2)
	r.logf("%s %s %d", method, key, n)
	switch method {
	case "Add":
		return r.tx.Add(key, n), r.model.arithmetic(key, n, sum, nil)
	case "Max":
		return r.tx.Max(key, n), r.model.arithmetic(key, n, func(a, b int64) int64 { return max(a, b) }, nil)
	case "Min":
		return r.tx.Min(key, n), r.model.arithmetic(key, n, func(a, b int64) int64 { return min(a, b) }, nil)
	default:
		return r.tx.AddBounded(key, n, 0, 3), r.model.arithmetic(key, n, sum, &txn.Bounds{Upper: 3})
	}
}

type row struct {
	ID   int
	Name string
}

func (c *caller) openLibraries(ctx context.Context) (err error) {
	c.table, err = table.Open[row](ctx, c.clerk, table.Definition{
		Name: "rows", Key: []string{"ID"}, Version: c.random.IntN(2),
		Indexes: []table.Index{{Name: "name", Fields: []string{"Name"}, Unique: true}},
	})
	if err != nil {
		return err
	}
	c.tree, err = tree.New(c.clerk, "nodes")
	return err
}

func (r *run) useTable(ctx context.Context) (got, want error) {
	method := pick(r, "Put", "Put", "Delete", "List")
	drawn := row{ID: r.random.IntN(3), Name: pick(r, "a", "b", "c")}
	r.logf("table.%s %v", method, drawn)
	rows := r.model.rows
	if method == "List" {
		found, err := r.table.List(ctx, r.tx, table.Query{Index: "name"})
		var expected []row
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			expected = append(expected, row{ID: rows[name], Name: name})
		}
		r.compare(found, expected)
		return err, nil
	}
	maps.DeleteFunc(rows, func(_ string, id int) bool { return id == drawn.ID })
	if method == "Delete" {
		return r.table.Delete(ctx, r.tx, drawn.ID), nil
	}
	if _, taken := rows[drawn.Name]; taken {
		want = table.ErrDuplicate
	}
	rows[drawn.Name] = drawn.ID
	return r.table.Put(ctx, r.tx, drawn), want
}

func (r *run) useTree(ctx context.Context) (got, want error) {
	method := pick(r, "Create", "Remove", "Stat")
	path := pick(r, "/a", "/b", "/c")
	r.logf("tree.%s %s", method, path)
	writer := r.tree.In(r.tx)
	nodes := r.model.nodes
	switch method {
	case "Create":
		if nodes[path] {
			want = tree.ErrExists
		}
		nodes[path] = true
		_, got = writer.Create(ctx, path, nil)
		return got, want
	case "Remove":
		if !nodes[path] {
			want = tree.ErrNotFound
		}
		delete(nodes, path)
		return writer.Remove(ctx, path), want
	default:
		_, got = writer.Stat(ctx, path)
		if !nodes[path] {
			want = tree.ErrNotFound
		}
		return got, want
	}
}
