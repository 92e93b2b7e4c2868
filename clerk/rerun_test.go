package clerk

import (
	"testing"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestReadsCarryTheirFingerprint: a transaction sends the print that the shard has answered, also that of an absent object, and
// says so if there was none.
func TestReadsCarryTheirFingerprint(t *testing.T) {
	seven, zero := uint64(7), uint64(0)
	for _, test := range []struct {
		value *pb.Value
		want  txn.ReadEntry
	}{
		{&pb.Value{Present: true, Version: 3, Print: &seven}, txn.ReadEntry{OID: "a", Version: 3, At: 5, Shard: 1, Print: 7, Printed: true}},
		{&pb.Value{Version: 3, Print: &zero}, txn.ReadEntry{OID: "a", Version: 3, At: 5, Shard: 1, Printed: true}},
		{&pb.Value{Present: true, Version: 3}, txn.ReadEntry{OID: "a", Version: 3, At: 5, Shard: 1}},
	} {
		require.Equal(t, test.want, readOf("a", 1, test.value, 5).entry)
	}
}
