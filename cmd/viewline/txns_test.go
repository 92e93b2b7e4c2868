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
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/txn"
)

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
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.Contains(t, got.err, "not every shard is shown: shard 2: it has no serving primary")
	require.Regexp(t, `^ID .*\n`+unknown.Attempt.String()+` +1  [0-9.]+m?s +1  1,2 +1  "`+oids[1]+`" +shard 2\n$`, got.out)
	refused := execute(t, fmt.Sprintf("get %q\nput %q mine", oids[1], oids[1]), "txn", "--timeout", "2s")
	require.NotZero(t, refused.code)
	for _, part := range []string{txn.ConflictWithPrepared.String(), fmt.Sprintf("on [%q]", oids[1]), unknown.Attempt.String(), "shard 1"} {
		require.Contains(t, refused.err, part)
	}
	require.Equal(t, cli.ExitUnavailable, execute(t, "", "resolve", unknown.Attempt.String(), "--timeout", "300ms").code)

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
