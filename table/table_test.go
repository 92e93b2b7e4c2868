package table

import (
	"bytes"
	"iter"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

func TestTableFormat(t *testing.T) {
	run(t, func(f *fixture) {
		require.NoError(f, put(f, f.open(byEmail), user{ID: 1, Age: 2, Email: new("a")}))
		users := f.open(byEmail, byAge)
		_, err := f.continueBuild(users, f.beginBuild(users, "age"))
		require.NoError(f, err)
		want := map[string]string{
			f.pack("row", 1):         `{"ID":1,"City":"","Age":2,"Email":"a","Notes":""}`,
			f.pack("index", 1, "a"):  "\x15\x01",
			f.pack("index", 2):       "\x02table\x00\x02users\x00\x02row\x00\x15\x01\x00",
			f.pack("index", 2, 2, 1): "\x15\x01",
		}
		for i := range 16 {
			want[f.pack("schema", i)] = `{"version":1,"codec":"json","key":[{"name":"ID","type":"integer","json":"ID"}],` +
				`"last_id":2,"indexes":[{"id":1,"name":"email","fields":` +
				`[{"name":"Email","type":"string","optional":true,"json":"Email"}],"unique":true,"ready":true},` +
				`{"id":2,"name":"age","fields":[{"name":"Age","type":"integer","json":"Age"}]}]}`
		}
		require.Equal(f, want, f.stored(f.clerk.Begin()))

		versioned := open[user](f, Definition{Name: f.name, Key: []string{"ID"}, Indexes: []Index{byEmail, byAge}, Version: 7})
		require.NoError(f, put(f, versioned, user{}))
		require.Equal(f, strings.Replace(want[f.pack("schema", 0)], `"version":1`, `"version":2,"row_version":7`, 1),
			f.stored(f.clerk.Begin())[f.pack("schema", 15)])

		for old, changed := range map[string]string{
			`"version":1`: `"version":3`, `"json"`: `"gob"`, `"ID"}`: `"Age"}`, "integer": "time", "{": "",
			`"indexes":[`: `"indexes":[null,`,
		} {
			schema := strings.Replace(want[f.pack("schema", 0)], old, changed, 1)
			require.NoError(f, f.clerk.Put(f.ctx, users.core.schemaKeys[0], []byte(schema)))
			_, err := Open[user](f.ctx, f.clerk, Definition{Name: "users", Key: []string{"ID"}})
			require.ErrorIs(f, err, ErrMismatch, changed)
		}
		_, err = f.clerk.DeleteRange(f.ctx, tuplesUnder(f.pack("table", "users")))
		require.NoError(f, err)
		require.ErrorContains(f, put(f, users, user{}), `"users" does not exist`)
	})
}

func TestInvalidDefinitions(t *testing.T) {
	type row struct {
		user
		*Query
		Tags []string
	}
	id := []string{"ID"}
	age := []string{"age"}
	for want, definition := range map[string]Definition{
		"1 to 255 bytes":    {Key: id},
		"UTF-8":             {Name: "\xff", Key: id},
		"no fields":         {Name: "t"},
		"no exported field": {Name: "t", Key: []string{"user"}},
		`field "Typo"`:      {Name: "t", Key: id, Indexes: []Index{{Name: "x", Fields: []string{"Typo"}}}},
		"is a pointer":      {Name: "t", Key: []string{"Email"}},
		"embedded pointer":  {Name: "t", Key: []string{"Limit"}},
		"type []string":     {Name: "t", Key: []string{"Tags"}},
		"declared twice":    {Name: "t", Key: id, Indexes: []Index{byAge, byAge}},
		"version is -1":     {Name: "t", Key: id, Version: -1},
		"is not declared":   {Name: "t", Key: id, RequiredIndexes: []string{"age"}},
		`index "x" is not`:  {Name: "t", Key: id, PendingIndexes: []string{"x"}},
		"both required":     {Name: "t", Key: id, Indexes: []Index{byAge}, RequiredIndexes: age, PendingIndexes: age},
		`index ""`:          {Name: "t", Key: id, Indexes: []Index{{Fields: id}}},
	} {
		_, err := Open[row](t.Context(), nil, definition)
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, want)
	}
	_, err := Open[any](t.Context(), nil, Definition{Name: "t", Key: id})
	require.ErrorContains(t, err, "not a struct")
}

