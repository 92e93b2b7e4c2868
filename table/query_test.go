package table

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQueries(t *testing.T) {
	run(t, func(f *fixture) {
		users, rome := f.open(byCity, byEmail), []any{"Rome"}
		rows := []user{
			{ID: 0, City: "Rome", Age: 30, Email: new("b")},
			{ID: 1, City: "Rome", Age: -1},
			{ID: 2, City: "Rome", Age: 30, Email: new("")},
			{ID: 3, City: "Rome\x00"},
			{ID: 4},
		}
		require.NoError(f, put(f, users, rows...))
		for _, test := range []struct {
			query Query
			want  []int
		}{
			{Query{}, []int{0, 1, 2, 3, 4}},
			{Query{From: 1, To: uint8(3)}, []int{1, 2}},
			{Query{From: 3, To: 1}, nil},
			{Query{Index: "email"}, []int{2, 0}},
			{Query{Index: "email", Prefix: []any{new("b")}}, []int{0}},
			{Query{Index: "city"}, []int{4, 1, 0, 2, 3}},
			{Query{Index: "city", Prefix: rome}, []int{1, 0, 2}},
			{Query{Index: "city", Prefix: rome, From: 30}, []int{0, 2}},
			{Query{Index: "city", Prefix: rome, To: 30}, []int{1}},
			{Query{Index: "city", Prefix: rome, From: 30, To: 30}, nil},
			{Query{Index: "city", Prefix: []any{"Rome", 30}, From: 1}, []int{2}},
		} {
			for _, test.query.Reverse = range []bool{false, true} {
				require.Equal(f, test.want, f.ids(users, test.query), "%+v", test.query)
				page := test.query
				page.Limit, page.After = 1, (*user)(nil)
				for _, id := range test.want {
					require.Equal(f, []int{id}, f.ids(users, page), "%+v", page)
					page.After = rows[id]
				}
				require.Empty(f, f.ids(users, page))
				slices.Reverse(test.want)
			}
		}
		for _, query := range []Query{
			{Index: "typo"},
			{Limit: -1},
			{From: 1.0},
			{To: "1"},
			{After: 1},
			{Prefix: []any{nil}},
			{Prefix: []any{1}, From: 1},
			{Index: "email", After: user{}},
		} {
			_, err := list(f, users, query)
			require.ErrorIs(f, err, ErrInvalid, "%+v", query)
		}
		for _, index := range []string{"", "city"} {
			for range users.Scan(f.ctx, f.clerk.Begin(), Query{Index: index}) {
				break
			}
		}
	})
}

func TestLoopWritesToTheScannedIndex(t *testing.T) {
	run(t, func(f *fixture) {
		const last = lookupRowsMax + 2
		users := f.open(byAge)
		require.NoError(f, put(f, users, someUsers(last+1)...))
		tx, count := f.clerk.Begin(), 0
		for row, err := range users.Scan(f.ctx, tx, Query{Index: "age"}) {
			require.NoError(f, err)
			row.Age += 1000
			require.NoError(f, users.Put(f.ctx, tx, row))
			require.NoError(f, users.Delete(f.ctx, tx, last))
			count++
		}
		require.Equal(f, last, count)
		_, err := tx.Commit(f.ctx)
		require.NoError(f, err)
		require.NoError(f, f.verify())
	})
}

// Each row adds to the notes of the next one, before the loop reaches that.
func TestLoopGetsTheRowsAsItHasWrittenThem(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users := f.open(byAge)
		require.NoError(f, putMulti(f, users, someUsers(5)...))
		for _, query := range []Query{{}, {Index: "age"}, {Limit: 5}, {Index: "age", Limit: 5}} {
			tx := f.clerk.Begin()
			var notes []string
			for row, err := range users.SkipUndecodable(nil).Scan(f.ctx, tx, query) {
				require.NoError(f, err)
				notes = append(notes, row.Notes)
				require.NoError(f, users.Put(f.ctx, tx, user{ID: row.ID + 1, Age: row.Age + 1, Notes: row.Notes + "+"}))
				require.NoError(f, users.Delete(f.ctx, tx, 3))
				require.NoError(f, users.Put(f.ctx, tx, user{ID: 4, Age: 99, Notes: "moved"}))
			}
			tx.Abort()
			want := []string{"", "+", "++"}
			if query.Index == "" {
				want = append(want, "moved")
			}
			require.Equal(f, want, notes, "%+v", query)
		}
	})
}

func TestQueryReportsARowThatDiffersFromItsEntry(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open(byAge)
		require.NoError(f, put(f, users, user{ID: 1}))
		require.NoError(f, f.clerk.Put(f.ctx, users.core.subspace("row", 1), []byte(`{"ID":1,"Age":5}`)))
		_, err := list(f, users, Query{Index: "age"})
		require.ErrorIs(f, err, ErrMismatch)
		require.NoError(f, users.DropIndex(f.ctx, "age"))
		_, err = list(f, users, Query{Index: "age"})
		require.ErrorIs(f, err, ErrIndexNotReady)
		require.NoError(f, users.BuildIndex(f.ctx, "age"))
		require.Equal(f, []int{1}, f.ids(users, Query{Index: "age", From: 5}))
	})
}
