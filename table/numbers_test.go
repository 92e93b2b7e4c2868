package table

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

type (
	promoted        struct{ Promoted any }
	PromotedPointer struct{ Pointed any }
	tagged          struct{ Tagged any }
	namedAny        any
	chain           struct {
		Next  *chain `json:",omitzero"`
		Value any    `json:",omitzero"`
	}
)

// document has an any in each kind of place. Its JSON is documentText.
type document struct {
	ID int
	promoted
	*PromotedPointer
	tagged  `json:"tagged"`
	Named   namedAny
	Pointer **any
	Map     map[string]any
	Structs map[int]struct{ Value any }
	Slices  [][]any
	Array   [1]any
	Chain   chain
}

const documentText = `{"ID":1,"Promoted":#,"Pointed":#,"tagged":{"Tagged":#},"Named":#,"Pointer":#,` +
	`"Map":{"a":[#,{"b":#},"1e400",null,true]},"Structs":{"7":{"Value":#}},"Slices":[[#],null],"Array":[#],` +
	`"Chain":{"Next":{"Value":#}}}`

func documentOf(value any) document {
	return document{
		1,
		promoted{value},
		&PromotedPointer{value},
		tagged{value},
		value, new(&value),
		map[string]any{"a": []any{value, map[string]any{"b": value}, "1e400", nil, true}},
		map[int]struct{ Value any }{7: {value}},
		[][]any{{value}, nil},
		[1]any{value},
		chain{Next: &chain{Value: value}},
	}
}

func decodeJSON[R any](text string) (row R, err error) {
	err = newJSONCodec(reflect.TypeFor[R]()).Unmarshal([]byte(text), &row)
	return row, err
}

func TestNumbersInAnAny(t *testing.T) {
	floats := map[string]float64{
		"0.1": 0.1, "1.0": 1, "1e3": 1000, "1E+3": 1000, "-0.00120": -0.0012, "0": 0, "0e99999999999999999999": 0,
		"9007199254740992": 1 << 53, "1152921504606847000": 1 << 60, "1000000000000000000000000": 1e24,
		"5e-324": math.SmallestNonzeroFloat64, "1.7976931348623157e308": math.MaxFloat64,
	}
	want := map[string]any{}
	for text, float := range floats {
		want[text] = float
	}
	for _, text := range []string{
		"9007199254740993", "1152921504606846976", "-471495251924615169", "0.10000000000000001", "4e-324", "1e400",
		"1e-400", "1e99999999999999999999", "-1e-99999999999999999999", strings.Repeat("9", 2000),
		"0." + strings.Repeat("0", 10_000) + "1e100010", // strconv reads this as 1
	} {
		want[text] = json.Number(text)
	}
	for text, value := range want {
		got, err := decodeJSON[document](strings.ReplaceAll(documentText, "#", text))
		require.NoError(t, err)
		require.Equal(t, documentOf(value), got, "%.40s", text)
	}
	zero, err := decodeJSON[tagged](`{"Tagged":-0}`)
	require.NoError(t, err)
	require.True(t, math.Signbit(zero.Tagged.(float64)))
}

func TestContainsAny(t *testing.T) {
	type recursive struct {
		Children []*recursive
		Time     time.Time
		Error    error
		Skipped  any `json:"-"`
		_        any
	}
	require.False(t, newJSONCodec(reflect.TypeFor[recursive]()).hasAny, "such rows take no detour")
	for f := range reflect.TypeFor[document]().Fields() {
		require.Equal(t, f.Name != "ID", newJSONCodec(f.Type).hasAny, f.Name)
	}
}

// selfDecoding keeps every number as a json.Number, and refers to itself.
type selfDecoding struct{ Value, Self any }

func (s *selfDecoding) UnmarshalJSON(data []byte) error {
	s.Value, s.Self = json.Number(data), s
	return nil
}

type textDecoding struct{ Value any }

func (d *textDecoding) UnmarshalText(text []byte) error {
	d.Value = json.Number(text)
	return nil
}

func TestTypesThatDecodeThemselvesKeepTheirNumbers(t *testing.T) {
	got, err := decodeJSON[struct {
		Field    selfDecoding
		Pointers map[string]*selfDecoding
		Text     []textDecoding
		Number   json.Number
		Unnamed  struct{ textDecoding }
	}](`{"Field":1,"Pointers":{"a":2,"b":null},"Text":["3"],"Number":4,"Unnamed":"5"}`)
	require.NoError(t, err)
	require.Equal(t, []any{json.Number("1"), json.Number("2"), json.Number("3"), json.Number("4"), json.Number("5")},
		[]any{got.Field.Value, got.Pointers["a"].Value, got.Text[0].Value, got.Number, got.Unnamed.Value})
}

// checkNumber compares the codec with exact arithmetic.
func checkNumber(t *testing.T, number json.Number, got any) {
	if _, exponent, _ := strings.Cut(strings.ToLower(string(number)), "e"); len(exponent) > 4 || len(number) > floatTextMax {
		return // too slow for big.Rat
	}
	var want any = number
	if float, err := number.Float64(); err == nil {
		written, err := json.Marshal(float)
		require.NoError(t, err)
		before, _ := new(big.Rat).SetString(string(number))
		if after, _ := new(big.Rat).SetString(string(written)); before.Cmp(after) == 0 {
			want = float
		}
	}
	require.Equal(t, want, got, number)
}

