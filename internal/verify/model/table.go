package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
)

// row has so few values of each field that writes often collide.
type row struct{ ID, Badge, Team, Score int }

const (
	rowIDs = 8
	teams  = 3
	// rebuiltIndex is dropped and built again during the run.
	rebuiltIndex = "score"
)

func tableDefinition() table.Definition {
	return table.Definition{Name: "players", Key: []string{"ID"}, Indexes: []table.Index{
		{Name: "badge", Fields: []string{"Badge"}, Unique: true},
		{Name: "team", Fields: []string{"Team"}},
		{Name: rebuiltIndex, Fields: []string{"Score"}},
	}}
}

// field returns the value by which an index sorts the row.
func (r row) field(index string) int {
	return map[string]int{"": r.ID, "badge": r.Badge, "team": r.Team, rebuiltIndex: r.Score}[index]
}

// rowsBy returns the rows whose field is in [from, to), in the order of its index.
func (s *state) rowsBy(index string, from, to int) []row {
	rows := slices.SortedFunc(maps.Values(s.rows), func(a, b row) int {
		return cmp.Or(a.field(index)-b.field(index), a.ID-b.ID)
	})
	return slices.DeleteFunc(rows, func(r row) bool { return r.field(index) < from || r.field(index) >= to })
}

// rowBy returns the row with a value in a unique index, or the error.
func (s *state) rowBy(index string, value int) any {
	if rows := s.rowsBy(index, value, value+1); len(rows) > 0 {
		return rows[0]
	}
	return clerk.ErrNotFound
}

func (r *run) readRows(ctx context.Context) error {
	players, n := r.client.table, r.w.below(rowIDs)
	switch r.w.below(4) {
	case 0:
		got, err := players.Get(ctx, r.reader, n)
		return r.addResult("get a row", n, got, err, func(s *state) any { return s.rowBy("", n) })
	case 1:
		got, err := players.GetBy(ctx, r.reader, "badge", n)
		return r.addResult("get a row by index", n, got, err, func(s *state) any { return s.rowBy("badge", n) })
	}
	from := r.w.below(teams)
	query := table.Query{
		Index: pick(r.w, "", "badge", "team", rebuiltIndex), From: from, To: from + 1 + n,
		Reverse: r.w.below(2) == 0, Limit: r.w.below(4),
	}
	got, err := players.List(ctx, r.reader, query)
	if query.Index == rebuiltIndex && errors.Is(err, table.ErrIndexNotReady) {
		return nil
	}
	return r.addResult("list rows", fmt.Sprintf("%+v", query), got, err, func(s *state) any {
		return page(s.rowsBy(query.Index, from, from+1+n), query.Reverse, query.Limit)
	})
}

func (r *run) writeRow(ctx context.Context) error {
	next := row{ID: r.w.below(rowIDs), Badge: r.w.below(rowIDs), Team: r.w.below(teams), Score: r.w.below(rowIDs)}
	players, choice := r.client.table, r.w.below(4)
	if choice == 0 {
		return r.addResult("delete a row", next.ID, nil, players.Delete(ctx, r.tx, next.ID), func(s *state) any {
			if _, exists := s.rows[next.ID]; exists {
				s.emit(tableFeed, fmt.Sprint(next.ID), describeRowEvent(true, row{ID: next.ID}))
				if _, wasPresent := s.rowsBefore[next.ID]; !wasPresent {
					s.markIdle(tableFeed, fmt.Sprint(next.ID))
				}
			}
			delete(s.rows, next.ID)
			return nil
		})
	}
	kind, write, mustBeNew := "put a row", players.Put, choice == 1
	if mustBeNew {
		kind, write = "insert a row", players.Insert
	}
	return r.addResult(kind, next, nil, write(ctx, r.tx, next), func(s *state) any {
		_, exists := s.rows[next.ID]
		owner, taken := s.rowBy("badge", next.Badge).(row)
		if exists && mustBeNew || taken && owner.ID != next.ID {
			return table.ErrDuplicate
		}
		s.rows[next.ID] = next
		s.emit(tableFeed, fmt.Sprint(next.ID), describeRowEvent(false, next))
		return nil
	})
}

func describeRowEvent(deleted bool, r row) string { return fmt.Sprintf("deleted %t, %+v", deleted, r) }

// rebuildIndex drops an index and builds it again. Queries of it must be right whenever they succeed.
func (w *Workload) rebuildIndex(ctx context.Context, c *client) {
	w.Tolerate("DropIndex", c.table.DropIndex(ctx, rebuiltIndex))
	w.pause(ctx, 500*time.Millisecond)
	err := c.table.BuildIndex(ctx, rebuiltIndex)
	w.Tolerate("BuildIndex", err)
	if err == nil {
		w.Count("index builds")
	}
}