func TestFailedWritesChangeNothing(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open(byAge, byEmail, byCity)
		require.NoError(f, put(f, users, someUsers(2)...))
		tx := f.clerk.Begin()
		before := f.stored(tx)
		require.ErrorIs(f, users.Insert(f.ctx, tx, user{ID: 1}), ErrDuplicate)
		require.ErrorIs(f, users.Put(f.ctx, tx, user{ID: 1, Email: new("0")}), ErrDuplicate)
		require.ErrorIs(f, users.Put(f.ctx, tx, user{ID: 1, City: strings.Repeat("x", 4090)}), txn.ErrLimit)
		require.ErrorIs(f, users.Put(f.ctx, tx, user{ID: 1, City: "\xff"}), keys.ErrText)
		require.ErrorIs(f, users.Delete(f.ctx, tx), ErrInvalid)
		require.NoError(f, users.Delete(f.ctx, tx, 5))
		_, err := tx.Commit(f.ctx)
		require.NoError(f, err)
		require.ErrorIs(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			_ = users.Put(f.ctx, tx, user{ID: 1, Notes: strings.Repeat("x", 1<<20)})
			return nil
		}), txn.ErrLimit)
		require.Equal(f, before, f.stored(f.clerk.Begin()))
	})
}

func TestErrorNamesTheRow(t *testing.T) {
	run(t, func(f *fixture) {
		users := open[user](f, Definition{Name: f.name, Key: []string{"City", "ID"}})
		err := put(f, users, user{ID: 5, Notes: strings.Repeat("x", 1<<20)})
		require.ErrorIs(f, err, txn.ErrLimit)
		require.ErrorContains(f, err, `row ("",5) of "users"`)
	})
}

func TestTransactionSeesItsWrites(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open(byAge, byEmail)
		require.NoError(f, put(f, users, someUsers(2)...))
		tx := f.clerk.Begin()
		for _, row := range []user{{ID: 0}, {ID: 1, Email: new("0")}, {ID: 0, Email: new("1")}, {ID: 2}, {ID: 3}} {
			require.NoError(f, users.Put(f.ctx, tx, row))
		}
		row, err := users.GetBy(f.ctx, tx, "email", "0")
		require.NoError(f, err)
		require.Equal(f, 1, row.ID)
		*row.Email = "modified in place"
		require.NoError(f, users.Put(f.ctx, tx, row))
		_, err = users.GetBy(f.ctx, tx, "email", "0")
		require.ErrorIs(f, err, clerk.ErrNotFound)
		_, err = users.Get(f.ctx, tx, 4)
		require.ErrorIs(f, err, clerk.ErrNotFound)
		_, err = users.GetBy(f.ctx, tx, "age", 0)
		require.ErrorIs(f, err, ErrInvalid)
		_, err = tx.Commit(f.ctx)
		require.NoError(f, err)
		require.NoError(f, f.verify())
	})
}

type blob struct{ Data []byte }

// aliasingCodec shares memory between a row and its encoding.
type aliasingCodec struct{}

func (aliasingCodec) Name() string                    { return "aliasing" }
func (aliasingCodec) Marshal(row any) ([]byte, error) { return row.(*blob).Data, nil }
func (aliasingCodec) Unmarshal(data []byte, row any) error {
	row.(*blob).Data = data
	return nil
}

func TestRowsAreCopies(t *testing.T) {
	run(t, func(f *fixture) {
		blobs := open[*blob](f, Definition{Name: "blobs", Key: []string{"Data"}, Codec: aliasingCodec{}})
		tx, key := f.clerk.Begin(), []byte("a")
		require.ErrorIs(f, blobs.Put(f.ctx, tx, nil), ErrInvalid)
		row := &blob{bytes.Clone(key)}
		err := blobs.Put(f.ctx, tx, row)
		require.NoError(f, err)
		for range 2 {
			row.Data[0]++
			row, err = blobs.Get(f.ctx, tx, key)
			require.NoError(f, err)
			require.Equal(f, key, row.Data)
		}
	})
}

