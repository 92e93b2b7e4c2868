package admincmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
)

// renderBoth returns the output of write as a table and as JSON.
func renderBoth(t *testing.T, write func(*app) error) (table, json string) {
	t.Helper()
	var texts [2]strings.Builder
	for i, output := range []string{"table", "json"} {
		a := &app{&cli.App{Output: output}}
		a.Out = &texts[i]
		require.NoError(t, write(a))
	}
	return texts[0].String(), texts[1].String()
}

func TestWriteTxns(t *testing.T) {
	txns := []operator.UndecidedTxn{
		{ID: "0a-7-1.2@99", Attempt: 2, Age: 61500 * time.Millisecond, Shard: 1, Participants: []uint32{1, 2, 3}, Writes: 5, OIDs: []string{"alice", "b c", "d\xfe\x1b"}, WaitsFor: []uint32{2, 3}},
		{ID: "0b-1-2.1@100", Attempt: 1, Age: 3 * time.Millisecond, Shard: 2, Participants: []uint32{1, 2}, OIDs: []string{}, WaitsFor: []uint32{}},
	}
	table, text := renderBoth(t, func(a *app) error {
		return a.writeTxns(txns, []operator.OmittedTxns{{Shard: 1, Count: 17}}, []operator.ShardError{{Shard: 3, Why: "because"}})
	})
	require.Equal(t, `ID            ATTEMPT  AGE     SHARD  PARTICIPANTS  WRITES  OBJECTS                  WAITS FOR
0a-7-1.2@99         2  1m1.5s      1  1,2,3              5  alice "b c" "d\xfe\x1b"  shard 2,3
0b-1-2.1@100        1  3ms         2  1,2                0                           its client
and 17 more at shard 1
`, table)
	require.JSONEq(t, `{
		"transactions": [
			{"id": "0a-7-1.2@99", "attempt": 2, "age_seconds": 61.5, "shard": 1, "participants": [1, 2, 3], "writes": 5,
				"objects": [{"oid": "alice"}, {"oid": "b c"}, {"oid_base64": "ZP4b"}], "waits_for": [2, 3]},
			{"id": "0b-1-2.1@100", "attempt": 1, "age_seconds": 0.003, "shard": 2, "participants": [1, 2], "writes": 0, "objects": [], "waits_for": []}
		],
		"more": [{"shard": 1, "count": 17}],
		"unseen": [{"shard": 3, "why": "because"}]
	}`, text)
	table, _ = renderBoth(t, func(a *app) error { return a.writeTxns(nil, nil, nil) })
	require.Equal(t, "no undecided transactions\n", table)
	table, _ = renderBoth(t, func(a *app) error { return a.writeTxns(nil, nil, []operator.ShardError{{}}) })
	require.Empty(t, table, "the missing shard may have some")
}

func TestWriteHot(t *testing.T) {
	table, text := renderBoth(t, func(a *app) error {
		return a.writeHot([]operator.HotObject{
			{OID: "counter", Shard: 2, Refusals: 12.34, Waits: 1000, MeanWait: time.Second / 16, MaxWait: time.Second},
			{OID: "\xfe", Shard: 1, Waits: 0.04},
		}, []operator.ShardError{})
	})
	require.Equal(t, `OID      SHARD  REJECTIONS/S  WAITS/S  MEAN WAIT  MAX WAIT
counter      2          12.3   1000.0  63ms       1s
"\xfe"       1           0.0      0.0  -          -
`, table)
	require.JSONEq(t, `{"objects": [
		{"oid": "counter", "shard": 2, "refusals_per_second": 12.34, "waits_per_second": 1000,
			"mean_wait_seconds": 0.0625, "max_wait_seconds": 1},
		{"oid_base64": "/g==", "shard": 1, "refusals_per_second": 0, "waits_per_second": 0.04,
			"mean_wait_seconds": 0, "max_wait_seconds": 0}
	], "unseen": []}`, text)
	table, _ = renderBoth(t, func(a *app) error { return a.writeHot(nil, nil) })
	require.Equal(t, "no transactions have conflicted in the last minute\n", table)
}

func TestDeniedOnAllShardsIsNotReportedAsUnavailable(t *testing.T) {
	denied, silent := operator.ShardError{Shard: 1, Why: "denied", Denied: true}, operator.ShardError{Shard: 2, Why: "no answer"}
	require.NoError(t, missingShardsError(nil))
	require.ErrorIs(t, missingShardsError([]operator.ShardError{denied, denied}), operator.ErrDenied)
	require.ErrorIs(t, missingShardsError([]operator.ShardError{denied, silent}), errShardsMissing)
}

func TestReportsPrintKeysInTextForm(t *testing.T) {
	const key = "\x02order\x00\x15\x07"
	placement := &cli.Placement{Ranges: []cli.PlacementRange{{Shard: 1}, {From: key, Shard: 2}}, Pins: []config.Pin{{OID: key, Shard: 1}}}
	for output, want := range map[string]string{"table": `("order",7)`, "json": `"(\"order\",7)"`} {
		var out strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &out}, Output: output, KeyFormat: cli.TextKeys}}
		require.NoError(t, a.writeHot([]operator.HotObject{{OID: key}}, nil))
		require.NoError(t, a.writeTxns([]operator.UndecidedTxn{{OIDs: []string{key}}}, nil, nil))
		require.NoError(t, a.writeStatus(nil, operator.Assessment{}, placement))
		require.GreaterOrEqual(t, strings.Count(out.String(), want), 4, out.String())
		require.NotContains(t, out.String(), `order\`+"u0000")
		require.NotContains(t, out.String(), `\x02`)
	}
}
