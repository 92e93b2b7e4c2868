package admincmd

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func TestStatusShowsCheckpointFetchProgress(t *testing.T) {
	row := statusRow(&operator.Replica{Status: "transferring", Counters: map[string]uint64{"checkpoint_fetch_done_bytes": 120_000_000, "checkpoint_fetch_total_bytes": 350_000_000}})
	require.Equal(t, "transferring, fetched 120.0 MB of a 350.0 MB checkpoint", row[4])
	require.Equal(t, "normal", statusRow(&operator.Replica{Status: "normal"})[4])
}

func TestVersionLine(t *testing.T) {
	replicas := []operator.Replica{
		{Address: "down:1"},
		{Address: "a:1", Version: "1.1.0"},
		{Address: "a:1", Version: "1.1.0"},
		{Address: "b:1", Version: "1.1.0"},
		{Address: "c:1", Version: "1.0.0"},
	}
	require.Empty(t, versionLine(replicas[:1]))
	require.Equal(t, "Version: 1.1.0\n", versionLine(replicas[:4]))
	require.Equal(t, "Versions: 1.0.0 at c:1; 1.1.0 at a:1, b:1\n", versionLine(replicas))
}

func TestStatusTable(t *testing.T) {
	replicas := []operator.Replica{
		{Group: 0, Replica: 1, Address: "10.0.0.1:7001", Role: "primary", Durability: "sync", Log: "wal", Status: "normal", Serving: true, View: 3, Op: 12, Commit: 11},
		{Group: 1, Replica: 1, Address: "10.0.0.1:7101", Role: "backup", Durability: "sync", Log: "wal", Status: "normal", View: 4, Op: 20_000, Commit: 400, Lag: 19_600},
		{Group: 1, Replica: 2, Address: "10.0.0.2:7101", Role: "primary", Durability: "sync", Log: "wal", Status: "normal", Serving: true, View: 4, Op: 20_010, Commit: 20_000},
		{Group: 1, Replica: 3, Address: "10.0.0.3:7101", Role: "backup", Durability: "sync", Log: "wal", Status: "normal", View: 4, Op: 20_009, Commit: 20_000},
		{Group: 2, Replica: 1, Address: "10.0.0.1:7201", Role: "backup", Durability: "sync", Log: "wal", Status: "view-change", View: 8, Op: 5, Commit: 5},
		{Group: 2, Replica: 2, Address: "10.0.0.2:7201", Role: "backup", Durability: "sync", Log: "wal", Status: "stopped", Failure: "the disk is full", View: 7, Op: 5, Commit: 5},
		{Group: 2, Replica: 3, Address: "10.0.0.3:7201", Error: "refused"},
	}
	var out bytes.Buffer
	require.NoError(t, (&app{&cli.App{Streams: cli.Streams{Out: &out}, Output: "table"}}).writeStatus(replicas, operator.Assess(replicas), &cli.Placement{}))
	require.Equal(t, `GROUP        REPLICA  ADDRESS        ROLE     STATE                      DURABILITY  LOG  VIEW     OP  COMMIT    LAG
coordinator        1  10.0.0.1:7001  primary  normal, serving            sync        wal     3     12      11      0
shard 1            1  10.0.0.1:7101  backup   normal                     sync        wal     4  20000     400  19600
shard 1            2  10.0.0.2:7101  primary  normal, serving            sync        wal     4  20010   20000      0
shard 1            3  10.0.0.3:7101  backup   normal                     sync        wal     4  20009   20000      0
shard 2            1  10.0.0.1:7201  backup   view-change                sync        wal     8      5       5      0
shard 2            2  10.0.0.2:7201  backup   stopped: the disk is full  sync        wal     7      5       5      0
shard 2            3  10.0.0.3:7201  -        no answer                  -           -       -      -       -      -

Primaries on each machine: 10.0.0.1 1, 10.0.0.2 1, 10.0.0.3 0.
Shard 2 is down: it needs 2 of its 3 replicas and has 0 (replica 1 is in state view-change, replica 2 on 10.0.0.2:7201 has stopped: the disk is full, replica 3 is unreachable); start replicas 2 and 3; shard 1 can lose no more replicas (replica 1 lags by 19600 operations); no other group can lose a replica.
`, out.String())
}

func TestStatusTableShowsEpochsAndWitnesses(t *testing.T) {
	replicas := []operator.Replica{
		{Group: 1, Replica: 2, Address: "a:1", Role: "primary", Durability: "sync", Log: "wal", Status: "normal", Serving: true, Epoch: 2, View: 9, Op: 12, Commit: 12},
		{Group: 1, Replica: 4, Address: "b:1", Role: "witness", Witness: true, Durability: "sync", Log: "wal", Status: "normal", Epoch: 2, View: 9, Op: 12, Commit: 12},
		{Group: 1, Replica: 5, Address: "c:1", Error: "refused"},
	}
	var out bytes.Buffer
	require.NoError(t, (&app{&cli.App{Streams: cli.Streams{Out: &out}, Output: "table"}}).writeStatus(replicas, operator.Assess(replicas), &cli.Placement{}))
	require.Equal(t, `GROUP    REPLICA  ADDRESS  ROLE     STATE            DURABILITY  LOG  EPOCH  VIEW  OP  COMMIT  LAG
shard 1        2  a:1      primary  normal, serving  sync        wal      2     9  12      12    0
shard 1        4  b:1      witness  normal           sync        wal      2     9  12      12    0
shard 1        5  c:1      -        no answer        -           -        -     -   -       -    -

Shard 1 can lose no more replicas (replica 5 is unreachable; replica 2 is the only healthy replica with the data).
`, out.String())
}
