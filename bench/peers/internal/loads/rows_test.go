package loads

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/benchload"
)

// The release comparison shares these rows. If one changes, its figures in docs/results must be measured again.
func TestRowsAreThoseOfThePublishedFigures(t *testing.T) {
	var rows []string
	for _, r := range benchload.Rows(benchload.Peers) {
		require.Equal(t, "vr", r.Backend)
		require.Equal(t, r.Name == "metadata-tags", r.HashTags)
		if r.Kind != benchload.Metadata && r.Kind != benchload.PrefixEvent { // they choose keys on any shard
			require.Equal(t, r.Shards, r.Spread())
		}
		rows = append(rows, fmt.Sprintf("%s %s: %d callers, %d of %d keys, %d shards, theta %v, ranged %t, http %t",
			r.Name, r.Kind, r.Callers, keysPerOperation(r.Kind), r.Keys, r.Shards, r.Theta, r.Ranged, r.HTTP))
	}
	require.Equal(t, []string{
		"txn1 txn: 64 callers, 2 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"txn1-zipf txn: 64 callers, 2 of 100000 keys, 1 shards, theta 0.99, ranged false, http false",
		"txn2 txn: 64 callers, 2 of 100000 keys, 2 shards, theta 0, ranged false, http false",
		"txn2-zipf txn: 64 callers, 2 of 100000 keys, 2 shards, theta 0.99, ranged false, http false",
		"transfer txn: 64 callers, 2 of 10 keys, 2 shards, theta 0, ranged true, http false",
		"bounded bounded: 64 callers, 2 of 10 keys, 2 shards, theta 0, ranged true, http false",
		"put put: 256 callers, 1 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"get get: 256 callers, 1 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"put1 put: 1 callers, 1 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"txn1-lone txn: 1 callers, 2 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"scan scan: 64 callers, 1 of 100000 keys, 2 shards, theta 0.99, ranged true, http false",
		"queue queue: 32 callers, 0 of 100000 keys, 1 shards, theta 0, ranged false, http false",
		"http-put put: 64 callers, 1 of 100000 keys, 1 shards, theta 0, ranged false, http true",
		"http-get get: 64 callers, 1 of 100000 keys, 1 shards, theta 0, ranged false, http true",
		"metadata metadata: 64 callers, 0 of 1000 keys, 4 shards, theta 0, ranged false, http false",
		"metadata-tags metadata: 64 callers, 0 of 1000 keys, 4 shards, theta 0, ranged false, http false",
		"txn2-zipf-speculative txn: 64 callers, 2 of 100000 keys, 2 shards, theta 0.99, ranged false, http false",
		"transfer-speculative txn: 64 callers, 2 of 10 keys, 2 shards, theta 0, ranged true, http false",
		"event-key event-key: 1 callers, 1 of 100 keys, 1 shards, theta 0, ranged false, http false",
		"event-prefix event-prefix: 1 callers, 1 of 100 keys, 3 shards, theta 0, ranged false, http false",
	}, rows)
}
