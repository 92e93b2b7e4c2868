package table

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

type (
	part struct {
		A int     `json:",omitempty"`
		F float32 `json:",omitempty"`
	}
	// streamed has the methods of encoding/json/v2, and is {"Cents": N}.
	streamed int
	// rounded drops the decimals of some currencies, so its members do not decode independently.
	rounded struct {
		Amount   float64
		Currency string
	}
	inlined struct {
		Nested part `json:",omitzero"`
	}
	Promoted struct{ Inner part }
	Left     struct{ Both int }
	Right    struct{ Both int }
	// aliased has its own methods, which omit empty fields and also read the former name of one.
	aliased struct {
		Name string `json:",omitempty"`
	}
	// rich has each way in which a struct can hold a part of a row.
	rich struct {
		ID        int
		Text      string          `json:"text,omitempty"`
		Size      int             `json:"size,omitzero"`
		Struct    part            `json:",omitzero"`
		Pointer   *part           `json:",omitempty"`
		Slice     []part          `json:",omitempty"`
		Array     [2]int          `json:",omitzero"`
		Map       map[string]part `json:",omitempty"`
		Numbered  map[int]int     `json:",omitempty"`
		Any       any             `json:",omitempty"`
		Raw       json.RawMessage `json:",omitempty"`
		Own       aliased         `json:",omitzero"`
		Owns      []aliased       `json:",omitempty"`
		Time      time.Time       `json:",omitzero"`
		Recursive *rich           `json:",omitempty"`
		Ignored   int             `json:"-"`
		Float     float32         `json:",omitempty"`
		Floats    []float32       `json:",omitempty"`
		Double    float64         `json:",omitempty"`
		Streamed  streamed        `json:",omitzero"`
		Rounded   rounded         `json:",omitzero"`
		Strict    string          `json:",omitempty,case:strict"`
		Inlined   inlined         `json:",embed"`
		*Promoted
		Left
		*Right
	}
)

func (s streamed) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, struct{ Cents int }{int(s)})
}

func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var object struct{ Cents int }
	err := jsonv2.UnmarshalDecode(d, &object)
	*s = streamed(object.Cents)
	return err
}

func (r *rounded) UnmarshalJSON(data []byte) error {
	type plain rounded
	err := json.Unmarshal(data, (*plain)(r))
	if r.Currency == "JPY" {
		r.Amount = float64(int(r.Amount))
	}
	return err
}

func (a aliased) MarshalJSON() ([]byte, error) {
	type plain aliased
	return json.Marshal(plain(a))
}

func (a *aliased) UnmarshalJSON(data []byte) error {
	var both struct{ Name, Former string }
	err := json.Unmarshal(data, &both)
	a.Name = cmp.Or(both.Former, both.Name)
	return err
}

func richStore(t testing.TB, dropped ...string) *rowStore {
	store, err := newRowStore(nil, reflect.TypeFor[rich](), Definition{
		Name: "t", Key: []string{"ID"}, DroppedFields: dropped,
	})
	require.NoError(t, err)
	return store
}

// keepCase is a write over a stored row. Its texts leave out the braces and the member ID.
type keepCase struct {
	name, stored, next, want, refusal string
	dropped                           []string
}

