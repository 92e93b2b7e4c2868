package staged

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/txn"
)

// member is the row of a release, whose nested struct is P.
type member[P any] struct {
	ID     int
	Email  *string
	Badge  int
	Visits int
	Home   P
	Work   *P
	Past   []P          `json:",omitempty"`
	Named  map[string]P `json:",omitempty"`
}

type (
	oldPlace struct{ City int }
	newPlace struct {
		City int
		Zip  int `json:",omitzero"`
	}
	oldMember = member[oldPlace]
	newMember struct {
		member[newPlace]
		Age int
	}
)

// releases is a run of two releases of a program against one table, with a model of its rows.
type releases struct {
	*fixture
	random *rand.Rand
	older  *table.Table[oldMember]
	newer  *table.Table[newMember]
	model  map[int]newMember
	saved  file // an earlier export, with both indexes ready
	build  sync.WaitGroup
	counts map[string]int
}

func TestTwoReleasesLoseNoFieldAndStoreNoDuplicate(t *testing.T) {
	runBackends(t, func(f *fixture) {
		counts := map[string]int{}
		for seed := range testutil.Size(3, 30) {
			f.Log("seed", seed)
			f.reset(nil)
			r := &releases{fixture: f, random: rand.New(rand.NewPCG(uint64(seed), 0)), counts: counts}
			r.run()
		}
		for _, outcome := range []string{
			"kept", "refused", "duplicate", "not ready", "rewritten", "interrupted", "import accepted", "import refused",
		} {
			assert.Positive(f, counts[outcome], outcome)
		}
	})
}

func (r *releases) run() {
	definition := table.Definition{Name: "members", Key: []string{"ID"}, Indexes: []table.Index{
		{Name: "email", Fields: []string{"Email"}, Unique: true}, {Name: "badge", Fields: []string{"Badge"}, Unique: true},
	}}
	var err error
	r.older, err = table.Open[oldMember](r.ctx, r.clerk, definition)
	require.NoError(r, err)
	r.newer, err = table.Open[newMember](r.ctx, r.clerk, definition)
	require.NoError(r, err)
	r.model = map[int]newMember{}
	steps := slices.Concat(
		slices.Repeat([]func(){r.putNew, r.changeOld}, 6),
		[]func(){r.remove, r.rewrite, r.rebuild, r.move, r.importSaved, r.importSaved},
	)
	for range 120 {
		steps[r.random.IntN(len(steps))]()
		r.verify()
	}
	r.finishBuild()
}

func (r *releases) rows(index string) []newMember {
	rows, err := clerk.DoView(r.ctx, r.clerk, func(s *clerk.Snapshot) ([]newMember, error) {
		return r.newer.List(r.ctx, s, table.Query{Index: index})
	})
	require.NoError(r, err)
	return rows
}

func (r *releases) verify() {
	stored, owners := map[int]newMember{}, map[any]int{}
	for _, row := range r.rows("") {
		stored[row.ID] = row
		owners[row.Badge]++
		if row.Email != nil {
			owners[*row.Email]++
		}
	}
	require.Equal(r, r.model, stored)
	for value, count := range owners {
		require.Equal(r, 1, count, "rows with %v", value)
	}
	require.Len(r, r.rows("badge"), len(stored))
}

func (r *releases) place() newPlace { return newPlace{r.random.IntN(3), r.random.IntN(3)} }

func (r *releases) email() *string { return new(fmt.Sprint("e", r.random.IntN(12))) }

// commit runs a write, and enters its row into the model unless a unique index refuses it.
func (r *releases) commit(want newMember, write func(*clerk.Txn) error) {
	switch err := r.clerk.Update(r.ctx, write); {
	case errors.Is(err, table.ErrDuplicate):
		r.counts["duplicate"]++
	case errors.Is(err, table.ErrIndexNotReady):
		r.counts["not ready"]++
	default:
		require.NoError(r, err)
		r.model[want.ID] = want
	}
}

func (r *releases) putNew() {
	row := newMember{Age: 1 + r.random.IntN(99), member: member[newPlace]{
		ID: r.random.IntN(8), Email: r.email(), Badge: r.random.IntN(20), Home: r.place(), Work: new(r.place()),
		Past: []newPlace{r.place(), r.place()}, Named: map[string]newPlace{"a": r.place(), "b": r.place()},
	}}
	r.commit(row, func(tx *clerk.Txn) error { return r.newer.Put(r.ctx, tx, row) })
}

// convert copies a row to another type, which drops the fields that the type lacks.
func convert[To any](t *testing.T, row any) (result To) {
	encoded, err := json.Marshal(row)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(encoded, &result))
	return result
}

