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
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// While one shard is paused, txns lists the prepared transaction at the other, and resolve cannot decide it until the
// shard resumes.
func TestTxnsShowsATransactionBlockedOnAShard(t *testing.T) {
	synctest.Test(t, testTxnsShowsATransactionBlockedOnAShard)
}

func testTxnsShowsATransactionBlockedOnAShard(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Tuning: cluster.Tuning{InDoubtAge: 100 * time.Millisecond}})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{out: "no undecided transactions\n"}, execute(t, "", "txns"))
	client := clustertest.Clerk(t, c)
	oids := map[uint32]string{}
	for i := 0; len(oids) < 2; i++ {
		oid := fmt.Sprint("key ", i)
		oids[client.ShardOf(oid)] = oid
	}
	write := func(ctx context.Context, value string) error {
		return client.Update(ctx, func(t *clerk.Txn) error {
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
	require.Contains(t, got.err, "some shards are missing from the result: shard 2: it has no serving primary")
	require.Regexp(t, `^ID .*\n`+unknown.Attempt.String()+` +1  [0-9.]+m?s +1  1,2 +1  "`+oids[1]+`" +shard 2\n$`, got.out)
	refused := execute(t, fmt.Sprintf("get %q\nput %q mine", oids[1], oids[1]), "txn", "--timeout", "2s")
	require.NotZero(t, refused.code)
	for _, part := range []string{"blocked by undecided transaction", fmt.Sprintf("on [%q]", oids[1]), unknown.Attempt.String(), "shard 1"} {
		require.Contains(t, refused.err, part)
	}
	require.Equal(t, cli.ExitUnavailable, execute(t, "", "resolve", unknown.Attempt.String(), "--timeout", "300ms").code)

	require.NoError(t, c.Resume(2, 1))
	got = execute(t, "", "resolve", unknown.Attempt.String(), "-o", "json")
	require.Zero(t, got.code, got.err)
	var outcome struct{ Committed bool }
	require.NoError(t, json.Unmarshal([]byte(got.out), &outcome))
	value, err := client.Get(t.Context(), oids[2])
	require.NoError(t, err)
	require.Equal(t, map[bool]string{true: "new", false: "old"}[outcome.Committed], string(value))
	require.Equal(t, result{out: "no undecided transactions\n"}, execute(t, "", "txns"))
}

func TestHotShowsAConflictingKey(t *testing.T) { synctest.Test(t, testHotShowsAConflictingKey) }

func testHotShowsAConflictingKey(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{out: "no transactions have conflicted in the last minute\n"}, execute(t, "", "hot"))
	client, runs := clustertest.Clerk(t, c), 0
	change := func(concurrently func() error) error {
		return client.Update(t.Context(), func(tx *clerk.Txn) error {
			_, err := tx.GetMulti(t.Context(), "b\xfe")
			return errors.Join(err, concurrently(), tx.Put("b\xfe", []byte("changed")))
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
	require.Regexp(t, `^OID +SHARD  REJECTIONS/S  WAITS/S  MEAN WAIT  MAX WAIT\n"b\\xfe" +`+fmt.Sprint(client.ShardOf("b\xfe"))+` +[1-9]\.\d +0\.0  - +-\n$`, got.out)
}
