package table

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/omit"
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

func runOn(t *testing.T, options cluster.Options, test func(f *fixture)) {
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		test(&fixture{T: t, ctx: t.Context(), cluster: c, clerk: clustertest.Clerk(t, c), name: "users"})
	})
}

// open returns the table as a program that declares these indexes sees it.
func (f *fixture) open(indexes ...Index) *Table[user] {
	return open[user](f, Definition{Name: f.name, Key: []string{"ID"}, Indexes: indexes})
}

func open[R any](f *fixture, definition Definition) *Table[R] {
	f.Helper()
	t, err := Open[R](f.ctx, f.clerk, definition)
	require.NoError(f, err)
	f.omitted.Apply(t)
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
	b, err := t.beginBuild(f.ctx, name)
	require.NoError(f, err)
	return b
}

func (f *fixture) continueBuild(t *Table[user], b build) (ready bool, err error) {
	return clerk.Do(f.ctx, f.clerk, func(tx *clerk.Txn) (bool, error) { return t.continueBuild(f.ctx, tx, b) })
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

// verify checks in one snapshot that each ready index has exactly the entries of the rows. It computes them
// independently of the package.
func (f *fixture) verify(t *Table[user]) error {
	return f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		rows, err := t.List(f.ctx, s, Query{})
		require.NoError(f, err)
		stored, err := t.readSchema(f.ctx, s)
		require.NoError(f, err)
		want := map[string]map[string]string{"city": {}, "age": {}, "email": {}}
		for _, row := range rows {
			want["city"][f.pack(row.City, row.Age, row.ID)] = f.pack(row.ID)
			want["age"][f.pack(row.Age, row.ID)] = f.pack(row.ID)
			if row.Email != nil {
				want["email"][f.pack(*row.Email)] += f.pack(row.ID) // a duplicate matches no entry
			}
		}
		for _, x := range stored.Indexes {
			if got := f.stored(s, "index", x.ID); x.Ready && !maps.Equal(want[x.Name], got) {
				return fmt.Errorf("index %s has %q, not %q", x.Name, got, want[x.Name])
			}
		}
		return nil
	})
}
