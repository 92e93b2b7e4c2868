package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestOldestSnapshot(t *testing.T) {
	primary := func(group uint32, counter string, millis uint64) Replica {
		values := map[string]uint64{counter: uint64(txn.TimestampAt(millis))}
		return Replica{Group: group, Serving: true, Counters: values}
	}
	replicas := []Replica{
		{Group: 0},
		primary(1, "oldest_readable", 59_500),
		{Group: 1, Error: "no answer"},
		primary(2, "oldest_readable", 1000),
		{Group: 3, Counters: map[string]uint64{"in_term": 1}},
	}
	now := time.Unix(3660, 0)
	require.Equal(t, "History: all keys can be read back to 1970-01-01T00:01:00Z (1h0m0s ago)\n",
		OldestSnapshotOf(replicas).Line(now))
	replicas[1].Counters["regular_history_milliseconds"] = 120_000
	require.NotContains(t, OldestSnapshotOf(replicas).Line(now), "shorten", "a fixed history")
	replicas[1].Counters["extra_history_room_bytes"] = 1 << 20
	require.Contains(t, OldestSnapshotOf(replicas).Line(now), "(1h0m0s ago); a bulk change can shorten that to 2m0s\n")
	require.Empty(t, OldestSnapshotOf(append(replicas, Replica{Group: 4})).Line(now), "a shard has no primary")
}
