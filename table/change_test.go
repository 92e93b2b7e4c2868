package table

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// item is the row of the old program. Code and Group have indexes.
type item struct {
	ID    int
	Code  int32
	Group string
	Note  string
}

// The rows of the new programs.
type (
	itemWith[Code, Group, Note any] struct {
		ID    int
		Code  Code
		Group Group
		Note  Note
	}
	itemAndExtra struct {
		item
		Extra string `json:",omitzero"`
	}
	itemLessNote struct {
		ID    int
		Code  int32
		Group string
	}
	itemLessGroup struct {
		ID   int
		Code int32
		Note string
	}
	itemAndComment struct {
		itemLessNote
		Comment string
	}
	itemRetagged struct {
		itemLessGroup
		Group string `json:"team"`
	}
	itemNested struct {
		itemLessGroup
		Membership `json:"member"`
	}
	Membership  struct{ Group string }
	itemAndTwin struct {
		item
		Lower string `json:"group"`
	}
	itemRenamedInGo struct {
		ID      int
		Code    int32
		Team    string `json:"Group"`
		Comment string `json:"Note"`
	}
)

func itemIndexes(group ...string) []Index {
	indexes := []Index{{Name: "code", Fields: []string{"Code"}, Unique: true}}
	for i := 0; i < len(group); i += 2 {
		indexes = append(indexes, Index{Name: group[i], Fields: []string{group[i+1]}})
	}
	return indexes
}

// program is a release of an application, whatever its row type.
type program struct {
	// change reads a row and sets one of its fields, or replaces it if it does not decode.
	change      func(tx *clerk.Txn, id int) error
	build, drop func(name string) error
	hasExtra    bool
}

func start[R any](f *fixture, definition Definition) program {
	t := open[R](f, definition)
	_, hasExtra := reflect.TypeFor[R]().FieldByName("Extra")
	return program{
		hasExtra: hasExtra,
		build:    func(name string) error { return t.BuildIndex(f.ctx, name) },
		drop:     func(name string) error { return t.DropIndex(f.ctx, name) },
		change: func(tx *clerk.Txn, id int) error {
			row, err := t.GetForUpdate(f.ctx, tx, id)
			if err != nil && !errors.Is(err, clerk.ErrNotFound) && !errors.Is(err, ErrMismatch) {
				return err
			}
			if rand.N(10) == 0 {
				return t.Delete(f.ctx, tx, id)
			}
			value := reflect.ValueOf(&row).Elem()
			for _, field := range reflect.VisibleFields(value.Type()) {
				if !field.Anonymous && (err != nil || rand.N(2) == 0) {
					setRandom(value.FieldByIndex(field.Index))
				}
			}
			value.FieldByName("ID").SetInt(int64(id))
			return t.Put(f.ctx, tx, row)
		},
	}
}

func setRandom(field reflect.Value) {
	switch field.Kind() {
	case reflect.Pointer:
		field.SetZero()
		if rand.N(2) == 0 {
			field.Set(reflect.New(field.Type().Elem()))
			setRandom(field.Elem())
		}
	case reflect.String:
		field.SetString([]string{"", "a", "b"}[rand.N(3)])
	case reflect.Int64:
		field.SetInt(1<<40 + rand.N[int64](50))
	default:
		field.SetInt(rand.N[int64](50))
	}
}

// structChange is a difference between the old program and the new one.
type structChange struct {
	name    string
	start   func(*fixture, Definition) program
	indexes []Index
	// finish is the step that follows the deployment, if there is one. It excludes the old program.
	finish func(program) error
	// refused is set if the new program must not write.
	refused bool
}