// changeOld makes a change to the model's row, and writes as much of the result as the older struct has.
func (r *releases) changeOld() {
	row, exists := r.model[r.random.IntN(8)]
	if !exists {
		return
	}
	want := convert[newMember](r.T, row)
	var displaced []newPlace
	switch r.random.IntN(7) {
	case 0:
		want.Email = r.email()
	case 1:
		want.Badge = r.random.IntN(20)
	case 2:
		want.Home.City++
	case 3:
		want.Named["a"] = newPlace{want.Named["a"].City + 1, want.Named["a"].Zip}
	case 4:
		displaced = append(displaced, want.Named["b"])
		delete(want.Named, "b")
	case 5:
		if want.Work != nil {
			displaced, want.Work = []newPlace{*want.Work}, nil
		}
	default:
		displaced, want.Past = row.Past, append(want.Past, newPlace{})
	}
	write := func(tx *clerk.Txn) error { return r.older.Put(r.ctx, tx, convert[oldMember](r.T, want)) }
	if slices.ContainsFunc(displaced, func(p newPlace) bool { return p.Zip != 0 }) {
		require.ErrorIs(r, r.clerk.Update(r.ctx, write), table.ErrMismatch)
		r.counts["refused"]++
		return
	}
	r.commit(want, write)
	r.counts["kept"]++
}

func (r *releases) remove() {
	id := r.random.IntN(8)
	require.NoError(r, r.clerk.Update(r.ctx, func(tx *clerk.Txn) error { return r.older.Delete(r.ctx, tx, id) }))
	delete(r.model, id)
}

func (r *releases) rewrite() {
	count, _, err := r.older.Rewrite(r.ctx, table.Query{}, func(row oldMember) (oldMember, error) {
		row.Visits++
		row.Home.City++
		return row, nil
	})
	require.NoError(r, err)
	for id, row := range r.model {
		row.Visits++
		row.Home.City++
		r.model[id] = row
	}
	r.counts["rewritten"] += count
}

// briefly returns a context that ends during a call of a few round trips.
func (r *releases) briefly() context.Context {
	ctx, cancel := context.WithTimeout(r.ctx, time.Duration(1+r.random.IntN(20_000))*time.Microsecond)
	r.Cleanup(cancel)
	return ctx
}

// rebuild drops an index, and begins a build that runs beside the next steps and may be interrupted.
func (r *releases) rebuild() {
	r.build.Wait()
	require.NoError(r, r.older.DropIndex(r.ctx, "email"))
	ctx := r.briefly()
	r.build.Go(func() {
		if err := r.newer.BuildIndex(ctx, "email"); ctx.Err() == nil {
			assert.NoError(r, err)
		}
	})
}

// settle waits for the transactions of interrupted calls.
func (r *releases) settle() {
	r.build.Wait()
	time.Sleep(time.Second)
}

func (r *releases) finishBuild() {
	r.settle()
	require.NoError(r, r.older.BuildIndex(r.ctx, "email"))
	require.Len(r, r.rows("email"), len(r.model))
}

// move exports the table in any state, and imports it into an empty store, with interruptions.
func (r *releases) move() {
	r.settle()
	records := r.export()
	r.keysMax = []int{txn.KeysMax, 1}[r.random.IntN(2)]
	r.reset(slices.DeleteFunc(slices.Clone(records), func(clerk.Object) bool { return r.random.IntN(3) > 0 }))
	for range 2 {
		ctx := r.briefly()
		if err := r.load(ctx, records); err != nil {
			require.Error(r, ctx.Err(), "%v", err)
			r.counts["interrupted"]++
		}
		r.settle()
	}
	require.NoError(r, r.load(r.ctx, records))
	require.Equal(r, records, r.export())
}

// importSaved imports all or a part of an earlier export into the table.
func (r *releases) importSaved() {
	r.finishBuild()
	before := r.export()
	records := [][]clerk.Object{
		r.saved, r.saved.only("row"), r.saved.only("row", "index"), r.saved[:r.random.IntN(len(r.saved)+1)],
	}[r.random.IntN(4)]
	r.saved, r.keysMax = before, txn.KeysMax
	if err := r.load(r.ctx, records); err != nil {
		require.ErrorIs(r, err, ErrInconsistent)
		require.Equal(r, before, r.export())
		r.counts["import refused"]++
		return
	}
	imported := map[int]newMember{}
	for _, record := range file(records).only(rowElement) {
		row := convert[newMember](r.T, json.RawMessage(record.Value))
		imported[row.ID] = row
	}
	maps.Copy(r.model, imported)
	r.counts["import accepted"] += len(imported)
	require.Len(r, r.rows("email"), len(r.model))
}
