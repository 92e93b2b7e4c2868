package linked

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

func TestOf(t *testing.T) {
	pack := func(elements ...any) string {
		key, err := keys.Pack(elements...)
		require.NoError(t, err)
		return key
	}
	id := strings.Repeat("0a", 16)
	for key, want := range map[string]Structure{
		pack("table", "users", "row", 1):        {Table, "users"},
		pack("table", "users", "index", 1, "a"): {Table, "users"},
		pack("table", "a\x00b", "schema", 0):    {Table, "a\x00b"},
		"tree/config/e/root/a":                  {Tree, "config"},
		"tree/config/v/" + id + "/a":            {Tree, "config"},
		"tree/t/o/" + id:                        {Tree, "t"},
		pack("table", "users"):                  {},
		pack("table", "users", "legs", 4):       {},
		pack("table", 1, "row", 1):              {},
		"table/users/row/1":                     {},
		"tree/t/e/oak/height":                   {},
		"tree/t/e/root":                         {},
		"":                                      {},
	} {
		got, is := Of(key)
		require.Equal(t, want, got, "%q", key)
		require.Equal(t, want != Structure{}, is, "%q", key)
		if is {
			require.True(t, got.Range().Contains(key), "%q", key)
			require.True(t, slices.ContainsFunc(Ranges(), func(r txn.Range) bool { return r.Contains(key) }), "%q", key)
		}
	}
}