func structChanges() []structChange {
	same := itemIndexes("group", "Group")
	return []structChange{
		{name: "added", start: start[itemAndExtra], indexes: same},
		{name: "removed", start: start[itemLessNote], indexes: same},
		{name: "renamed", start: start[itemAndComment], indexes: same},
		{name: "retyped", start: start[itemWith[int32, string, int]], indexes: same},
		{name: "optional", start: start[itemWith[int32, string, *string]], indexes: same},
		{name: "both renamed in Go", start: start[itemRenamedInGo], indexes: itemIndexes("group", "Team")},
		{
			name: "indexed, added", start: start[itemAndExtra], indexes: itemIndexes("group", "Group", "extra", "Extra"),
			finish: func(p program) error { return p.build("extra") },
		},
		{
			name: "indexed, removed", start: start[itemLessGroup], indexes: itemIndexes(),
			finish: func(p program) error { return p.drop("group") }, refused: true,
		},
		{name: "indexed, renamed", start: start[itemRetagged], indexes: same, refused: true},
		{name: "indexed, nested", start: start[itemNested], indexes: same, refused: true},
		{name: "indexed, retyped", start: start[itemWith[int32, int, string]], indexes: same, refused: true},
		{name: "indexed, widened", start: start[itemWith[int64, string, string]], indexes: same},
		{name: "unique, optional", start: start[itemWith[*int32, string, string]], indexes: same},
		{
			name: "indexed, optional", start: start[itemWith[int32, *string, string]],
			indexes: itemIndexes("group", "Group", "optional", "Group"),
			finish:  func(p program) error { return cmp.Or(p.build("optional"), p.drop("group")) },
		},
	}
}

// tally counts the results of a program's transactions.
type tally struct{ commits, refusals, erasures int }

// write runs some transactions of a program.
func (f *fixture) write(p program, count int) (result tally) {
	for range count {
		time.Sleep(rand.N(200 * time.Millisecond))
		id := rand.N(4)
		erased, err := clerk.Do(f.ctx, f.clerk, func(tx *clerk.Txn) (erased bool, err error) {
			members := func() (row map[string]any) {
				data, _ := tx.Get(f.ctx, f.pack("table", f.name, "row", id))
				_ = json.Unmarshal(data, &row) // it may be absent
				return row
			}
			before := members()
			err = p.change(tx, id)
			after := members()
			for name := range before {
				_, kept := after[name]
				cleared := name == "Extra" && p.hasExtra // omitzero
				erased = erased || !kept && after != nil && !cleared
			}
			return erased, err
		})
		switch {
		case errors.Is(err, ErrMismatch):
			result.refusals++
		case !errors.Is(err, ErrDuplicate) && assert.NoError(f, err, f.name):
			result.commits++
		}
		if erased {
			result.erasures++
		}
	}
	return result
}

// TestTwoProgramsShareATable runs each kind of change without a version, with one that is introduced, and with one that
// is enforced. Primaries fail meanwhile.
func TestTwoProgramsShareATable(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			runOn(t, cluster.Options{Backend: backend}, func(f *fixture) {
				var tables sync.WaitGroup
				for _, change := range structChanges() {
					tables.Go(func() { assert.Zero(f, shareTable(*f, change, 0, false), change.name) })
					tables.Go(func() { assert.Zero(f, shareTable(*f, change, 1, true), change.name) })
					tables.Go(func() { assert.Zero(f, shareTable(*f, change, 1, false), change.name) })
				}
				time.Sleep(300 * time.Millisecond)
				f.failOver(1)
				f.failOver(2)
				tables.Wait()
			})
		})
	}
}

// shareTable returns the number of writes that erased a field.
func shareTable(f fixture, change structChange, version int, allowOlder bool) (erasures int) {
	f.name = fmt.Sprint(change.name, " ", version, " ", allowOlder)
	definition := f.definition(itemIndexes("group", "Group")...)
	definition.Version = version
	old := start[item](&f, definition)
	definition.Indexes, definition.Version, definition.AllowOlderWriters = change.indexes, 2*version, allowOlder
	next := change.start(&f, definition)
	together := func() (olds, news tally) {
		var other sync.WaitGroup
		other.Go(func() { olds = f.write(old, testutil.Size(6, 60)) })
		news = f.write(next, testutil.Size(6, 60))
		other.Wait()
		assert.NoError(f, f.verify())
		erasures += olds.erasures + news.erasures
		return olds, news
	}
	olds, news := together()
	if change.refused {
		assert.Zero(f, news.commits+olds.refusals, f.name)
	} else {
		assert.Zero(f, news.refusals, f.name)
	}
	if enforced := version > 0 && !allowOlder && news.commits > 0; enforced {
		assert.Zero(f, f.write(old, 1).commits, f.name)
	} else {
		assert.Zero(f, olds.refusals, f.name)
	}
	if change.finish != nil {
		assert.NoError(f, change.finish(next), f.name)
		_, news = together()
		assert.Zero(f, news.refusals, f.name)
	}
	return erasures
}

