package loads

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/peers/internal/side"
)

// If one of these rows changes, its figures in docs/results must be measured again.
func TestRowsAreThoseOfThePublishedFigures(t *testing.T) {
	var rows, wholeRuns []string
	for _, r := range Rows() {
		if !r.RunsOn(side.Etcd) && !r.RunsOn(side.Postgres) {
			continue
		}
		if !r.PeersTakeTurns() {
			wholeRuns = append(wholeRuns, r.Name)
		}
		require.Equal(t, "vr", r.Backend)
		require.Equal(t, r.Name == "metadata-tags", r.HashTags)
		require.Equal(t, []int{2, 2, 2, 128}, []int{r.Reads, r.Writes, r.Spread, r.ValueBytes})
		rows = append(rows, fmt.Sprintf("%s %s: %d callers, %d keys, %d shards, theta %v, ranged %t, http %t",
			r.Name, r.Kind, r.Callers, r.Keys, r.Shards, r.Theta, r.Ranged, r.HTTP))
	}
	require.Equal(t, []string{
		"txn1 txn: 64 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"txn1-zipf txn: 64 callers, 100000 keys, 1 shards, theta 0.99, ranged false, http false",
		"txn2 txn: 64 callers, 100000 keys, 2 shards, theta 0, ranged false, http false",
		"txn2-zipf txn: 64 callers, 100000 keys, 2 shards, theta 0.99, ranged false, http false",
		"transfer txn: 64 callers, 10 keys, 2 shards, theta 0, ranged true, http false",
		"bounded bounded: 64 callers, 10 keys, 2 shards, theta 0, ranged true, http false",
		"put put: 256 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"get get: 256 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"put1 put: 1 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"get1 get: 1 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"txn1-lone txn: 1 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"scan scan: 64 callers, 100000 keys, 2 shards, theta 0.99, ranged true, http false",
		"queue queue: 32 callers, 100000 keys, 1 shards, theta 0, ranged false, http false",
		"http-put put: 64 callers, 100000 keys, 1 shards, theta 0, ranged false, http true",
		"http-get get: 64 callers, 100000 keys, 1 shards, theta 0, ranged false, http true",
		"metadata metadata: 64 callers, 1000 keys, 4 shards, theta 0, ranged false, http false",
		"metadata-tags metadata: 64 callers, 1000 keys, 4 shards, theta 0, ranged false, http false",
		"txn2-zipf-speculative txn: 64 callers, 100000 keys, 2 shards, theta 0.99, ranged false, http false",
		"transfer-speculative txn: 64 callers, 10 keys, 2 shards, theta 0, ranged true, http false",
		"event-key event-key: 1 callers, 100 keys, 1 shards, theta 0, ranged false, http false",
		"event-prefix event-prefix: 1 callers, 100 keys, 3 shards, theta 0, ranged false, http false",
	}, rows)
	want := []string{"txn1-zipf", "txn2-zipf", "transfer", "queue", "txn2-zipf-speculative", "transfer-speculative"}
	require.Equal(t, want, wholeRuns, "rows with retries on hot keys take no turns")
}