func TestKeepUnknownInStructs(t *testing.T) {
	checkKept(t, []keepCase{
		{name: "top", stored: `"X":1,"text":"a"`, next: `"text":"b"`, want: `"X":1,"text":"b"`},
		{
			name: "exact values", stored: `"X":[9223372036854775807,1e400,null,"\"}"]`,
			want: `"X":[9223372036854775807,1e400,null,"\"}"]`,
		},
		{
			name: "white space", stored: ` "X" : { "a" : 1 } , "size" : 1 `, next: `"size":2`,
			want: `"X":{ "a" : 1 },"size":2`,
		},
		{name: "cleared", stored: `"text":"a","size":0,"X":1`, want: `"size":0,"X":1`},
		{name: "other case", stored: `"TEXT":"a","ſize":1,"X":1`, next: `"text":"b"`, want: `"text":"b","X":1`},
		{name: "escaped name", stored: `"\u0074ext":"a","\u0058":1`, want: `"\u0058":1`},
		{name: "twins", stored: `"text":"a","Text":"b"`, next: `"text":"c"`, refusal: `"Text" belongs to a value`},
		{name: "same twins", stored: `"text":"a","Text":"b"`, next: `"text":"b"`, want: `"text":"a","Text":"b"`},
		{name: "strict case", stored: `"STRICT":"a"`, next: `"Strict":"b"`, want: `"STRICT":"a","Strict":"b"`},
		{
			name: "embed", stored: `"Nested":{"A":1,"X":2},"Y":3`, next: `"Nested":{"A":4}`,
			want: `"Nested":{"A":4,"X":2},"Y":3`,
		},
		{name: "embed, cleared", stored: `"Nested":{"A":1},"Y":3`, want: `"Y":3`},
		{name: "nil pointer, zero", stored: `"Y":1,"Pointer":{"A":0}`, want: `"Y":1`},
		{
			name: "dropped twin", stored: `"Text":"b","text":"a"`, next: `"text":"a"`, want: `"text":"a"`,
			dropped: []string{"Text"},
		},
		{name: "ignored", stored: `"Ignored":1,"-":2`, want: `"Ignored":1,"-":2`},
		{name: "ambiguous", stored: `"Both":1`, want: `"Both":1`},
		{name: "struct", stored: `"Struct":{"A":1,"X":2}`, next: `"Struct":{"A":3}`, want: `"Struct":{"A":3,"X":2}`},
		{name: "zeroed struct", stored: `"Struct":{"A":1,"X":2}`, want: `"Struct":{"X":2}`},
		{name: "filled struct", stored: `"struct":{"X":2}`, next: `"Struct":{"A":3}`, want: `"Struct":{"X":2,"A":3}`},
		{name: "pointer", stored: `"Pointer":{"A":1,"X":2}`, next: `"Pointer":{}`, want: `"Pointer":{"X":2}`},
		{name: "nil pointer", stored: `"Y":1,"Pointer":{"X":2}`, refusal: `"Pointer.X" belongs to a value`},
		{name: "nil pointer, known", stored: `"Y":1,"Pointer":{"A":2}`, want: `"Y":1`},
		{name: "promoted", stored: `"Inner":{"X":2}`, next: `"Inner":{"A":1}`, want: `"Inner":{"X":2,"A":1}`},
		{name: "nil embedded", stored: `"Inner":{"X":2}`, refusal: `"Inner.X"`},
		{name: "nil embedded, known", stored: `"Inner":{"A":2},"X":1`, want: `"X":1`},
		{
			name: "recursive", stored: `"Recursive":{"ID":2,"X":1}`, next: `"Recursive":{"ID":3}`,
			want: `"Recursive":{"ID":3,"X":1}`,
		},
	})
}

