package kvcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

// TestWriteOutcome checks that each outcome has its own word in text and JSON.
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
		table, text := renderBoth(t, func(a *app) error { return a.writeOutcome(asked, outcome, c.forgotten) })
		require.Equal(t, c.table, table)
		require.JSONEq(t, c.json, text)
	}
}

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
