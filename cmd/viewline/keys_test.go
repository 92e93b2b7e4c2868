package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

// testGetGivesBack: a value from standard input is returned unchanged. A newline is added only to text without one
// at its end, such as a value given as an argument; with --raw, never.
func testGetReturnsValueUnchanged(t *testing.T) {
	for _, c := range []struct{ name, value, written string }{
		{"a word", "100", "100\n"},
		{"nothing", "", "\n"},
		{"a text file", "one\r\ntwo\n", "one\r\ntwo\n"},
		{"bytes that are not UTF-8", "\x89PNG\r\n\x1a\n\xff", "\x89PNG\r\n\x1a\n\xff"},
		{"bytes that happen to be UTF-8", "\x00\x00\x00\x2a", "\x00\x00\x00\x2a"},
	} {
		testutil.Step(t, c.name, func(t *testing.T) {
			require.Equal(t, result{}, execute(t, c.value, "put", "back", "-"))
			require.Equal(t, result{out: c.written}, execute(t, "", "get", "back"))
			require.Equal(t, result{out: c.value}, execute(t, "", "get", "back", "--raw"))
			require.Equal(t, result{out: c.value}, execute(t, "", "get", "back", "--raw", "--latest"))
			var objects []map[string]any
			require.NoError(t, json.Unmarshal([]byte(execute(t, "", "get", "back", "-o", "json").out), &objects))
			require.Equal(t, base64.StdEncoding.EncodeToString([]byte(c.value)), objects[0]["value_base64"], "every value has this field")
		})
	}
	for _, line := range []string{"get a b --raw", "get a --raw -o json"} {
		require.Equal(t, ExitUsage, execute(t, "", strings.Fields(line)...).code, line)
	}
}

// testGetAt: a timestamp is the one of the transaction that wrote the value, and an hour from now is none.
func testGetAt(t *testing.T, c *cluster.Cluster) {
	written, err := clerk.Do(t.Context(), clustertest.Clerk(t, c), func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("at", []byte("old")) })
	require.NoError(t, err)
	require.Equal(t, result{}, execute(t, "", "put", "at", "new"))
	at := func(timestamp txn.Timestamp) result {
		return execute(t, "", "get", "at", "--at", fmt.Sprint(uint64(timestamp)))
	}
	require.Equal(t, result{out: "old\n"}, at(written.Timestamp()))
	require.Equal(t, ExitNotFound, at(written.Timestamp()-1).code)
	require.Equal(t, ExitRefused, at(0).code)
	future := at(written.Timestamp() + txn.TimestampAt(uint64(time.Hour.Milliseconds())))
	require.Equal(t, ExitUsage, future.code)
	require.Contains(t, future.err, "not issued yet")
	require.Contains(t, execute(t, "", "scan", "at", "--at", fmt.Sprint(uint64(written.Timestamp()))).out, `"old"`)
	for _, line := range []string{"get at --at 1 --latest", "get at --age 1s --latest", "get at --at 1 --age 1s", "scan at --at 1 --age 1s", "get at --age -1s", "scan at --age -1s"} {
		require.Equal(t, ExitUsage, execute(t, "", strings.Fields(line)...).code, line)
	}
}

// testGetByAge: what was written before that is there. What was there an hour ago is forgotten.
func testGetByAge(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "put", "age", "1"))
	for _, age := range []string{"0s", "1ms"} {
		time.Sleep(2 * time.Millisecond)
		require.Equal(t, result{out: "1\n"}, execute(t, "", "get", "age", "--age", age))
		require.Contains(t, execute(t, "", "scan", "age", "--age", age).out, `"1"`)
	}
	for _, command := range []string{"get", "scan"} {
		var old result
		require.Eventually(t, func() bool { // the shard says so from its second second on
			old = execute(t, "", command, "age", "--age", "1h")
			return old.code == ExitRefused
		}, time.Minute, 100*time.Millisecond)
		require.Regexp(t, `age of a snapshot in milliseconds is 36\d{5}, the limit is 120000`, old.err)
	}
}

