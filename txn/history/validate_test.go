package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestARefusalNamesTheFirstKnownWriter: that of the first object may be forgotten already.
func TestARefusalNamesTheFirstKnownWriter(t *testing.T) {
	writer := func(sequence uint64) txn.Attempt { return txn.Attempt{ID: txn.TxnID{Sequence: sequence}} }
	var found refusal
	found.add(txn.StaleRead, "a", txn.Attempt{})
	found.add(txn.StaleRead, "b", writer(2))
	found.add(txn.StaleRead, "c", writer(3))
	require.Equal(t, refusal{reason: txn.StaleRead, oids: []string{"a", "b", "c"}, other: writer(2)}, found)
}