// checkValue compares a decoded value with the same one in which every number is a json.Number.
func checkValue(t *testing.T, exact, got any) {
	switch exact := exact.(type) {
	case json.Number:
		checkNumber(t, exact, got)
	case []any:
		require.Len(t, got, len(exact))
		for i, element := range exact {
			checkValue(t, element, got.([]any)[i])
		}
	case map[string]any:
		require.Len(t, got, len(exact))
		for name, member := range exact {
			checkValue(t, member, got.(map[string]any)[name])
		}
	default:
		require.Equal(t, exact, got)
	}
}

func FuzzNumbersStayExact(f *testing.F) {
	for _, seed := range []string{``, `1 2`, `[1}`, `{"a":1}x`, ` {"a":[0.1,1e400,{"a":9007199254740993,"a":"\ud800"}]} `} {
		f.Add(seed)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		var numbers []string
		for range 100 {
			float := math.Float64frombits(random.Uint64N(0x7ff << 52))
			numbers = append(numbers,
				strconv.FormatFloat(float, 'e', 13+random.IntN(6), 64), strconv.FormatFloat(-float, 'f', -1, 64),
				fmt.Sprint(random.Uint64()>>random.IntN(16)),
				fmt.Sprintf("%d.%03dE%d", random.IntN(20), random.IntN(200), random.IntN(680)-340))
		}
		f.Add("[" + strings.Join(numbers, ",") + "]")
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := decodeJSON[any](text)
		if invalid := json.Unmarshal([]byte(text), new(json.RawMessage)); invalid != nil {
			require.Equal(t, invalid, err)
			return
		}
		require.NoError(t, err)
		var exact any
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		require.NoError(t, decoder.Decode(&exact))
		checkValue(t, exact, got)
	})
}

type attributed struct {
	ID, Age    int
	Attributes map[string]any
}

func TestEveryReadKeepsNumbersExact(t *testing.T) {
	runBackends(t, func(f *fixture) {
		const stored = `{"ID":1,"Age":3,"Attributes":{"huge":1e400,"price":0.1,"time":471495251924615169}}`
		want := attributed{1, 3, map[string]any{
			"huge": json.Number("1e400"), "price": 0.1, "time": json.Number("471495251924615169"),
		}}
		open[attributed](f, f.definition())
		rows := open[attributed](f, f.definition(Index{Name: "age", Fields: []string{"Age"}, Unique: true}))
		changes := rows.Watch(f.ctx, 0, clerk.WatchOptions{})
		require.NoError(f, f.clerk.Put(f.ctx, rows.core.rowPrefix+f.pack(1), []byte(stored)))
		require.NoError(f, rows.BuildIndex(f.ctx, "age"))

		got := map[string]attributed{}
		got["Get"], _ = get(f, rows, 1)
		got["GetBy"], _ = getBy(f, rows, "age", 3)
		for _, index := range []string{"", "age"} {
			listed, err := list(f, rows, Query{Index: index})
			require.NoError(f, err)
			got["List "+index] = listed[0]
		}
		for event := range changes {
			got["Watch"] = event.Row
			break
		}
		for call, row := range got {
			require.Equal(f, want, row, call)
			require.NoError(f, put(f, rows, row))
			require.Equal(f, stored, f.stored(f.clerk.Begin(), "row")[f.pack(1)], call)
		}
		require.NoError(f, f.verify())
	})
}

func TestUnknownFieldsAreKeptInRowsWithHugeNumbers(t *testing.T) {
	run(t, func(f *fixture) {
		rows := openVersion[attributed](f, 1)
		const stored = `{"ID":1,"Attributes":{"huge":1e400}}`
		key := rows.core.rowPrefix + f.pack(1)
		require.NoError(f, f.clerk.Put(f.ctx, key, bytes.Replace([]byte(stored), []byte("}}"), []byte(`},"New":1}`), 1)))
		require.NoError(f, put(f, rows, attributed{ID: 1}))
		require.Contains(f, f.stored(f.clerk.Begin(), "row")[f.pack(1)], `"New":1`)
		require.NoError(f, f.clerk.Put(f.ctx, key, []byte(stored)))
		require.NoError(f, put(f, rows, attributed{ID: 1}))
	})
}

// These are the changes that the comment of Codec lists.
func TestWhatJSONChanges(t *testing.T) {
	type row struct {
		ID     int
		Text   string
		Any    any
		Time   time.Time
		Raw    json.RawMessage `json:",omitempty"`
		Empty  []int           `json:",omitempty"`
		ToNil  *[]int
		hidden int
	}
	noon := func(zone *time.Location) time.Time { return time.Date(2000, 1, 1, 12, 0, 0, 0, zone) }
	run(t, func(f *fixture) {
		rows := open[row](f, f.definition())
		require.NoError(f, put(f, rows, row{
			1, "a\ufffd",
			[]any{7, []byte("a"), noon(time.UTC), tagged{}},
			noon(time.FixedZone("LMT", 53*60+28)),
			json.RawMessage(`[ "<" ]`),
			[]int{},
			new([]int(nil)), 1,
		}))
		got, err := get(f, rows, 1)
		require.NoError(f, err)
		require.Equal(f, row{
			ID: 1, Text: "a\ufffd", Any: []any{7.0, "YQ==", "2000-01-01T12:00:00Z", map[string]any{"Tagged": nil}},
			Time: noon(time.FixedZone("", 53*60)), Raw: json.RawMessage(`["\u003c"]`),
		}, got)
		require.Error(f, put(f, rows, row{Any: math.NaN()}))
		require.Error(f, put(f, rows, row{Time: noon(time.UTC).AddDate(8000, 0, 0)}))
	})
}
