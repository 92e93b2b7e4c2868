package table

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// retaggedUser is user after its key has got another name in JSON, so that stored rows decode with the ID 0.
type retaggedUser struct {
	ID    int `json:"user_id"`
	City  string
	Age   int
	Email *string
}

// ownCodec is JSON, but the package cannot tell.
type ownCodec struct{ jsonCodec }

// runRetagged stores the users 0 to 2, of the same age, and opens their table with both types. Nothing refuses the
// second type, because it has a codec of its own. The test also gets a timestamp before the writes.
func runRetagged(t *testing.T, test func(*fixture, *Table[user], *Table[retaggedUser], txn.Timestamp)) {
	runBackends(t, func(f *fixture) {
		users := f.open(byAge, byEmail)
		before, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
			return s.Timestamp(), nil
		})
		require.NoError(f, err)
		require.NoError(f, put(f, users, user{ID: 0}, user{ID: 1, Email: new("a")}, user{ID: 2}))
		definition := Definition{Name: f.name, Key: []string{"ID"}, Indexes: []Index{byAge, byEmail, byCity}}
		definition.Codec = ownCodec{}
		test(f, users, open[retaggedUser](f, definition), before)
	})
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
	runRetagged(t, func(f *fixture, _ *Table[user], retagged *Table[retaggedUser], _ txn.Timestamp) {
		require.NoError(f, remove(f, retagged, 2))
		require.NoError(f, f.verify())
		require.NoError(f, put(f, retagged, retaggedUser{ID: 1, Age: 30}))
		rows, err := list(f, retagged, Query{Index: "age"})
		require.NoError(f, err)
		require.Equal(f, []retaggedUser{{ID: 0}, {ID: 1, Age: 30}}, rows)
		require.Empty(f, f.stored(f.clerk.Begin(), "index", 2))
	})
}

// pricedUser is user after Notes has become a number.
type pricedUser struct {
	ID, Age int
	Email   *string
	Notes   float64
}

// runUndecodable stores the users 0 to 5, of which the type user can decode only 0, 4 and 5.
func runUndecodable(t *testing.T, test func(*fixture, *Table[user], txn.Timestamp)) {
	for name, codec := range map[string]Codec{"default": nil, "own": ownCodec{}} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				definition := f.definition(byAge, byEmail)
				definition.Codec = codec
				users := open[user](f, definition)
				require.NoError(f, putMulti(f, users, someUsers(6)...))
				before, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) {
					return s.Timestamp(), nil
				})
				require.NoError(f, err)
				require.NoError(f, putMulti(f, open[pricedUser](f, definition),
					pricedUser{1, 1, new("1"), 9.5}, pricedUser{2, 2, nil, 9.5}, pricedUser{3, 3, new("3"), 9.5}))
				test(f, users, before)
			})
		})
	}
}

func TestUndecodableRowsCanBeSkipped(t *testing.T) {
	runUndecodable(t, func(f *fixture, users *Table[user], _ txn.Timestamp) {
		var skipped []int
		skipping := users.SkipUndecodable(func(key user, err error) {
			assert.ErrorIs(f, err, ErrMismatch)
			skipped = append(skipped, key.ID)
		})
		for _, index := range []string{"", "age"} {
			_, err := list(f, users, Query{Index: index})
			require.ErrorContains(f, err, `decode row (1) of "users"`)
			skipped = nil
			require.Equal(f, []int{0, 4, 5}, f.ids(skipping, Query{Index: index}))
			require.Equal(f, []int{1, 2, 3}, skipped)
			require.Equal(f, []int{0, 4}, f.ids(skipping, Query{Index: index, Limit: 2}))
			require.Equal(f, []int{4}, f.ids(skipping, Query{Index: index, Limit: 1, After: user{}}))
			require.Equal(f, []int{5, 4, 0}, f.ids(users.SkipUndecodable(nil), Query{Index: index, Limit: 4, Reverse: true}))
		}
		_, err := getBy(f, skipping, "email", "1")
		require.ErrorIs(f, err, ErrMismatch, "the row is not absent")
	})
}

func TestUndecodableRowsCanBeReplacedOrDeleted(t *testing.T) {
	runUndecodable(t, func(f *fixture, users *Table[user], _ txn.Timestamp) {
		require.NoError(f, remove(f, users, 1))
		require.NoError(f, putMulti(f, users, user{ID: 2, Email: new("3")}, user{ID: 3, Email: new("1")}))
		require.NoError(f, f.verify())
		require.NoError(f, f.clerk.Put(f.ctx, users.core.rowPrefix+f.pack(4), []byte("not JSON")))
		require.NoError(f, remove(f, users, 4))
		require.NoError(f, f.verify())
		require.Equal(f, []int{0, 2, 3, 5}, f.ids(users, Query{}))
	})
}

func TestWatchPassesUndecodableRows(t *testing.T) {
	runUndecodable(t, func(f *fixture, users *Table[user], before txn.Timestamp) {
		require.NoError(f, remove(f, users, 2))
		var last Event[user]
		var err error
		for last, err = range users.Watch(f.ctx, before, clerk.WatchOptions{}) {
			require.ErrorIs(f, err, ErrMismatch)
		}
		require.Greater(f, last.Timestamp, before)
		require.GreaterOrEqual(f, last.Mark, before)
		for _, marks := range []bool{false, true} {
			skipped := 0
			skipping := users.SkipUndecodable(func(user, error) { skipped++ })
			for last, err = range skipping.Watch(f.ctx, before, clerk.WatchOptions{Marks: marks}) {
				if err != nil || !marks || !last.Progress {
					break
				}
			}
			require.NoError(f, err)
			require.Equal(f, Event[user]{Row: user{ID: 2}, Deleted: true, Timestamp: last.Timestamp, Mark: last.Mark}, last)
			require.Equal(f, 3, skipped)
		}
	})
}

func TestRoundTripErrorNamesTheFieldAndBothValues(t *testing.T) {
	type host struct {
		ID int
		IP net.IP
	}
	run(t, func(f *fixture) {
		err := put(f, open[host](f, f.definition(Index{Name: "ip", Fields: []string{"ID", "IP"}})), host{1, net.IP{1, 2, 3, 4}})
		require.ErrorIs(f, err, ErrInvalid)
		require.Regexp(f, `the field IP from \S+04\S* to \S+ff\S+04\S* in row \(1\)`, err.Error())
	})
}
