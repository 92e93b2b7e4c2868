package keytext_test

import (
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

func pack(t *testing.T, elements ...any) string {
	t.Helper()
	key, err := keys.Pack(elements...)
	require.NoError(t, err)
	return key
}

func TestPrintedForms(t *testing.T) {
	for want, key := range map[string]string{
		`user/7`: "user/7", `é(1)`: "é(1)", `&`: "&", `0123456789abcdefg`: "0123456789abcdefg",
		`""`: "", `"a b"`: "a b", `"-x"`: "-x", `"(1)"`: "(1)", `"a\\x00"`: `a\x00`, `"\xff\n"`: "\xff\n", `"\x02cut"`: "\x02cut",
		`("order",200)`:                                pack(t, "order", 200),
		`(nil,true,false,-1,b"\xff")`:                  pack(t, nil, true, false, -1, []byte{0xff}),
		`(1,1.0,-0.0,1e+21,-Inf)`:                      pack(t, 1, 1.0, math.Copysign(0, -1), 1e21, math.Inf(-1)),
		`(float32(0.1),(),(nil,"\n"))`:                 pack(t, float32(0.1), keys.Tuple{}, keys.Tuple{nil, "\n"}),
		`(18446744073709551616)`:                       pack(t, new(big.Int).Lsh(big.NewInt(1), 64)),
		`(uuid(01020000-0000-0000-0000-000000000000))`: pack(t, keys.UUID{1, 2}),
		`"!\xff\xf8\x00\x00\x00\x00\x00\a"`:            pack(t, math.Float64frombits(0x7ff8000000000007)),
	} {
		require.Equal(t, want, keytext.Format(key))
		requireRoundTrip(t, key)
	}
}

func TestOtherAcceptedForms(t *testing.T) {
	for text, want := range map[string]string{
		``: "", `()`: "", `a b`: "a b", `"plain"`: "plain", `"\x02order\x00"`: pack(t, "order"), `( "a" , +1, )`: pack(t, "a", 1),
		`(uuid(0102000000000000000000000000000A))`: pack(t, keys.UUID{1, 2, 15: 10}),
	} {
		key, err := keytext.Parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, key, text)
	}
}

func TestSyntaxErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		`\x02order\x00`: "need double quotes", "\x02tenant": "need double quotes", ` (1)`: "need double quotes",
		`(order)`: `expected "text"`, `('a')`: `expected "text"`, `(,)`: `expected "text"`, `(1_000)`: `expected "text"`, `(1e999)`: `expected "text"`,
		`(1`: `or ")" at its end`, `(1 2)`: `expected "," or ")" at "2)"`, `(1)x`: `unexpected "x"`, `"a"b`: `unexpected "b"`,
		`"a`: "string literal", `"\q"`: "string literal", "\"\xff\"": "string literal",
		`("\xff")`: "not UTF-8", `(uuid(12))`: "32 hexadecimal digits", `(float32(1e39))`: "32-bit", `(float32(1,2))`: `expected ")"`,
	} {
		_, err := keytext.Parse(text)
		require.ErrorIs(t, err, keytext.ErrSyntax, text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestLimits(t *testing.T) {
	nested := func(n int) string { return strings.Repeat("(", n+1) + strings.Repeat(")", n+1) }
	long := func(n int) string { return `("` + strings.Repeat("x", n-2) + `")` }
	power := func(bits uint) string { return "(-" + new(big.Int).Lsh(big.NewInt(1), bits).String() + ")" }
	for _, limit := range []struct {
		at, past string
		err      error
	}{
		{nested(keys.DepthMax), nested(keys.DepthMax + 1), keytext.ErrSyntax},
		{long(txn.OIDBytesMax), long(txn.OIDBytesMax + 1), txn.ErrLimit},
		{power(255*8 - 1), power(255 * 8), txn.ErrLimit},
	} {
		key, err := keytext.Parse(limit.at)
		require.NoError(t, err)
		require.Equal(t, limit.at, keytext.Format(key))
		_, err = keytext.Parse(limit.past)
		require.ErrorIs(t, err, limit.err)
	}
}

func TestATuplePrefixMatchesWholeElements(t *testing.T) {
	acme, err := keytext.ParsePrefix(`("tenant","acme")`)
	require.NoError(t, err)
	same, err := keys.Prefix("tenant", "acme")
	require.NoError(t, err)
	require.Equal(t, same, acme)

	bytes, err := keytext.ParsePrefix(`"\x02tenant\x00\x02ac"`)
	require.NoError(t, err)
	require.True(t, bytes.Contains(pack(t, "tenant", "ace")))
}

func requireRoundTrip(t *testing.T, key string) {
	t.Helper()
	text := keytext.Format(key)
	require.True(t, utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }), "%q", text)
	back, err := keytext.Parse(text)
	require.NoError(t, err, text)
	require.Equal(t, key, back, text)
}

func randomBytes(r *rand.Rand) []byte {
	const special = "\x00\x01\x02\x05\x14\x15\xff\"\\(),' -#`b!&"
	data := make([]byte, r.IntN(12))
	for i := range data {
		if data[i] = byte(r.Uint32()); r.IntN(2) == 0 {
			data[i] = special[r.IntN(len(special))]
		}
	}
	return data
}

func randomTuple(r *rand.Rand) (tuple keys.Tuple) {
	for range r.IntN(4) {
		choices := []any{
			nil, r.IntN(2) == 0, randomBytes(r), strings.ToValidUTF8(string(randomBytes(r)), "\u2028"), int64(r.Uint64()) >> r.IntN(64), r.Uint64(),
			math.Float64frombits(r.Uint64() &^ (1 << 62)), math.Float32frombits(r.Uint32() &^ (1 << 30)), float64(r.IntN(1 << 30)),
			keys.UUID{byte(r.Uint32())},
		}
		if at := r.IntN(len(choices) + 1); at < len(choices) {
			tuple = append(tuple, choices[at])
		} else {
			tuple = append(tuple, randomTuple(r))
		}
	}
	return tuple
}

func TestEveryKeyRoundTrips(t *testing.T) {
	for i := range 256 {
		requireRoundTrip(t, string([]byte{byte(i)}))
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		requireRoundTrip(t, string(randomBytes(r)))
		key := pack(t, append(randomTuple(r), 0)...)
		require.True(t, strings.HasPrefix(keytext.Format(key), "("), "%q is printed as a tuple", key)
		requireRoundTrip(t, key)
		requireRoundTrip(t, key[:r.IntN(len(key))])
	}
}

// FuzzKeyText takes its input both as a key and as a text.
func FuzzKeyText(f *testing.F) {
	for _, seed := range []string{"a/b", "\x02order\x00\x15\xc8", "!\xff\xf8\x00\x00\x00\x00\x00\a", `("a",b"\x00",(nil,-1.5),float32(2),uuid(0))`, `"\xff"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		requireRoundTrip(t, input)
		if key, err := keytext.Parse(input); err == nil {
			requireRoundTrip(t, key)
		}
	})
}
