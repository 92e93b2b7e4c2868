package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/txn"
)

// renderBoth returns what a command writes as a table and as JSON.
func renderBoth(t *testing.T, write func(*App) error) (table, json string) {
	t.Helper()
	var texts [2]strings.Builder
	for i, output := range []string{"table", "json"} {
		a := &App{Output: output}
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
	table, text := renderBoth(t, func(a *App) error {
		return a.writeTxns(txns, []operator.More{{Shard: 1, Count: 17}}, []operator.Unseen{{Shard: 3, Why: "because"}})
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
	table, _ = renderBoth(t, func(a *App) error { return a.writeTxns(nil, nil, nil) })
	require.Equal(t, "no transaction is undecided\n", table)
	table, _ = renderBoth(t, func(a *App) error { return a.writeTxns(nil, nil, []operator.Unseen{{}}) })
	require.Empty(t, table, "a shard may have some")
}

func TestWriteHot(t *testing.T) {
	table, text := renderBoth(t, func(a *App) error {
		return a.writeHot([]operator.HotObject{{OID: "counter", Shard: 2, Refusals: 12.34, Waits: 1000}, {OID: "\xfe", Shard: 1, Waits: 0.04}}, []operator.Unseen{})
	})
	require.Equal(t, `OID      SHARD  REFUSALS/S  WAITS/S
counter      2        12.3   1000.0
"\xfe"       1         0.0      0.0
`, table)
	require.JSONEq(t, `{"objects": [
		{"oid": "counter", "shard": 2, "refusals_per_second": 12.34, "waits_per_second": 1000},
		{"oid_base64": "/g==", "shard": 1, "refusals_per_second": 0, "waits_per_second": 0.04}
	], "unseen": []}`, text)
	table, _ = renderBoth(t, func(a *App) error { return a.writeHot(nil, nil) })
	require.Equal(t, "no transactions have conflicted in the last minute\n", table)
}

// TestShardsThatAreNotShown: a caller who may not see any shard learns that, and not that something is wrong with them.
func TestShardsThatAreNotShown(t *testing.T) {
	denied, silent := operator.Unseen{Shard: 1, Why: "denied", Denied: true}, operator.Unseen{Shard: 2, Why: "no answer"}
	require.NoError(t, missingShardsError(nil))
	require.ErrorIs(t, missingShardsError([]operator.Unseen{denied, denied}), operator.ErrDenied)
	require.ErrorIs(t, missingShardsError([]operator.Unseen{denied, silent}), errShardsMissing)
}

// TestWriteOutcome: every outcome has a word of its own.
func TestWriteOutcome(t *testing.T) {
	asked := txn.Attempt{ID: txn.TxnID{Home: 1, Sequence: 2}, Number: 3, TS: 4}
	id := asked.String()
	for _, c := range []struct {
		committed, forgotten bool
		reason               txn.Reason
		table, json          string
	}{
		{true, false, 0, "committed\n", `{"committed": true, "outcome": "committed", "id": "` + id + `"}`},
		{false, false, txn.Fenced, "aborted: it did not happen\n", `{"committed": false, "outcome": "aborted", "reason": "fenced", "shard": 2, "id": "` + id + `"}`},
		{
			false, false, txn.StaleRead, "aborted: it did not happen (stale read, shard 2)\n",
			`{"committed": false, "outcome": "aborted", "reason": "stale read", "shard": 2, "id": "` + id + `"}`,
		},
		{false, true, 0, "forgotten: it may have happened\n", `{"outcome": "forgotten", "id": "` + id + `"}`},
	} {
		outcome := clerk.Outcome{Committed: c.committed, Attempt: asked, Reason: c.reason, Shard: 2}
		if c.forgotten {
			outcome = clerk.Outcome{}
		}
		table, text := renderBoth(t, func(a *App) error { return a.writeOutcome(asked, outcome, c.forgotten) })
		require.Equal(t, c.table, table)
		require.JSONEq(t, c.json, text)
	}
}

// TestATransactionThatWaits: while a shard hangs, txns shows what waits for it at the other one, and resolve cannot decide it. When the shard
// is back, it can.
func TestATransactionThatWaits(t *testing.T) { synctest.Test(t, testATransactionThatWaits) }

func testATransactionThatWaits(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Tuning: cluster.Tuning{InDoubtAge: 100 * time.Millisecond}})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{out: "no transaction is undecided\n"}, execute(t, "", "txns"))
	program := clustertest.Clerk(t, c)
	oids := map[uint32]string{}
	for i := 0; len(oids) < 2; i++ {
		oid := fmt.Sprint("key ", i)
		oids[program.ShardOf(oid)] = oid
	}
	write := func(ctx context.Context, value string) error {
		return program.Update(ctx, func(t *clerk.Txn) error {
			return errors.Join(t.Put(oids[1], []byte(value)), t.Put(oids[2], []byte(value)))
		})
	}
	require.NoError(t, write(t.Context(), "old"))
	require.NoError(t, c.Pause(2, 1))
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	var unknown *clerk.UnknownError
	require.ErrorAs(t, write(ctx, "new"), &unknown)

	var got result
	require.NoError(t, operator.Poll(t.Context(), func() error {
		got = execute(t, "", "txns")
		if !strings.Contains(got.out, "shard 2\n") {
			return fmt.Errorf("%v", got)
		}
		return nil
	}))
	require.Equal(t, ExitUnavailable, got.code)
	require.Contains(t, got.err, "not every shard is shown: shard 2: it has no serving primary")
	require.Regexp(t, `^ID .*\n`+unknown.Attempt.String()+` +1  [0-9.]+m?s +1  1,2 +1  "`+oids[1]+`" +shard 2\n$`, got.out)
	refused := execute(t, fmt.Sprintf("get %q\nput %q mine", oids[1], oids[1]), "txn", "--timeout", "2s")
	require.NotZero(t, refused.code)
	for _, part := range []string{txn.ConflictWithPrepared.String(), fmt.Sprintf("on [%q]", oids[1]), unknown.Attempt.String(), "shard 1"} {
		require.Contains(t, refused.err, part)
	}
	require.Equal(t, ExitUnavailable, execute(t, "", "resolve", unknown.Attempt.String(), "--timeout", "300ms").code)

	require.NoError(t, c.Resume(2, 1))
	got = execute(t, "", "resolve", unknown.Attempt.String(), "-o", "json")
	require.Zero(t, got.code, got.err)
	var outcome struct{ Committed bool }
	require.NoError(t, json.Unmarshal([]byte(got.out), &outcome))
	value, err := program.Get(t.Context(), oids[2])
	require.NoError(t, err)
	require.Equal(t, map[bool]string{true: "new", false: "old"}[outcome.Committed], string(value))
	require.Equal(t, result{out: "no transaction is undecided\n"}, execute(t, "", "txns"))
}

// TestHotObjectsOfACluster: hot names the object whose change was refused.
func TestHotObjectsOfACluster(t *testing.T) { synctest.Test(t, testHotObjectsOfACluster) }

func testHotObjectsOfACluster(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{out: "no transactions have conflicted in the last minute\n"}, execute(t, "", "hot"))
	program, runs := clustertest.Clerk(t, c), 0
	change := func(meanwhile func() error) error {
		return program.Update(t.Context(), func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(t.Context(), "b\xfe")
			return errors.Join(err, meanwhile(), tx.Put("b\xfe", []byte("changed")))
		})
	}
	require.NoError(t, change(func() error {
		if runs++; runs > 1 {
			return nil
		}
		return change(func() error { return nil })
	}))
	require.Equal(t, 2, runs)
	got := execute(t, "", "hot")
	require.Zero(t, got.code, got.err)
	require.Regexp(t, `^OID +SHARD  REFUSALS/S  WAITS/S\n"b\\xfe" +`+fmt.Sprint(program.ShardOf("b\xfe"))+` +[1-9]\.\d +0\.0\n$`, got.out)
}