func TestAUniqueFieldBecomesOptional(t *testing.T) {
	type changed = itemWith[*int32, string, string]
	run(t, func(f *fixture) {
		old := open[item](f, f.definition(itemIndexes()...))
		require.NoError(f, put(f, old, item{ID: 1, Code: 1}))
		definition := f.definition(itemIndexes()[0], Index{Name: "code2", Fields: []string{"Code"}, Unique: true})
		definition.PendingIndexes = []string{"code", "code2"}
		next := open[changed](f, definition)
		require.NoError(f, put(f, next, changed{ID: 2}))
		require.ErrorIs(f, put(f, old, item{ID: 3}), ErrDuplicate, "nil counts as zero")
		require.NoError(f, put(f, old, item{ID: 2, Code: 2}))
		require.NoError(f, next.BuildIndex(f.ctx, "code2"))
		require.NoError(f, next.DropIndex(f.ctx, "code"))
		require.NoError(f, put(f, next, changed{ID: 2}, changed{ID: 3}))
		require.ErrorIs(f, put(f, next, changed{ID: 4, Code: new(int32(1))}), ErrDuplicate)
		require.NoError(f, f.verify())
	})
}

func TestAnIndexCannotExcludeEveryProgram(t *testing.T) {
	run(t, func(f *fixture) {
		old := open[item](f, f.definition(itemIndexes()...))
		next := open[itemWith[string, string, string]](f, f.definition(Index{Name: "text", Fields: []string{"Code"}}))
		require.ErrorIs(f, next.BuildIndex(f.ctx, "text"), ErrMismatch)
		require.NoError(f, put(f, old, item{}))
	})
}

func TestAVersionKeepsFields(t *testing.T) {
	type address struct {
		City   string
		Street string `json:",omitzero"`
	}
	type full struct {
		ID        int
		Limit     *int     `json:",omitzero"`
		Token     [16]byte `json:",omitzero"`
		Addresses []address
	}
	type partial struct {
		ID        int
		Addresses []struct{ City string }
	}
	run(t, func(f *fixture) {
		first, second := openVersion[full](f, 1), openVersion[partial](f, 2)
		require.NoError(f, put(f, first,
			full{ID: 1, Addresses: []address{{City: "Rome"}}}, full{ID: 2, Limit: new(0)},
			full{ID: 3, Addresses: []address{{}, {Street: "Via Appia"}}}))
		require.Regexp(f, `row \(3\) of "users" would erase .*"Addresses.Street"`, put(f, second, partial{ID: 3}))
		require.NoError(f, put(f, first, full{ID: 4}), "a refused write does not raise the version")
		require.NoError(f, put(f, second, partial{ID: 1}, partial{ID: 2}))
		kept, err := get(f, first, 2)
		require.NoError(f, err)
		require.Equal(f, full{ID: 2, Limit: new(0)}, kept)
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			return cmp.Or(second.Delete(f.ctx, tx, 3), second.Put(f.ctx, tx, partial{ID: 3}))
		}))

		_, err = get(f, openVersion[full](f, 1), 1)
		require.NoError(f, err, "an older program can read")
		require.ErrorContains(f, remove(f, first, 1), "has version 2, so this program, with version 1, can only read it")
		require.ErrorIs(f, first.DropIndex(f.ctx, "any"), ErrMismatch)
	})
}

