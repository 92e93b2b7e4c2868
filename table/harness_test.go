package table

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/keys"
)

type user struct {
	ID    int
	City  string
	Age   int
	Email *string
	Notes string
	Draft string `json:"-"`
}

var (
	byCity  = Index{Name: "city", Fields: []string{"City", "Age"}}
	byAge   = Index{Name: "age", Fields: []string{"Age"}}
	byEmail = Index{Name: "email", Fields: []string{"Email"}, Unique: true}
)

// fixture is one table of users.
type fixture struct {
	*testing.T
	ctx     context.Context
	cluster *cluster.Cluster
	clerk   *clerk.Clerk
	name    string
	omitted omit.Set
}

func run(t *testing.T, test func(f *fixture)) {
	runOn(t, cluster.Options{Coordinators: 1, Replicas: 1}, test)
}

func runBackends(t *testing.T, test func(f *fixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			runOn(t, cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}, test)
		})
	}
}

func runOn(t *testing.T, options cluster.Options, test func(f *fixture)) {
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		test(&fixture{T: t, ctx: t.Context(), cluster: c, clerk: clustertest.Clerk(t, c), name: "users"})
	})
}

func (f *fixture) definition(indexes ...Index) Definition {
	return Definition{Name: f.name, Key: []string{"ID"}, Indexes: indexes}
}

// open returns the table as a program that declares these indexes sees it.
func (f *fixture) open(indexes ...Index) *Table[user] { return open[user](f, f.definition(indexes...)) }

// openPending is open for a program that does not rely on its indexes.
func (f *fixture) openPending(indexes ...Index) *Table[user] {
	definition := f.definition(indexes...)
	for _, x := range indexes {
		definition.PendingIndexes = append(definition.PendingIndexes, x.Name)
	}
	return open[user](f, definition)
}

func openVersion[R any](f *fixture, version int) *Table[R] {
	return open[R](f, Definition{Name: f.name, Key: []string{"ID"}, Version: version})
}

func open[R any](f *fixture, definition Definition) *Table[R] {
	f.Helper()
	t, err := Open[R](f.ctx, f.clerk, definition)
	require.NoError(f, err)
	f.omitted.Apply(t.core)
	return t
}

func put[R any](f *fixture, t *Table[R], rows ...R) error {
	return f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
		for _, row := range rows {
			if err := t.Put(f.ctx, tx, row); err != nil {
				return err
			}
		}
		return nil
	})
}

func putMulti[R any](f *fixture, t *Table[R], rows ...R) error {
	return f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return t.PutMulti(f.ctx, tx, rows...) })
}

func get[R any](f *fixture, t *Table[R], key ...any) (R, error) {
	return clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (R, error) { return t.Get(f.ctx, s, key...) })
}

func getBy[R any](f *fixture, t *Table[R], index string, values ...any) (R, error) {
	return clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (R, error) { return t.GetBy(f.ctx, s, index, values...) })
}

func remove[R any](f *fixture, t *Table[R], key ...any) error {
	return f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return t.Delete(f.ctx, tx, key...) })
}

func list[R any](f *fixture, t *Table[R], query Query) ([]R, error) {
	return clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) ([]R, error) { return t.List(f.ctx, s, query) })
}

func (f *fixture) ids(t *Table[user], query Query) (ids []int) {
	f.Helper()
	rows, err := list(f, t, query)
	require.NoError(f, err)
	for _, row := range rows {
		ids = append(ids, row.ID)
	}
	return ids
}

func someUsers(count int) (rows []user) {
	for id := range count {
		rows = append(rows, user{ID: id, City: "Rome", Age: id, Email: new(fmt.Sprint(id))})
	}
	return rows
}

func (f *fixture) beginBuild(t *Table[user], name string) build {
	b, err := t.core.beginBuild(f.ctx, name)
	require.NoError(f, err)
	return b
}

func (f *fixture) continueBuild(t *Table[user], b build) (ready bool, err error) {
	return clerk.Do(f.ctx, f.clerk, func(tx *clerk.Txn) (bool, error) { return t.core.continueBuild(f.ctx, tx, b) })
}

func (f *fixture) pack(elements ...any) string {
	key, err := keys.Pack(elements...)
	require.NoError(f, err)
	return key
}

// stored returns the table's keys that begin with some elements, and their values.
func (f *fixture) stored(r clerk.Reader, elements ...any) map[string]string {
	found, prefix := map[string]string{}, f.pack("table", f.name)+f.pack(elements...)
	for object, err := range r.Scan(f.ctx, clerk.Prefix(prefix), clerk.ScanOptions{}) {
		require.NoError(f, err)
		found[object.OID[len(prefix):]] = string(object.Value)
	}
	return found
}

// forgetJSONNames leaves the schema as release 1.0.0 writes it.
func (f *fixture) forgetJSONNames() {
	names := regexp.MustCompile(`,"json":"\w+"`)
	require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) (err error) {
		for number, encoded := range f.stored(tx, "schema") {
			err = cmp.Or(err, tx.Put(f.pack("table", f.name, "schema")+number, names.ReplaceAll([]byte(encoded), nil)))
		}
		return err
	}))
}

// verify checks in one snapshot that each ready index has exactly the entries of the rows. It computes them from the
// stored JSON, independently of the package and of any row type.
func (f *fixture) verify() error {
	return f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		var stored schema
		require.NoError(f, json.Unmarshal([]byte(f.stored(s, "schema")[f.pack(0)]), &stored))
		rows := f.stored(s, "row")
		for _, x := range stored.Indexes {
			want := map[string]string{}
			for key, row := range rows {
				if values, indexed := f.packMembers(x.Fields, row); indexed && x.Unique {
					want[values] += key // a duplicate matches no entry
				} else if indexed {
					want[values+key] = key
				}
			}
			if got := f.stored(s, "index", x.ID); x.Ready && !maps.Equal(want, got) {
				return fmt.Errorf("index %s of %s has %q, not %q", x.Name, f.name, got, want)
			}
		}
		return nil
	})
}

// packMembers packs the strings and integers that a row has for some fields.
func (f *fixture) packMembers(fs fields, row string) (packed string, indexed bool) {
	var members map[string]any
	_ = json.Unmarshal([]byte(row), &members) // then its fields are zero
	for _, field := range fs {
		switch value := members[cmp.Or(field.JSONName, field.Name)].(type) {
		case float64:
			packed += f.pack(int64(value))
		case nil:
			if field.Optional {
				return "", false
			}
			packed += f.pack(map[string]any{"string": "", "integer": 0}[field.Type])
		default:
			packed += f.pack(value)
		}
	}
	return packed, true
}
