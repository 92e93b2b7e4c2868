package tree

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// A transaction may read a renewal that then aborts. If it committed, Info.Expires would not be a lower bound.
func TestAnEarlierExpiryIsNoRenewal(t *testing.T) {
	id := strings.Repeat("a", 32)
	node := func(expires txn.Timestamp) entry { return entry{id: id, session: id, expires: expires} }
	for kind, encode := range map[string]func(txn.Timestamp) []byte{
		"e": func(expires txn.Timestamp) []byte { return node(expires).encode() },
		"v": func(expires txn.Timestamp) []byte { return record{entry: node(expires), revision: 1}.encode() },
		"o": func(expires txn.Timestamp) []byte {
			return (&sessionRecord{ttl: time.Second, expires: expires}).encode()
		},
	} {
		for expires, want := range map[txn.Timestamp]bool{1: false, 2: true, 3: true} {
			_, renewed := sessionFormat{}.Renewed("tree/app/"+kind+"/"+id, encode(2), encode(expires))
			require.Equal(t, want, renewed, "a key of kind %s whose expiry changes from 2 to %d", kind, expires)
		}
	}
}