func TestKeepUnknownInOtherValues(t *testing.T) {
	checkKept(t, []keepCase{
		{
			name: "same slice", stored: `"Slice":[{"X":1},{"X":2}]`, next: `"Slice":[{},{}]`,
			want: `"Slice":[{"X":1},{"X":2}]`,
		},
		{
			name: "shorter slice", stored: `"Slice":[{"X":1},{"X":2}]`, next: `"Slice":[{}]`,
			refusal: `"Slice.X" is in a slice`,
		},
		{
			name: "swapped slice", stored: `"Slice":[{"A":1,"X":1},{"A":2}]`, next: `"Slice":[{"A":2},{"A":1}]`,
			refusal: "in a slice",
		},
		{name: "no slice", stored: `"Slice":[{"X":1}]`, refusal: "in a slice"},
		{
			name: "known slice", stored: `"Slice":[{"a":0},{}],"X":1`, next: `"Slice":[{"A":1}]`,
			want: `"Slice":[{"A":1}],"X":1`,
		},
		{name: "long array", stored: `"Array":[1,2,3]`, next: `"Array":[1,2]`, want: `"Array":[1,2,3]`},
		{name: "changed array", stored: `"Array":[1,2,3]`, next: `"Array":[2,1]`, refusal: "in a slice"},
		{
			name: "map", stored: `"Map":{"a":{"X":1},"A":{"X":2},"b":{}}`, next: `"Map":{"A":{},"a":{"A":1},"c":{}}`,
			want: `"Map":{"a":{"X":1,"A":1},"A":{"X":2},"c":{}}`,
		},
		{
			name: "removed entry", stored: `"Map":{"a":{"X":1}}`, next: `"Map":{"b":{}}`,
			refusal: `"Map.X" belongs to a value`,
		},
		{
			name: "any", stored: `"Any":{"a":1},"Raw":{"a":1},"X":1`, next: `"Any":{},"Raw":[]`,
			want: `"Any":{},"Raw":[],"X":1`,
		},
		{name: "own", stored: `"Own":{"name":"a","X":1}`, next: `"Own":{"Name":"b"}`, want: `"Own":{"Name":"b","X":1}`},
		{name: "own, cleared", stored: `"Own":{"Name":"a","X":1}`, want: `"Own":{"X":1}`},
		{name: "own, overridden", stored: `"Own":{"Former":"a"}`, next: `"Own":{"Name":"b"}`, refusal: `"Own.Former"`},
		{name: "own, known", stored: `"Owns":[{"Name":"a"},{}]`, next: `"Owns":[{}]`, want: `"Owns":[{}]`},
		{name: "own, in a slice", stored: `"Owns":[{"X":1},{}]`, next: `"Owns":[{}]`, refusal: "in a slice"},
		{
			name: "undecodable", stored: `"size":"a","Struct":{"X":1},"Y":1`, next: `"size":1`,
			want: `"size":1,"Struct":{"X":1},"Y":1`,
		},
		{
			name: "undecodable slice", stored: `"size":"a","Slice":[{"X":1}]`, next: `"Slice":[{}]`,
			refusal: "in a slice",
		},
		{name: "not JSON", stored: `"X":1,"Struct":{"X`, next: `"size":1`, want: `"size":1`},
		{
			name:   "dropped",
			stored: `"x":1,"Y":2,"Slice":[{"X":1},{}],"Map":{"a":{"X":1}},"Own":{"Former":"a"},"Struct":{"X":1}`,
			next:   `"Slice":[{}]`, want: `"Y":2,"Slice":[{}],"Struct":{"X":1}`,
			dropped: []string{"X", "Slice.X", "Map.X", "Own.Former"},
		},
	})
}