func TestNamesThatDifferOnlyInCase(t *testing.T) {
	run(t, func(f *fixture) {
		definition := f.definition(itemIndexes("group", "Group")...)
		open[item](f, definition)
		require.ErrorContains(f, put(f, open[itemAndTwin](f, definition), itemAndTwin{}), "only in case")

		definition.Name = "created with both"
		require.NoError(f, put(f, open[itemAndTwin](f, definition), itemAndTwin{}))
		definition.Version = 1
		_, err := Open[itemAndTwin](f.ctx, f.clerk, definition)
		require.ErrorIs(f, err, ErrInvalid)
	})
}

func TestJSONNamesOfATableOfRelease1(t *testing.T) {
	type newKey struct {
		ID int `json:"item_id"`
	}
	run(t, func(f *fixture) {
		definition := f.definition(itemIndexes("group", "Group")...)
		require.NoError(f, put(f, open[item](f, definition), item{ID: 1, Code: 1}, item{ID: 2, Code: 2, Group: "a"}))
		recorded := f.stored(f.clerk.Begin(), "schema")
		f.forgetJSONNames()
		_, err := Open[itemRetagged](f.ctx, f.clerk, definition)
		require.ErrorContains(f, err, `lack the field Group string json:"team"`)
		_, err = Open[itemNested](f.ctx, f.clerk, definition)
		require.ErrorContains(f, err, `lack the field Group string json:"member.Group"`)
		_, err = Open[newKey](f.ctx, f.clerk, f.definition())
		require.ErrorContains(f, err, `lack the field ID integer json:"item_id"`)

		require.NoError(f, f.clerk.Put(f.ctx, f.pack("table", f.name, "row", 1), []byte(`{"ID":1,"Code":5}`)))
		open[item](f, definition) // one damaged entry is no evidence
		require.Equal(f, recorded, f.stored(f.clerk.Begin(), "schema"))
		require.ErrorIs(f, put(f, open[itemRetagged](f, definition), itemRetagged{}), ErrMismatch)
		_, err = Open[newKey](f.ctx, f.clerk, f.definition())
		require.ErrorIs(f, err, ErrMismatch)
	})
}

// ownEncoding hides the names of its fields.
type ownEncoding struct{ ID int }

func (*ownEncoding) UnmarshalJSON([]byte) error { return nil }

func TestJSONName(t *testing.T) {
	type Nested struct{ Inner int }
	type row struct {
		item
		Nested `json:"nested"`
		Tagged int `json:"tagged,omitempty"`
		Option int `json:",string"`
		Hidden int `json:"-"`
	}
	for name, want := range map[string]string{"ID": "ID", "Inner": "nested,Inner", "Tagged": "tagged", "Option": "Option", "Hidden": ""} {
		field, _ := reflect.TypeFor[row]().FieldByName(name)
		require.Equal(t, want, jsonName(reflect.TypeFor[row](), jsonCodec{}, field), name)
	}
	own := reflect.TypeFor[ownEncoding]()
	require.Empty(t, jsonName(own, jsonCodec{}, own.Field(0)))
	require.True(t, field{Name: "A", JSONName: "Email"}.identifies(field{Name: "B", JSONName: "email"}))
}

func TestRequiredIndexes(t *testing.T) {
	run(t, func(f *fixture) {
		definition := f.definition(byEmail, byAge)
		definition.RequiredIndexes = []string{"email"}
		builder := f.unindexed(byEmail, user{ID: 1, Email: new("a")}, user{ID: 2, Email: new("a")})
		for _, step := range []func() error{func() error { return nil }, func() error { return builder.BuildIndex(f.ctx, "email") }} {
			_ = step() // the build finds the duplicate
			_, err := Open[user](f.ctx, f.clerk, definition)
			require.ErrorIs(f, err, ErrIndexNotReady)
		}
		require.NoError(f, remove(f, builder, 2))
		require.NoError(f, builder.BuildIndex(f.ctx, "email"))
		users := open[user](f, definition)
		require.NoError(f, put(f, users, user{ID: 2}))
		require.NoError(f, builder.DropIndex(f.ctx, "email"))
		require.ErrorIs(f, put(f, users, user{ID: 2, Email: new("a")}), ErrIndexNotReady)
	})
}
