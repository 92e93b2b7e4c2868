package keys_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/keys"
)

// TestOrder checks that keys sort like their tuples, that they round-trip, and that a Range contains exactly the longer
// tuples.
func TestOrder(t *testing.T) {
	tuples := tuplesOf(2)
	rapid.Check(t, func(t *rapid.T) {
		same := tuples.Draw(t, "same")
		a := append(append(keys.Tuple{}, same...), tuples.Draw(t, "a")...)
		b := append(append(keys.Tuple{}, same...), tuples.Draw(t, "b")...)
		first, second := pack(t, a), pack(t, b)
		require.Equal(t, compareTuples(a, b), strings.Compare(first, second), "%v and %v", a, b)
		back, err := keys.Unpack(first)
		require.NoError(t, err)
		require.Zero(t, compareTuples(a, back), "%v became %v", a, back)

		from, to, err := keys.Range(b...)
		require.NoError(t, err)
		below := len(a) > len(b) && compareTuples(a[:len(b)], b) == 0
		require.Equal(t, below, from <= first && first < to, "%v below %v", a, b)
	})
}

func pack(t require.TestingT, tuple keys.Tuple) string {
	key, err := keys.Pack(tuple...)
	require.NoError(t, err)
	return key
}

// tuplesOf generates tuples whose elements are often equal or nearly equal.
func tuplesOf(depth int) *rapid.Generator[keys.Tuple] {
	few := rapid.SampledFrom([]rune{0, 1, 'a', 0xff, 0xffff})
	kinds := []*rapid.Generator[any]{
		rapid.SampledFrom([]any{
			nil, false, true, 0, 1, -1, 255, 256, -255, -256, math.MaxInt64, math.MinInt64, uint64(math.MaxUint64),
			math.Inf(1), math.Inf(-1), math.Copysign(0, -1), 0.0, float32(0),
			keys.UUID{},
			keys.UUID{15: 1},
		}),
		rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 0xff}), 0, 3).AsAny(),
		rapid.StringOfN(few, 0, 3, -1).AsAny(),
		rapid.Int64().AsAny(),
		rapid.Uint64().AsAny(),
		rapid.Float32().AsAny(),
		rapid.Float64().AsAny(),
		rapid.Custom(func(t *rapid.T) any {
			number := new(big.Int).SetBytes(rapid.SliceOfN(rapid.Byte(), 0, 12).Draw(t, "digits"))
			if rapid.Bool().Draw(t, "negative") {
				number.Neg(number)
			}
			return number
		}),
	}
	if depth > 0 {
		kinds = append(kinds, tuplesOf(depth-1).AsAny())
	}
	return rapid.Map(rapid.SliceOfN(rapid.OneOf(kinds...), 0, 3), func(elements []any) keys.Tuple { return elements })
}

func compareTuples(a, b keys.Tuple) int {
	for i := range min(len(a), len(b)) {
		if order := compareElements(a[i], b[i]); order != 0 {
			return order
		}
	}
	return cmp.Compare(len(a), len(b))
}

func compareElements(a, b any) int {
	if order := cmp.Compare(rank(a), rank(b)); order != 0 {
		return order
	}
	switch a := a.(type) {
	case nil, bool:
		return 0
	case []byte:
		return bytes.Compare(a, b.([]byte))
	case string:
		return strings.Compare(a, b.(string))
	case keys.Tuple:
		return compareTuples(a, b.(keys.Tuple))
	case float32:
		return compareFloats(float64(a), float64(b.(float32)))
	case float64:
		return compareFloats(a, b.(float64))
	case keys.UUID:
		other := b.(keys.UUID)
		return bytes.Compare(a[:], other[:])
	default:
		return integer(a).Cmp(integer(b))
	}
}

// rank is the position of an element's type in the sort order.
func rank(element any) int {
	switch element := element.(type) {
	case nil:
		return 0
	case []byte:
		return 1
	case string:
		return 2
	case keys.Tuple:
		return 3
	case float32:
		return 5
	case float64:
		return 6
	case bool:
		if element {
			return 8
		}
		return 7
	case keys.UUID:
		return 9
	default:
		return 4
	}
}

func integer(number any) *big.Int {
	result, ok := new(big.Int).SetString(fmt.Sprint(number), 10)
	if !ok {
		panic(fmt.Sprintf("%v is no integer", number))
	}
	return result
}

// compareFloats also orders the zeros.
func compareFloats(a, b float64) int {
	if a == 0 && b == 0 {
		return cmp.Compare(math.Copysign(1, a), math.Copysign(1, b))
	}
	return cmp.Compare(a, b)
}

// FuzzUnpack checks that no key causes a panic, and that each tuple has exactly one key.
func FuzzUnpack(f *testing.F) {
	for _, seed := range []string{
		"", "\x00\x01a\x00\xffb\x00\x02c\x00", "\x05\x00\xff\x05\x00\x00", "\x0c\x7f\xff\xff\xff\xff\xff\xff\xff\x14\x15\x05",
		"\x1d\x09\x01\x00\x00\x00\x00\x00\x00\x00\x00", "\x0b\xf6\xfe\xff\xff\xff\xff\xff\xff\xff\xff", "\x20\xff\xa0\x00\x01",
		"\x21\x00\x0f\xff\xff\xff\xff\xff\xfe\x26\x27", "\x300123456789abcdef", "\x16\x00\x05", "alice",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, key string) {
		tuple, err := keys.Unpack(key)
		if err != nil {
			require.Nil(t, tuple)
			return
		}
		require.Equal(t, key, pack(t, tuple), "%v", tuple)
	})
}