func TestUnchangedValuesKeepTheirText(t *testing.T) {
	const wide, narrow = "1234567.89", "1234567.9"
	cases := []keepCase{
		{name: "changed number", stored: `"Float":` + wide, next: `"Float":5`, want: `"Float":5`},
		{name: "cleared number", stored: `"Float":` + wide},
		{
			name: "changed beside unknown", stored: `"Streamed":{"Cents":3,"Currency":"JPY"}`,
			next: `"Streamed":{"Cents":4}`, want: `"Streamed":{"Cents":4,"Currency":"JPY"}`,
		},
		{
			name: "changed neighbor", stored: `"Struct":{"A":1,"F":` + wide + `}`,
			next: `"Struct":{"A":2,"F":` + narrow + `}`, want: `"Struct":{"A":2,"F":` + wide + `}`,
		},
		{
			name: "moved element", stored: `"Floats":[` + wide + `,1.0,2]`, next: `"Floats":[1,3,` + narrow + `]`,
			want: `"Floats":[1.0,3,` + wide + `]`,
		},
		{name: "replaced element", stored: `"Floats":[` + wide + `]`, next: `"Floats":[1]`, want: `"Floats":[1]`},
		{
			name: "one of equal elements", stored: `"Floats":[` + wide + `,` + narrow + `]`,
			next: `"Floats":[` + narrow + `]`, refusal: `"Floats" is in a slice`,
		},
		{
			name: "appended", stored: `"Slice":[{"F":` + wide + `}]`, next: `"Slice":[{"F":` + narrow + `},{}]`,
			want: `"Slice":[{"F":` + wide + `},{}]`,
		},
		{
			name: "edited element", stored: `"Slice":[{"F":` + wide + `}]`, next: `"Slice":[{"A":1,"F":` + narrow + `}]`,
			refusal: `"Slice.F" is in a slice`,
		},
		{
			name: "edited element, other spelling", stored: `"Slice":[{"F":1.50}]`, next: `"Slice":[{"A":1,"F":1.5}]`,
			want: `"Slice":[{"F":1.50,"A":1}]`,
		},
		{
			name: "edited after a removal", stored: `"Slice":[{"A":1},{"a":0,"F":2.0},{"A":3}]`,
			next: `"Slice":[{"A":1},{"F":4}]`, want: `"Slice":[{"A":1},{"a":0,"F":4}]`,
		},
		{
			name: "other spelling of a key", stored: `"Numbered":{"01":1,"02":2,"03":3}`, next: `"Numbered":{"1":1,"2":5}`,
			want: `"Numbered":{"01":1,"2":5}`,
		},
	}
	store := richStore(t)
	for _, member := range []string{
		`"Float":` + wide, `"float":` + wide, `"Float":1e-60`, `"Double":1152921504606846977`, `"size":null`,
		`"text":"\ud800"`, "\"text\":\"caf\xe9\"", `"text":"<"`, `"Time":"2030-01-01T00:00:00.1234567891+00:00"`,
		`"Streamed":{"Cents":3,"Currency":"JPY"}`, `"Rounded":{"Amount":1.5,"Currency":"JPY"}`,
		`"Map":{"a":{"F":` + wide + `},"b":null}`, `"Array":[1]`, `"Any":[1.0]`, `"Slice":[]`,
		`"Numbered":{"01":1}`,
	} {
		var row rich
		require.NoError(t, store.codec.Unmarshal([]byte(`{"ID":1,`+member+`}`), &row))
		row.Strict = "new"
		next, err := json.Marshal(row)
		require.NoError(t, err)
		cases = append(cases, keepCase{
			name: member, stored: member, next: string(next[len(`{"ID":1,`) : len(next)-1]),
			want: member + `,"Strict":"new"`,
		})
	}
	checkKept(t, cases)
}

func TestRekeyKeepsStoredValues(t *testing.T) {
	type partial struct {
		ID    int
		Email *string
	}
	runBackends(t, func(f *fixture) {
		users, older := f.open(byEmail), open[partial](f, f.definition(byEmail))
		require.NoError(f, putMulti(f, users, someUsers(2)...))
		rekey := func(from, to int) error {
			return f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
				return older.Rekey(f.ctx, tx, partial{ID: to, Email: new("1")}, from)
			})
		}
		require.ErrorIs(f, rekey(1, 0), ErrDuplicate)
		require.ErrorIs(f, rekey(5, 6), clerk.ErrNotFound)
		require.ErrorIs(f, rekey(5, 5), clerk.ErrNotFound)
		require.NoError(f, rekey(1, 7))
		require.NoError(f, rekey(7, 7))
		rows, err := list(f, users, Query{})
		require.NoError(f, err)
		require.Equal(f, []user{someUsers(1)[0], {ID: 7, City: "Rome", Age: 1, Email: new("1")}}, rows)
		require.NoError(f, f.verify())
	})
}

func checkKept(t *testing.T, cases []keepCase) {
	for _, c := range cases {
		row := func(members string) []byte {
			if members == "" {
				return []byte(`{"ID":1}`)
			}
			return []byte(`{"ID":1,` + members + "}")
		}
		store := richStore(t, c.dropped...)
		got, err := store.keepUnchanged(store.rowPrefix, row(c.stored), row(c.next))
		if c.refusal != "" {
			assert.ErrorIs(t, err, ErrMismatch, c.name)
			assert.ErrorContains(t, err, c.refusal, c.name)
		} else if assert.NoError(t, err, c.name) {
			assert.Equal(t, string(row(c.want)), string(got), c.name)
		}
	}
}

