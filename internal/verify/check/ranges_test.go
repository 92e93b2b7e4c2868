package check

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestAPhantomIsFound: a scan must find exactly the keys that were inserted into its range before it.
func TestAPhantomIsFound(t *testing.T) {
	scan := func(ts txn.Timestamp, reads ...string) builder {
		b := at(ts).snapshot()
		b.Ranges = []txn.Range{txn.Prefix("a"), txn.Prefix("c")}
		for _, oid := range reads {
			b = b.reads(oid, 5)
		}
		return b
	}
	writes := []builder{at(5).writes("a1", "b1", "c1"), at(15).deletes("c1")}
	require.NoError(t, Serializable(historyOf(append(writes, scan(10, "a1", "c1"), scan(20, "a1"), scan(3))...)))
	require.ErrorContains(t, Serializable(historyOf(append(writes, scan(10, "a1"))...)), `missed a write: read "c1" absent`)
	require.Error(t, Serializable(historyOf(append(writes, scan(20, "a1", "c1"))...)))
}
