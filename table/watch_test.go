package table

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// writePattern stores one row for each character, from the ID first on, in one transaction. An x does not decode.
func (f *fixture) writePattern(users *Table[user], first int, pattern string, padding int) (good, bad []int) {
	require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
		good, bad = nil, nil
		for i, kind := range pattern {
			id := first + i
			if kind == 'x' {
				bad = append(bad, id)
				require.NoError(f, tx.Put(users.core.rowPrefix+f.pack(id), []byte(strings.Repeat("x", 1+padding))))
			} else {
				good = append(good, id)
				require.NoError(f, users.Put(f.ctx, tx, user{ID: id, Notes: strings.Repeat("n", padding)}))
			}
		}
		return nil
	}))
	return good, bad
}

// The watch is a cache that applies whole transactions. No later write or periodic notification may have to end one.
func TestWatchEndsEachTransaction(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, first := f.open(), 0
		for _, c := range []struct {
			pattern string
			padding int
		}{
			{"o", 0},
			{"oo", 0},
			{"ox", 0},
			{"xo", 0},
			{"oxo", 0},
			{"ooxx", 0},
			{"xoxox", 0},
			{"xx", 0},
			{"oxooxx", 600_000}, // more than a page
		} {
			for _, marks := range []bool{false, true} {
				if !marks && !strings.Contains(c.pattern, "o") {
					continue // there is no event
				}
				ctx, cancel := context.WithTimeout(f.ctx, time.Second)
				var rows, skipped []int
				skipping := users.SkipUndecodable(func(key user, _ error) { skipped = append(skipped, key.ID) })
				changes := skipping.Watch(ctx, 0, clerk.WatchOptions{Marks: marks})
				good, bad := f.writePattern(users, first, c.pattern, c.padding)
				for event, err := range changes {
					require.NoError(f, err, c.pattern)
					require.True(f, marks || !event.Progress)
					if !event.Progress {
						rows = append(rows, event.Row.ID)
					}
					if event.Mark >= event.Timestamp && len(rows)+len(skipped) > 0 {
						break
					}
				}
				cancel()
				require.Equal(f, [][]int{good, bad}, [][]int{rows, skipped}, "%s, marks: %v", c.pattern, marks)
				first += len(c.pattern)
			}
		}
	})
}

func TestSkippingWatchResumesAfterItsLastMark(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open().SkipUndecodable(nil)
		// watch returns the rows up to the one with the ID last, at which it cancels its context.
		watch := func(after txn.Timestamp, last int) (ids []int, mark txn.Timestamp) {
			ctx, cancel := context.WithTimeout(f.ctx, time.Second)
			defer cancel()
			for event, err := range users.Watch(ctx, after, clerk.WatchOptions{Marks: true}) {
				if err != nil {
					require.ErrorIs(f, err, context.Canceled)
					break
				}
				if mark = event.Mark; !event.Progress {
					ids = append(ids, event.Row.ID)
				}
				if event.Row.ID == last {
					cancel()
				}
			}
			return ids, mark
		}
		mark, err := clerk.DoView(f.ctx, f.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
		require.NoError(f, err)
		f.writePattern(users, 1, "oo", 0)
		f.writePattern(users, 3, "ox", 0)
		f.writePattern(users, 5, "o", 0)
		for _, want := range [][]int{{1}, {1, 2, 3}, {5}} {
			var ids []int
			ids, mark = watch(mark, want[len(want)-1])
			require.Equal(f, want, ids)
		}
	})
}

func TestSkippingWatchReturnsTheRowsBeforeAnError(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open().SkipUndecodable(nil)
		changes := users.Watch(f.ctx, 0, clerk.WatchOptions{})
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			require.NoError(f, tx.Put(users.core.rowPrefix+f.pack(1.5), nil)) // no user has such a key, so it is not skipped
			return users.Put(f.ctx, tx, user{ID: 1})
		}))
		var errs []error
		for _, err := range changes {
			errs = append(errs, err)
		}
		require.Len(f, errs, 2)
		require.NoError(f, errs[0])
		require.ErrorIs(f, errs[1], ErrMismatch)
	})
}
