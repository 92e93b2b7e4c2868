package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func testTxn(t *testing.T) {
	got := execute(t, "put a 1\nput \"b c\" 'x'\nget a\nget none # a comment\ndelete a\nget a", "txn")
	require.Equal(t, result{
		out: "OID   VALUE\na     \"1\"\nnone  (not found)\na     (not found)\n",
		err: "line 2: the quotes of 'x' are part of it; only double quotes are taken off, as in Go\n",
	}, got)
	file := filepath.Join(t.TempDir(), "script")
	require.NoError(t, os.WriteFile(file, []byte("get \"b c\""), 0o600))
	got = execute(t, "", "txn", file, "-o", "json")
	require.JSONEq(t, `[{"oid":"b c","present":true,"value":"'x'","value_base64":"J3gn"}]`, got.out)
	got = execute(t, "put s/1 a\nadd s/2 7\nappend s/1 b\nscan s/\nadd s/2 -9\nget s/2", "txn")
	require.Equal(t, result{out: "OID  VALUE\ns/1  \"ab\"\ns/2  \"7\"\ns/2  \"-2\"\n"}, got)
	require.Equal(t, result{}, execute(t, "", "txn", "-"))
	require.Equal(t, result{out: "[]\n"}, execute(t, "", "txn", "-o", "json"))
	got = execute(t, "put d 1\nput "+strings.Repeat("x", 5000)+" 1", "txn")
	require.Equal(t, ExitRefused, got.code)
	require.Contains(t, got.err, "line 2 of the script: ")
	require.Equal(t, ExitNotFound, execute(t, "", "get", "d").code, "a transaction happens whole or not at all")
	// The id of a transaction that never existed, with a recent timestamp, because an older one may count as
	// forgotten.
	recent := txn.Attempt{ID: txn.TxnID{Home: 1, Sequence: 1}, Number: 1, TS: txn.TimestampAt(uint64(time.Now().UnixMilli()))}
	got = execute(t, "", "outcome", recent.String())
	require.Equal(t, result{out: "aborted: it did not happen\n"}, got)
}
