package grants

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

func TestAGrantForATupleMatchesWholeElements(t *testing.T) {
	pack := func(elements ...any) string {
		key, err := keys.Pack(elements...)
		require.NoError(t, err)
		return key
	}
	for _, c := range []struct{ own, other any }{
		{"acme", "acme\x00x"},
		{[]byte{7}, []byte{7, 0}},
		{keys.Tuple{1}, keys.Tuple{1, nil}},
	} {
		prefix := pack("tenant", c.own)
		r := NewRights([]Grant{{Right: Write, Prefix: prefix}})
		require.True(t, r.Writes([]byte(prefix)) && r.Writes([]byte(pack("tenant", c.own, 1))))
		other := []byte(pack("tenant", c.other, 1))
		require.False(t, r.Reads(other) || r.Writes(other), "%q", other)

		elements, err := keys.Prefix("tenant", c.own)
		require.NoError(t, err)
		require.True(t, r.ReadsRange([]byte(elements.From), []byte(elements.To)))
		bytes := txn.Prefix(prefix)
		require.False(t, r.ReadsRange([]byte(bytes.From), []byte(bytes.To)))

		both := NewRights([]Grant{{Right: Read, Prefix: prefix}, {Right: Read, Prefix: pack("tenant", c.other)}})
		require.True(t, both.Reads(other), "a grant is not hidden by another whose prefix is a byte prefix of its own")
	}
	for _, prefix := range []string{"a\x00", "\x00\x00", pack(256)} {
		require.Equal(t, txn.Prefix(prefix), Grant{Right: Read, Prefix: prefix}.Range(), "%q has no terminator", prefix)
	}
}