func TestKeyTypes(t *testing.T) {
	year := func(y int) time.Time { return time.Date(y, 1, 1, 0, 0, 0, 1, time.UTC) }
	type color string
	run(t, func(f *fixture) {
		checkKeyType[int64](f, "int", math.MinInt64, -256, -1, 0, 255, 256)
		checkKeyType[uint64](f, "uint", 0, math.MaxUint64)
		checkKeyType[float32](f, "float32", -0.1, 0.1)
		checkKeyType[color](f, "string", "", "a", "a\x00", "ab", "é")
		checkKeyType(f, "bool", false, true)
		checkKeyType(f, "bytes", []byte{}, []byte{0}, []byte{0, 255}, []byte{255})
		checkKeyType(f, "array", [2]byte{}, [2]byte{1})
		checkKeyType(f, "uuid", [16]byte{}, [16]byte{1})

		floats := checkKeyType(f, "float", -1e300, -0.5, 0, 1e-300, 2)
		require.NoError(f, put(f, floats, keyed[float64]{0}))
		_, err := floats.Get(f.ctx, f.clerk.Begin(), math.Copysign(0, -1))
		require.NoError(f, err)

		times := checkKeyType(f, "time", time.Time{}, year(1969), year(2026), year(2300), year(9999))
		require.NoError(f, put(f, times, keyed[time.Time]{year(2026).In(time.FixedZone("", 3600))}))
		_, err = times.Get(f.ctx, f.clerk.Begin(), year(2026))
		require.NoError(f, err)
	})
}

type keyed[K any] struct{ Key K }

// checkKeyType checks that keys keep their order, match only themselves, and come back in the events of deletes.
func checkKeyType[K any](f *fixture, name string, ascending ...K) *Table[keyed[K]] {
	t := open[keyed[K]](f, Definition{Name: name, Key: []string{"Key"}})
	var want []keyed[K]
	for _, key := range ascending {
		want = append(want, keyed[K]{key})
	}
	require.NoError(f, put(f, t, want...))
	got, err := list(f, t, Query{})
	require.NoError(f, err)
	require.Equal(f, want, got)
	next, stop := iter.Pull2(t.Watch(f.ctx, 0, clerk.WatchOptions{}))
	defer stop()
	for i, key := range ascending {
		got, err := list(f, t, Query{Prefix: []any{key}})
		require.NoError(f, err)
		require.Equal(f, want[i:i+1], got)
		require.NoError(f, remove(f, t, key))
		event, err, _ := next()
		require.NoError(f, err)
		require.True(f, event.Deleted)
		require.Equal(f, want[i], event.Row)
	}
	return t
}

func TestWatch(t *testing.T) {
	run(t, func(f *fixture) {
		users, rows := f.open(byAge), someUsers(3)
		first := func(after txn.Timestamp, options clerk.WatchOptions, prefix ...any) (e Event[user], err error) {
			for e, err = range users.Watch(f.ctx, after, options, prefix...) {
				break
			}
			return e, err
		}
		start, err := first(0, clerk.WatchOptions{Marks: true})
		require.NoError(f, err)
		require.True(f, start.Progress)
		require.NoError(f, put(f, users, rows...))
		for keysOnly, want := range map[bool]user{false: rows[1], true: {ID: 1}} {
			event, err := first(start.Mark, clerk.WatchOptions{KeysOnly: keysOnly}, 1)
			require.NoError(f, err)
			require.Equal(f, Event[user]{Row: want, Timestamp: event.Timestamp, Mark: event.Mark}, event)
			require.Greater(f, event.Timestamp, start.Mark)
		}
		_, err = first(0, clerk.WatchOptions{}, "1")
		require.ErrorIs(f, err, ErrInvalid)
	})
}