// FuzzKeepUnknown checks that a program which writes back what it has read loses no member of any stored row.
func FuzzKeepUnknown(f *testing.F) {
	for _, seed := range []string{
		`{"ID":1,"X":[1,"\\"],"Slice":[null,{"X":1}],"Map":{"a":{"X":1}},"Own":{"X":[{}]}}`, `{"Owns":[{"a":1}]`,
		` {"Struct":{"X":1},"Array":[0,0,3]} `, `[{"X":1}]`, `{"`, `{1:2}`, `{"ID"}`, "{\x00", `{"Slice":[:]}`, "null", "",
	} {
		f.Add([]byte(seed))
	}
	store := richStore(f)
	f.Fuzz(func(t *testing.T, stored []byte) {
		next := store.reencode(store.rowPrefix, stored)
		if next == nil {
			next = []byte(`{"ID":0}`)
		}
		merged, err := store.keepUnchanged(store.rowPrefix, stored, next)
		if err != nil {
			require.ErrorIs(t, err, ErrMismatch)
			return
		}
		require.Equal(t, store.reencode(store.rowPrefix, next), store.reencode(store.rowPrefix, merged))
		var before, after map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(merged, &after))
		_ = json.Unmarshal(stored, &before) // then it has no members
		for name, value := range before {
			if indexFold(slices.Collect(maps.Keys(store.shape.members)), name) < 0 {
				require.Equal(t, value, after[name], name)
			}
		}
	})
}

func TestKnownFieldsCostNoAllocation(t *testing.T) {
	stored, err := json.Marshal(rich{
		Text: `"\`, Pointer: &part{A: 1}, Slice: []part{{A: 1}, {}}, Array: [2]int{1, 2},
		Map: map[string]part{"a": {A: 1}}, Any: map[string]any{"a": []int{1}},
		Raw: []byte(`{"a":"}"}`), Time: time.Now(), Promoted: &Promoted{},
	})
	require.NoError(t, err)
	store := richStore(t)
	require.Zero(t, testing.AllocsPerRun(10, func() { _, err = store.keepUnchanged("", stored, stored) }))
	require.NoError(t, err)
}

func TestDroppedFieldsAreChecked(t *testing.T) {
	for path, want := range map[string]string{
		"": "is empty", "Struct.": "is empty", "text": "still has it", "Map.A": "still has it", "Any.X": "not a struct",
	} {
		_, err := Open[rich](t.Context(), nil, Definition{Name: "t", Key: []string{"ID"}, DroppedFields: []string{path}})
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, want)
	}
	definition := Definition{Name: "t", Key: []string{"ID"}, DroppedFields: []string{"X"}, Codec: ownCodec{}}
	_, err := Open[rich](t.Context(), nil, definition)
	require.ErrorContains(t, err, "need the default codec")
}

func TestEveryWriteKeepsUnknownFields(t *testing.T) {
	runBackends(t, func(f *fixture) {
		users, narrow := f.open(byAge), open[narrowUser](f, f.definition(byAge))
		require.NoError(f, putMulti(f, users, someUsers(4)...))
		require.NoError(f, put(f, narrow, narrowUser{ID: 0, Age: 10}))
		require.NoError(f, putMulti(f, narrow, narrowUser{ID: 1, Age: 11}))
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			return cmp.Or(narrow.Delete(f.ctx, tx, 3), narrow.Put(f.ctx, tx, narrowUser{ID: 3}))
		}))
		_, _, err := narrow.Rewrite(f.ctx, Query{}, func(row narrowUser) (narrowUser, error) {
			row.Age++
			return row, nil
		})
		require.NoError(f, err)
		rows, err := list(f, users, Query{})
		require.NoError(f, err)
		require.Equal(f, []user{
			{ID: 0, City: "Rome", Age: 11, Email: new("0")},
			{ID: 1, City: "Rome", Age: 12, Email: new("1")},
			{ID: 2, City: "Rome", Age: 3, Email: new("2")},
			{ID: 3, Age: 1},
		}, rows)
		require.NoError(f, f.verify())
	})
}
