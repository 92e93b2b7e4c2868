package keys_test

import (
	"encoding/hex"
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// TestFormat pins the encoding to FoundationDB's, byte for byte. A change would make stored keys unreachable.
func TestFormat(t *testing.T) {
	huge := new(big.Int).Lsh(big.NewInt(1), 64)
	for _, c := range []struct {
		packed string
		tuple  keys.Tuple
	}{
		{"", keys.Tuple{}},
		{"00", keys.Tuple{nil}},
		{"14", keys.Tuple{0}},
		{"15ff", keys.Tuple{uint8(255)}},
		{"160100", keys.Tuple{int16(256)}},
		{"13fe", keys.Tuple{int8(-1)}},
		{"12feff", keys.Tuple{int32(-256)}},
		{"11ab4b93", keys.Tuple{-5551212}},
		{"1c7fffffffffffffff", keys.Tuple{int64(math.MaxInt64)}},
		{"1cffffffffffffffff", keys.Tuple{uint64(math.MaxUint64)}},
		{"0c7fffffffffffffff", keys.Tuple{int64(math.MinInt64)}},
		{"1d09010000000000000000", keys.Tuple{huge}},
		{"0bf6feffffffffffffffff", keys.Tuple{new(big.Int).Neg(huge)}},
		{"26", keys.Tuple{false}},
		{"27", keys.Tuple{true}},
		{"0100ff0100", keys.Tuple{[]byte{0, 1}}},
		{"01666f6f00ff62617200", keys.Tuple{[]byte("foo\x00bar")}},
		{"0246c3944f00ff62617200", keys.Tuple{"F\u00d4O\x00bar"}},
		{"20bfc00000", keys.Tuple{float32(1.5)}},
		{"203dd7ffff", keys.Tuple{float32(-42)}},
		{"0500ff02610000", keys.Tuple{keys.Tuple{nil, "a"}}},
		{"0501666f6f00ff6261720000ff050000", keys.Tuple{keys.Tuple{[]byte("foo\x00bar"), nil, keys.Tuple{}}}},
		{"02757300ff6572730013fa21bff8000000000000", keys.Tuple{"us\x00ers", -5, 1.5}},
		{"30000102030405060708090a0b0c0d0e0f", keys.Tuple{keys.UUID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}}},
	} {
		key, err := keys.Pack(c.tuple...)
		require.NoError(t, err)
		require.Equal(t, c.packed, hex.EncodeToString([]byte(key)), "%v", c.tuple)
		back, err := keys.Unpack(key)
		require.NoError(t, err)
		require.Zero(t, compareTuples(c.tuple, back), "%v became %v", c.tuple, back)
	}
}

func TestPackRejectsInvalidTuples(t *testing.T) {
	type named struct{}
	itself := keys.Tuple{nil, nil}
	itself[0], itself[1] = itself, itself
	for name, c := range map[string]struct {
		element any
		is      error
	}{
		"another type":               {named{}, keys.ErrType},
		"a pointer to nothing":       {(*big.Int)(nil), keys.ErrType},
		"text that is not UTF-8":     {"\xff", keys.ErrText},
		"a deep tuple":               {nested(keys.DepthMax + 1), keys.ErrDepth},
		"a tuple that holds itself":  {itself, keys.ErrDepth},
		"more than a key can have":   {strings.Repeat("x", txn.OIDBytesMax-1), txn.ErrLimit},
		"many small elements":        {keys.Tuple(make([]any, txn.OIDBytesMax)), txn.ErrLimit},
		"an integer of 256 bytes":    {new(big.Int).Lsh(big.NewInt(1), 255*8), txn.ErrLimit},
		"an error within the tuples": {keys.Tuple{1, keys.Tuple{named{}}}, keys.ErrType},
	} {
		t.Run(name, func(t *testing.T) {
			key, err := keys.Pack("first", c.element)
			require.ErrorIs(t, err, c.is)
			require.Empty(t, key)
		})
	}
}

