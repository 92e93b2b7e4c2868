package keys_test

import (
	"encoding/json"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

func mustPack(t *testing.T, elements ...any) string {
	t.Helper()
	key, err := keys.Pack(elements...)
	require.NoError(t, err)
	return key
}

func TestConvertedTypes(t *testing.T) {
	type (
		id     int64
		count  uint8
		name   string
		flag   bool
		score  float64
		weight float32
		guid   [16]byte
	)
	for _, c := range []struct{ element, same any }{
		{id(-7), -7},
		{count(255), 255},
		{time.Second, 1_000_000_000},
		{name("a\x00"), "a\x00"},
		{flag(true), true},
		{score(1.5), 1.5},
		{weight(1.5), float32(1.5)},
		{json.RawMessage("0123456789abcdef"), []byte("0123456789abcdef")},
		{[16]byte{1}, keys.UUID{1}},
		{guid{1}, keys.UUID{1}},
		{[3]byte{1, 0, 2}, []byte{1, 0, 2}},
		{[0]byte{}, []byte{}},
		{time.Unix(5, 7).In(time.FixedZone("east", 3600)), 5_000_000_007},
		{time.Unix(-1, 1), -999_999_999},
	} {
		require.Equal(t, mustPack(t, c.same, keys.Tuple{c.same}), mustPack(t, c.element, keys.Tuple{c.element}), "%T", c.element)
	}
	_, err := keys.Pack(name("\xff"))
	require.ErrorIs(t, err, keys.ErrText)
	for _, element := range []any{[2]int{}, []count{1}, []any{1}, uintptr(1), new(id), (*time.Time)(nil), big.Int{}} {
		_, err := keys.Pack(element)
		require.ErrorIs(t, err, keys.ErrType, "%T", element)
	}
}

func TestTimesKeepTheirOrderBeyondTheRangeOfUnixNano(t *testing.T) {
	var packed []string
	for _, year := range []int{1, 1677, 1678, 1969, 1970, 2262, 2263, 9999} {
		packed = append(packed, mustPack(t, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)), mustPack(t, time.Date(year, 1, 1, 0, 0, 0, 1, time.UTC)))
	}
	require.IsIncreasing(t, packed)
}

func TestPrefix(t *testing.T) {
	acme, err := keys.Prefix("tenant", "acme")
	require.NoError(t, err)
	for _, tuple := range []keys.Tuple{{"tenant", "acme"}, {"tenant", "acme", nil}, {"tenant", "acme", keys.UUID{0xff}, 1}} {
		require.True(t, acme.Contains(mustPack(t, tuple...)), "%q", tuple)
	}
	for _, tuple := range []keys.Tuple{{"tenant"}, {"tenant", "acm"}, {"tenant", "acme2"}, {"tenant", "acme\x00"}} {
		require.False(t, acme.Contains(mustPack(t, tuple...)), "%q", tuple)
	}
	longest, err := keys.Prefix(strings.Repeat("x", txn.OIDBytesMax-2))
	require.NoError(t, err)
	require.NoError(t, longest.Check())
	_, err = keys.Prefix(strings.Repeat("x", txn.OIDBytesMax-1))
	require.ErrorIs(t, err, txn.ErrLimit)
}
