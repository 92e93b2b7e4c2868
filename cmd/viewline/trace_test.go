package main

import (
	"encoding/base64"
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
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// traceFor runs viewline trace in the background, and returns once it has connected.
func traceFor(t *testing.T, duration string, arguments ...string) <-chan result {
	done := make(chan result, 1)
	go func() { done <- execute(t, "", append([]string{"trace", "--for", duration}, arguments...)...) }()
	time.Sleep(200 * time.Millisecond)
	return done
}

func TestTraceFollowsACluster(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { testTraceFollowsACluster(t, backend) }) })
	}
}

func testTraceFollowsACluster(t *testing.T, backend string) {
	const secret = "MARKER-VALUE"
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3, Backend: backend})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	text, recording := traceFor(t, "12s"), traceFor(t, "12s", "-o", "json", "--group", "1", "--kind", "replica,request")
	client, runs := clustertest.Clerk(t, c), 0
	require.NoError(t, client.Update(t.Context(), func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(t.Context(), "<b>\xff")
		if runs++; runs == 1 {
			err = errors.Join(err, client.Put(t.Context(), "<b>\xff", []byte(secret)))
		}
		return errors.Join(err, tx.Put("other", []byte(secret)))
	}))
	time.Sleep(200 * time.Millisecond)
	primary, err := c.Primary(t.Context(), 1)
	require.NoError(t, err)
	require.NoError(t, c.Kill(1, primary))
	require.NoError(t, client.Put(t.Context(), "later", []byte(secret)))
	require.NoError(t, c.Restart(1, primary))
	added, err := c.AddNode(t.Context(), 1)
	require.NoError(t, err)
	require.NoError(t, c.ChangeMembers(t.Context(), 1, []uint32{added}, nil))

	got := <-text
	require.Zero(t, got.code, got.err)
	require.Regexp(t, `no events from (\S+): .*; retrying\n(?s:.*)now tracing`, got.err)
	for _, line := range []string{
		`(?m)^\d\d:\d\d:\d\d\.\d{6} coordinator/1 replica current: normal`,
		`shard-1/\d message sent (PREPARE|AppendEntries) to \d view=\d+ op=\d+ `,
		`shard-1/\d message received (PREPAREOK|AppendEntriesResponse) from`,
		`entry   proposed commit_one_phase op=\d+ txn=`,
		`entry   applied commit_one_phase op=\d+ txn=\S+ -> committed`,
		`request read from \S+ claim=\d+ reads=\["<b>\\xff"\]`,
		`-> rejected \(stale read\) keys=\["<b>\\xff"\] cause=[0-9a-f]{32}-`,
		`replica view: .*\((A majority lost contact|Replica \d heard from no leader)`,
		`replica progress: normal`,
		`replica members: .*members=\[1 2 3 4\]`,
		fmt.Sprintf("shard-1/%d replica current", added),
	} {
		require.Regexp(t, line, got.out)
	}
	require.NotContains(t, got.out, "COMMITOK")
	require.NotContains(t, got.out, "[1 in")
	recorded := <-recording
	require.NotContains(t, got.out+recorded.out, secret)
	require.NotContains(t, recorded.out, base64.StdEncoding.EncodeToString([]byte(secret)))
	events, err := trace.ReadRecording(strings.NewReader(recorded.out))
	require.NoError(t, err)
	for _, e := range events {
		require.True(t, e.Group == 1 && (e.State != nil || e.Request != nil), e.String())
	}
	got = execute(t, "", "trace", "--group", "9")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "the cluster has no shard 9")
}

func TestTraceUsageErrors(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"trace --kind messages", "the kinds are replica, message, entry and request"},
		{"trace --kind fault", "nodes report no faults"},
		{"trace --group one", "invalid group"},
		{"trace --txn 17", "not a transaction id"},
		{"trace --txn " + strings.Repeat("a", 32) + "-1-1 --kind message", "--txn selects only"},
		{"trace --for 0s", "greater than 0"},
	})
}