// nested returns a tuple of the given nesting depth.
func nested(depth int) keys.Tuple {
	tuple := keys.Tuple{}
	for range depth - 1 {
		tuple = keys.Tuple{tuple}
	}
	return tuple
}

func TestPackStopsEarlyOnHugeTuples(t *testing.T) {
	tuple := keys.Tuple{}
	for range keys.DepthMax {
		tuple = keys.Tuple{tuple, tuple, tuple, tuple} // 4 to the power of 32 elements
	}
	_, err := keys.Pack(tuple...)
	require.ErrorIs(t, err, txn.ErrLimit)
}

func TestUnpackRejectsInvalidKeys(t *testing.T) {
	for name, c := range map[string]struct {
		key string
		is  error
	}{
		"bytes without an end":          {"\x01ab", keys.ErrTruncated},
		"text that ends in an escape":   {"\x02ab\x00\xff", keys.ErrTruncated},
		"a tuple without an end":        {"\x05\x14", keys.ErrTruncated},
		"a tuple that ends after a nil": {"\x05\x00\xff", keys.ErrTruncated},
		"half an integer":               {"\x16\x01", keys.ErrTruncated},
		"a large integer with no size":  {"\x1d", keys.ErrTruncated},
		"half a large integer":          {"\x1d\x09\x01", keys.ErrTruncated},
		"half a float32":                {"\x20\x80", keys.ErrTruncated},
		"half a float64":                {"\x21\x80\x00\x00\x00", keys.ErrTruncated},
		"half a UUID":                   {"\x30\x01", keys.ErrTruncated},
		"an unknown type":               {"\x14\x33", keys.ErrType},
		"a key of another kind":         {"alice", keys.ErrType},
		"text that is not UTF-8":        {"\x02\xfe\x00", keys.ErrText},
		"5 in two bytes":                {"\x16\x00\x05", keys.ErrOverlong},
		"-5 in two bytes":               {"\x12\xff\xfa", keys.ErrOverlong},
		"5 as a large integer":          {"\x1d\x01\x05", keys.ErrOverlong},
		"0 as a large integer":          {"\x0b\xff", keys.ErrOverlong},
		"more than a key can have":      {strings.Repeat("\x14", txn.OIDBytesMax+1), txn.ErrLimit},
		"deep tuples":                   {strings.Repeat("\x05", keys.DepthMax+1), keys.ErrDepth},
	} {
		t.Run(name, func(t *testing.T) {
			tuple, err := keys.Unpack(c.key)
			require.ErrorIs(t, err, c.is)
			require.Nil(t, tuple)
		})
	}
	_, err := keys.Unpack("\x14\x05\x14\x33")
	require.EqualError(t, err, "keys: unknown type: 0x33, in the element at byte 3 of the key")
}

func TestDepth(t *testing.T) {
	key, err := keys.Pack(nested(keys.DepthMax))
	require.NoError(t, err)
	tuple, err := keys.Unpack(key)
	require.NoError(t, err)
	require.Equal(t, keys.Tuple{nested(keys.DepthMax)}, tuple)
}

func TestAppend(t *testing.T) {
	hall, err := keys.Pack("seat", "hall")
	require.NoError(t, err)
	key, err := keys.Append(hall, 12, nil)
	require.NoError(t, err)
	whole, err := keys.Pack("seat", "hall", 12, nil)
	require.NoError(t, err)
	require.Equal(t, whole, key)
	_, err = keys.Append(strings.Repeat("x", txn.OIDBytesMax+1))
	require.ErrorIs(t, err, txn.ErrLimit)
}

// A key of the maximum length cannot be extended, so it has no Range.
func TestRangeOfALongKey(t *testing.T) {
	text := strings.Repeat("x", txn.OIDBytesMax-2)
	_, err := keys.Pack(text)
	require.NoError(t, err)
	_, _, err = keys.Range(text)
	require.ErrorIs(t, err, txn.ErrLimit)
	_, _, err = keys.Range("\xff")
	require.ErrorIs(t, err, keys.ErrText)
}