// testWritesAsJSON: with JSON output, put and delete print a result, although they print nothing otherwise.
func testWritesAsJSON(t *testing.T) {
	got := execute(t, "", "put", "alice", "1", "-o", "json")
	var written struct{ Timestamp string }
	require.NoError(t, json.Unmarshal([]byte(got.out), &written))
	require.JSONEq(t, `{"committed":true,"timestamp":"`+written.Timestamp+`","objects":[{"oid":"alice"}]}`, got.out)
	got = execute(t, "", "delete", "alice", "b\xfen", "-o", "json")
	require.Regexp(t, `"timestamp": "[1-9]\d+"`, got.out)
	require.JSONEq(t, `[{"oid":"alice"},{"oid_base64":"Yv5u"}]`, got.out[strings.Index(got.out, "["):strings.LastIndex(got.out, "]")+1])
	require.Equal(t, result{out: "1\n"}, execute(t, "", "get", "alice", "--at", written.Timestamp), "the timestamp is that of the put")
	for _, line := range []string{"put alice 1 -o json", "delete alice -o json", "txn -o json"} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), Streams{In: strings.NewReader("get alice"), Out: fullDisk{}, Err: &errs, Network: network})
		require.Equal(t, ExitServer, code, line)
		require.Contains(t, errs.String(), "it is committed, and its result cannot be written", line)
	}
}

// testAddAndExpire: the number is text as that of a put, and an object with --for is gone after that time.
func testAddAndExpire(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "add", "visitors", "41"))
	require.Equal(t, result{}, execute(t, "", "add", "visitors", "+2"))
	require.Regexp(t, `^{\s+"committed": true,\s+"timestamp": "\d+",\s+"objects": \[\s+{\s+"oid": "visitors"`, execute(t, "", "add", "-o", "json", "--", "visitors", "-1").out)
	require.Equal(t, result{out: "42\n"}, execute(t, "", "get", "visitors"))

	require.Equal(t, result{}, execute(t, "", "put", "word", "cheap"))
	got := execute(t, "", "add", "word", "1")
	require.Equal(t, ExitRefused, got.code)
	require.Contains(t, got.err, `a change does not fit: add 1: "word" is "cheap"`)

	require.Equal(t, result{}, execute(t, "", "put", "short", "x", "--for", "1ms"))
	require.Eventually(t, func() bool { return execute(t, "", "get", "short").code == ExitNotFound }, time.Minute, time.Millisecond)
	require.Equal(t, result{}, execute(t, "", "put", "long", "x", "--for", "1h"))
	require.Equal(t, result{out: "x\n"}, execute(t, "", "get", "long"))
	for _, lasts := range []string{"0s", "-1s"} {
		got := execute(t, "", "put", "never", "x", "--for", lasts)
		require.Equal(t, ExitUsage, got.code, got.err)
		require.Contains(t, got.err, `"never" would last for `+lasts)
	}
	require.Equal(t, ExitNotFound, execute(t, "", "get", "never").code)
}

// testScan: names and values are written as get writes those of several objects.
func testScan(t *testing.T) {
	for _, oid := range []string{"scan/a", "scan/b c", "scan/\xff"} {
		require.Equal(t, result{}, execute(t, "", "put", oid, "1"))
	}
	require.Equal(t, "OID          VALUE\nscan/a       \"1\"\n\"scan/b c\"   \"1\"\n\"scan/\\xff\"  \"1\"\n", execute(t, "", "scan", "scan/").out)
	require.Equal(t, "OID\n\"scan/\\xff\"\n\"scan/b c\"\n", execute(t, "", "scan", "scan/", "--reverse", "--limit", "2", "--keys-only").out)
	require.JSONEq(t, `[{"oid":"scan/b c","present":true,"value":"1","value_base64":"MQ=="}]`, execute(t, "", "scan", "scan/b", "-o", "json").out)
	require.JSONEq(t, `[{"oid":"scan/a"},{"oid":"scan/b c"},{"oid_base64":"c2Nhbi//"}]`, execute(t, "", "scan", "scan/", "--keys-only", "-o", "json").out)
	require.Equal(t, result{out: "[]\n"}, execute(t, "", "scan", "scan/none", "-o", "json"))
	require.Equal(t, ExitUsage, execute(t, "", "scan", "scan/", "--limit", "-1").code)
	require.Equal(t, ExitUsage, execute(t, "", "scan").code)
}
