package txn_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// The numbers in this file are those of docs/guide/TRANSACTIONS.md, as literals: changing a constant must fail a test.

func TestDocumentedSizes(t *testing.T) {
	require.NoError(t, txn.CheckOID("k"))
	require.ErrorIs(t, txn.CheckOID(""), txn.ErrLimit)
	require.NoError(t, txn.CheckOID(strings.Repeat("k", 4096)))
	require.ErrorIs(t, txn.CheckOID(strings.Repeat("k", 4097)), txn.ErrLimit)
	require.NoError(t, txn.CheckValue(make([]byte, 1<<20)))
	require.ErrorIs(t, txn.CheckValue(make([]byte, 1<<20+1)), txn.ErrLimit)
}

func TestLimitsOfAtomicOperations(t *testing.T) {
	const most, least = "9223372036854775807", "-9223372036854775808"
	full := strings.Repeat("x", 1<<20)
	for _, c := range []struct {
		name            string
		kind            txn.WriteKind
		value, argument string
		want            string // "": it does not fit
	}{
		{"sum of 2^63-1", txn.Add, "9223372036854775806", "1", most},
		{"sum of 2^63", txn.Add, most, "1", ""},
		{"sum of -2^63", txn.Add, "-9223372036854775807", "-1", least},
		{"sum of -2^63-1", txn.Add, least, "-1", ""},
		{"sum of both bounds", txn.Add, most, least, "-1"},
		{"stored 2^63-1", txn.Min, most, "0", "0"},
		{"stored 2^63", txn.Min, "9223372036854775808", "0", ""},
		{"stored -2^63", txn.Max, least, "0", "0"},
		{"stored -2^63-1", txn.Max, "-9223372036854775809", "0", ""},
		{"append to 1 MiB", txn.Append, full[1:], "x", full},
		{"append beyond 1 MiB", txn.Append, full, "x", ""},
	} {
		write := txn.WriteEntry{Kind: c.kind, Value: []byte(c.argument)}
		result, _, fits := write.Apply([]byte(c.value), true)
		require.Equal(t, c.want != "", fits, c.name)
		if fits {
			require.True(t, c.want == string(result), "%s: %.40s", c.name, result)
		}
	}
}
