package table

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/txn"
)

// retaggedUser is user after its key has got another name in JSON, so that stored rows decode with the ID 0.
type retaggedUser struct {
	ID    int `json:"user_id"`
	City  string
	Age   int
	Email *string
}

// runRetagged stores the users 0 to 2, of the same age, and opens their table with both types. The test also gets
// a timestamp before the writes.
func runRetagged(t *testing.T, test func(*fixture, *Table[user], *Table[retaggedUser], txn.Timestamp)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			runOn(t, cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}, func(f *fixture) {
				users := f.open(byAge, byEmail)
				before, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
					return s.Timestamp(), nil
				})
				require.NoError(f, err)
				require.NoError(f, put(f, users, user{ID: 0}, user{ID: 1, Email: new("a")}, user{ID: 2}))
				definition := Definition{Name: f.name, Key: []string{"ID"}, Indexes: []Index{byAge, byEmail, byCity}}
				test(f, users, open[retaggedUser](f, definition), before)
			})
		})
	}
}

func TestRowWithAnotherKeyIsAMismatch(t *testing.T) {
	runRetagged(t, func(f *fixture, _ *Table[user], retagged *Table[retaggedUser], before txn.Timestamp) {
		errs := map[string]error{}
		_, errs["Get"] = retagged.Get(f.ctx, f.clerk.Begin(), 1)
		_, errs["GetBy"] = retagged.GetBy(f.ctx, f.clerk.Begin(), "email", "a")
		_, errs["List"] = list(f, retagged, Query{})
		_, errs["List by age"] = list(f, retagged, Query{Index: "age"})
		_, errs["List by email"] = list(f, retagged, Query{Index: "email"})
		errs["BuildIndex"] = retagged.BuildIndex(f.ctx, "city")
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		for _, err := range retagged.Watch(ctx, before, clerk.WatchOptions{}) {
			errs["Watch"] = err
		}
		for call, err := range errs {
			assert.ErrorIs(f, err, ErrMismatch, call)
			assert.ErrorContains(f, err, `row (1) of "users" decodes to the primary key (0)`, call)
		}
	})
}

// A write of such a row changes its own index entries, and not those of the row that it decodes to.
func TestRowWithAnotherKeyCanBeReplacedOrDeleted(t *testing.T) {
	runRetagged(t, func(f *fixture, users *Table[user], retagged *Table[retaggedUser], _ txn.Timestamp) {
		require.NoError(f, remove(f, retagged, 2))
		require.NoError(f, f.verify(users))
		require.NoError(f, put(f, retagged, retaggedUser{ID: 1, Age: 30}))
		rows, err := list(f, retagged, Query{Index: "age"})
		require.NoError(f, err)
		require.Equal(f, []retaggedUser{{ID: 0}, {ID: 1, Age: 30}}, rows)
		require.Empty(f, f.stored(f.clerk.Begin(), "index", 2))
	})
}
